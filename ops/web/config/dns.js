// @ts-check
// The tables of local DNS names, domains and upstream resolvers.

import { button, h, panel } from "../dom.js";
import { addDnsName, editResolvers } from "../tasks/dns.js";
import { addButton, listCard } from "./list.js";

/** @param {import("./context.js").Context} context */
export function dns(context) {
  const block = context.router.child("dns", []);
  const types = Object.entries({ text: "TXT", "mail-exchanger": "MX", "service-target": "SRV" });
  return [
    listCard(context, {
      title: "DNS names",
      rows: block.all("record"),
      columns: {
        Name: (it) => it.name,
        Addresses: "address",
        "Alias of": "alias-of",
        "Other records": (it) => types.flatMap(([leaf, type]) => (it.data?.[leaf] ? type : [])).join(", "),
        Description: "description",
      },
      add: button("Add DNS name…", () => addDnsName(context), ".primary"),
    }),
    listCard(context, {
      title: "Domains",
      note: "A domain has its own servers, or is local and never forwarded.",
      rows: block.all("domain"),
      columns: { Name: (it) => it.name, Servers: "server", Local: "local", Description: "description" },
      add: addButton(context, "domain", { parents: [block], list: "domain" }),
    }),
    panel("Upstream resolvers", button("Edit…", () => editResolvers(context)), h("p", block.text("server") ?? "Those that the provider assigns.")),
  ];
}
