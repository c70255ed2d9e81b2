// The panel beside the editor, which shows the tables or the history.

/** @import { Workspace } from "./workspace.js" */

import { h, valueOf } from "../dom.js";
import { empty } from "../widgets.js";
import { historyList } from "./history.js";
import { tableList } from "./tables.js";

export class Sidebar {
  /** @type {"Tables" | "History"} */
  #tab = "Tables";
  #filter = "";
  /** @type {Set<string>} */
  #open = new Set();
  #workspace;

  /** @param {Workspace} workspace */
  constructor(workspace) {
    this.#workspace = workspace;
  }

  render() {
    const workspace = this.#workspace;
    const tab = (/** @type {"Tables" | "History"} */ name) => {
      const onclick = () => name === this.#tab || this.#show(name, "");
      return h("button", { "aria-pressed": String(name === this.#tab), onclick }, name);
    };
    const clear = () => {
      workspace.history.clear();
      workspace.redraw();
    };
    const isTables = this.#tab === "Tables";
    const action = h(
      "button.small",
      { onclick: isTables ? () => workspace.loadCatalog() : clear },
      isTables ? "Refresh" : "Clear",
    );
    // The type is not `search`, because such a field takes the focus whenever the user types a slash.
    const filter = h("input", {
      "data-key": this.#tab,
      "aria-label": "Filter",
      placeholder: "Filter",
      value: this.#filter,
      oninput: (/** @type {Event} */ event) => this.#show(this.#tab, valueOf(event)),
    });
    return h(
      "section.card.panel",
      {},
      h("header", {}, h("div.choice", { role: "group", "aria-label": "Panel" }, tab("Tables"), tab("History")), action),
      filter,
      h("div.entries", { "data-key": this.#tab }, isTables ? this.#tables() : this.#history()),
      !isTables && h("footer", {}, "Kept in this browser, except statements that may contain a secret."),
    );
  }

  /** @param {"Tables" | "History"} tab @param {string} filter */
  #show(tab, filter) {
    [this.#tab, this.#filter] = [tab, filter];
    this.#workspace.redraw();
  }

  #tables() {
    const workspace = this.#workspace;
    if (!workspace.catalog) return empty(workspace.catalogProblem ?? "Loading…");
    return tableList(workspace.catalog, this.#filter.toLowerCase(), this.#open, {
      toggle: (name) => {
        if (!this.#open.delete(name)) this.#open.add(name);
        workspace.redraw();
      },
      insert: (text) => workspace.input.insert(text),
      run: (text) => void workspace.send(text),
    });
  }

  #history() {
    const filter = this.#filter.toLowerCase();
    const entries = this.#workspace.history.entries.filter(({ text }) => text.toLowerCase().includes(filter));
    return historyList(entries, (entry) => this.#workspace.recall(entry));
  }
}
