// @ts-check
// Explains the decision for a flow, under the running or the candidate configuration.

import { draft } from "../config/candidate.js";
import { facts, field, h, select } from "../dom.js";
import { inputField, interfaceField, toolCard } from "./tool.js";

/** @param {Record<string, any>} it A TraceReply. */
export function decision(it) {
  const steps = [
    ["Flow", `${it.protocol} ${it.source} to ${it.destination}`],
    ["Ingress", it.ingress],
    ["Tenant", `${it.tenant ?? "global"}${it.tenant_origin ? ` (${it.tenant_origin})` : ""}`],
    ["Service", it.service],
    ["Rule", it.rule],
    ["Route", it.route],
    ["Egress", it.egress],
    ["Next hop", [it.next_hop, it.next_hop_state].filter(Boolean).join(", ")],
    ["NAT rule", it.nat_rule],
    ["Source NAT", it.nat_source],
    ["Destination NAT", it.nat_destination],
    ["Session", it.session],
  ];
  return [
    h("p", h(it.verdict === "drop" ? "strong.bad" : "strong.good", it.verdict, it.reason && ` (${it.reason})`), ": ", it.explanation),
    facts(steps.filter(([, value]) => value)),
    it.notes.map((/** @type {string} */ note) => h("p.faint", note)),
  ];
}

/** @param {import("./tool.js").Post} post @param {string} [source] */
export const traceCard = (post, source) => toolCard(
  "Trace a flow",
  async ({ port, configuration, ...flow }) =>
    decision(await post("/trace", { ...flow, port: port && Number(port), candidate: configuration === "candidate" ? draft?.text : undefined })),
  inputField("Source", "source", { required: true, value: source }),
  inputField("Destination", "destination", { required: true, autofocus: Boolean(source) }),
  field("Protocol", select({ name: "protocol" }, [["", "automatic"], "tcp", "udp", "icmp", [47, "gre"], [50, "esp"]])),
  inputField("Port", "port", { type: "number", min: 1, max: 65535 }),
  interfaceField("Ingress", "automatic"),
  draft && field("Configuration", select({ name: "configuration" }, ["running", "candidate"])),
  h("button.primary", "Trace"),
);
