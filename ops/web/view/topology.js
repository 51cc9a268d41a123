// The nodes side by side, the links between them, and a line for each network: the first above, the others below.

import { nodes, row, rows } from "../api.js";
import { h, tone } from "../dom.js";

const [WIDTH, BOX, TOP, HEIGHT, STEP] = [520, 130, 90, 80, 50];
const text = (x, y, words, anchor = "middle") => h("text", { x, y, "text-anchor": anchor }, words);
const line = (x1, y1, x2, y2, isIdle) => h(isIdle ? "line.idle" : "line", { x1, y1, x2, y2 });

/** `members` are those of the control group. */
export function topology(members) {
  const [all, interfaces] = [nodes(), rows("interfaces", "interface.updated/")];
  const networks = [...new Set(interfaces.map((it) => it.name))].sort();
  const left = (index) => (all.length < 2 ? (WIDTH - BOX) / 2 : index ? WIDTH - BOX - 30 : 30);
  const level = (index) => (index ? TOP + HEIGHT + STEP * index + 10 : 30);
  const network = (name, index) => {
    const address = interfaces.find((it) => it.name === name).addresses[0]?.split(" ")[0] ?? "";
    return h("g", line(10, level(index), WIDTH - 10, level(index)), text(WIDTH / 2, level(index) - 8, `${name} ${address}`));
  };
  const leg = (it) => {
    const [index, node] = [networks.indexOf(it.name), all.findIndex((node) => node.node === it.node)];
    const x = left(node) + (index ? (BOX * index) / (networks.length + 1) : BOX / 3);
    const state = it.oper === "up" ? it.redundancy.replace("vrrp-", "") : it.oper;
    return h(`g.${tone(state)}`, line(x, level(index), x, index ? TOP + HEIGHT : TOP, state !== "active"), text(x + 6, level(index) + (index ? -18 : 34), state, "start"));
  };
  const box = ({ node, answers, role }, index) => {
    const [x, state] = [left(index), answers ? role.split("-")[0] : "silent"];
    return h(`g.${tone(state)}`, h("rect", { x, y: TOP, width: BOX, height: HEIGHT, rx: 8 }), text(x + BOX / 2, TOP + 35, `node ${node}`), text(x + BOX / 2, TOP + 55, state));
  };
  const links = all.map((it) => row("cluster", `replication/${it.node}`)?.links).find(Boolean) ?? [];
  const link = (it, index) => {
    const y = TOP + (HEIGHT * (index + 1)) / (links.length + 1) + 6;
    return h(`g.${tone(it.state)}`, line(left(0) + BOX, y, left(1), y, it.state !== "up"), text(WIDTH / 2, y - 5, `${it.name} ${it.state}`));
  };
  const bottom = Math.max(level(networks.length - 1), TOP + HEIGHT) + 30;
  const witness = (it) => {
    const isHeard = it.last_heard_ms != null && it.last_heard_ms < 2000;
    return h(isHeard ? "g.good" : "g.bad", text(WIDTH / 2, bottom, `the witness ${isHeard ? "is reachable" : "is unreachable"}`));
  };
  return h(
    "svg.topology",
    { viewBox: `0 0 ${WIDTH} ${bottom + 10}`, role: "img", "aria-label": "The nodes and their networks" },
    networks.map(network),
    interfaces.map(leg),
    all.length > 1 && links.map(link),
    all.map(box),
    members.filter((it) => it.kind === "witness").map(witness),
  );
}
