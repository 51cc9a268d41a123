// @ts-check
// Adds or edits a firewall rule.

import { leafField } from "../config/field.js";
import { creation, renaming, setLeaf } from "../config/form.js";
import { allNetworks, namesOf, subnetOf, uplinkNames } from "../config/networks.js";
import { orderedRules, placeRules } from "../config/rule-order.js";
import { members } from "../config/tree.js";
import { check, choice, shortForm, text } from "./controls.js";

/** @import { Data, Entry } from "../config/tree.js" */

const PROTOCOLS = [["", "any"], ["tcp", "TCP"], ["udp", "UDP"], ["tcp, udp", "TCP and UDP"], ["icmp", "ICMP"], ["gre", "GRE"], ["esp", "ESP"]];

/** @type {(source: HTMLInputElement, target: HTMLInputElement, derive: () => string) => void} Fills a field until the user sets it. */
function follow(source, target, derive) {
  const update = () => (target.value = derive());
  source.addEventListener("input", update);
  target.addEventListener("input", () => source.removeEventListener("input", update));
}

/**
 * @param {import("../config/context.js").Context} context
 * @param {Entry} [rule] The rule to edit.
 * @param {Data} [initial]
 */
export function ruleForm(context, rule, initial = rule?.data) {
  const { authority, router } = context;
  const old = (/** @type {string} */ leaf) => members(initial, leaf).join(", ");
  const uplinks = uplinkNames(router).join(", ");
  const networks = [["", "any"], ...namesOf(allNetworks(router)).filter((it) => it !== uplinks), ...(uplinks ? [[uplinks, `Internet (${uplinks})`]] : [])];
  const addresses = { placeholder: "any", suggestions: [...authority.names("address-set"), ...authority.names("host"), "router"] };
  const lists = {
    "ingress-interface": choice("From network", networks, old("ingress-interface")),
    source: text("From address", { ...addresses, value: old("source") }),
    "egress-interface": choice("To network", networks, old("egress-interface")),
    destination: text("To address", { ...addresses, value: old("destination") }),
    protocol: choice("Protocol", PROTOCOLS, old("protocol")),
    "destination-port": text("Port", { placeholder: "any", suggestions: authority.names("port-set"), value: old("destination-port") }),
  };
  const action = choice("Action", ["allow", "reject", "drop"], old("action") || "allow");
  const position = choice("Position", [...(rule ? [["", "unchanged"]] : []), ["last", "after all rules"], ["first", "before all rules"]]);
  const description = text("Description", { value: old("description") });
  const enabled = check("Enabled", initial?.enabled !== false);
  const number = text("Number", { type: "number", min: 1, max: 999_999, placeholder: rule?.name ?? "automatic", help: "An exact position. If a rule has this number, this one goes before it." });
  const leaves = authority.schema("firewall rule").items.filter((it) => it.kind !== "key");
  const others = leaves.filter((it) => !(it.name in { ...lists, action, description, enabled })).map((it) => ({ name: it.name, ...leafField(authority, it, members(initial, it.name)) }));
  if (!rule) follow(action.input, position.input, () => (action.value() === "allow" ? "last" : "first"));
  // Without an ingress interface, a host of another network could match by forging its address.
  if (!initial) follow(lists.source.input, lists["ingress-interface"].input, () => {
    const found = new Set(lists.source.values().map((it) => subnetOf(router, it)?.parent?.name ?? ""));
    return found.size === 1 ? [...found][0] : "";
  });
  const layout = {
    note: "Addresses and ports take lists, ranges and sets. A leading ! excludes a value.",
    fields: [action, position, ...Object.values(lists), description, ...others.filter((it) => old(it.name)), enabled],
    rare: [number, ...others.filter((it) => !old(it.name))],
  };
  shortForm(context, rule ? `Edit rule ${rule.name}` : "Add rule", layout, () => {
    /** @type {Data} */
    const data = { action: action.value(), description: description.value(), enabled: enabled.input.checked ? undefined : "false" };
    for (const [name, it] of Object.entries(lists)) data[name] = it.values();
    for (const it of others) data[it.name] = it.read();
    const wanted = number.value();
    if (wanted && wanted !== rule?.name) {
      const taken = orderedRules(authority).filter((it) => it.name !== rule?.name).findIndex((it) => Number(it.name) === Number(wanted));
      if (taken >= 0) return placeRules(authority, [data], taken, rule).edits;
      return [...(rule ? renaming(rule, [String(Number(wanted))]) : []), ...creation(authority.child("firewall", []), "rule", { ...data, number: Number(wanted) })];
    }
    if (rule && !position.value()) return leaves.flatMap((it) => setLeaf(rule, it, members(data, it.name)));
    return placeRules(authority, [data], position.value() === "first" ? 0 : Infinity, rule).edits;
  });
}
