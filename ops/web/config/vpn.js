// @ts-check
// The tables of tunnels and of their peers, with their state.

import { get } from "../api.js";
import { badge, button, h, panel, scaled, table, time } from "../dom.js";
import { PagedTable } from "../paged-table.js";
import { addVpnUser } from "../tasks/vpn-user.js";
import { editable } from "./context.js";
import { addButton, editButton, listCard } from "./list.js";
import { withLength } from "./networks.js";

/** @import { Context } from "./context.js" */
/** @import { Data, Entry } from "./tree.js" */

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

/** @param {Entry} peer A WireGuard peer, or an IPsec tunnel. */
const keyOf = (peer) => `${peer.up("tunnel")?.name} ${peer.name}`;

/** @type {(context: Context, status: (peer: Entry) => Data) => PagedTable<Entry>} */
const peerTable = (context, status) => new PagedTable(
  "Users and sites",
  [
    { title: "Name", value: (it) => `${it.name} ${it.text("description") ?? ""}`, draw: (it) => [it.name, h("small.line", h("bdi", it.text("description")))] },
    { title: "Tunnel", value: (it) => it.up("tunnel")?.name },
    { title: "State", value: (it) => status(it).state, draw: (it) => [badge(status(it).state), h("small.line", { title: status(it).detail }, status(it).reason)] },
    { title: "Addresses", value: (it) => it.text(it.item.name === "peer" ? "allowed-ip" : "remote-network") },
    { title: "Endpoint", value: (it) => status(it).endpoint },
    { title: "Last handshake", draw: (it) => status(it).last_handshake_unix_ms && time(status(it).last_handshake_unix_ms) },
    { title: "Received", draw: (it) => scaled(status(it).received_bytes, "B") },
    { title: "Sent", draw: (it) => scaled(status(it).sent_bytes, "B") },
    { title: "", draw: (it) => h("span.tools", editButton(context, it), button("Delete", () => context.apply(it.deletion()), ".small")) },
  ],
  { key: keyOf },
);

/** @param {Context} context */
const tunnelList = (context) => listCard(context, {
  title: "Tunnels",
  rows: context.router.all("tunnel"),
  columns: {
    Name: "name",
    Protocol: (it) => (it.data?.ipsec ? "IPsec" : "WireGuard"),
    Addresses: (it) => it.all("address").map(withLength).join(", "),
    Tenant: "tenant",
    Enabled: "enabled",
    Description: "description",
  },
  add: Object.entries({ IPsec: { ipsec: {} }, WireGuard: { wireguard: { peer: [{}] } } }).map(([name, initial]) =>
    addButton(context, `${name} tunnel`, { parents: [context.router], list: "tunnel", initial: () => initial })),
});

/** @param {import("../navigation.js").View} view */
export function vpn(view) {
  /** @type {Map<string, Data>} */
  let running = new Map();
  let redraw = () => {};
  const notes = view.asked(async () => {
    /** @type {Data[]} */
    const tunnels = (await get("/tunnels")).tunnels;
    running = new Map(tunnels.flatMap(({ name, peers }) => peers.map((/** @type {Data} */ it) => [`${name} ${it.name}`, it])));
    redraw();
    return h("div", tunnels.map((it) => [
      it.node_fault && h("p.bad", `${it.name}: ${it.node_fault}`),
      it.public_key && h("p.faint", `${it.name} listens on UDP port ${it.listen_port}, with the public key `, h("code", it.public_key)),
    ]));
  });
  return editable((context) => {
    const peers = context.router.all("tunnel").flatMap((it) => (it.data?.ipsec ? it : it.all("wireguard peer")));
    const list = peerTable(context, (it) => running.get(keyOf(it)) ?? { state: "not running" });
    redraw = () => list.show(peers);
    redraw();
    return [panel("Users and sites", [list.filter, button("Add VPN user…", () => addVpnUser(context), ".primary")], list.element, notes), tunnelList(context)];
  })(view);
}
