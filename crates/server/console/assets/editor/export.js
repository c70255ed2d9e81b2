// Saves a result as a CSV or JSON file.

/** @import { Result, ResultColumn } from "../api.js" */

import { h } from "../dom.js";

/** @typedef {Result["rows"]} Rows */

/**
 * A spreadsheet would run a text that matches one of these, even if it is quoted. After a sign other than `=`, the text
 * calculates, starts a program, calls a function or refers to a cell. `cairn export` has the same rule.
 */
const FORMULAS = [
  /^\s*[=＝][^]*[\p{L}\p{N}]/u,
  /^\s*[+\-@＋－＠](?=.*\d)(?=.*[+*^])[\d+\-*/^(). ]+$/,
  /^\s*[+\-@＋－＠][^|]*\|[^]*!/,
  /^(?![^(]*\(\p{L}+\): [^(]*$)\s*[+\-@＋－＠]([^]*[+\-*/^&=<>@,;])?[\s(]*[\p{L}_][\p{L}\p{N}._]*\s*\(/u,
  /^\s*[+\-@＋－＠]\$?[A-Z]{1,3}\$?\d+($|[+\-*/^&])/,
  /^\s*[+\-@＋－＠][^]*!\$?[A-Z]{1,3}\$?\d+($|[+\-*/^&:)!])/i,
  /^\s*(?=[+\-@＋－＠].*[A-Z]).[ ()]*(\$?[A-Z]{1,3}\$?\d+|[\d.]+)([ ()]*[+\-*/^&][ ()]*(\$?[A-Z]{1,3}\$?\d+|[\d.]+))+[ ()]*$/i,
];
const JSON_NUMBER = /^-?(0|[1-9]\d*)(\.\d+)?(e[+-]?\d+)?$/i;

/** Whether a value is a formula, by result, so that a redraw need not read every row. @type {WeakMap<Rows, boolean>} */
const formulas = new WeakMap();

/** @param {ResultColumn[]} columns @param {Rows} rows */
export function exportButtons(columns, rows) {
  const names = columns.map(({ name }) => name);
  const isFormula = (/** @type {string | null} */ value) => value !== null && FORMULAS.some((it) => it.test(value));
  const protect = (/** @type {Rows[0]} */ row) => row.map((value) => (isFormula(value) ? `'${value}` : value));
  if (!formulas.has(rows)) formulas.set(rows, names.some(isFormula) || rows.some((row) => row.some(isFormula)));
  const safe = "Save the rows as CSV, with an apostrophe before each text that a spreadsheet would run as a formula";
  const verbatim = "Save the rows as CSV without those apostrophes. Do not open that file in a spreadsheet";
  return h(
    "div.buttons",
    {},
    saveButton("CSV", safe, "csv", () => csv([names, ...rows].map(protect))),
    formulas.get(rows) && saveButton("Verbatim CSV", verbatim, "csv", () => csv([names, ...rows])),
    saveButton("JSON", "Save the rows as JSON", "json", () => json(columns, rows)),
  );
}

/** @param {string} label @param {string} title @param {"csv" | "json"} format @param {() => string} content */
export function saveButton(label, title, format, content) {
  const onclick = () => {
    const type = format === "csv" ? "text/csv" : "application/json";
    const href = URL.createObjectURL(new Blob([content()], { type }));
    /** @type {HTMLElement} */ (h("a", { href, download: `result.${format}` })).click();
    setTimeout(() => URL.revokeObjectURL(href), 60_000);
  };
  return h("button.small", { title, onclick }, label);
}

/**
 * As in COPY, NULL is an empty field and the empty string is quoted. So is `\.`, which would end the data, and a value
 * with a character that some spreadsheets take for the separator.
 * @param {Rows} rows
 */
function csv(rows) {
  const field = (/** @type {string | null} */ value) =>
    value !== null && /^$|^\\\.$|[",;\t\r\n]/.test(value) ? `"${value.replaceAll('"', '""')}"` : (value ?? "");
  return rows.map((row) => `${row.map(field).join(",")}\n`).join("");
}

/** An array of objects. Numbers are copied as text, so that they keep every digit. @param {ResultColumn[]} columns @param {Rows} rows */
function json(columns, rows) {
  const keys = distinctNames(columns).map((name) => JSON.stringify(name));
  const member = (/** @type {string | null} */ value, /** @type {number} */ at) => {
    if (value !== null && columns[at]?.is_boolean) return `${keys[at]}: ${value === "t"}`;
    const isNumber = columns[at]?.is_number && JSON_NUMBER.test(value ?? "");
    return `${keys[at]}: ${isNumber ? value : JSON.stringify(value)}`;
  };
  return `[${rows.map((row) => `\n  {${row.map(member).join(", ")}}`).join(",")}\n]\n`;
}

/** A repeated name gets a number, because an object has each key once. @param {ResultColumn[]} columns */
function distinctNames(columns) {
  const taken = new Set(columns.map(({ name }) => name));
  return columns.map(({ name }, at) => {
    if (columns.findIndex((column) => column.name === name) === at) return name;
    let number = 2;
    while (taken.has(`${name}_${number}`)) number++;
    taken.add(`${name}_${number}`);
    return `${name}_${number}`;
  });
}
