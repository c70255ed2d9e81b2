// Each node's share of the work, and the ascending keys that keep the work from spreading.

/** @import { AscendingKey, ClusterNode, Load } from "./api.js" */
/** @import { Column } from "./table.js" */

import { read } from "./api.js";
import { h } from "./dom.js";
import { NONE, percent } from "./format.js";
import { href } from "./route.js";
import { badge, card, link, meter, rangeLink, sql } from "./widgets.js";

export function readLoad() {
  return read("load").catch(() => null);
}

/** @param {Load | null} load @returns {Column<ClusterNode>} */
export function shareColumn(load) {
  const cell = (/** @type {ClusterNode} */ { node }) => {
    const share = load?.nodes.find((it) => it.node === node)?.share ?? null;
    return share === null ? NONE : [percent(share), meter(share)];
  };
  return { name: "Share of work", look: "number", cell };
}

/** @param {AscendingKey} key */
export function ascendingKey({ range, database, table_id, table, index, statements }) {
  const subject = index === null ? "the primary key" : ["the index ", h("code", {}, index)];
  const remedy =
    statements.length > 0
      ? ["To spread them by hash, run each statement by itself in the database ", h("code", {}, database), ":"]
      : "Give it more hash shards if it has some, or else a key that does not ascend.";
  return card(
    ["An ascending key limits ", link(href("tables", { id: table_id }), table), " ", badge("warn", "hot range")],
    rangeLink(range),
    h("p.note", {}, "New rows all go to one end of ", subject, ", so a split would not help. ", remedy),
    statements.length > 0 && h("pre", {}, sql(statements.map((statement) => `${statement};`).join("\n"))),
  );
}
