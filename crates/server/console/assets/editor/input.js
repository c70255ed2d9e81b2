// The field in which SQL is typed, which is CodeMirror.
//
// It lives in a shadow root. There CodeMirror adopts its style sheets instead of adding a style element, which the
// content security policy forbids, and the redrawing of the page does not touch its elements.

/** @import { Catalog } from "./catalog.js" */

import { h } from "../dom.js";
import * as cm from "../vendor/codemirror.js";
import { complete } from "./completion.js";
import { appearance } from "./theme.js";

const TAG = "sql-input";

/** The body of a function is coloured as code, not as one string. */
const DIALECT = cm.SQLDialect.define({ ...cm.PostgreSQL.spec, doubleDollarQuotedStrings: false });

/** @typedef {{run: () => void, explain: () => void, catalog: () => Catalog | null}} Hooks */

/** Shows the view that the page has set last. */
class Host extends HTMLElement {
  /** @type {cm.EditorView | null} */
  static view = null;

  connectedCallback() {
    if (!Host.view) return;
    const root = this.shadowRoot ?? this.attachShadow({ mode: "open" });
    root.replaceChildren(Host.view.dom);
    Host.view.setRoot(root);
  }
}
customElements.define(TAG, Host);

/** The text, the selection and the undo history, which outlive the element. */
export class Input {
  #view;
  #key = String(Math.random());

  /** @param {Hooks} hooks */
  constructor(hooks) {
    const root = document.createElement("div").attachShadow({ mode: "open" });
    this.#view = new cm.EditorView({ root, extensions: extensions(hooks) });
    this.#view.dom.addEventListener("keydown", ignoreHeldShortcut, { capture: true });
  }

  element() {
    Host.view = this.#view;
    return h(TAG, { "data-key": this.#key });
  }

  get text() {
    return this.#view.state.doc.toString();
  }

  get cursor() {
    return this.#view.state.selection.main.head;
  }

  get selection() {
    const { from, to } = this.#view.state.selection.main;
    return this.#view.state.sliceDoc(from, to);
  }

  /** The line on which the selection begins, from 1. */
  get selectionLine() {
    return this.#view.state.doc.lineAt(this.#view.state.selection.main.from).number;
  }

  /** Replaces the selection. @param {string} text */
  insert(text) {
    this.#view.dispatch(this.#view.state.replaceSelection(text), { scrollIntoView: true });
    this.#view.focus();
  }

  /** Replaces the whole text, which the user can undo. @param {string} text */
  replace(text) {
    this.#view.dispatch({ selection: { anchor: 0, head: this.#view.state.doc.length } });
    this.insert(text);
  }
}

/** @param {Hooks} hooks */
function extensions({ run, explain, catalog }) {
  const command = (/** @type {() => void} */ action) => (/** @type {cm.EditorView} */ view) => {
    cm.closeCompletion(view);
    action();
    return true;
  };
  /** @type {import("@codemirror/autocomplete").CompletionSource} */
  const source = ({ state, pos, explicit }) => {
    const known = catalog();
    return known && complete(known, state.doc.toString(), pos, explicit);
  };
  return [
    cm.keymap.of([
      { key: "Ctrl-Enter", run: command(run), shift: command(explain) },
      { key: "Meta-Enter", run: command(run), shift: command(explain) },
      { key: "Tab", run: acceptProposal },
      ...cm.defaultKeymap,
      ...cm.historyKeymap,
    ]),
    // No proposal is selected at first, so that Enter after a complete word begins a new line.
    cm.autocompletion({ override: [source], selectOnOpen: false, icons: false, interactionDelay: 0 }),
    DIALECT,
    cm.history(),
    cm.lineNumbers(),
    cm.bracketMatching(),
    cm.placeholder("SELECT * FROM cairn.nodes;"),
    cm.EditorView.lineWrapping,
    cm.EditorView.contentAttributes.of({ "aria-label": "SQL statements" }),
    cm.EditorView.domEventHandlers({ beforeinput: replaceSelection }),
    appearance,
  ];
}

/** A key that is held down would run the text again and again. @param {KeyboardEvent} event */
function ignoreHeldShortcut(event) {
  if (!event.repeat || event.key !== "Enter" || !(event.ctrlKey || event.metaKey)) return;
  event.preventDefault();
  event.stopPropagation();
}

/** Takes the selected proposal, or else the first. Without proposals Tab moves the focus. @param {cm.EditorView} view */
function acceptProposal(view) {
  return cm.acceptCompletion(view) || (cm.moveCompletionSelection(true)(view) && cm.acceptCompletion(view));
}

/**
 * Types over the selection in place of the browser. Chromium would copy the colour of the replaced text into a style
 * attribute, which the content security policy forbids.
 * @param {InputEvent} event @param {cm.EditorView} view
 */
function replaceSelection({ inputType, data }, view) {
  if (inputType !== "insertText" || data === null || view.state.selection.main.empty) return false;
  view.dispatch(view.state.replaceSelection(data), { userEvent: "input.type", scrollIntoView: true });
  return true;
}
