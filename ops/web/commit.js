// The one way in which the page changes the configuration: check it, show what it changes and disturbs, and only then commit.

import { call } from "./api.js";
import { closer, dialog, field, form, h, notice, notify, number, table, tell } from "./dom.js";

/** A longer list of changes starts folded in the commit dialog. */
const MAX_UNFOLDED_CHANGES = 4;

export const changes = (list) => table({ Change: (it) => h("code", it.line), Disturbs: "disturbs" }, list, "No differences.");
export const counted = (count, noun) => `${number(count)} ${noun}${count === 1 ? "" : "s"}`;

/** Who gains and who loses access. An older node sends no such list. */
export function accessChanges(lines = []) {
  const verb = (line) => line.match(/ (gain|lose)s? /)?.[1] ?? "other";
  const titles = { gain: "Access gained", lose: "Access lost", other: "Other effects on traffic" };
  return Object.entries(titles).map(([kind, title]) => notice(kind, title, lines.filter((it) => verb(it) === kind)));
}

/** Whether the newest revision has all of a change, as when a failover lost the reply to its commit. */
async function isCommitted(base, change) {
  if (change.rollback) return false;
  return (await call("POST", "/config/preview", { base, ...change, rebase: true })).change_count === 0;
}

/** `change` is {text}, {edits} or {rollback}, made from the revision `base`; `done` is called when it is committed. */
export async function commit(base, change, done, reason = "") {
  // The base revision makes a repeated request harmless.
  const send = async (more) => {
    try {
      return await call(change.text === undefined ? "PATCH" : "PUT", "/config", { ...change, ...more }, { "if-match": `"${base}"` });
    } catch (error) {
      if (!error.reply) throw error;
      if (!more.dry_run && (await isCommitted(base, change))) return error.reply;
      stale(error.reply);
    }
  };
  const preview = await send({ dry_run: true });
  if (!preview) return;
  if (!preview.change_count) return void tell("Nothing to commit", h("p", `The configuration is identical to revision ${base}.`));
  const go = async ({ comment, minutes }) => {
    const reply = await send({ comment, confirm_within_ms: minutes ? minutes * 60_000 : null });
    box.close();
    if (!reply) return;
    notify(`Committed revision ${reply.revision}.`);
    done(reply);
    if (minutes) location.hash = "history";
  };
  const warnings = [...(preview.warnings ?? []), ...preview.after_restart, preview.unchecked].filter(Boolean);
  const box = dialog(
    `Commit on revision ${base}`,
    notice("warn", "Warnings", warnings.map((it) => it.replace(/^(\d+:\d+: )?warning: (authority )?/, ""))),
    preview.impact.map((it) => h("p", it)),
    preview.access?.length === 0 && warnings.length === 0 ? h("p.faint", "Nobody gains or loses access.") : accessChanges(preview.access),
    h("details", { open: preview.change_count <= MAX_UNFOLDED_CHANGES }, h("summary", counted(preview.change_count, "configuration change")), h("div.bounded", changes(preview.changes))),
    h("footer", form(
      go,
      field("Reason", h("input", { name: "comment", autofocus: !matchMedia("(pointer: coarse)").matches, value: reason, onfocus: (event) => event.target.select() })),
      field("Roll back unless confirmed in (min)", h("input", { name: "minutes", type: "number", min: 1, max: 1440 })),
      h("span.row", h("button.primary", "Commit"), closer("Cancel")),
    )),
  );
}

function stale(reply) {
  tell(
    "A newer revision has been committed",
    h("p", `Nothing was changed. Since revision ${reply.base}, by ${reply.since.map((it) => it.author).join(", ")}:`),
    changes(reply.changes),
    reply.conflicts.length > 0 && table({ "Conflicts with your changes": "path", Was: "base", Yours: "yours", Now: "running" }, reply.conflicts),
    h("p", "Open this view again to work on the new revision."),
  );
}
