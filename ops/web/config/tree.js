// @ts-check
// Navigates a candidate by the schema, and pairs the halves of shared interfaces.

import { get } from "../api.js";
import { quote } from "../words.js";

/**
 * @typedef {object} Item A SchemaItem of the API, with its children.
 * @property {string} name
 * @property {"container" | "list" | "key" | "leaf" | "leaf-list"} kind
 * @property {string} help
 * @property {string} format
 * @property {string[]} choices
 * @property {?string} reference
 * @property {?string} default_value
 * @property {string} unit
 * @property {boolean} required
 * @property {boolean} secret
 * @property {Item[]} items
 */
/** @typedef {Record<string, any>} Data A block in the JSON form of the configuration. */

/** @type {Item | undefined} */
let authority;

export async function loadSchema() {
  if (authority) return authority;
  /** @type {Item[]} */
  const ancestors = [];
  for (const item of (await get("/config/schema")).items) {
    item.items = [];
    ancestors[item.depth - 1]?.items.push(item);
    ancestors[item.depth] = item;
  }
  return (authority = ancestors[1]);
}

/** @param {Item} item */
export const isBlock = (item) => item.kind === "list" || item.kind === "container";

/** @type {(data: Data | undefined, name: string) => any[]} */
export const members = (data, name) => [data?.[name] ?? []].flat();

/** A container or list entry. It has no data unless it exists in the candidate. */
export class Entry {
  /** @type {Entry | undefined} The same block on the other node, within a shared device-interface. */
  half;

  /**
   * @param {Item} item
   * @param {Data} [data]
   * @param {Entry} [parent]
   * @param {string[]} keys
   */
  constructor(item, data, parent, keys = item.items.filter((it) => it.kind === "key").map((it) => String(data?.[it.name] ?? ""))) {
    this.item = item;
    this.data = data;
    this.parent = parent;
    this.keys = keys;
  }

  get name() {
    return this.keys.join(" ");
  }

  /** @returns {string} */
  get path() {
    return [this.parent?.path ?? "config", this.item.name, ...this.keys.map(quote)].join(" ");
  }

  /** Whether its node copies the other node's settings. */
  get isMirror() {
    return Boolean(this.up("node")?.data?.mirror);
  }

  /** @type {(name: string) => Entry | undefined} This block or the enclosing one of that name. */
  up(name) {
    return this.item.name === name ? this : this.parent?.up(name);
  }

  /** @param {string} path Names of nested items, separated by spaces. */
  schema(path) {
    return path.split(" ").reduce((parent, name) => {
      const item = parent.items.find((it) => it.name === name);
      if (!item) throw new Error(`The node has no setting "${path}". Reload the page.`);
      return item;
    }, this.item);
  }

  /** @param {string} leaf */
  text(leaf) {
    return members(this.data, leaf).join(", ") || this.schema(leaf).default_value;
  }

  /** @type {(name: string, keys: string[]) => Entry} */
  child(name, keys) {
    // IPv6 addresses may differ in case between the halves.
    const fold = (/** @type {string} */ text) => (text.includes(":") ? text.toLowerCase() : text);
    return this.#children(name).find((it) => fold(it.name) === fold(keys.join(" "))) ?? new Entry(this.schema(name), undefined, this, keys);
  }

  /** @param {string} name A list or container in which to start an entry. */
  blank(name) {
    const entry = new Entry(this.schema(name), undefined, this);
    entry.half = this.half && new Entry(entry.item, undefined, this.half);
    return entry;
  }

  /** @type {(path: string) => Entry[]} All blocks at a path of names. Shared blocks appear once. */
  all(path) {
    const [name, ...rest] = path.split(" ");
    const children = this.#children(name);
    for (const it of children) it.half = name === "device-interface" ? otherDevice(it) : this.half?.child(name, it.keys);
    const listed = children.filter((it) => name !== "device-interface" || !it.half || isPrimary(this));
    return rest.length ? listed.flatMap((it) => it.all(rest.join(" "))) : listed;
  }

  /** @type {(list: string) => string[]} The names in every nested list of that name. */
  names(list) {
    /** @type {(item: Item) => boolean} */
    const leadsThere = (item) => isBlock(item) && (item.name === list || item.items.some(leadsThere));
    const children = this.item.items.filter(leadsThere).flatMap((it) => this.#children(it.name));
    return [...new Set(children.flatMap((it) => (it.item.name === list ? it.name : it.names(list))))];
  }

  /** The edits that delete it on both nodes. */
  deletion() {
    return [this, this.half].flatMap((it) => (it?.data ? `delete ${it.path}` : []));
  }

  /** @param {string} name */
  #children(name) {
    const item = this.schema(name);
    return members(this.data, name).map((data) => new Entry(item, data, this));
  }
}

/** @param {Entry} node */
export const otherNode = (node) => node.parent?.all("node").find((it) => it.name !== node.name);

/** @param {Entry} node Shared blocks are listed under the mirrored node, or else the first. */
export const isPrimary = (node) => node.parent?.all("node").find((it) => !it.isMirror)?.name === node.name;

/** @type {(device: Entry) => Entry | undefined} */
function otherDevice(device) {
  const node = device.parent && otherNode(device.parent);
  if (!node) return undefined;
  /** @type {(data?: Data) => unknown} Host interfaces pair by name, and others by VRID. */
  const identity = (data) => (data?.type === "host" ? data.name : data?.vrrp?.enabled && (data.vrrp.vrid ?? data.name));
  const namesake = node.child("device-interface", device.keys);
  if (device.isMirror) return identity(namesake.data) ? namesake : undefined;
  const own = identity(device.data);
  if (!own) return undefined;
  if (node.isMirror || identity(namesake.data) === own) return namesake;
  const match = members(node.data, "device-interface").find((it) => identity(it) === own);
  return match && node.child("device-interface", [match.name]);
}
