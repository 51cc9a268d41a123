// @ts-check
// The tables of services, service routes, access rules and tenants.

import { button, field, select } from "../dom.js";
import { editable } from "./context.js";
import { BlockForm } from "./form.js";
import { addButton, editsDialog, listCard } from "./list.js";
import { allNetworks, isUplink } from "./networks.js";
import { bits } from "./prefix.js";
import { members } from "./tree.js";

/** @import { Context } from "./context.js" */
/** @import { Data, Entry } from "./tree.js" */

/** @param {Entry} service */
const destinations = (service) => [service.text("address"), service.text("interface-address")].filter(Boolean).join(", ");

/** @param {Entry} service */
function transports(service) {
  const range = (/** @type {Entry} */ it) => [it.name, it.text("end-port")].filter(Boolean).join("-");
  const listed = service.all("transport").map((it) => `${it.name} ${it.all("port-range").map(range).join(", ")}`.trim());
  return [...listed, ...service.all("ip-protocol").map((it) => `protocol ${it.name}`)].join("; ") || "any";
}

/** @param {Entry} service */
function access(service) {
  const entries = service.all("access-policy");
  const rules = entries.map((it) => `${it.text("permission")} ${it.name}`);
  // Allowed sources restrict a public service, unless it covers all destinations. Beside a denial, they may be exceptions to it.
  const allowed = entries.filter((it) => it.text("permission") !== "deny").length;
  const isOpen = service.text("scope") === "public" && (allowed === 0 || /\/0\b/.test(String(service.data?.address ?? "")));
  const isUnclear = service.text("scope") === "public" && !isOpen && allowed < entries.length;
  if (service.text("scope") === "rules" && allowed === 0) return [...rules, "by firewall rules"].join(", ");
  return [...rules, ...(isUnclear ? [] : [`${isOpen ? "allow" : "deny"} ${rules.length ? "others" : "all"}`])].join(", ");
}

/** @param {Entry} service Returns its routes on all routers. */
const routesOf = (service) => service.parent?.all("router service-route").filter((it) => it.text("service-name") === service.name) ?? [];

/** @param {Entry} route */
function delivery(route) {
  const hops = route.all("next-hop").map((it) => [it.text("interface"), it.text("gateway-ip")].filter(Boolean).join(" via "));
  const target = route.text("nat-target");
  const peers = route.names("peer").map((it) => `peer ${it}`);
  return [target && `NAT to ${target}`, route.data?.["use-learned-routes"] && "routing table", ...new Set(hops), ...peers].filter(Boolean).join(", ");
}

const AUTOMATIC = "by destination";
const LEARNED = "routing table";

/**
 * The delivery for a new service: the routing table for an inner network, or else that of the narrowest service around it.
 * @param {Context} context
 * @param {string[]} addresses
 */
function deriveDelivery({ authority, router }, addresses) {
  const parse = (/** @type {string[]} */ texts) => texts.flatMap((it) => bits(it) ?? []);
  const isSpecific = (/** @type {string} */ prefix) => prefix.length > 1;
  const inner = allNetworks(router).filter((it) => !isUplink(it));
  const subnets = inner.flatMap((it) => it.all("address")).map((it) => `${it.name}/${it.text("prefix-length")}`);
  const known = parse([...subnets, ...router.all("routing static-route").map((it) => it.keys[0])]).filter(isSpecific);
  const wanted = parse(addresses);
  if (addresses.some((it) => it.startsWith("subnet:"))) return LEARNED;
  if (wanted.filter(isSpecific).some((one) => known.some((other) => one.startsWith(other) || other.startsWith(one)))) return LEARNED;
  const around = router.all("service-route").filter((it) => !it.text("nat-target")).flatMap((route) => {
    const prefixes = parse(members(authority.child("service", [route.text("service-name") ?? ""]).data, "address"));
    return prefixes.filter((it) => wanted[0]?.startsWith(it)).map((it) => ({ route, length: it.length }));
  });
  const [narrowest] = around.sort((one, other) => other.length - one.length);
  return narrowest ? delivery(narrowest.route) : LEARNED;
}

/** @param {Context} context A service without a route drops its traffic, so this form adds both. */
function addService(context) {
  const { authority, router } = context;
  const form = new BlockForm(authority.blank("service"));
  /** @type {Map<string, Data | undefined>} */
  const routes = new Map();
  for (const it of router.all("service-route").filter((it) => !it.text("nat-target"))) {
    if (!routes.has(delivery(it))) routes.set(delivery(it), { "next-hop": it.data?.["next-hop"], peer: it.data?.peer });
  }
  routes.set(LEARNED, { "use-learned-routes": true }).set("none", undefined);
  const route = select({}, [AUTOMATIC, ...routes.keys()]);
  const save = () => {
    const { name } = form.target(authority);
    const data = routes.get(route.value === AUTOMATIC ? deriveDelivery(context, form.values("address")) : route.value);
    const routeEdits = data ? new BlockForm(router.blank("service-route"), { ...data, name, "service-name": name }).edits(router) : [];
    return [...form.edits(authority), ...routeEdits];
  };
  editsDialog(context, "Add service", save, field("Route", route), form.element);
}

/** @param {Context} context */
function tables(context) {
  const { authority, router } = context;
  const interfaces = allNetworks(router);
  return [
    listCard(context, {
      title: "Services",
      note: "A service names destinations, and gives their traffic a route. Its access policy decides if no firewall rule matches.",
      rows: authority.all("service"),
      columns: { Name: "name", Destinations: destinations, Ports: transports, Access: access, Enabled: "enabled", Description: "description" },
      add: button("Add service…", () => addService(context)),
      deletion: (service) => [service, ...routesOf(service)].flatMap((it) => it.deletion()),
    }),
    listCard(context, {
      title: "Service routes",
      rows: router.all("service-route"),
      columns: { Name: "name", Service: "service-name", Delivery: delivery, Description: "description" },
      add: addButton(context, "route", { parents: [router], list: "service-route" }),
    }),
    listCard(context, {
      title: "Access policies",
      note: "The most specific service for the destination applies. A denial also holds for narrower services.",
      rows: authority.all("service access-policy"),
      columns: {
        Source: "source",
        Permission: "permission",
        Service: (it) => it.parent?.name,
        Destinations: (it) => it.parent && destinations(it.parent),
        Ports: (it) => it.parent && transports(it.parent),
        Description: (it) => it.data?.description,
      },
      add: addButton(context, "access policy", { parents: authority.all("service"), list: "access-policy", choice: ["service", (it) => it.name] }),
    }),
    listCard(context, {
      title: "Tenants",
      note: "A tenant names a group of senders, usually the hosts of one network.",
      rows: authority.all("tenant"),
      columns: {
        Name: "name",
        Interfaces: (tenant) => interfaces.filter((it) => it.text("tenant") === tenant.name).map((it) => it.name).join(", "),
        Members: (tenant) => tenant.all("member").map((it) => it.text("address")).join(", "),
        Description: "description",
      },
      add: addButton(context, "tenant", { parents: [authority], list: "tenant" }),
    }),
  ];
}

/** @param {import("../navigation.js").View} view */
export const services = (view) => editable(view, tables);
