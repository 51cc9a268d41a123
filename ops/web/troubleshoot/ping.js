// @ts-check
// Ping, service-ping and traceroute.

import { account } from "../api.js";
import { field, h, millis, select, table } from "../dom.js";
import { inputField, toolCard } from "./tool.js";
import { decision } from "./trace.js";

/** @typedef {{outcome: string, from: ?string, rtt_us: ?number}} Probe */

/** @param {Probe} probe */
const summary = ({ outcome, from, rtt_us }) => (from ? `${outcome} from ${from}, ${millis(rtt_us)}` : outcome);

/** @param {Record<string, any>} reply A PingReply or TracerouteReply. */
function result(reply) {
  const path = reply.interface && h("p.faint", `From ${reply.source} on ${reply.interface}, next hop ${reply.next_hop}`);
  if (reply.hops) return [path, table({ Hop: "ttl", Probes: (/** @type {{probes: Probe[]}} */ hop) => hop.probes.map(summary).join("; ") }, reply.hops)];
  const answered = `${reply.received} of ${reply.probes.length} answered`;
  return [reply.decision ? decision(reply.decision) : path, table({ [answered]: summary }, reply.probes, "Nothing was sent.")];
}

/** @param {import("./tool.js").Post} post */
export const pingCard = (post) => toolCard(
  "Ping",
  async ({ tool, ...request }) => result(await post(`/${tool}`, request)),
  inputField("Destination", "destination", { required: true }),
  field("Tool", select({ name: "tool" }, [["ping", "ping from the router"], ...(account.is_administrator ? [["service-ping", "ping as the source host"]] : []), "traceroute"])),
  inputField("Source", "source"),
  h("button.primary", "Send"),
);
