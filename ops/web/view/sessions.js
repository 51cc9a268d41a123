// The session table: search it, and have one session explained.

import { activeNode, get, may, nodes, post } from "../api.js";
import { badge, button, card, closer, dialog, facts, field, fill, form, h, number, select, table, tell, time } from "../dom.js";

const PAGE = 50;
const end = (ip, port) => `${ip.includes(":") ? `[${ip}]` : ip}:${port}`;
const [source, destination] = [(flow) => end(flow.src_ip, flow.src_port), (flow) => end(flow.dst_ip, flow.dst_port)];
const translated = (flow) => flow.nat_ip && end(flow.nat_ip, flow.nat_port);
// The replies of a forwarded session come from its server, and get the public address as their source.
const translations = ({ forward, reverse }) => [forward.nat_ip && `from ${translated(forward)}`, reverse.nat_ip && `to ${source(reverse)}`].filter(Boolean).join(", ");

/** The view's argument is an address to search for. */
export function sessions({ argument: address = "", on }) {
  const found = h("div");
  let [asked, again] = [0, () => {}];
  on("active", () => again());
  const search = async (query, offset = 0) => {
    const mine = ++asked;
    again = () => search(query, offset).catch((error) => fill(found, h("p.bad", error.message)));
    const reply = await get("/sessions", { ...query, node: query.node || activeNode(), offset, limit: PAGE });
    if (mine !== asked) return;
    const columns = {
      Service: "service",
      Tenant: "tenant",
      Protocol: "protocol",
      Source: (it) => source(it.forward),
      Destination: (it) => destination(it.forward),
      NAT: (it) => translations(it) || null,
      State: (it) => badge(it.state),
      Bytes: (it) => it.forward.volume && number(Number(it.forward.volume.bytes) + Number(it.reverse.volume.bytes)),
      Age: (it) => h("span.whole", `${number(it.uptime_ms / 1000)} s`),
      "": (it) => h("span.tools", button("Explain", () => explain(it, reply.node), ".small"), may("provisioning") && button("Delete…", () => remove(it, () => search(query, offset)), ".small")),
    };
    found.replaceChildren(card(
      `${number(reply.matched)} of ${number(reply.total)} sessions on node ${reply.node}`,
      h("p.faint", reply.matched > PAGE && `${number(offset + 1)} to ${number(offset + reply.sessions.length)}. `, "As of ", time(reply.unix_ms), ". ", button("Refresh", again, ".small")),
      table(columns, reply.sessions, "No matching sessions."),
      h("div.row", offset > 0 && button("Previous", () => search(query, offset - PAGE)), offset + PAGE < reply.matched && button("Next", () => search(query, offset + PAGE))),
    ));
  };
  search({ address }).catch((error) => fill(found, h("p.bad", error.message)));
  const fields = [
    field("Address or prefix", h("input", { name: "address", type: "search", value: address })),
    field("Port", h("input", { name: "port", type: "number", min: 0, max: 65535 })),
    field("Protocol", select({ name: "protocol" }, [["", "any"], [6, "TCP"], [17, "UDP"], [1, "ICMP"], [58, "ICMPv6"], [47, "GRE"], [50, "ESP"]])),
    field("Service", h("input", { name: "service", size: 10 })),
    field("Tenant", h("input", { name: "tenant", size: 10 })),
    field("Node", select({ name: "node" }, [["", "the active one"], ...nodes().map((it) => it.node)])),
  ];
  return [card("Search", form(search, fields, h("button.primary", "Search"))), found];
}

function remove(it, done) {
  const run = async () => {
    const { warning } = await post("/sessions/delete", { id: it.id }).finally(() => box.close());
    if (warning) tell("Session deleted", h("p.warn", warning));
    await done();
  };
  const note = h("p", `Both nodes delete the session from ${source(it.forward)} to ${destination(it.forward)}.`);
  const box = dialog("Delete session", note, form(run, h("button.primary", "Delete"), closer("Cancel")));
}

async function explain({ id }, node) {
  const [it] = (await get("/sessions", { id, node })).sessions;
  if (!it) throw new Error("The session has ended.");
  const { forward, reverse, peer } = it;
  const { routes } = await get("/routing/fib", { address: peer?.peer_waypoint.replace(/:\d+$|[[\]]/g, "") ?? reverse.src_ip, node });
  const volume = (flow) => (flow.volume ? `${number(flow.volume.packets)} packets, ${number(Number(flow.volume.bytes))} bytes, counted on node ${node}` : "not counted on this node");
  tell(`Session ${it.id}`, facts([
    ["Ingress", `on ${forward.interface}, from ${source(forward)} to ${destination(forward)}, ${it.protocol}`],
    ["Tenant", it.tenant ? `its source belongs to tenant ${it.tenant}` : "its source belongs to no tenant"],
    ["Service", it.service === "<firewall>" ? "none; a firewall rule allowed it" : `its destination is service ${it.service}`],
    reverse.nat_ip && ["Destination NAT", `forwarded to ${source(reverse)}`],
    ["Egress", `by ${reverse.interface}${translated(forward) ? `, translated to ${translated(forward)}` : ", with its own source address"}`],
    peer && ["Peer", `${peer.name}, between ${peer.waypoint} and ${peer.peer_waypoint}; moved ${peer.moves} times`],
    it.service !== "<firewall>" && ["Route", `chosen by the service-routes of ${it.service}`],
    routes.length > 0 && ["Routing table", routes.map((route) => `${route.prefix} ${route.via} (${route.origin})`).join("; ")],
    ["State", `${it.state}, and ${number(it.uptime_ms / 1000)} s old`],
    ["Expiry", it.expires_in_ms == null ? `after ${number(it.timeout_ms / 1000)} s idle, timed by the active node` : `in ${number(it.expires_in_ms / 1000)} s, unless a packet arrives`],
    ["Forward", volume(forward)],
    ["Reverse", volume(reverse)],
    ["Owner", `${it.owner_name ? `node ${it.owner_name}` : `member ${it.owner}`}, since epoch ${it.epoch}`],
  ]));
}
