// @ts-check
// The tables of port forwards, source NAT, 1:1 NAT and NAT pools.

import { button, h } from "../dom.js";
import { leafField } from "./field.js";
import { BlockForm, formDialog } from "./form.js";
import { interfaceName } from "./interfaces.js";
import { addButton, editButton, listCard } from "./list.js";
import { access, destinations, routesOf, transports } from "./policy.js";

/** @import { Context } from "./list.js" */
/** @import { Entry, Item } from "./tree.js" */

/** @param {Context} context A port forward is a service and a service-route of one name. */
function addPortForward({ authority, router, apply }) {
  const grid = h("div.fields");
  /** @type {(label: string, path: string, changes?: Partial<Item>, values?: string[]) => () => string[]} */
  const ask = (label, path, changes, values) => {
    const { element, read } = leafField(authority, { ...authority.schema(path), ...changes }, values, label);
    grid.append(element);
    return read;
  };
  const uplinks = router.all("node device-interface network-interface").filter((it) => it.data?.["source-nat"]);
  const name = ask("Name", "service name");
  const interfaces = ask("Public interface", "service interface-address", { help: "Uses the interface's current addresses." }, uplinks.slice(0, 1).map((it) => it.name));
  const addresses = ask("Public address", "service address", { help: "A fixed address, as an alternative or in addition." });
  const protocols = ask("Protocol", "service transport protocol", { choices: ["tcp", "udp", "tcp and udp"], help: "" }, ["tcp"]);
  const first = ask("Public port", "service transport port-range start-port");
  const last = ask("Last port", "service transport port-range end-port");
  const server = ask("Server address", "router service-route nat-target", { required: true, help: "The host that receives the connections." });
  const port = ask("Server port", "router service-route port-target", { help: "By default, the public port." });
  const sources = ask("Allowed sources", "service access-policy source", { kind: "leaf-list", required: false, help: "By default, any host." });
  const description = ask("Description", "service description");
  const save = () => {
    const service = new BlockForm(authority.blank("service"), {
      name: name(),
      description: description(),
      address: addresses(),
      "interface-address": interfaces(),
      transport: protocols()[0].split(" and ").map((protocol) => ({ protocol, "port-range": { "start-port": first(), "end-port": last() } })),
      scope: sources().length ? [] : "public",
      "access-policy": sources().map((source) => ({ source })),
    });
    const route = new BlockForm(router.blank("service-route"), { name: name(), "service-name": name(), "nat-target": server(), "port-target": port() });
    return apply([...service.edits(authority), ...route.edits(router)]);
  };
  formDialog("Add port forward", save, grid);
}

/** @param {Context} context */
export function nat(context) {
  const { authority, router } = context;
  const interfaces = router.all("node device-interface network-interface");
  const services = new Map(authority.all("service").map((it) => [it.name, it]));
  const service = (/** @type {Entry} */ route) => services.get(route.data?.["service-name"]) ?? authority.blank("service");
  return [
    listCard(context, {
      title: "Port forwards",
      rows: router.all("service-route").filter((it) => it.text("nat-target")),
      columns: {
        Name: "name",
        "Public address": (it) => destinations(service(it)),
        Ports: (it) => transports(service(it)),
        Server: "nat-target",
        "Server port": "port-target",
        Access: (it) => access(service(it)),
        Description: (it) => service(it).text("description"),
      },
      add: button("Add port forward…", () => addPortForward(context)),
      tools: (it) => editButton(context, service(it), "Edit service…"),
      deletion: (it) => [...it.deletion(), ...(routesOf(service(it)).length === 1 ? service(it).deletion() : [])],
    }),
    listCard(context, {
      title: "Source NAT",
      rows: interfaces,
      columns: { "Egress interface": interfaceName, "To its address": "source-nat", "To a pool": "egress-source-nat-pool" },
    }),
    listCard(context, {
      title: "1:1 NAT",
      rows: interfaces.flatMap((it) => it.all("bidirectional-nat")),
      columns: { Interface: interfaceName, Local: "local-ip", Public: "remote-ip", Egress: "egress-interface" },
      add: addButton(context, "1:1 NAT", { parents: interfaces, list: "bidirectional-nat", choice: ["inner interface", interfaceName] }),
    }),
    listCard(context, {
      title: "NAT pools",
      rows: router.all("nat-pool"),
      columns: { Name: "name", Addresses: (it) => it.names("address-pool").join(", ") },
      add: addButton(context, "pool", { parents: [router], list: "nat-pool", initial: () => ({ "address-pool": [{}] }) }),
    }),
  ];
}
