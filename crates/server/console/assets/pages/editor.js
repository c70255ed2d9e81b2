// The SQL editor. Its text stays in this tab's memory, because it may contain a password, and never comes from a link.

/** @import { Outcome, Report, Result } from "../api.js" */
/** @import { Context, Page } from "../route.js" */

import { call } from "../api.js";
import { h, valueOf } from "../dom.js";
import { count, duration, plural, sentence } from "../format.js";
import { table } from "../table.js";
import { card, empty, muted } from "../widgets.js";

/** The state of the editor outlives a visit to another page, but not a change of the user. @param {string} user */
const initial = (user) => ({
  user,
  text: "",
  database: "cairn",
  /** @type {AbortController | null} */
  running: null,
  /** @type {{text: string, outcome: Outcome} | string | null} a string says why there is no outcome */
  last: null,
});
let state = initial("");

/** @type {Page} */
export async function editor(context) {
  const { name = "", databases = [] } = context.user ?? {};
  if (state.user !== name) state = initial(name);
  if (!databases.includes(state.database)) state.database = databases[0] ?? "";
  const option = (/** @type {string} */ value) => h("option", { value, selected: value === state.database }, value);
  const onchange = (/** @type {Event} */ event) => (state.database = valueOf(event));
  return () => ({
    title: "SQL",
    controls: h("label.inline", {}, "Database", h("select", { onchange }, databases.map(option))),
    body: [form(context), results()],
  });
}

/** @param {Context} context */
function form(context) {
  const attributes = {
    "aria-label": "SQL statements",
    placeholder: "SELECT * FROM cairn.nodes;",
    spellcheck: "false",
    autocapitalize: "none",
    oninput: (/** @type {Event} */ event) => (state.text = valueOf(event)),
    onkeydown: (/** @type {KeyboardEvent} */ event) => {
      if (event.key !== "Enter" || !(event.ctrlKey || event.metaKey)) return;
      event.preventDefault();
      void run(context);
    },
  };
  const { running, last } = state;
  const button = running
    ? h("button", { onclick: () => running.abort() }, "Cancel")
    : h("button.primary", { onclick: () => run(context) }, "Run");
  const hint = muted(running ? "Running…" : "Ctrl+Enter runs the text, or its selected part, in a new session.");
  const elapsed = !running && last && typeof last === "object" && h("b", {}, duration(last.outcome.elapsed_ms));
  return h("section.card.editor", {}, h("textarea", attributes, state.text), h("footer", {}, button, hint, elapsed));
}

/** @param {Context} context */
async function run(context) {
  const [box, own] = [document.querySelector("textarea"), state];
  const text = box?.value.slice(box.selectionStart, box.selectionEnd) || own.text;
  if (own.running || !text.trim()) return;
  const { signal } = (own.running = new AbortController());
  context.redraw();
  own.last = await call("sql", { database: own.database, text }, signal).then(
    (outcome) => ({ text, outcome }),
    (error) => {
      if (error.status !== 0) return sentence(error.message);
      return `${signal.aborted ? "Canceled" : "The connection was lost"}. The statements may have committed before.`;
    },
  );
  own.running = null;
  context.redraw();
}

function results() {
  const { last } = state;
  if (last === null) return null;
  if (typeof last === "string") return h("section.card", { role: "alert" }, empty(last));
  const { items, error } = last.outcome;
  return [error && report(error, last.text), items.map((item) => ("tag" in item ? result(item) : report(item, "")))];
}

/** @param {Result} result */
function result({ tag, columns, rows, row_count }) {
  if (!columns) return card(tag, null);
  const cells = columns.map(({ name, is_number }, at) => ({
    name,
    look: is_number ? "number" : "",
    cell: (/** @type {(string | null)[]} */ row) => row[at] ?? h("span.null", {}, "NULL"),
  }));
  const note = rows.length < row_count && `The first ${count(rows.length)} are shown`;
  return card(plural(row_count, "row"), note, h("div.result", {}, table(cells, rows)));
}

/** @param {Report} report @param {string} text the statements that a position refers to */
function report({ severity, sqlstate, message, detail, hint, position }, text) {
  const isError = severity === "ERROR";
  return h(
    "section.card.report",
    { class: isError && "bad", role: isError && "alert" },
    h("p", {}, h("strong", {}, isError ? `ERROR ${sqlstate}` : severity), " ", message),
    position !== null && text !== "" && h("pre", {}, pointAt(text, position)),
    detail && h("p.muted", {}, detail),
    hint && h("p.muted", {}, `Hint: ${hint}`),
  );
}

/** The line of an error with a caret below it. @param {string} text @param {number} position in characters, from 1 */
function pointAt(text, position) {
  const lines = [...text]
    .slice(0, position - 1)
    .join("")
    .split("\n");
  const before = lines.at(-1) ?? "";
  return `${text.split("\n")[lines.length - 1]}\n${before.replace(/[^\t]/gu, " ")}^`;
}
