// @ts-check
// The hosts of the inner networks with their traffic, and buttons to reserve, block and trace.

import { activeNode, get, may, post } from "../api.js";
import { draft, follow } from "../config/candidate.js";
import { formDialog } from "../config/form-dialog.js";
import { changeObject, listObjects, objectForm } from "../config/objects.js";
import { badge, button, fill, h, number, panel, scaled, tell } from "../dom.js";
import { PagedTable } from "../paged-table.js";
import { traceCard } from "../troubleshoot/trace.js";

/** @import { Item } from "../config/objects.js" */
/** @import { Data } from "../config/tree.js" */
/** @import { View } from "../navigation.js" */

/** @param {Data} it */
const keyOf = (it) => `${it.interface} ${it.address} ${it.mac}`;
/** @param {Data} client */
const labelOf = ({ name, address }) => (name ? `${address} (${name})` : address);

/** @param {Data} client */
function trace(client) {
  const node = activeNode();
  tell(`Trace from ${labelOf(client)}`, traceCard((path, body) => post(node ? `${path}?${new URLSearchParams({ node })}` : path, body), client.address));
}

/** @type {(clients: Data[]) => Promise<Data[]>} Gives each its `host`, and the address `set` that blocks it. */
async function addObjects(clients) {
  const find = async (/** @type {string} */ kind, /** @type {string[]} */ values) => (values.length > 0 && may("config-read") ? (await listObjects(kind, { values, limit: 1000 })).objects : []);
  const [hosts, sets] = await Promise.all([find("host", clients.flatMap((it) => it.mac ?? [])), find("address-set", clients.map((it) => it.address))]);
  return clients.map((client) => ({
    ...client,
    host: hosts.find((it) => it.fields["mac-address"].split(", ").includes(client.mac)),
    set: sets.find(({ fields }) => fields.blocked === "everywhere" && fields.addresses?.split(", ").includes(client.address)),
  }));
}

/** @param {Data} client */
const isBlocked = ({ host, set }) => host?.fields.blocked === "true" || Boolean(set);

/** @param {View} view @param {Data} client @param {Record<string, string>} proposal */
function hostForm(view, { host, name, mac }, proposal) {
  const identity = { name: /^[a-z][a-z\d-]{0,62}$/i.test(name ?? "") ? name : `host-${mac.replaceAll(":", "")}`, "mac-address": mac };
  return objectForm(view, "host", host, { ...(!host && identity), ...proposal });
}

/** @param {View} view @param {Data} client Without a MAC address, a set can name only the present addresses. */
function block(view, client) {
  if (client.mac) return hostForm(view, client, { blocked: "true" });
  const name = `client-${client.address.replace(/\W+/g, "-")}`.replace(/-$/, "");
  return objectForm(view, "address-set", undefined, { name, addresses: [client.address, ...client.other_addresses].join(", "), blocked: "everywhere" });
}

/** @param {View} view @param {Data} client */
function unblock(view, client) {
  if (client.host?.fields.blocked === "true") return hostForm(view, client, { blocked: "false" });
  /** @type {Item} */
  const set = client.set;
  const others = set.fields.addresses.split(", ").filter((it) => ![client.address, ...client.other_addresses].includes(it));
  const [title, action] = [`Unblock ${labelOf(client)}`, /** @type {"edit" | "delete"} */ (others.length > 0 || set.fields.url ? "edit" : "delete")];
  const save = async () => void (await changeObject("address-set", action, { ...set, fields: { addresses: others.join(", ") } }, title));
  return formDialog(view, title, save, h("p", action === "edit" ? `Removes the client from address set ${set.name}.` : `Deletes address set ${set.name}.`));
}

/** @param {View} view Its argument is the initial filter. */
export async function clients(view) {
  /** @type {(label: string, open: (view: View, client: Data) => unknown, client: Data) => unknown} */
  const action = (label, open, client) => may("config-write") && button(label, () => open(view, list.rows.find((it) => keyOf(it) === keyOf(client)) ?? client), ".small");
  const tools = (/** @type {Data} */ it) => h(
    "span.tools",
    it.mac && !it.address.includes(":") && action(it.host?.fields.address ? "Edit…" : "Reserve…", (_, now) => hostForm(view, now, { address: now.host?.fields.address ?? now.address }), it),
    isBlocked(it) ? action("Unblock…", unblock, it) : action("Block…", block, it),
    may("config-read") && button("Trace…", () => trace(it), ".small"),
  );
  const details = (/** @type {Data} */ it) => [it.assignment !== "none" && it.assignment, it.other_addresses.length > 0 && `${it.other_addresses.length} more`].filter(Boolean).join(", ");
  const name = (/** @type {Data} */ it) => ((it.name ?? it.host?.name) ? h("bdi", it.name ?? it.host.name) : h("span.faint", "unnamed"));
  /** @type {import("../paged-table.js").Column<Data>[]} */
  const columns = [
    { title: "Name", sort: "name", value: (it) => [name(it), isBlocked(it) && [" ", badge(draft ? "blocked in the candidate" : "blocked")], h("small.line", it.mac)] },
    { title: "Address", sort: "address", value: (it) => [it.address, h("small.line", { title: it.other_addresses.join("\n") }, details(it))] },
    { title: "Network", sort: "network", value: (it) => [it.interface, h("small.line", it.vlan && `VLAN ${it.vlan}`)] },
    { title: "Traffic", sort: "traffic", value: (it) => [h("div.whole", { title: "Download" }, `↓ ${scaled(it.download_bps, "bit/s")}`), h("div.whole", { title: "Upload" }, `↑ ${scaled(it.upload_bps, "bit/s")}`)] },
    { title: "Total", sort: "total", value: (it) => scaled(Number(it.download_bytes) + Number(it.upload_bytes), "B") },
    { title: "Sessions", sort: "sessions", value: (it) => h("a", { href: `#sessions/${it.address}` }, number(it.sessions)) },
    { title: "", value: tools },
  ];
  const notes = h("div");
  /** @type {PagedTable<Data>} */
  const list = new PagedTable("Clients", columns, {
    key: keyOf,
    initial: { sort: "traffic", search: view.argument ?? "" },
    empty: "No host has been seen yet.",
    async load(query) {
      const reply = await get("/clients", { ...query, search: query.search.trim() });
      fill(notes, reply.notes.map((/** @type {string} */ it) => h("p.faint", it)));
      return { rows: await addObjects(reply.clients), total: reply.total };
    },
  });
  await list.refresh();
  for (const name of ["tick", "active"]) view.on(name, () => list.refresh());
  follow(view.signal, () => list.refresh({}));
  return panel("Clients", list.filter, list.element, notes);
}
