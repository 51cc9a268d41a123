// @ts-check
// The tables of address sets, hosts, port sets and assertions.

import { CONDITION_COLUMNS } from "./firewall.js";
import { addButton, listCard } from "./list.js";

/** @param {import("./context.js").Context} context */
export function sets(context) {
  const { authority } = context;
  return [
    listCard(context, {
      title: "Address sets",
      note: "A rule can name a set in place of addresses or ports. Other firewalls call this an alias.",
      rows: authority.all("address-set"),
      columns: { Name: "name", Addresses: "address", "Host names": "host-name", URL: "url", Description: "description" },
      add: addButton(context, "address set", { parents: [authority], list: "address-set" }),
    }),
    listCard(context, {
      title: "Hosts",
      note: "A rule or set that names a host follows its MAC addresses to every IPv4 and IPv6 address.",
      rows: authority.all("host"),
      columns: { Name: "name", "MAC addresses": "mac-address", Reservation: "reservation", Description: "description" },
      add: addButton(context, "host", { parents: [authority], list: "host" }),
    }),
    listCard(context, {
      title: "Port sets",
      rows: authority.all("port-set"),
      columns: { Name: "name", Ports: "port", Description: "description" },
      add: addButton(context, "port set", { parents: [authority], list: "port-set" }),
    }),
    listCard(context, {
      title: "Assertions",
      note: "A commit that breaks an assertion is refused.",
      rows: authority.all("firewall assertion"),
      columns: { Name: "name", Reaches: "reaches", ...CONDITION_COLUMNS },
      add: addButton(context, "assertion", { parents: [authority.child("firewall", [])], list: "assertion" }),
    }),
  ];
}
