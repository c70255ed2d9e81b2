// The tables, functions and keywords of a database, read with the privileges of the user.

import { call } from "../api.js";

/** @typedef {{name: string, sql: string, type: string}} Column `sql` is the name, quoted if it must be */
/**
 * @typedef {object} Relation
 * @property {string} schema
 * @property {string} schemaSql
 * @property {string} name
 * @property {string} sql
 * @property {boolean} isView
 * @property {boolean} isVisible whether the search path finds it without its schema
 * @property {boolean} isSystem
 * @property {Column[]} columns
 */
/** @typedef {{relations: Relation[], isComplete: boolean, functions: string[], keywords: string[]}} Catalog */

/** The alias `cairn_internal` keeps them out of the console's lists of statements. */
const QUERIES = `
SELECT json_build_object(
  'schema', n.nspname, 'schemaSql', quote_ident(n.nspname), 'name', c.relname, 'sql', quote_ident(c.relname),
  'isView', c.relkind IN ('v', 'm'), 'isVisible', pg_table_is_visible(c.oid),
  'isSystem', n.nspname IN ('pg_catalog', 'information_schema'), 'columns', coalesce(a.columns, '[]')) AS cairn_internal
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace LEFT JOIN (
  SELECT attrelid, json_agg(json_build_object(
    'name', attname, 'sql', quote_ident(attname), 'type', format_type(atttypid, atttypmod)) ORDER BY attnum) AS columns
  FROM pg_attribute WHERE attnum > 0 AND NOT attisdropped GROUP BY attrelid) a ON a.attrelid = c.oid
WHERE c.relkind IN ('r', 'p', 'v', 'm', 'f') AND c.relpersistence <> 't' AND has_schema_privilege(n.oid, 'USAGE')
ORDER BY n.nspname, c.relname;
SELECT DISTINCT quote_ident(proname) AS cairn_internal FROM pg_proc WHERE pg_function_is_visible(oid);
SELECT word AS cairn_internal FROM pg_get_keywords()`;

/** @param {string} database @returns {Promise<Catalog>} */
export async function readCatalog(database) {
  const { items, error } = await call("sql", { database, text: QUERIES });
  if (error) throw new Error(error.message);
  const results = items.filter((item) => "tag" in item);
  const [relations = [], functions = [], keywords = []] = results.map(({ rows }) => rows.map(([text]) => text ?? ""));
  const isComplete = relations.length === results[0]?.row_count;
  return { relations: relations.map((text) => JSON.parse(text)), isComplete, functions, keywords };
}

/** The name by which a statement refers to a relation. @param {Relation} relation */
export function reference({ schemaSql, sql, isVisible }) {
  return isVisible ? sql : `${schemaSql}.${sql}`;
}
