// The nodes side by side, the links between them, and a row for each network below them. No line crosses a label.

import { nodes, row, rows } from "../api.js";
import { h, tone } from "../dom.js";

const [WIDTH, BOX, TOP, HEIGHT, STEP] = [520, 110, 4, 70, 40];
const [LEG, MAX_LABEL] = [115, 33];
const text = (x, y, words, anchor = "middle") => h("text", { x, y, "text-anchor": anchor }, words);
const line = (x1, y1, x2, y2, isIdle) => h(isIdle ? "line.idle" : "line", { x1, y1, x2, y2 });

/** `members` are those of the control group. */
export function topology(members) {
  const [all, interfaces] = [nodes(), rows("interfaces", "interface.updated/")];
  const networks = [...new Set(interfaces.map((it) => it.name))].sort();
  const left = (index) => (index ? WIDTH - BOX - 2 : 2);
  const trunk = (index) => (index ? WIDTH - 20 : 20);
  const level = (index) => TOP + HEIGHT + STEP * (index + 1);
  const network = (name, index) => {
    const address = interfaces.find((it) => it.name === name).addresses[0]?.split(" ")[0] ?? "";
    const [y, label] = [level(index), `${name} ${address}`];
    const shown = label.length > MAX_LABEL ? `${label.slice(0, MAX_LABEL - 1)}…` : label;
    return h("g", h("rect.network", { x: LEG, y: y - 14, width: WIDTH - 2 * LEG, height: 28, rx: 14 }), text(WIDTH / 2, y + 5, shown));
  };
  const leg = (it) => {
    const [y, node] = [level(networks.indexOf(it.name)), all.findIndex((node) => node.node === it.node)];
    const [from, to] = [trunk(node), node ? WIDTH - LEG : LEG];
    const state = it.oper === "up" ? it.redundancy.replace("vrrp-", "").replace("non-redundant", "up").split(",")[0] : it.oper;
    return h(`g.${tone(state)}`, line(from, y, to, y, tone(state) !== "good"), text((from + to) / 2, y - 7, state));
  };
  const box = ({ node, answers, role }, index) => {
    const [x, state] = [left(index), answers ? role.split("-")[0] : "silent"];
    return h(`g.${tone(state)}`, h("rect", { x, y: TOP, width: BOX, height: HEIGHT, rx: 8 }), text(x + BOX / 2, TOP + 30, `node ${node}`), text(x + BOX / 2, TOP + 50, state));
  };
  const links = all.map((it) => row("cluster", `replication/${it.node}`)?.links).find(Boolean) ?? [];
  const link = (it, index) => {
    const y = TOP + (HEIGHT * (index + 1)) / (links.length + 1) + 6;
    return h(`g.${tone(it.state)}`, line(left(0) + BOX, y, left(1), y, it.state !== "up"), text(WIDTH / 2, y - 5, `${it.name} ${it.state}`));
  };
  const bottom = Math.max(level(networks.length - 1), TOP + HEIGHT) + 40;
  const witness = (it) => {
    const isHeard = it.last_heard_ms != null && it.last_heard_ms < 2000;
    return h(isHeard ? "g.good" : "g.bad", text(WIDTH / 2, bottom, `the witness ${isHeard ? "is reachable" : "is unreachable"}`));
  };
  return h(
    "svg.topology",
    { viewBox: `0 0 ${WIDTH} ${bottom + 10}`, role: "img", "aria-label": "The nodes and their networks" },
    all.map((_, index) => h("g.faint", line(trunk(index), TOP + HEIGHT, trunk(index), level(networks.length - 1)))),
    networks.map(network),
    interfaces.map(leg),
    all.length > 1 && links.map(link),
    all.map(box),
    members.filter((it) => it.kind === "witness").map(witness),
  );
}
