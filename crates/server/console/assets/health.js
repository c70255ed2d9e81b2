// The health sentence, and what to do when the cluster or this node is down.

/** @import { Cluster, ClusterNode } from "./api.js" */
/** @import { Child } from "./dom.js" */

import { h } from "./dom.js";
import { plural } from "./format.js";
import { href } from "./route.js";
import { icon, link } from "./widgets.js";

/** The page with the details of each health check. @type {Record<string, string>} */
const PAGES = { disk: "nodes", clock: "nodes", history: "sessions", slot: "events" };

/** @param {Cluster} cluster */
export function toneOf(cluster) {
  if (!cluster.has_quorum || cluster.has_timestamps === false) return "bad";
  return cluster.summary.startsWith("Healthy") ? "good" : "warn";
}

/** The console of a node. @param {ClusterNode} node */
export function consoleUrl(node) {
  return `${location.protocol}//${node.http}/${location.hash}`;
}

/** @param {Cluster} cluster @param {Child} [figures] */
export function healthBanner(cluster, figures) {
  const [, headline = cluster.summary, rest = ""] = /^(.*?)[.:] (.*)$/.exec(cluster.summary) ?? [];
  const named = cluster.problems.map(({ problem }) => problem).filter((problem) => rest.includes(problem));
  const [state = ""] = named[0] ? rest.split(named[0]) : [rest];
  const notes = [rest.slice(state.length), state.charAt(0).toUpperCase() + state.slice(1), ...cluster.warnings];
  return banner(
    toneOf(cluster),
    named.length > 0 ? `${headline}, with ${plural(cluster.problems.length, "problem")}` : headline,
    [notes.map((text) => text && h("p", {}, text)), problemLinks(cluster), !cluster.has_quorum && advice(cluster)],
    figures,
  );
}

/** @param {Cluster | null} lastKnown */
export function unreachableBanner(lastKnown) {
  const others = lastKnown?.nodes.filter((node) => node.node !== lastKnown.node) ?? [];
  const offer = others.length > 0 && [" Every node has a console: ", nodeLinks(others), "."];
  return banner("bad", "This node does not respond", h("p", {}, "The page shows what it last reported.", offer));
}

/** @param {Cluster} cluster */
function problemLinks(cluster) {
  const pages = [...new Set(cluster.problems.map(({ check }) => PAGES[check] ?? "jobs"))];
  return h(
    "p",
    {},
    pages.map((page, at) => [at > 0 && " · ", link(href(page), `View ${page}`)]),
  );
}

/** @param {Cluster} cluster */
function advice(cluster) {
  const silent = cluster.nodes.filter((node) => node.state === "dead");
  const steps = [
    silent.length > 0 && [
      "If ",
      nodeLinks(silent),
      ` still have a quorum, the network has cut off n${cluster.node}. Send clients to those nodes.`,
    ],
    "Start stopped nodes with their data directories. The cluster resumes by itself, with every committed write.",
    ["Use ", h("code", {}, "cairn recover"), " only for nodes that are permanently lost. It can lose recent writes."],
  ];
  const items = steps.filter(Boolean).map((step) => h("li", {}, step));
  return [h("h3", {}, "What to do"), h("ol", {}, items), h("p", {}, `These pages show what n${cluster.node} knows.`)];
}

/** @param {ClusterNode[]} nodes */
function nodeLinks(nodes) {
  return nodes.map((node, at) => [at > 0 && ", ", link(consoleUrl(node), `n${node.node}`)]);
}

/** @param {"good" | "warn" | "bad"} tone @param {string} headline @param {Child} text @param {Child} [figures] */
function banner(tone, headline, text, figures) {
  const message = h("div.message", { role: "status" }, h("h2", {}, headline), text);
  return h("section.card.health", { class: tone }, h("span.mark", {}, icon(tone)), message, figures);
}
