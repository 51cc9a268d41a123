// @ts-check
// Builds the form for any block of the schema, and turns its input into edits for both halves of a shared interface.

import { button, h } from "../dom.js";
import { quote } from "../words.js";
import { leafField } from "./field.js";
import { Entry, isBlock, members } from "./tree.js";

/** @import { Data, Item } from "./tree.js" */
/** @typedef {{element: HTMLElement | HTMLElement[], edits: (target: Entry) => string[], read?: () => string[]}} Part */

const PER_NODE = ["utility-ip-address", "priority", "interface-name", "unicast-peer"];

/** @type {Record<string, string[]>} In these blocks, other items are folded away unless they are required or set. */
const PROMINENT = {
  service: ["description", "address", "transport", "access-policy"],
  "service-route": ["use-learned-routes", "next-hop"],
  "device-interface": ["description", "vrrp", "network-interface"],
  "network-interface": ["description", "vlan", "tenant", "source-nat", "dhcp", "address", "pppoe", "ipv6-client", "delegated-subnet", "shaping"],
  pppoe: ["password"],
  "ipv6-client": ["enabled", "prefix-length-hint"],
  shaping: ["upload-rate", "download-rate"],
  "host-service": ["access-policy"],
  "dhcp-server": ["max-lease-time", "domain-name", "domain-server", "address-pool", "static-assignment"],
  "address-pool": ["pool-type", "tenant-name"],
  ldap: ["ca-certificate", "bind-dn", "bind-password", "group"],
  openid: ["client-secret", "group"],
  "static-assignment": ["description", "link-layer-address"],
  "redundancy-group": ["member"],
  address: ["gateway", "utility-ip-address"],
  transport: ["port-range"],
  "port-range": ["end-port"],
  "access-policy": ["permission"],
  "nat-rule": ["source", "destination", "egress-interface", "to-address", "description"],
  assertion: ["ingress-interface", "source", "destination", "protocol", "destination-port"],
  record: ["text", "mail-exchanger", "service-target"],
  tunnel: ["description", "tenant", "address", "uplink", "remote-network"],
  wireguard: ["listen-port", "peer"],
  ipsec: ["remote-address", "pre-shared-key", "local-id", "remote-id"],
  vrrp: ["enabled", "vrid", "priority"],
};

/** @type {(target: Entry, leaf: Item, values: string[]) => string[]} */
export function setLeaf(target, leaf, values) {
  const path = `${target.path} ${leaf.name}`;
  // Values can only be appended, so the old ones that stay must form the start of the new list.
  let kept = 0;
  const removed = [];
  for (const old of members(target.data, leaf.name).map(String)) {
    if (old === values[kept]) kept += 1;
    else removed.push(leaf.kind === "leaf-list" ? `delete ${path} ${quote(old)}` : `delete ${path}`);
  }
  return [...removed, ...values.slice(kept).map((it) => `${path} ${quote(it)}`)];
}

/** @type {(entry: Entry, leaf: Item, initial?: Data) => Part} */
function leafPart(entry, leaf, initial) {
  const { element, read } = leafField(entry, leaf, members(initial, leaf.name));
  const edits = (/** @type {Entry} */ target) => {
    const own = setLeaf(target, leaf, read());
    const inherits = target.half?.isMirror && entry.half?.data?.[leaf.name] === undefined;
    return own.length > 0 && target.half && !inherits ? [...own, ...setLeaf(target.half, leaf, read())] : own;
  };
  return { element, edits, read };
}

/** @type {(entry: Entry, half: Entry, item: Item) => Part} An item that has a value for each node. */
function perNodePart(entry, half, item) {
  const unpaired = (/** @type {Entry} */ it) => new Entry(it.item, it.data, it.parent, it.keys);
  const parts = [entry, half].map((it) => {
    const label = `${item.name} on node ${it.up("node")?.name}`;
    if (isBlock(item)) return listPart(unpaired(it), item, it.data, label);
    const { element, read } = leafField(it, { ...item, required: item.required && !it.isMirror }, members(it.data, item.name), label);
    return { element, edits: (/** @type {Entry} */ target) => setLeaf(target, item, read()) };
  });
  return {
    element: parts.flatMap((it) => it.element),
    edits: (target) => [target, target.half].flatMap((it, index) => (it ? parts[index].edits(unpaired(it)) : [])),
  };
}

/** @type {(parent: Entry, item: Item, initial?: Data, label?: string) => Part} A container is a list of at most one entry. */
function listPart(parent, item, initial, label = item.name) {
  const existing = parent.all(item.name);
  const rows = h("div.entries");
  /** @type {Map<Element, BlockForm>} */
  const forms = new Map();
  const add = (/** @type {BlockForm} */ form) => {
    const row = h("fieldset", { "aria-label": label });
    const moveUp = button("Move up", () => row.previousSibling?.before(row), ".small.move");
    row.append(h("legend", label, " ", button("Remove", () => row.remove(), ".small"), " ", moveUp), form.element);
    forms.set(row, form);
    return rows.appendChild(row);
  };
  members(initial, item.name).forEach((data, index) => add(new BlockForm(existing[index] ?? parent.blank(item.name), data)));
  const more = button(`Add ${label}`, () => add(new BlockForm(parent.blank(item.name))).querySelector("input, select")?.focus(), ".small");
  const edits = (/** @type {Entry} */ target) => {
    const current = [...rows.children].flatMap((row) => forms.get(row) ?? []);
    const targets = current.map((form) => form.target(target));
    const names = targets.map((it) => it.name);
    const repeated = names.find((name, index) => names.indexOf(name) < index);
    if (repeated !== undefined) throw new Error(`${item.name} ${repeated} is listed twice.`);
    const removed = target.data ? existing.filter((it) => !targets.includes(it)) : [];
    const order = [...existing.filter((it) => targets.includes(it)), ...targets.filter((it) => !it.data)];
    const moved = order.some((it, index) => it !== targets[index]) ? targets.flatMap(written) : [];
    return [...removed.flatMap((it) => it.deletion()), ...current.flatMap((form, index) => form.editsAt(targets[index])), ...moved.map((it) => `move ${it.path} last`)];
  };
  return { element: h(`div.block.${item.kind}`, rows, h("p", more, " ", h("small", item.help))), edits };
}

/** @param {Entry} entry The halves that the configuration must spell out. */
const written = (entry) => (entry.half && !entry.half.isMirror ? [entry, entry.half] : [entry]);

/** @param {Item} item Orders a form: values, then the description, then nested blocks. */
const rank = (item) => (isBlock(item) ? 2 : Number(item.name === "description"));

export class BlockForm {
  /**
   * @param {Entry} entry
   * @param {Data} [initial] The values to start with.
   */
  constructor(entry, initial = entry.data) {
    const { half, item: block } = entry;
    const prominent = PROMINENT[initial?.["service-type"]] ?? PROMINENT[block.name];
    this.entry = entry;
    this.keys = block.items.filter((it) => it.kind === "key").map((it) => leafField(entry, it, members(initial, it.name)));
    const items = block.items.filter((it) => it.kind !== "key").sort((one, other) => rank(one) - rank(other));
    this.parts = items.map((item) => ({
      ...(half && PER_NODE.includes(item.name) ? perNodePart(entry, half, item) : (isBlock(item) ? listPart : leafPart)(entry, item, initial)),
      name: item.name,
      isFolded: prominent && !prominent.includes(item.name) && !item.required && initial?.[item.name] === undefined,
    }));
    const grid = (/** @type {{element: unknown}[]} */ parts) => h("div.fields", parts.map((it) => it.element));
    const folded = this.parts.filter((it) => it.isFolded);
    this.element = h(
      "div",
      grid([...this.keys, ...this.parts.filter((it) => !it.isFolded)]),
      folded.length > 0 && h("details", h("summary", `More ${block.name} settings`), grid(folded)),
    );
  }

  /** @param {string} leaf Returns the values in its field. */
  values(leaf) {
    return this.parts.find((it) => it.name === leaf)?.read?.() ?? [];
  }

  /** @param {Entry} parent Returns the form's entry, or a new one if its keys or an ancestor's have changed. */
  target(parent) {
    const { entry } = this;
    const keys = this.keys.map((it) => it.read()[0] ?? "");
    if (parent.data && entry.data && keys.join(" ") === entry.name) return entry;
    const target = new Entry(entry.item, undefined, parent, keys);
    target.half = entry.half && new Entry(entry.item, undefined, parent.half ?? entry.half.parent, keys);
    return target;
  }

  /** @type {(target: Entry) => string[]} */
  editsAt(target) {
    const creation = written(target).filter((it) => !it.data).map((it) => it.path);
    return [...creation, ...this.parts.flatMap((it) => it.edits(target))];
  }

  /** @param {Entry} parent Returns the edits of a top-level form. */
  edits(parent) {
    const target = this.target(parent);
    if (target === this.entry) return this.editsAt(target);
    for (const it of written(target)) if (it.parent) assertNew(it.parent.child(it.item.name, it.keys));
    return [...renaming(this.entry, target.keys), ...this.editsAt(target)];
  }
}

/** @type {(entry: Entry, keys: string[]) => string[]} Deletes an entry, so that the one with these keys which the same edits create gets its comments. */
function renaming(entry, keys) {
  return [entry, entry.half].flatMap((it) => (it?.data ? [`move ${it.path} to ${keys.map(quote).join(" ")}`, `delete ${new Entry(it.item, undefined, it.parent, keys).path}`] : []));
}

/** @param {Entry} entry */
function assertNew(entry) {
  if (entry.data) throw new Error(`${entry.item.name} ${entry.name} already exists.`);
}
