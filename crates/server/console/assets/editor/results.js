// Shows the results, notices and error of a run.

/** @import { Outcome, Report, Result } from "../api.js" */

import { h } from "../dom.js";
import { count, plural } from "../format.js";
import { table } from "../table.js";
import { card } from "../widgets.js";
import { exportButtons, saveButton } from "./export.js";
import { planCard, planOf } from "./plan.js";

const ROWS_SHOWN = 1000;

/** @param {Outcome} outcome @param {string} text the statements that were sent */
export function results({ items, error }, text) {
  return [error && report(error, text), items.map((item) => ("tag" in item ? result(item) : report(item, "")))];
}

/** @param {Result} result */
function result(result) {
  const { tag, columns, rows, row_count, has_cut_values } = result;
  if (!columns) return card(tag, null);
  const plan = planOf(result);
  if (plan)
    return planCard(
      plan,
      saveButton("JSON", "Save the plan as JSON", "json", () => rows[0]?.[0] ?? ""),
    );
  const cells = columns.map(({ name, is_number }, at) => ({
    name,
    look: is_number ? "number" : "",
    cell: (/** @type {(string | null)[]} */ row) => row[at] ?? h("span.null", {}, "NULL"),
  }));
  const shown = rows.slice(0, ROWS_SHOWN);
  const notes = [
    shown.length < row_count && `The first ${count(shown.length)} are shown.`,
    rows.length < row_count && `A file has only the first ${rows.length.toLocaleString("en-US")}.`,
    has_cut_values && "Long values are truncated, also in a file.",
  ];
  const aside = [notes.filter(Boolean).join(" "), exportButtons(columns, rows)];
  return card(plural(row_count, "row"), aside, h("div.result", {}, table(cells, shown)));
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
