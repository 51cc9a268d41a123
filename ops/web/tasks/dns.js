// @ts-check
// Adds a local DNS name, and sets the upstream resolvers.

import { creation, setLeaf } from "../config/form.js";
import { allNetworks } from "../config/networks.js";
import { shortForm, text } from "./controls.js";

/** @import { Context } from "../config/context.js" */

/** @param {Context} context */
export function addDnsName(context) {
  const name = text("Name", { required: true, placeholder: "nas.office.example" });
  const target = text("Address", { required: true, help: "IPv4 or IPv6 addresses, or another local name." });
  const description = text("Description");
  const isServed = allNetworks(context.router).some((it) => it.data?.["dns-forwarder"]);
  const note = isServed ? "Every network with the DNS forwarder resolves this name." : "No network resolves this name until you enable its DNS forwarder under Network, DHCP.";
  shortForm(context, "Add DNS name", { note, fields: [name, target], rare: [description] }, () => {
    const answer = target.values().some((it) => /:|^[\d.]+$/.test(it)) ? { address: target.values() } : { "alias-of": target.value() };
    return creation(context.router.child("dns", []), "record", { name: name.value(), ...answer, description: description.value() });
  });
}

/** @param {Context} context */
export function editResolvers(context) {
  const dns = context.router.child("dns", []);
  const servers = text("Addresses", { value: dns.text("server"), placeholder: "those of the provider", help: "Separate several with commas." });
  shortForm(context, "Upstream resolvers", { fields: [servers] }, () => setLeaf(dns, dns.schema("server"), servers.values()));
}
