// How finely and for how long metrics are kept, and the profiles that say which are kept for longer.

import { get, may, routerName } from "../api.js";
import { commitEdits } from "../commit.js";
import { button, card, field, form, h, number, select, table } from "../dom.js";
import { metricPicker } from "../metric-picker.js";
import { named, quote } from "../words.js";

const TIERS = ["short", "intermediate", "long"];

function span(ms) {
  const [unit, size] = Object.entries({ d: 86_400_000, h: 3_600_000, m: 60_000, s: 1000 }).find(([, size]) => ms % size === 0);
  return `${ms / size}${unit}`;
}

export async function retention(view) {
  view.followCommits();
  const [kept, { metrics }] = await Promise.all([get("/stats/retention"), get("/catalog")]);
  const edit = (edits) => commitEdits(edits, view.again);
  const here = `authority router ${routerName()} system metrics`;
  return [tiers(kept, here, edit), profiles(kept, metrics, here, edit)];
}

function tiers(kept, here, edit) {
  const now = TIERS.map((tier) => {
    const stores = kept.tiers.filter((it) => it.tier === tier);
    const { interval_ms, duration_ms } = stores[0] ?? {};
    const sum = (name) => stores.reduce((all, it) => all + it[name], 0);
    const values = { enabled: `${interval_ms != null}`, interval: interval_ms ? span(interval_ms) : "", duration: duration_ms ? span(duration_ms) : "" };
    return { tier, ...values, series: sum("series"), bytes: sum("disk_bytes") };
  });
  const input = (leaf) => (it) => h("input", { name: `${it.tier} ${leaf}`, "aria-label": `${it.tier} ${leaf}`, value: it[leaf], disabled: !may("config-write"), pattern: "\\d+[smhd]" });
  const columns = {
    Tier: "tier",
    Enabled: (it) => h("input", { type: "checkbox", name: `${it.tier} enabled`, "aria-label": `${it.tier} enabled`, value: "true", disabled: !may("config-write"), checked: it.enabled === "true" }),
    Interval: input("interval"),
    Duration: input("duration"),
    "Series of both nodes": (it) => number(it.series),
    "On disk": (it) => `${number(it.bytes / 1024)} KiB`,
  };
  const save = (typed) => {
    const leaves = now.flatMap((it) => ["enabled", "interval", "duration"].map((leaf) => [`${it.tier} ${leaf}`, it[leaf]]));
    const edits = leaves.map(([path, was]) => [path, typed[path] ?? "false", was]).filter(([, value, was]) => value && value !== was);
    if (!edits.length) throw new Error("No changes.");
    return edit(edits.map(([path, value]) => `${here} retention ${path} ${value}`));
  };
  return card("Retention", h("p.faint", "Every metric is in the short tier; profiles put it into the others."), form(save, table(columns, now), may("config-write") && h("button.primary", "Save…")));
}

function profiles(kept, metrics, here, edit) {
  const remove = ({ profile, metric }) => {
    const isLast = kept.kept.filter((it) => it.profile === profile).length === 1;
    const whole = [`delete ${here} profile ${profile}`, `delete authority metrics-profile ${profile}`];
    return edit(isLast ? whole : [`delete authority metrics-profile ${profile} metric ${metric}`]);
  };
  const picker = metricPicker(metrics);
  const add = ({ name, description, tier }) => edit([
    ...picker.chosen().map((metric) => `authority metrics-profile ${named(name)} metric ${metric}${description && ` description ${quote(description)}`}`),
    `${here} profile ${named(name)} retention ${tier}`,
  ]);
  const columns = { Profile: "profile", Retention: "retention", Metric: "metric", Description: "description" };
  const fields = [
    field("Profile (new or existing)", h("input", { name: "name", required: true, list: "profiles" })),
    h("datalist", { id: "profiles" }, [...new Set(kept.kept.map((it) => it.profile))].map((value) => h("option", { value }))),
    field("Description", h("input", { name: "description" })),
    field("Retention on this router", select({ name: "tier" }, TIERS.toReversed())),
    picker.element,
  ];
  return card(
    "Metrics profiles",
    table({ ...columns, "": (it) => may("config-write") && button("Remove…", () => remove(it), ".small") }, kept.kept, "This router uses no profiles."),
    may("config-write") && form(add, fields, h("button.primary", "Add…")),
  );
}
