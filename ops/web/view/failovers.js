// The film of each takeover, and the buttons that cause one.

import { get, nodes, post } from "../api.js";
import { badge, button, card, closer, dialog, facts, field, form, h, millis, number, select, table, tell, time } from "../dom.js";

export function failovers(view) {
  const past = view.asked(async () => {
    const { changes, drills } = await get("/ha/history");
    const columns = { Time: (it) => time(it.at_unix_ms), Tried: "name", Kind: "kind", By: "by", "Taken after": (it) => millis(it.taken_after_us) };
    return [
      card("Drills", table({ ...columns, Outcome: (it) => [badge(it.outcome), ` ${it.finding}`] }, drills, "There has been none.")),
      h("div.grid", changes.filter((it) => it.takeover).map(film)),
    ];
  });
  return [h("div.row.spread", h("h1", "Failovers"), h("span.row", drill(past.refresh), switchover(past.refresh))), past];
}

function film({ name, group, epoch, cause, at_unix_ms, takeover: it }) {
  const phases = [
    ["Detected", 0, it.detected_us],
    ["Decided", it.detected_us, it.decided_us],
    ["Programmed", it.decided_us, it.programmed_us],
    ["Announced", it.programmed_us, it.announced_us],
    ["First packet", it.programmed_us, it.first_packet_us],
  ].filter(([, , end]) => end != null);
  const whole = Math.max(1, ...phases.map(([, , end]) => end));
  const bar = ([phase, start, end]) => {
    const span = h("i");
    Object.assign(span.style, { marginLeft: `${(99 * Math.min(start, end)) / whole}%`, width: `${(99 * Math.max(0, end - start)) / whole}%` });
    return [h("span", phase), h("div", span), h("span", millis(end))];
  };
  const lost = Object.entries(it.lost ?? {}).filter(([, count]) => count).map(([why, count]) => `${number(count)} ${why.replace("_", " ")}`);
  return card(
    `Node ${name} took ${group}, epoch ${epoch}`,
    facts([
      ["When", time(at_unix_ms)],
      ["Cause", cause],
      ["Sessions", `${number(it.sessions)} kept; lost: ${it.lost ? lost.join(", ") || "none" : "not known"}`],
      ...it.routing.map((sweep) => [sweep.protocol, `held ${number(sweep.held_ms)} ms; ${number(sweep.kept)} routes kept, ${number(sweep.swept)} swept`]),
    ]),
    h("div.film", phases.map(bar)),
  );
}

/** Such orders are for the node that has the role, whichever serves the page. */
function order(path, { node, group, ...rest }) {
  return post(`${path}?${new URLSearchParams({ node })}`, { group: group || null, ...rest });
}

/** Where there are several redundancy groups, one is chosen. */
function target() {
  const active = nodes().filter((it) => it.role === "active");
  if (!active.length) throw new Error("No node that answers is active.");
  const groups = active[0].groups.map((it) => it.name);
  return [field("Active node", select({ name: "node" }, active.map((it) => it.node))), groups.length > 1 && field("Group", select({ name: "group" }, groups))];
}

const checks = (reply) => reply.checks.map((it) => h("p.warn", `${it.name}: ${it.found}`));

export function drill(done = () => {}) {
  return button("Drill…", () => {
    const note = h("p", "The other node gets the role, serves for some seconds, and gives it back. If packets are lost, it ends at once.");
    const run = async ({ kind, ...where }) => {
      note.replaceChildren("The drill runs; that takes up to half a minute…");
      const reply = await order("/ha/drill", { ...where, plays_dead: kind === "node", loses_link: kind === "link" }).finally(() => box.close());
      const found = [
        ["Taken after", `${millis(reply.taken_after_us)} by node ${reply.to}`],
        ["Given back after", millis(reply.returned_after_us)],
        ["Sessions", `${number(reply.sessions_before)} before, ${number(reply.sessions_after)} after`],
      ];
      tell("The drill is over", facts(found), checks(reply));
      done();
    };
    const kinds = [["switchover", "a planned switchover"], ["node", "the death of the node"], ["link", "the loss of a link"]];
    const box = dialog("Drill", note, form(run, target(), field("Try", select({ name: "kind" }, kinds)), h("button.primary", "Begin"), closer("Cancel")));
  });
}

function switchover(done) {
  return button("Switch over…", () => {
    const run = async (where) => {
      const reply = await order("/ha/switchover", where).finally(() => box.close());
      tell(`Node ${reply.to} is active`, h("p", `It took the role after ${millis(reply.taken_after_us)}, with ${number(reply.sessions)} sessions.`), checks(reply));
      done();
    };
    const note = h("p", "The other node gets the role and keeps it. If anything might be lost, it is refused.");
    const box = dialog("Switch over", note, form(run, target(), h("button.primary", "Switch over"), closer("Cancel")));
  });
}
