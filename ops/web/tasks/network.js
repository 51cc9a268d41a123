// @ts-check
// Adds a VLAN with its tenant, DHCP server, IPv6 subnet and Internet access.

import { creation, entryLines } from "../config/form.js";
import { allNetworks, isUplink } from "../config/networks.js";
import { parseSubnet } from "../config/prefix.js";
import { members } from "../config/tree.js";
import { named } from "../words.js";
import { check, choice, shortForm, text } from "./controls.js";

/** @import { Entry } from "../config/tree.js" */

/** @param {ReturnType<typeof parseSubnet>} subnet Returns .100 to .249 of a /24, or a like share that excludes the router. */
function defaultRange({ size, offset, at }) {
  const [first, last] = [Math.ceil((size * 100) / 256), Math.min(Math.floor((size * 249) / 256), size - 2)];
  return (offset < first || offset > last ? [first, last] : [1, offset - 1]).map(at);
}

/** @param {Entry} service */
const isInternet = ({ data }) => !data?.transport && !data?.["ip-protocol"] && members(data, "address").some((it) => it.endsWith("/0"));

/** @param {Entry} router Returns a free subnet of each delegated prefix that other networks use. */
function freeDelegatedSubnets(router) {
  const used = router.all("node device-interface network-interface delegated-subnet");
  return [...new Map(used.map((it) => [it.name, it])).values()].map(({ name, item }) => {
    const taken = new Set(used.filter((it) => it.name === name).map((it) => Number(it.text("subnet-id"))));
    let id = 0;
    while (taken.has(id)) id += 1;
    return { [item.items[0].name]: name, "subnet-id": id };
  });
}

/** @param {import("../config/context.js").Context} context */
export function addNetwork(context) {
  const { authority, router } = context;
  const hasUplink = (/** @type {Entry} */ it) => Number(it.all("network-interface").some(isUplink));
  const devices = router.all("node device-interface").filter((it) => it.data?.type !== "host").sort((one, other) => hasUplink(one) - hasUplink(other));
  if (devices.length === 0) throw new Error("There is no device for a network. Add one first.");
  const title = text("Name", { required: true, placeholder: "guest" });
  const vlan = text("VLAN", { required: true, type: "number", min: 0, max: 4094, placeholder: "1 to 4094, or 0 for untagged" });
  const address = text("Router address", { required: true, placeholder: "192.168.30.1/24" });
  const device = choice("Device", devices.map((it, index) => [String(index), `${it.name} (${it.text("interface-name")}${it.half ? "" : ` of node ${it.parent?.name}`})`]));
  const dhcp = check("DHCP server", true);
  const internet = check("Internet access", authority.all("service").some(isInternet));
  const delegated = freeDelegatedSubnets(router);
  const ipv6 = check("IPv6 from the provider's prefix", delegated.length > 0);
  const range = text("DHCP range", { placeholder: ".100 to .249 in a /24", help: "Two addresses with a dash between them." });
  const domain = text("Domain", { help: "Makes the names of DHCP clients resolve." });
  const description = text("Description");
  const forwarder = check("DNS forwarder", allNetworks(router).some((it) => it.data?.["dns-forwarder"]));
  const note = "The review lists what the new network can reach. Add a rule to connect it to another network.";
  shortForm(context, "Add network", { note, fields: [title, vlan, address, device, dhcp, internet, ...(delegated.length > 0 ? [ipv6] : [])], rare: [range, domain, description, forwarder] }, () => {
    const name = named(title.input.value);
    const subnet = parseSubnet(address.value() ?? "", 24);
    const [first, last] = range.values()[0]?.split("-") ?? defaultRange(subnet);
    const server = { "service-type": "dhcp-server", "domain-name": domain.value(), "address-pool": { "start-address": first, "end-address": last } };
    // Given the subnet's own address, the router takes the first host address.
    const own = subnet.offset === 0 && subnet.size > 2 ? subnet.at(1) : subnet.address;
    const network = creation(devices[Number(device.value())], "network-interface", {
      name,
      description: description.value(),
      vlan: vlan.value(),
      tenant: name,
      "dns-forwarder": forwarder.input.checked || undefined,
      ...(ipv6.input.checked && { "delegated-subnet": delegated, "router-advertisement": true }),
      address: { "ip-address": own, "prefix-length": subnet.length, "host-service": dhcp.input.checked ? server : undefined },
    });
    const services = authority.all("service").filter(isInternet);
    const wantsInternet = internet.input.checked;
    if (wantsInternet && services.length === 0) throw new Error("No service leads to 0.0.0.0/0. Add one under Firewall, Services, or turn off Internet access.");
    const policy = services.flatMap((it) => entryLines(it, "access-policy", { source: name, permission: wantsInternet ? "allow" : "deny" }));
    return [...creation(authority, "tenant", { name }), ...network, ...policy];
  });
}
