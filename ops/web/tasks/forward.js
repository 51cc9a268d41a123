// @ts-check
// Adds a port forward: a service and a service-route of one name.

import { creation } from "../config/form.js";
import { allNetworks, namesOf, uplinkNames } from "../config/networks.js";
import { named } from "../words.js";
import { choice, shortForm, text } from "./controls.js";

/** @param {import("../config/context.js").Context} context */
export function addPortForward(context) {
  const { authority, router } = context;
  const title = text("Name", { required: true, placeholder: "web" });
  const protocol = choice("Protocol", [["tcp", "TCP"], ["udp", "UDP"], ["tcp, udp", "TCP and UDP"]]);
  const ports = text("Public port", { required: true, placeholder: "443, or 5000-5010" });
  const sources = text("Allowed sources", { placeholder: "anyone" });
  const server = text("Server address", { required: true });
  const serverPort = text("Server port", { placeholder: "the public port", inputmode: "numeric" });
  const interfaces = text("Public interface", { value: uplinkNames(router)[0], suggestions: namesOf(allNetworks(router)), help: "Uses its current addresses. Separate several with commas." });
  const addresses = text("Public address", { help: "A fixed address, which replaces those of the interface." });
  const description = text("Description");
  const fields = [title, protocol, ports, sources, server, serverPort];
  const rare = [addresses, description];
  (uplinkNames(router).length === 1 ? rare : fields).push(interfaces);
  shortForm(context, "Add port forward", { fields, rare }, () => {
    const name = named(title.input.value);
    const ranges = ports.values().map((it) => it.split(/[-:](.*)/)).map(([first, last]) => ({ "start-port": first, "end-port": last }));
    if (ranges.length === 0) throw new Error("Enter a public port.");
    const service = {
      name,
      description: description.value(),
      address: addresses.values(),
      "interface-address": addresses.value() ? [] : interfaces.values(),
      transport: protocol.values().map((it) => ({ protocol: it, "port-range": ranges })),
      scope: sources.value() ? undefined : "public",
      "access-policy": sources.values().map((source) => ({ source })),
    };
    const route = { name, "service-name": name, "nat-target": server.input.value.trim(), "port-target": serverPort.value() };
    return [...creation(authority, "service", service), ...creation(router, "service-route", route)];
  });
}
