// @ts-check
// The overview's shortcuts, and its cards for uplinks, busiest hosts, tunnels and peers.

import { activeNode, get, may } from "../api.js";
import { objectForm } from "../config/objects.js";
import { tunnelStatus } from "../config/vpn.js";
import { badge, button, h, millis, number, panel, scaled, table } from "../dom.js";

/** @import { Data } from "../config/tree.js" */
/** @import { View } from "../navigation.js" */
/** @typedef {Record<string, string | ((row: Data) => unknown)>} Columns */

const [MAX_HOSTS, MAX_PATHS] = [5, 8];
const NOUNS = { network: "network", rule: "rule", "port-forward": "port forward", "dns-name": "DNS name", "vpn-user": "VPN user" };

/** @param {View} view */
export const shortcuts = (view) => may("config-write") && h("div.row.shortcuts", Object.entries(NOUNS).map(([kind, noun]) => button(`Add ${noun}…`, () => objectForm(view, kind))));

/** @param {string} href @param {string} text */
const link = (href, text) => h("a", { href }, text);

/** @param {Data} reply */
function uplinksCard({ uplinks }) {
  /** @type {Columns} */
  const columns = {
    Name: (it) => [it.name, h("small.line", it.kind, it.in_use && ", in use")],
    State: (it) => [badge(it.state), it.state !== "up" && h("small.line", it.last_error)],
    Addresses: (it) => it.addresses.map((/** @type {string} */ address) => h("div", address)),
    Gateway: (it) => it.gateway ?? it.ipv6_gateway,
  };
  return uplinks.length > 0 && panel("Uplinks", link("#network", "Details"), table(columns, uplinks));
}

/** @param {Data} reply */
function hostsCard({ clients, total }) {
  const rate = (/** @type {Data} */ it) => it.download_bps + it.upload_bps;
  /** @type {Columns} */
  const columns = {
    Host: (it) => h("a", { href: `#clients/${it.address}`, title: it.address }, h("bdi", it.name ?? it.address)),
    Download: (it) => scaled(it.download_bps, "bit/s"),
    Upload: (it) => scaled(it.upload_bps, "bit/s"),
    "": (it) => h("progress", { value: rate(it), max: rate(clients[0]) || 1, "aria-hidden": "true" }),
  };
  return panel("Busiest hosts", link("#clients", `All clients (${number(total)})`), table(columns, clients, "No host has been seen yet."));
}

/** @param {Data} reply */
function peersCard({ paths }) {
  /** @type {Columns} */
  const columns = {
    Peer: "peer",
    Interface: "interface",
    State: (it) => badge(it.status),
    Latency: (it) => millis(it.quality?.latency_us),
    Loss: (it) => it.quality && `${number(it.quality.loss_percent, 1)} %`,
  };
  const failedFirst = [...paths].sort((one, other) => Number(one.status === "up") - Number(other.status === "up"));
  return paths.length > 0 && panel("Peers", link("#network", `All paths (${number(paths.length)})`), table(columns, failedFirst.slice(0, MAX_PATHS)));
}

/** @param {Data} reply */
const tunnelsCard = ({ tunnels }) => tunnels.length > 0 && panel("Tunnels", link("#settings/vpn", "Details"), tunnelStatus(tunnels));

/** @param {View} view */
export function siteCards(view) {
  /** @type {(title: string, reply: Promise<Data>, draw: (reply: Data) => unknown) => Promise<unknown>} */
  const card = (title, reply, draw) => reply.then(draw, (error) => panel(title, [], h("p.bad", error.message)));
  const ofActiveNode = (/** @type {string} */ path) => get(path, { node: activeNode() }).catch(() => get(path));
  const draw = () => Promise.all([
    card("Uplinks", get("/uplinks"), uplinksCard),
    card("Busiest hosts", get("/clients", { limit: MAX_HOSTS }), hostsCard),
    card("Tunnels", get("/tunnels"), tunnelsCard),
    card("Peers", ofActiveNode("/peers"), peersCard),
  ]);
  return view.asked(draw, h("div.grid.site", h("p.faint", "Loading…")));
}
