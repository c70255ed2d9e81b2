// The period of time whose statements and errors a page shows.

/** @import { Context } from "./route.js" */

import { read } from "./api.js";
import { h, valueOf } from "./dom.js";
import { setParam } from "./route.js";
import { badge, choice } from "./widgets.js";

const DEFAULT_SECONDS = 3600;

/** @param {Context} context */
export function readPeriod(context) {
  const fields = { seconds: whole(context, "period") ?? DEFAULT_SECONDS, until_ms: whole(context, "until") };
  return read("period", fields, 3000);
}

/** The parameters with which a link stays in the period. @param {Context} context */
export function periodParams(context) {
  return { period: context.params.get("period"), until: context.params.get("until") };
}

/** The length of the period, and its end. @param {Context} context @param {[string, string][]} [more] further choices */
export function periodControls(context, more = []) {
  const onchange = (/** @type {Event} */ event) => {
    setParam(context, "until", String(Math.max(new Date(valueOf(event)).getTime(), 0) || ""));
    context.reload();
  };
  const until = whole(context, "until");
  const value = until !== null && new Date(until).toLocaleString("sv-SE").slice(0, 16).replace(" ", "T");
  const end = h("label.inline", {}, "until", h("input", { type: "datetime-local", value, onchange }));
  const lengths = choice(context, "period", [["300", "5 min"], ["", "1 hour"], ["86400", "24 hours"], ...more]);
  return [lengths, !more.some(([name]) => name === context.params.get("period")) && end];
}

/** Names the nodes whose share is missing. @param {Context} context @param {number[]} responded */
export function missingNodes(context, responded) {
  const missing = (context.cluster?.nodes ?? []).filter(({ node }) => !responded.includes(node));
  return missing.length > 0 && badge("warn", `without ${missing.map(({ node }) => `n${node}`).join(", ")}`);
}

/** @param {Context} context @param {string} name */
function whole(context, name) {
  const value = Number(context.params.get(name));
  return Number.isSafeInteger(value) && value > 0 ? value : null;
}
