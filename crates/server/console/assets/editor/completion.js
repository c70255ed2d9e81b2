// Proposes columns, tables, keywords and functions for the word at the cursor.

/** @import { Completion, CompletionResult } from "@codemirror/autocomplete" */
/** @import { Catalog, Relation } from "./catalog.js" */
/** @import { Token } from "./lexer.js" */

import { reference } from "./catalog.js";
import { nameOf, statementAt, tokenize } from "./lexer.js";

const BEFORE_A_TABLE = ["from", "join", "update", "into", "table", "truncate"];

/**
 * @param {Catalog} catalog
 * @param {string} text
 * @param {number} cursor
 * @param {boolean} isExplicit whether the user has asked for proposals, rather than typed
 * @returns {CompletionResult | null}
 */
export function complete(catalog, text, cursor, isExplicit) {
  const tokens = tokenize(text);
  const current = tokens.find(({ from, to }) => from < cursor && cursor <= to);
  if (current?.kind === "comment" || current?.kind === "constant") return null;
  const isName = nameOf(current) !== null;
  if (!isName && current?.text !== "." && !isExplicit) return null;
  const from = current && isName ? current.from : cursor;
  const statement = statementAt(tokens, cursor);
  const before = statement.filter(({ to }) => to <= from);
  const mentioned = mentionedRelations(catalog, statement);
  const typed = text.slice(from, cursor);
  const options =
    before.at(-1)?.text === "."
      ? members(catalog, mentioned, nameOf(before.at(-2)))
      : unqualified(catalog, mentioned, nameOf(before.at(-1)), typed);
  if (current?.kind !== "quoted") return { from, options };
  // The label keeps its quotes here, so that it matches the quote that was typed.
  const names = options.filter(({ apply }) => apply);
  const to = current.text.slice(cursor - from) === '"' ? current.to : cursor;
  return {
    from,
    to,
    options: names.map((option) => ({ ...option, label: `"${option.label.replaceAll('"', '""')}"` })),
  };
}

/** The relations that a statement names, by their names and their aliases. @param {Catalog} catalog @param {Token[]} statement */
function mentionedRelations({ relations }, statement) {
  /** @type {Map<string, Relation>} */
  const found = new Map();
  const names = new Set(relations.map(({ name }) => name));
  statement.forEach((token, at) => {
    const name = nameOf(token);
    if (name === null || !names.has(name)) return;
    const schema = statement[at - 1]?.text === "." ? nameOf(statement[at - 2]) : null;
    const relation = relations.find((it) => it.name === name && (schema ? it.schema === schema : it.isVisible));
    if (!relation) return;
    const next = nameOf(statement[at + 1]);
    const alias = next === "as" ? nameOf(statement[at + 2]) : next;
    found.set(name, relation).set(alias ?? name, relation);
  });
  return found;
}

/**
 * The columns of a table, or the tables of a schema.
 * @param {Catalog} catalog @param {Map<string, Relation>} mentioned @param {string | null} qualifier
 */
function members({ relations }, mentioned, qualifier) {
  const relation = mentioned.get(qualifier ?? "");
  const inSchema = relations.filter(({ schema }) => schema === qualifier);
  return [...(relation ? columns(relation) : []), ...inSchema.map((it) => table(it, it.sql, 0))];
}

/**
 * @param {Catalog} catalog @param {Map<string, Relation>} mentioned
 * @param {string | null} previous the word before the one that is being typed
 * @param {string} typed
 * @returns {Completion[]}
 */
function unqualified({ relations, functions, keywords }, mentioned, previous, typed) {
  const wantsTable = BEFORE_A_TABLE.includes(previous ?? "");
  const schemas = new Map(relations.map(({ schema, schemaSql }) => [schema, schemaSql]));
  // Built-in names are so many that they are proposed only by their prefix.
  const hasPrefix = (/** @type {string} */ name) => name.startsWith(typed.toLowerCase().replace(/^"/, ""));
  const inCase = (/** @type {string} */ word) => (/^[a-z]/.test(typed) ? word : word.toUpperCase());
  const tables = relations.filter((it) => !it.isSystem || (it.isVisible && hasPrefix(it.name)));
  return [
    ...(wantsTable ? [] : [...new Set(mentioned.values())].flatMap(columns)),
    ...tables.map((it) => table(it, reference(it), it.isSystem ? -2 : wantsTable ? 3 : 0)),
    ...[...schemas].filter(([name]) => hasPrefix(name)).map(([label, apply]) => ({ label, apply, detail: "schema" })),
    ...keywords.filter(hasPrefix).map((word) => ({ label: inCase(word), boost: 1 })),
    ...functions.filter(hasPrefix).map((label) => ({ label, detail: "function", boost: -1 })),
  ];
}

/** @param {Relation} relation @returns {Completion[]} */
function columns(relation) {
  return relation.columns.map(({ name, sql, type }) => ({ label: name, apply: sql, detail: type, boost: 2 }));
}

/** @param {Relation} relation @param {string} apply @param {number} boost @returns {Completion} */
function table({ name, schema, isView }, apply, boost) {
  return { label: name, apply, detail: `${isView ? "view" : "table"} in ${schema}`, boost };
}
