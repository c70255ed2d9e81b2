// The regions of a cluster that has several, with the round trips between them.

/** @import { Cluster, ClusterNode, Machines } from "./api.js" */
/** @import { Column } from "./table.js" */

import { h } from "./dom.js";
import { NONE, count, duration } from "./format.js";
import { table } from "./table.js";
import { card } from "./widgets.js";

/** @typedef {{name: string, nodes: ClusterNode[]}} Region */

/** @param {Cluster} cluster @returns {Region[]} */
function regionsOf(cluster) {
  /** @type {Map<string, ClusterNode[]>} */
  const members = new Map();
  for (const node of cluster.nodes) {
    const name = node.locality?.match(/(?:^|,)region=([^,]+)/)?.[1];
    if (name) members.set(name, [...(members.get(name) ?? []), node]);
  }
  return [...members].map(([name, nodes]) => ({ name, nodes }));
}

/** A card, or nothing with fewer than two regions. @param {Cluster} cluster @param {Machines | null} recent */
export function regions(cluster, recent) {
  const all = regionsOf(cluster);
  if (all.length < 2) return null;
  const live = (/** @type {Region} */ region) => region.nodes.filter((node) => node.state !== "dead");
  const has = (/** @type {Region} */ region, /** @type {number} */ id) => live(region).some((it) => it.node === id);
  const machines = (/** @type {Region} */ region) => recent?.rows.filter((it) => has(region, it.node)) ?? [];
  /** @type {(from: Region, to: Region) => string} */
  const roundTrip = (from, to) => {
    const trips = machines(from).flatMap((it) => it.round_trips.filter(({ peer }) => has(to, peer)));
    const micros = trips.flatMap((it) => it.micros ?? []);
    return micros.length > 0 ? duration(Math.min(...micros) / 1000) : NONE;
  };
  const lag = (/** @type {Region} */ region) => {
    const lags = machines(region).flatMap((it) => it.lag_ms ?? []);
    return lags.length > 0 ? duration(Math.min(...lags)) : NONE;
  };
  /** @type {(to: Region) => Column<Region>} */
  const roundTripTo = (to) => ({ name: `Round trip to ${to.name}`, look: "number", cell: (it) => roundTrip(it, to) });
  const leaders = (/** @type {Region} */ region) => region.nodes.reduce((sum, node) => sum + node.leaders, 0);
  /** @type {Column<Region>[]} */
  const columns = [
    { name: "Region", look: "grow", cell: (it) => h("strong", {}, it.name) },
    { name: "Live nodes", look: "number", cell: (it) => `${live(it).length} of ${it.nodes.length}` },
    { name: "Leaders", look: "number", cell: (it) => count(leaders(it)) },
    { name: "Lag", look: "number", cell: lag },
    ...all.map(roundTripTo),
  ];
  return card("Regions", null, table(columns, all));
}
