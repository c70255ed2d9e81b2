// Line charts over time. Pointing at one, or the arrow keys on it, shows the values of that moment in all.

/** @import { Columns, Series } from "./api.js" */
/** @import { Context } from "./route.js" */

import { h } from "./dom.js";
import { NONE, bytes, clock, time } from "./format.js";
import { choice } from "./widgets.js";

/** @typedef {{name: string, values: Series, color: string, isSparse?: boolean}} Line */

/** A cluster that has just started shows at least this many columns. */
const COLUMNS_MIN = 30;

/** The periods to choose from, in seconds. @type {[number, string][]} */
const PERIODS = [
  [300, "5 min"],
  [3600, "1 hour"],
  [86400, "24 hours"],
];

/** The default period shows at least this many seconds before the last measurement. */
const SHOWN_SECONDS_MIN = 120;

/** The moment that the user points at. @type {number | null} */
let pointedMs = null;

/** @param {Context} context @param {number} [ageMs] The time since the last measurement. */
export function periodChoice(context, ageMs = 0) {
  const value = (/** @type {number} */ seconds) => (seconds === defaultSeconds(ageMs) ? "" : String(seconds));
  /** @type {[string, string][]} */
  const options = PERIODS.map(([seconds, label]) => [value(seconds), label]);
  return choice(context, "period", options);
}

/** @param {Context} context @param {number} [ageMs] The time since the last measurement. */
export function period(context, ageMs = 0) {
  return { seconds: Math.abs(Number.parseInt(context.params.get("period") ?? "", 10)) || defaultSeconds(ageMs) };
}

/** @param {number} ageMs */
function defaultSeconds(ageMs) {
  const lengths = PERIODS.map(([seconds]) => seconds);
  return lengths.find((seconds) => seconds >= ageMs / 1000 + SHOWN_SECONDS_MIN) ?? Math.max(...lengths);
}

/** The newest value, if one of the last columns has one. @param {Series} values */
export function latest(values) {
  return values.slice(-5).findLast((value) => value !== null) ?? null;
}

/** The first column to show: empty ones before the first value are left out. @param {Series[]} series */
export function firstColumn(series) {
  const length = series[0]?.length ?? 0;
  const firsts = series.map((values) => values.findIndex((value) => value !== null)).filter((at) => at >= 0);
  return Math.max(0, Math.min(length - COLUMNS_MIN, ...firsts));
}

/** @param {Columns} columns @param {number} first @param {number} length */
export function timeAxis({ start_ms, step_ms }, first, length) {
  const label = (/** @type {number} */ column) => h("span", {}, time(start_ms + column * step_ms));
  return h("div.times", {}, [first, Math.round((first + length) / 2), length].map(label));
}

/**
 * @param {Context} context
 * @param {string} title
 * @param {Columns & {first: number}} columns
 * @param {Line[]} lines
 * @param {(value: number) => string} format
 * @param {number} [fullScale] the top of the scale, if it is fixed
 */
export function chart(context, title, columns, lines, format, fullScale) {
  const { start_ms, step_ms, first } = columns;
  const last = (lines[0]?.values.length ?? 1) - 1;
  const clamp = (/** @type {number} */ column) => Math.min(Math.max(Math.round(column), first), last);
  const shown = pointedMs === null ? last : clamp((pointedMs - start_ms) / step_ms);
  const top =
    fullScale ??
    topOfScale(
      lines.flatMap((line) => line.values.slice(first).map(Number)),
      format === bytes ? 1024 : 1000,
    );
  const point = (/** @type {number | null} */ column) => {
    pointedMs = column === null ? null : start_ms + clamp(column) * step_ms;
    context.redraw();
  };
  const events = {
    onpointermove: (/** @type {PointerEvent} */ event) => {
      const box = /** @type {Element} */ (event.currentTarget).getBoundingClientRect();
      point(first + ((event.clientX - box.left) / box.width) * (last - first));
    },
    onkeydown: (/** @type {KeyboardEvent} */ { key }) => {
      if (key === "ArrowLeft" || key === "ArrowRight") point(shown + (key === "ArrowLeft" ? -1 : 1));
    },
    onpointerleave: () => point(null),
    onblur: () => point(null),
  };
  const figure = (/** @type {Line} */ { name, values, color, isSparse }) => {
    const value = (pointedMs === null && isSparse ? latest(values) : values[shown]) ?? null;
    const label = h("small", { class: lines.length > 1 && "legend", style: `--line: var(--${color})` }, name);
    return h("span", {}, h("strong", {}, value === null ? NONE : format(value)), " ", label);
  };
  const box = { viewBox: `0 0 ${last - first || 1} 100`, preserveAspectRatio: "none" };
  const plot = [
    h("svg", box, ...lines.map((line) => paths(line, first, top))),
    h("span.scale", {}, format(top)),
    pointedMs !== null && h("span.cursor", { style: `left: ${(100 * (shown - first)) / (last - first)}%` }),
  ];
  const moment = pointedMs !== null && clock(start_ms + (shown + 1) * step_ms);
  return h(
    "section.card.chart",
    {},
    h("header", {}, h("h2", {}, title), h("div.aside", {}, moment)),
    h("div.figures", {}, lines.map(figure)),
    h("div.plot", { tabindex: 0, role: "img", "aria-label": `${title} over time`, ...events }, plot),
    timeAxis(columns, first, last + 1),
  );
}

/** A line and the area below it, with gaps where values are missing. @param {Line} line @param {number} first @param {number} top */
function paths({ values, color }, first, top) {
  let [stroke, area] = ["", ""];
  values.slice(first).forEach((value, x, all) => {
    if (value === null) return;
    const point = `${x} ${(100 - 100 * Math.min(value / top, 1)).toFixed(1)}`;
    const [begins, ends] = [(all[x - 1] ?? null) === null, (all[x + 1] ?? null) === null];
    stroke += begins ? `M${point}h0` : `L${point}`;
    area += `${begins ? `M${x} 100` : ""}L${point}${ends ? "V100Z" : ""}`;
  });
  const style = `--line: var(--${color})`;
  return [h("path.area", { d: area, style }), h("path.line", { d: stroke, style })];
}

/** A round number above the values, except for rare spikes that would flatten the rest. @param {number[]} values @param {number} unitRatio */
function topOfScale(values, unitRatio) {
  const sorted = values.filter(Boolean).sort((a, b) => b - a);
  const [highest = 0, usual = 0] = [sorted[0], sorted[Math.floor(sorted.length / 20)]];
  const value = Math.min(highest, 4 * usual);
  if (value === 0) return 1;
  const unit = unitRatio ** Math.floor(Math.log(value) / Math.log(unitRatio));
  const power = unit * 10 ** Math.floor(Math.log10(value / unit));
  return power * ([1.5, 2, 3, 4, 5, 6, 8, 10].find((step) => step * power >= value * 1.1) ?? 15);
}
