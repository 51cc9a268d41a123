// The first glance: the verdict, what would happen if the active node died now, the site's traffic, and both nodes.

import { ARRIVALS, CPU, get, nodes, row, rows, verdict } from "../api.js";
import { chart } from "../chart.js";
import { badge, card, facts, fill, h, millis, number, table, time, tone } from "../dom.js";
import { drill } from "./failovers.js";
import { GRAPHS } from "./reports.js";
import { shortcuts, siteCards } from "./site.js";
import { topology } from "./topology.js";
import { uplinkCharts } from "./uplink-charts.js";

export function overview(view) {
  let [consequences, members] = [[], []];
  const [top, map] = [h("div.stack"), h("div")];
  const [drawTop, drawMap] = [() => judgement(consequences), () => topology(members)];
  const others = view.asked(async () => {
    // A router of one node has nobody who could take over, and says so.
    const unexplained = (error) => (error.status === 404 ? { consequences: [] } : Promise.reject(error));
    const [explained, cluster] = await Promise.all([get("/ha/explain").catch(unexplained), get("/cluster")]);
    [consequences, members] = [explained.consequences, cluster.groups[0]?.members ?? []];
    fill(top, drawTop());
    fill(map, drawMap());
    const columns = { Part: part, Then: "effect", Gap: (it) => h("span.whole", gap(it)), "Sessions lost": "sessions_lost" };
    return card("Failure impact", table(columns, consequences, "No node could take over."), h("div.row", drill()));
  });
  const hour = () => ({ since_ms: 3_600_000, shows: "avg" });
  return [
    view.live(drawTop, top),
    shortcuts(view),
    uplinkCharts(view),
    siteCards(view),
    view.live(() => nodes().map(node), h("div.grid")),
    h("div.grid", card("Topology", view.live(drawMap, map)), others),
    h("div.grid", [GRAPHS[0], GRAPHS[4]].map((graph) => chart(view, graph, hour))),
  ];
}

const part = (it) => h("span.whole", it.kind === it.name ? it.kind : `${it.kind} ${it.name}`);
const gap = (it) => (it.gap_ms == null ? "until repaired" : it.gap_ms ? `${number(it.gap_ms)} ms` : "none");

function judgement(consequences) {
  const judged = verdict();
  if (!judged) return h("p.faint", "Loading…");
  const [last] = rows("cluster", "failover/").sort((one, other) => other.at_unix_ms - one.at_unix_ms);
  const isActive = (it) => nodes().some((node) => node.node === it.name && node.role === "active");
  const successor = last && !isActive(last) && nodes().find((it) => it.role === "active");
  const sentence = (it) => [
    `If node ${it.name} failed now${it.group ? ` (${it.group})` : ""}: `,
    h("strong", it.effect.split("; ")[0]),
    it.gap_ms != null && `, in about ${number(it.gap_ms)} ms`,
    it.sessions_lost != null && (it.sessions_lost ? `; at most ${number(it.sessions_lost)} sessions are lost` : "; no session is lost"),
    ".",
    it.effect.split("; ").slice(1).map((rest) => h("small.line", `After such a failure, ${rest}.`)),
  ];
  return h(
    `section.card.verdict.${tone(judged.verdict)}`,
    h("h1", judged.verdict),
    h("div", { id: "what-if" }, consequences.filter((it) => it.kind === "active-node" && isActive(it)).map((it) => h("p", sentence(it)))),
    judged.checks.map((cause, index) => {
      if (Number.isInteger(cause.caused_by)) return false;
      const line = (it) => [badge(it.verdict), ` ${it.name}: ${it.found}. `, h("span.faint", `Next: ${it.next_step}.`)];
      const effects = judged.checks.filter((it) => it.caused_by === index);
      return h("div", h("p", line(cause)), effects.length > 0 && h("ul", effects.map((it) => h("li", line(it)))));
    }),
    successor && h("p.faint", `Node ${successor.node} has taken over. The timeline shows this once a quorum has recorded it.`),
    last && !successor && h("p", h("span.faint", "Last takeover ", time(last.at_unix_ms), ` by node ${last.name}: ${last.cause}. `), h("a", { href: "#failovers" }, "Timeline")),
  );
}

function node({ node: name, answers, role, ready, reasons, epoch, config_revision }) {
  const title = (...states) => [`Node ${name} `, states.map((it) => [" ", badge(it), " "])];
  if (!answers) return card(title("silent"), h("p", "Unreachable from the node that serves this page."));
  const [replication, leaders] = [row("cluster", `replication/${name}`), row("cluster", `leader/${name}`)?.leaders ?? {}];
  const figures = (id) => rows("metrics", `${id} ${name} `);
  const threads = figures(CPU).filter((it) => it.labels["thread-name"].startsWith("SessionProc"));
  const load = (it) => [it.labels["thread-name"], [h("meter", { max: 100, high: 80, optimum: 0, value: it.value ?? 0 }), ` ${number(it.value, 1)} %`]];
  const link = (it) => [`HA link ${it.name}`, [badge(it.state), it.up && ` ${millis(it.rtt_us)}, ${number(it.loss_percent, 1)} % lost`]];
  const routers = rows("vrrp", `vrrp.updated/${name}/`).filter((it) => it.family === "ipv4");
  return card(
    title(role.split("-")[0], ready ? "ready" : "not ready"),
    reasons.map((reason) => h("p.warn", reason)),
    facts([
      ["Sessions", `${number(replication?.sessions)}, ${number(figures(ARRIVALS)[0]?.value, 1)} new per second`],
      ["Replication lag", nodes().some((it) => it.node !== name && it.answers) ? `${number(replication?.session_lag_ms)} ms` : "peer unreachable"],
      ...(replication?.links ?? []).map(link),
      ...routers.map((it) => [`VRRP ${it.vrid} ${it.interface}`, [badge(it.state), ` priority ${it.priority_effective}`]]),
      ...threads.map(load),
      ["Consensus", `revision ${config_revision}, epoch ${epoch}, leads ${Object.keys(leaders).filter((it) => leaders[it] === name).join(" and ") || "nothing"}`],
    ]),
  );
}
