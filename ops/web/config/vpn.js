// @ts-check
// The tables of tunnels and of their peers, with their state.

import { get } from "../api.js";
import { badge, h, scaled, table, time } from "../dom.js";
import { editable } from "./context.js";
import { addButton, listCard } from "./list.js";
import { withLength } from "./networks.js";
import { objectTable } from "./objects.js";

/** @import { Context } from "./context.js" */
/** @import { Item } from "./objects.js" */
/** @import { Data } from "./tree.js" */

/** @param {Data[]} tunnels */
export function tunnelStatus(tunnels) {
  /** @type {(tunnel: Data, state: string) => Data[]} */
  const peers = (tunnel, state) => tunnel.peers.filter((/** @type {Data} */ it) => it.state === state);
  /** @type {Record<string, string | ((tunnel: Data) => unknown)>} */
  const columns = {
    Name: (it) => [it.name, h("small.line", it.protocol)],
    State: (it) => [badge(it.state), h("small.line", it.node_fault ?? peers(it, "down")[0]?.reason)],
    Connected: (it) => `${peers(it, "up").length} of ${it.peers.length}`,
    Node: "active_node",
  };
  return table(columns, tunnels);
}

/** @type {Record<string, Data>} The content of a new tunnel of each kind. */
const PROTOCOLS = {
  IPsec: { ipsec: {} },
  WireGuard: { wireguard: { peer: [{}] } },
  "IKEv2 server": { "ikev2-server": {} },
  "OpenVPN server": { "openvpn-server": {} },
  "OpenVPN client": { "openvpn-client": {} },
};

/** @param {Context} context */
const tunnelList = (context) => listCard(context, {
  title: "Tunnel settings",
  note: "All settings of the tunnels, including those to other sites. Delete here removes only this entry.",
  rows: context.router.all("tunnel"),
  columns: {
    Name: "name",
    Protocol: (it) => Object.keys(PROTOCOLS).find((name) => it.data?.[Object.keys(PROTOCOLS[name])[0]]),
    Addresses: (it) => it.all("address").map(withLength).join(", "),
    Tenant: "tenant",
    Enabled: "enabled",
    Description: "description",
  },
  add: Object.entries(PROTOCOLS).map(([name, initial]) =>
    addButton(context, `${name} tunnel`, { parents: [context.router], list: "tunnel", initial: () => initial })),
});

/** @param {import("../navigation.js").View} view */
export function vpn(view) {
  /** @type {Data[]} */
  let tunnels = [];
  /** @type {{draw: () => void}[]} */
  const lists = [];
  const extend = (/** @type {{draw: () => void}} */ list) => void lists.push(list);
  /** @type {(tunnel: string, peer?: string) => Data} */
  const status = (tunnel, peer) => {
    const found = tunnels.find((it) => it.name === tunnel);
    return (peer ? found?.peers.find((/** @type {Data} */ it) => it.name === peer) : found) ?? { state: "not running" };
  };
  /** @type {(title: string, value: (peer: Data) => unknown) => import("../paged-table.js").Column<Item>} */
  const ofPeer = (title, value) => ({ title, value: (it) => value(status(it.fields.tunnel, it.name)) });
  const state = (/** @type {Data} */ it) => [badge(it.state), h("small.line", { title: it.detail }, it.reason ?? it.node_fault ?? it.peers?.find((/** @type {Data} */ peer) => peer.state === "down")?.reason)];
  const peerColumns = [
    ofPeer("State", state),
    ofPeer("Last handshake", (it) => it.last_handshake_unix_ms && [time(it.last_handshake_unix_ms), h("small.line", it.endpoint)]),
    ofPeer("Traffic", (it) => [h("div.whole", `↓ ${scaled(it.received_bytes, "B")}`), h("div.whole", `↑ ${scaled(it.sent_bytes, "B")}`)]),
  ];
  const keys = view.asked(async () => {
    ({ tunnels } = await get("/tunnels"));
    lists.forEach((it) => it.draw());
    const pairs = tunnels.flatMap((it) => it.peers.filter((/** @type {Data} */ peer) => peer.name.startsWith(`${it.name}/`)));
    return [
      pairs.length > 0 && table({ "Subnet pair": "name", State: state, Networks: "detail" }, pairs),
      ...tunnels.map((it) => it.public_key && h("p.faint", `${it.name} has the public key `, h("code", it.public_key))),
    ];
  });
  return Promise.all([
    objectTable(view, "vpn-user", "Users and sites", { columns: (usual) => [...usual, ...peerColumns], extend }),
    objectTable(view, "tunnel", "Tunnels", { columns: (usual) => [...usual, { title: "State", value: (it) => state(status(it.name)) }], extend: (list) => (extend(list), keys) }),
    editable(view, (context) => [tunnelList(context)]),
  ]);
}
