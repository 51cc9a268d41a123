// @ts-check
// Reserves a client's address, and blocks or unblocks the client.

import { creation, setLeaf } from "../config/form.js";
import { dhcpServers, withLength } from "../config/networks.js";
import { contains } from "../config/prefix.js";
import { orderedRules, placeRules } from "../config/rule-order.js";
import { members } from "../config/tree.js";
import { named } from "../words.js";
import { shortForm, text } from "./controls.js";

/** @import { Context } from "../config/context.js" */
/** @import { Data, Entry } from "../config/tree.js" */

const NOT_THE_ROUTER = "!router";
const BLOCK_LEAVES = ["number", "description", "source", "destination", "action", "log"];

/** @param {Data} client */
export const labelOf = ({ name, address }) => (name ? `${address} (${name})` : address);

/** @type {(router: Entry, address: string) => Entry | undefined} */
const serverFor = (router, address) => dhcpServers(router).find((it) => it.parent && contains(withLength(it.parent), address));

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

/** @type {(authority: Entry, client: Data) => Entry | undefined} The `host` that has the client's MAC address. */
const hostOf = (authority, { mac }) => authority.all("host").find((it) => members(it.data, "mac-address").some((one) => one.toLowerCase() === mac));

/** @type {(authority: Entry, client: Data) => string[]} The values by which a rule can name the client; its `host` first. */
export const sourcesOf = (authority, client) => [hostOf(authority, client)?.name, client.address, ...client.other_addresses].filter(Boolean);

/** @param {Entry} authority @param {Data} client Returns a name for a new `host`. */
function freeHostName(authority, { name, mac }) {
  const taken = ["router", ...authority.names("host"), ...authority.names("address-set")];
  return /^[a-z][a-z\d-]{0,62}$/i.test(name ?? "") && !taken.includes(name) ? name : `host-${mac.replaceAll(":", "")}`;
}

/** @param {Context} context @param {Data} client */
export function block(context, client) {
  const { authority } = context;
  const known = hostOf(authority, client);
  const isNew = client.mac && !known;
  const title = text("Host name", { required: true, value: isNew ? freeHostName(authority, client) : known?.name });
  const addresses = text("Addresses", { required: true, value: [client.address, ...client.other_addresses].join(", ") });
  const description = text("Description", { value: `Block ${client.name ?? client.address}` });
  const reach = client.mac ? `The rule follows the MAC address ${client.mac} to every IPv4 and IPv6 address.` : "The router does not see its MAC address, so the rule matches only these addresses.";
  const note = `The host can no longer open connections to the Internet or to other networks. It keeps DHCP, DNS and its own subnet. ${reach}`;
  const fields = [...(isNew ? [title] : []), ...(client.mac ? [] : [addresses]), description];
  shortForm(context, `Block ${labelOf(client)}`, { note, fields }, () => {
    const source = client.mac ? [known?.name ?? named(title.input.value)] : addresses.values();
    if (source.length === 0) throw new Error("Enter an address.");
    const host = isNew ? creation(authority, "host", { name: source[0], "mac-address": [client.mac] }) : [];
    const rule = { description: description.value(), source, destination: NOT_THE_ROUTER, action: "reject" };
    return [...host, ...placeRules(authority, [rule], 0).edits];
  });
}

/** @param {Entry} authority @param {Entry} host @param {Entry[]} rules Whether the host serves only those rules. */
function isOnlyFor(authority, host, rules) {
  const others = orderedRules(authority).filter((it) => !rules.some((rule) => rule.name === it.name)).map((it) => it.data);
  const users = JSON.stringify([others, ...["address-set", "firewall assertion", "router nat-rule"].map((list) => authority.all(list).map((it) => it.data))]);
  return !host.data?.reservation && !host.data?.description && ![`"${host.name}"`, `"!${host.name}"`].some((it) => users.includes(it));
}

/** @param {Context} context @param {Data} client */
export function unblock(context, client) {
  const { authority } = context;
  const [own, host] = [sourcesOf(authority, client), hostOf(authority, client)];
  const rules = blockingRules(authority).filter((rule) => members(rule.data, "source").some((it) => own.includes(it)));
  const note = `Removes the host from rule ${rules.map((it) => it.name).join(", ")}.`;
  shortForm(context, `Unblock ${labelOf(client)}`, { note, fields: [] }, () => [
    ...rules.flatMap((rule) => {
      const rest = members(rule.data, "source").filter((it) => !own.includes(it));
      return rest.some((it) => !it.startsWith("!")) ? setLeaf(rule, rule.schema("source"), rest) : rule.deletion();
    }),
    ...(host && isOnlyFor(authority, host, rules) ? host.deletion() : []),
  ]);
}
