// The address of a page, such as `#/tables?id=16384`, and what every page is given.

/** @import { Cluster, User } from "./api.js" */
/** @import { Child } from "./dom.js" */

/**
 * @typedef {object} Context
 * @property {URLSearchParams} params
 * @property {User | null} user null if the node knows no roles yet
 * @property {Cluster | null} cluster the last known state
 * @property {() => void} redraw renders the page again from the data that it has
 * @property {() => void} reload fetches its data again
 */

/** @typedef {{title: string, parent?: string, controls?: Child, body: Child}} Content */

/**
 * A page fetches its data and returns the function that renders it. That repeats every two seconds.
 * @typedef {(context: Context) => Promise<() => Content>} Page
 */

/**
 * @param {string} page
 * @param {Record<string, string | number | null>} [params]
 */
export function href(page, params = {}) {
  const present = Object.entries(params).filter(([, value]) => value !== null);
  const query = new URLSearchParams(present.map(([name, value]) => [name, String(value)])).toString();
  return `#/${page}${query && "?"}${query}`;
}

export function currentRoute() {
  const [, page = "", query = ""] = /^#\/([^?]*)\??(.*)$/.exec(location.hash) ?? [];
  return { page, params: new URLSearchParams(query) };
}

/**
 * Changes the state of the page without a new entry in the browser's history.
 * @param {Context} context @param {string} name @param {string} value
 */
export function setParam(context, name, value) {
  if (value) context.params.set(name, value);
  else context.params.delete(name);
  history.replaceState(null, "", href(currentRoute().page, Object.fromEntries(context.params)));
  context.redraw();
}
