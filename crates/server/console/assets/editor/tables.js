// The browser for the tables of a database and their columns.

/** @import { Catalog, Column, Relation } from "./catalog.js" */

import { h } from "../dom.js";
import { count } from "../format.js";
import { empty, muted } from "../widgets.js";
import { reference } from "./catalog.js";

const TABLES_MAX = 200;

/**
 * @typedef {object} Actions
 * @property {(name: string) => void} toggle shows or hides the columns of a table
 * @property {(text: string) => void} insert writes into the editor
 * @property {(text: string) => void} run runs a statement, and leaves the editor's text alone
 */

/**
 * The system's tables are listed only when the filter finds them.
 * @param {Catalog} catalog @param {string} filter in lower case
 * @param {Set<string>} open the tables whose columns are shown
 * @param {Actions} actions
 */
export function tableList({ relations, isComplete }, filter, open, actions) {
  const isWanted = (/** @type {Relation} */ { schema, name, isSystem }) =>
    filter ? `${schema}.${name}`.toLowerCase().includes(filter) : !isSystem;
  const found = relations.filter(isWanted).sort((a, b) => Number(a.isSystem) - Number(b.isSystem));
  if (found.length === 0) return empty("No tables.");
  const items = found.slice(0, TABLES_MAX).map((relation, at) => {
    const heading = relation.schema !== found[at - 1]?.schema && h("h3", {}, relation.schema);
    return [heading, item(relation, open.has(reference(relation)), actions)];
  });
  return [
    h("div.relations", {}, items),
    found.length > TABLES_MAX && empty(`The first ${TABLES_MAX} of ${count(found.length)}. Filter to see others.`),
    !isComplete && empty("The database has more tables than the console can list."),
  ];
}

/** @param {Relation} relation @param {boolean} isOpen @param {Actions} actions */
function item(relation, isOpen, { toggle, insert, run }) {
  const name = reference(relation);
  const column = (/** @type {Column} */ { name, sql, type }) => {
    const attributes = { title: `Insert ${sql} (${type})`, onclick: () => insert(sql) };
    return h("li", {}, h("button", attributes, h("code", {}, name), muted(type)));
  };
  const label = [h("span", {}, relation.name), relation.isView && muted("view")];
  const preview = { title: "Show the first 100 rows", onclick: () => run(`SELECT * FROM ${name} LIMIT 100`) };
  return h(
    "div.relation",
    { "data-key": name },
    h("button", { title: name, "aria-expanded": String(isOpen), onclick: () => toggle(name) }, label),
    h("button.preview", preview, "Rows"),
    isOpen && h("ul", {}, relation.columns.map(column)),
  );
}
