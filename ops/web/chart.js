// One metric over time, of both nodes. What is not known is a gap, never a zero and never a line.

import { get } from "./api.js";
import { button, download, fill, h, number, scaled, utc } from "./dom.js";

// Okabe and Ito's, which most colour-blind people tell apart.
const COLOURS = ["#0072b2", "#e69f00", "#009e73", "#cc79a7", "#56b4e9", "#d55e00", "#999933", "#888888"];
const HEIGHT = 160;
// Between two marks of the time axis, in seconds: none is finer than its label.
const STEPS = [[1, 5, 15, 30], [1, 2, 5, 15, 30].map((it) => it * 60), [1, 3, 6, 12].map((it) => it * 3600), [1, 2, 7, 14, 28, 91, 364].map((it) => it * 86_400)].flat();

const like = (pattern) => new RegExp(`^${pattern.split("*").map((part) => part.replace(/\W/g, "\\$&")).join(".*")}$`);
const label = (series) => [series.node, ...series.labels.filter((it) => it !== "highway")].join(" ");

/** The series of a graph's metric, and the retention tier that they come from. */
export async function history(graph, since_ms) {
  const { series, tier } = await get("/stats/query", { words: graph.metric, since_ms, points: 360, of_node: graph.node_name });
  const isNamed = (it) => graph.metric.endsWith(`/${it.metric.replaceAll(" ", "/")}`);
  return { tier, series: series.filter((it) => isNamed(it) && (!graph.series || it.labels.some((value) => like(graph.series).test(value)))) };
}

/**
 * `graph` is {name, metric, node_name, series, advice}, or has its own `load` in place of `history`.
 * `range()` gives {since_ms, shows}, where that is "avg" or "max".
 */
export function chart(view, graph, range, ...tools) {
  const [box, note] = [h("div.plot"), h("span.faint", "Loading…")];
  let [plot, shape, all, drawn] = [null, "", [], []];
  async function draw() {
    const { since_ms, shows } = range();
    const reply = await (graph.load ?? history)(graph, since_ms);
    all = reply.series;
    if (view.signal.aborted) return;
    drawn = highest(all);
    const rest = drawn.length < all.length ? `, the highest ${drawn.length} of ${all.length}` : "";
    fill(note, all.length ? `${all[0].unit}${reply.tier ? `, ${reply.tier} tier` : ""}${rest}` : "no data yet");
    const now = JSON.stringify(drawn.map(label));
    if (now !== shape) {
      plot?.destroy();
      [shape, plot] = [now, all.length ? new uPlot(options(drawn, box, graph.advice), [], box) : null];
    }
    plot?.setData(columns(drawn, shows));
  }
  const refresh = () => draw().catch((error) => fill(note, h("span.bad", error.message)));
  const resize = new ResizeObserver(() => requestAnimationFrame(() => plot?.setSize({ width: box.clientWidth, height: HEIGHT })));
  resize.observe(box);
  view.signal.addEventListener("abort", () => (resize.disconnect(), plot?.destroy(), (plot = null)));
  view.poll(refresh);
  const title = graph.name.replaceAll("_", " ");
  const exports = [
    button("CSV", () => download(`${graph.name}.csv`, csv(all)), ".small"),
    button("PNG", async () => plot && download(`${graph.name}.png`, await picture(plot, title, drawn)), ".small"),
  ];
  const source = graph.metric && h("small", graph.metric.replace("/stats/", ""), graph.node_name && `, node ${graph.node_name}`, graph.series && `, series ${graph.series}`);
  const head = h("header.spread", h("h2", title, " ", note), h("span", [...exports, ...tools].flatMap((it) => [it, " "])));
  return Object.assign(h("section.card.chart.live", head, box, source), { refresh });
}

/** Of more series than there are colours, the highest: two lines of one colour would be taken for each other. */
function highest(all) {
  const most = new Set(all.toSorted((one, other) => other.whole.max - one.whole.max).slice(0, COLOURS.length));
  return all.filter((it) => most.has(it));
}

function columns(all, shows) {
  const value = (point) => (shows === "max" ? point.max : point.sum / point.count);
  const values = all.map((series) => new Map([
    ...series.gaps.filter((gap) => gap.from_unix_ms > series.whole.from_unix_ms).map((gap) => [(gap.from_unix_ms + gap.to_unix_ms) / 2, null]),
    ...series.points.map((point) => [point.to_unix_ms, value(point)]),
  ]));
  const times = [...new Set(values.flatMap((it) => [...it.keys()]))].sort((one, other) => one - other);
  // To uPlot null is a gap, and undefined a time that only another series has.
  return [times.map((it) => it / 1000), ...values.map((series) => times.map((it) => series.get(it)))];
}

function options(all, box, advice) {
  const style = getComputedStyle(document.body);
  const axis = { stroke: style.color, grid: { stroke: "#8883", width: 1 }, ticks: { show: false }, font: "12px system-ui, sans-serif" };
  // Without a cursor, the legend has the newest values.
  const value = ({ data }, it, series, cursor) => {
    const shown = cursor == null ? data?.[series]?.findLast((one) => one !== undefined) : it;
    return all[0].unit === "bit/s" ? scaled(shown, "bit/s") : number(shown, 2);
  };
  const line = (series, index) => ({ label: label(series), stroke: COLOURS[index % COLOURS.length], fill: series.isFilled ? `${COLOURS[index]}22` : undefined, width: 1.5, value });
  const clock = (_, times, ...[, , step]) => times.map((it) => utc(it * 1000).slice(...(step < 60 ? [11] : step < 86_400 ? [11, 16] : [5, 10])));
  return {
    width: box.clientWidth || 300,
    height: HEIGHT,
    tzDate: (seconds) => uPlot.tzDate(new Date(seconds * 1000), "Etc/UTC"),
    padding: [10, 30, 0, 0],
    scales: {
      x: { range: ({ data: [times = []] }, first, last) => (times.length > 1 ? [first, last] : [times[0] - 60, times[0]]) },
      y: { range: (_, low, high) => [Math.min(low ?? 0, 0), Math.max(advice ? 100 : 1, (high ?? 0) * 1.1)] },
    },
    axes: [
      { ...axis, size: 28, space: 80, incrs: STEPS, values: clock },
      { ...axis, size: 48, values: (_, all) => all.map((it) => it.toLocaleString("en", { notation: "compact" }).replace("B", "G")) },
    ],
    series: [{ label: "UTC", value: (_, it) => (it ? utc(it * 1000) : "latest") }, ...all.map(line)],
    hooks: { draw: advice ? [(plot) => mark(plot, advice)] : [] },
  };
}

function mark({ ctx, bbox, valToPos }, value) {
  const y = valToPos(value, "y", true);
  ctx.save();
  Object.assign(ctx, { strokeStyle: "#d55e00", lineWidth: 1 });
  ctx.setLineDash([6, 6]);
  ctx.stroke(new Path2D(`M${bbox.left} ${y}h${bbox.width}`));
  ctx.restore();
}

function csv(all) {
  const quoted = (text) => `"${text.replaceAll('"', '""')}"`;
  const line = (series, point) =>
    [new Date(point.to_unix_ms).toISOString(), series.node, quoted(series.labels.join(" ")), series.unit, point.min, point.sum / point.count, point.max];
  const lines = all.flatMap((series) => series.points.map((point) => line(series, point)));
  return new Blob([["time,node,series,unit,min,avg,max", ...lines, ""].join("\r\n")], { type: "text/csv" });
}

/** The plot with its title and legend, which on the page are no part of the canvas. */
function picture(plot, title, all) {
  const [source, line] = [plot.ctx.canvas, 20 * devicePixelRatio];
  const canvas = h("canvas", { width: source.width, height: source.height + line * (all.length + 2) });
  const [pen, style] = [canvas.getContext("2d"), getComputedStyle(document.body)];
  const write = (text, colour, y) => Object.assign(pen, { fillStyle: colour, font: `${line * 0.7}px sans-serif` }).fillText(text, line / 2, y);
  pen.fillStyle = style.backgroundColor;
  pen.fillRect(0, 0, canvas.width, canvas.height);
  pen.drawImage(source, 0, line * 1.5);
  write(`${title} (${all[0].unit}, times in UTC)`, style.color, line);
  all.forEach((series, index) => write(`— ${label(series)}`, COLOURS[index % COLOURS.length], source.height + line * (index + 2.4)));
  return new Promise((done) => canvas.toBlob(done));
}
