// @ts-check
// The throughput and latency of the uplinks, as one line each across failovers.

import { get } from "../api.js";
import { chart, history } from "../chart.js";
import { h } from "../dom.js";

/** @import { Data } from "../config/tree.js" */

/** @type {(values: number[]) => number} */
const sum = (values) => values.reduce((one, other) => one + other);

/**
 * Joins the nodes' series. They sample at different times, so a value counts until its node's next one is due.
 * @param {Data[]} all
 * @param {(values: number[]) => number} combine
 */
function joinNodes(all, combine) {
  /** @type {Map<string, Data>} */
  const newest = new Map();
  const samples = all.flatMap(({ node, points }) => points.map((/** @type {Data} */ it) => ({ ...it, node }))).sort((one, other) => one.to_unix_ms - other.to_unix_ms);
  const points = samples.flatMap((sample, index) => {
    newest.set(sample.node, sample);
    if (samples[index + 1]?.to_unix_ms === sample.to_unix_ms) return [];
    const valid = [...newest.values()].filter((it) => it === sample || sample.to_unix_ms - it.to_unix_ms < it.to_unix_ms - it.from_unix_ms);
    const value = combine(valid.map((it) => it.sum / it.count));
    return { to_unix_ms: sample.to_unix_ms, min: value, max: value, sum: value, count: 1 };
  });
  const gaps = samples.slice(1).flatMap((it, index) => {
    const end = samples[index].to_unix_ms;
    return it.from_unix_ms - end > it.to_unix_ms - it.from_unix_ms ? { from_unix_ms: end, to_unix_ms: it.from_unix_ms } : [];
  });
  // The line has ended if the node of the newest sample has had none since.
  const last = samples.at(-1);
  const ofNode = all.find((it) => it.node === last?.node)?.gaps ?? [];
  gaps.push(...ofNode.filter((/** @type {Data} */ it) => it.from_unix_ms >= last.to_unix_ms));
  return { points, gaps, whole: { from_unix_ms: 0, max: Math.max(...points.map((it) => it.max)) } };
}

/** @type {(name: string, unit: string, lines: Record<string, string>, combine: typeof sum) => object} `lines` maps labels to metrics. */
function uplinkGraph(name, unit, lines, combine) {
  const load = async (/** @type {unknown} */ _, /** @type {number} */ since_ms) => {
    const joined = await Promise.all(Object.entries(lines).map(async ([label, metric]) => {
      /** @type {Data[]} */
      const series = (await history({ metric: `/stats/uplink/${metric}` }, since_ms)).series;
      const uplinks = [...new Set(series.map((it) => it.labels[0]))];
      return uplinks.map((uplink) => ({ node: "", labels: [uplink, label], unit, isFilled: true, ...joinNodes(series.filter((it) => it.labels[0] === uplink), combine) }));
    }));
    return { series: joined.flat() };
  };
  return { name, load };
}

const GRAPHS = [
  uplinkGraph("Uplink_throughput", "bit/s", { download: "bandwidth-received", upload: "bandwidth-sent" }, sum),
  uplinkGraph("Uplink_latency", "ms", { "round trip": "latency" }, (values) => Math.max(...values) / 1000),
];

/** @param {import("../navigation.js").View} view */
export function uplinkCharts(view) {
  const grid = h("div.grid");
  view.poll(async () => {
    // The card of the uplinks reports a failure of this request.
    const reply = !grid.hasChildNodes() && (await get("/uplinks").catch(() => null));
    if (reply?.uplinks?.length && !view.signal.aborted) grid.append(...GRAPHS.map((it) => chart(view, it, () => ({ since_ms: 3_600_000, shows: "avg" }))));
  });
  return grid;
}
