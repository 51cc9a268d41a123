// Graphs of session processing, ready made; and custom reports, which are kept in the configuration and so on both nodes.

import { ARRIVALS, CPU, get, may, nodes } from "../api.js";
import { chart } from "../chart.js";
import { commitEdits } from "../commit.js";
import { button, card, field, form, h, select, table } from "../dom.js";
import { named, quote } from "../words.js";

// The seed's six for a head end. It advises to keep session processing under 80 %.
export const GRAPHS = [
  { name: "Session_processor_CPU", metric: CPU, series: "SessionProc-*", advice: 80 },
  { name: "CPU_of_all_threads", metric: CPU },
  { name: "Queue_depth", metric: "/stats/process/thread/queue/depth", series: "Session*" },
  { name: "Queue_delay", metric: "/stats/process/thread/queue/delay", series: "Session*" },
  { name: "Session_arrival_rate", metric: ARRIVALS },
  { name: "Service_Area_timeouts", metric: "/stats/traffic-eng/internal-application/sent-timeout" },
];
const RANGES = [[0.25, "15 minutes"], [1, "hour"], [6, "6 hours"], [24, "day"], [168, "week"], [4320, "180 days"]];

function graphs(view, title, all, tool = () => []) {
  const redraw = { onchange: () => charts.forEach((it) => it.refresh()) };
  const [hours, shows] = [select(redraw, RANGES), select(redraw, [["avg", "averages"], ["max", "peaks"]])];
  const range = () => ({ since_ms: hours.value * 3_600_000, shows: shows.value });
  const charts = all.map((graph) => chart(view, graph, range, ...tool(graph)));
  return [h("div.row.spread", h("h1", title), h("span.row", field("Time range", hours), field("Show", shows))), h("div.grid", charts)];
}

export const processing = (view) => graphs(view, "Session processing", GRAPHS);

export async function reports(view) {
  view.followCommits();
  const catalog = await get("/catalog");
  const edit = (edits, done = view.again) => commitEdits(edits, done);
  const report = catalog.reports.find((it) => it.name === view.argument);
  if (report) return one(view, report, catalog.metrics, edit);
  const create = ({ title, like }) => {
    const name = unused(title, catalog.reports);
    const edits = [`authority report ${name}`, ...(like ? GRAPHS : []).flatMap((graph) => lines(name, graph))];
    return edit(edits, () => (location.hash = `reports/${name}`));
  };
  const columns = {
    Name: (it) => h("a", { href: `#reports/${it.name}` }, it.name.replaceAll("_", " ")),
    Graphs: (it) => it.graphs.length,
    "": (it) => may("config-write") && button("Delete…", () => edit([`delete authority report ${it.name}`]), ".small"),
  };
  const like = select({ name: "like" }, [["", "New empty report"], ["processing", "Session processing"]]);
  return [
    card("Custom reports", table(columns, catalog.reports, "No custom reports.")),
    may("config-write") && card("New", form(create, field("Name", h("input", { name: "title", required: true, size: 40 })), field("From", like), h("button.primary", "Create…"))),
  ];
}

function unused(title, all) {
  if (all.some((it) => it.name === named(title))) throw new Error(`"${title}" exists already: choose another title, or remove that one first.`);
  return named(title);
}

function lines(report, { name, metric, node_name, series }) {
  const leaves = [["metric", metric], ["node-name", node_name], ["series", series]].filter(([, value]) => value);
  return leaves.map(([leaf, value]) => `authority report ${report} graph ${name} ${leaf} ${quote(value)}`);
}

function one(view, report, metrics, edit) {
  const remove = (graph) => [may("config-write") && button("Remove…", () => edit([`delete authority report ${report.name} graph ${graph.name}`]), ".small")];
  const add = (graph) => edit(lines(report.name, { ...graph, name: unused(graph.name, report.graphs) }));
  const known = h("datalist", { id: "series" });
  const suggest = async () => {
    const { stats } = await get("/stats", { words: metric.value });
    known.replaceChildren(...[...new Set(stats.flatMap((it) => it.labels))].map((value) => h("option", { value })));
  };
  const metric = select({ name: "metric" }, metrics.map((it) => [it.id, `${it.id.replace("/stats/", "")} (${it.unit})`]));
  const fields = [
    field("Title", h("input", { name: "name", required: true })),
    field("Metric", metric),
    field("Node", select({ name: "node_name" }, [["", "all nodes"], ...nodes().map((it) => it.node)])),
    field("Process, thread or other series", h("input", { name: "series", list: "series", placeholder: "all, or SessionProc-*", onfocus: () => suggest().catch(() => known.replaceChildren()) })),
  ];
  return [...graphs(view, report.name.replaceAll("_", " "), report.graphs, remove), may("config-write") && card("Add a graph", form(add, fields, known, h("button.primary", "Add…")))];
}
