// The film of each takeover, and the buttons that cause one.

import { get, live, may, nodes, post } from "../api.js";
import { badge, button, card, closer, dialog, facts, field, form, h, millis, number, select, table, tell, time } from "../dom.js";

const loss = (it) => (it.loss_percent == null ? "too little traffic" : `${it.loss_percent} %`);

export function failovers(view) {
  const past = view.asked(async () => {
    const { changes, drills } = await get("/ha/history");
    const columns = { Time: (it) => time(it.at_unix_ms), Tried: "name", Kind: "kind", By: "by", "Takeover time": (it) => millis(it.taken_after_us), "Drop in packet rate": loss };
    return [
      card("Drills", table({ ...columns, Outcome: (it) => [badge(it.outcome), ` ${it.finding}`] }, drills, "None recorded.")),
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
      it.first_packet_us != null && ["First packet", `after ${millis(it.first_packet_us)}, including the wait for traffic`],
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
  if (!active.length) throw new Error("No reachable node is active.");
  const groups = active[0].groups.map((it) => it.name);
  return [field("Active node", select({ name: "node" }, active.map((it) => it.node))), groups.length > 1 && field("Group", select({ name: "group" }, groups))];
}

const checks = (reply) => reply.checks.map((it) => h("p.warn", `${it.name}: ${it.found}`));

export function drill(done = () => {}) {
  return may("provisioning") && button("Drill…", () => {
    const note = h("p", "The peer becomes active for a few seconds, then switches back. Packet loss aborts the drill.");
    const run = async ({ kind, ...where }) => {
      note.replaceChildren("The drill is in progress. It cannot be stopped, and ends within 30 seconds.");
      box.querySelector("form").remove();
      const reply = await order("/ha/drill", { ...where, plays_dead: kind === "node", loses_link: kind === "link" }).finally(() => box.close());
      const found = [
        ["Takeover time", `${millis(reply.taken_after_us)} by node ${reply.to}`],
        ["Switchback time", millis(reply.returned_after_us)],
        ["Drop in packet rate", loss(reply)],
        ["Sessions", `${number(reply.sessions_before)} before, ${number(reply.sessions_after)} after`],
      ];
      tell("Drill complete", facts(found), checks(reply));
      done();
    };
    const kinds = [["switchover", "a planned switchover"], ["node", "a node failure"], ["link", "a link failure"]];
    const box = dialog("Drill", note, form(run, target(), field("Simulate", select({ name: "kind" }, kinds)), h("button.primary", "Begin"), closer("Cancel")));
  });
}

/** Resolves if the page moves from `node` to the other, active node. At a shared address, the order's reply is then lost. */
function pageMoved(node, signal) {
  const wasServing = live.link.node === node;
  return new Promise((resolve) => {
    const check = () => {
      const next = nodes().find((it) => it.node === live.link.node && it.node !== node && it.role === "active");
      if (wasServing && next) setTimeout(resolve, 1000, { to: next.node, checks: [] });
    };
    live.addEventListener("change", check, { signal });
  });
}

function switchover(done) {
  return may("provisioning") && button("Switch over…", () => {
    const run = async (where) => {
      const moved = pageMoved(where.node, AbortSignal.timeout(35_000));
      const unanswered = (error) => new Promise((_, reject) => setTimeout(reject, error.status ? 0 : 10_000, error));
      const reply = await Promise.race([order("/ha/switchover", where).catch(unanswered), moved]).finally(() => box.close());
      const timing = reply.taken_after_us != null && h("p", `It took over after ${millis(reply.taken_after_us)}, with ${number(reply.sessions)} sessions.`);
      tell(`Node ${reply.to} is active`, timing, checks(reply));
      done();
    };
    const note = h("p", "The peer becomes active and stays active. The switchover is refused if it might cause loss.");
    const box = dialog("Switch over", note, form(run, target(), h("button.primary", "Switch over"), closer("Cancel")));
  });
}
