// @ts-check
// Reserves a client's address, and blocks or unblocks the client.

import { creation, setLeaf } from "../config/form.js";
import { dhcpServers, reservationsOf, withLength } from "../config/networks.js";
import { bits, contains } from "../config/prefix.js";
import { orderedRules, placeRules } from "../config/rule-order.js";
import { members } from "../config/tree.js";
import { check, shortForm, text } from "./controls.js";

/** @import { Context } from "../config/context.js" */
/** @import { Data, Entry } from "../config/tree.js" */

const NOT_THE_ROUTER = "!router";
const BLOCK_LEAVES = ["number", "description", "source", "destination", "action", "log"];

/** @param {Data} client */
export const labelOf = ({ name, address }) => (name ? `${address} (${name})` : address);

/** @type {(router: Entry, address: string) => Entry | undefined} */
const serverFor = (router, address) => dhcpServers(router).find((it) => it.parent && contains(withLength(it.parent), address));

/** @param {Entry} router @param {string} address */
function isInPool(router, address) {
  return serverFor(router, address)?.all("address-pool").some((pool) => {
    const [first, own, last] = [pool.name, address, pool.text("end-address") || pool.name].map((it) => bits(it) ?? "");
    return first <= own && own <= last;
  });
}

/** @param {Entry} authority Returns the rules of the form that `block` writes. */
export const blockingRules = (authority) => orderedRules(authority).filter(({ data = {} }) =>
  data.action !== "allow" && String(data.destination) === NOT_THE_ROUTER && Object.keys(data).every((it) => BLOCK_LEAVES.includes(it)));

/** @param {Context} context @param {Data} client */
export function reserve(context, client) {
  const address = text("Address", { required: true, value: client.address });
  const mac = text("MAC address", { required: true, value: client.mac });
  const name = text("Host name", { value: /^[a-z\d]([a-z\d-]*[a-z\d])?$/i.test(client.name ?? "") && client.name });
  const description = text("Description");
  const note = "The DHCP server always gives this host the same address. Another address applies when the host renews its lease.";
  shortForm(context, `Reserve an address for ${client.name ?? client.mac}`, { note, fields: [address, mac, name, description] }, () => {
    const server = serverFor(context.router, address.value() ?? "");
    if (!server) throw new Error(`No DHCP server has ${address.value()} in its subnet. Add one under Network, DHCP.`);
    return creation(server, "static-assignment", { address: address.value(), "link-layer-address": mac.value(), "host-name": name.value(), description: description.value() });
  });
}

/** @param {Context} context @param {Data} client */
export function block(context, client) {
  const server = serverFor(context.router, client.address);
  const isTaken = (/** @type {Entry} */ it) => it.name === client.address || it.text("link-layer-address") === client.mac;
  const canReserve = server && client.assignment === "lease" && !reservationsOf(server).some(isTaken);
  /** @type {string[]} */
  const others = client.other_addresses;
  const pooled = others.filter((it) => client.assignment !== "none" && isInPool(context.router, it));
  const addresses = text("Addresses", { required: true, value: [client.address, ...others.filter((it) => !pooled.includes(it))].join(", ") });
  const withPooled = check(`Also block ${pooled.join(", ")}`, false, "Probably a former lease, which another host may get next.");
  const description = text("Description", { value: `Block ${client.name ?? client.address}` });
  const keep = check("Reserve its address", true, "Otherwise its next lease may have another.");
  const note = "The host can no longer open connections to the Internet or to other networks. It keeps DHCP, DNS and its own subnet. The rule matches only these addresses.";
  shortForm(context, `Block ${labelOf(client)}`, { note, fields: [addresses, ...(pooled.length > 0 ? [withPooled] : []), description, ...(canReserve ? [keep] : [])] }, () => {
    if (addresses.values().length === 0) throw new Error("Enter an address.");
    const rule = { description: description.value(), source: [...new Set([...addresses.values(), ...(withPooled.input.checked ? pooled : [])])], destination: NOT_THE_ROUTER, action: "reject" };
    const reservation = canReserve && keep.input.checked ? creation(server, "static-assignment", { address: client.address, "link-layer-address": client.mac }) : [];
    return [...placeRules(context.authority, [rule], 0).edits, ...reservation];
  });
}

/** @param {Context} context @param {Data} client */
export function unblock(context, client) {
  const own = [client.address, ...client.other_addresses];
  const rules = blockingRules(context.authority).filter((rule) => members(rule.data, "source").some((it) => own.includes(it)));
  const note = `Removes the host from rule ${rules.map((it) => it.name).join(", ")}.`;
  shortForm(context, `Unblock ${labelOf(client)}`, { note, fields: [] }, () => rules.flatMap((rule) => {
    const rest = members(rule.data, "source").filter((it) => !own.includes(it));
    return rest.some((it) => !it.startsWith("!")) ? setLeaf(rule, rule.schema("source"), rest) : rule.deletion();
  }));
}
