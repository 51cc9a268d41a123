// The one way in which the page changes the configuration: check it, show what it changes and disturbs, and only then commit.

import { attempt, call, get } from "./api.js";
import { closer, dialog, field, form, h, notice, notify, number, table, tell } from "./dom.js";

/** A longer list of changes starts folded in the commit dialog. */
const MAX_UNFOLDED_CHANGES = 4;

export const changes = (list) => table({ Change: (it) => h("code", it.line), Disturbs: "disturbs" }, list, "No differences.");
export const counted = (count, noun) => `${number(count)} ${noun}${count === 1 ? "" : "s"}`;

/** Who gains and who loses access. */
export function accessChanges(lines) {
  const verb = (line) => line.match(/ (gain|lose)s? /)?.[1] ?? "other";
  const titles = { gain: "Access gained", lose: "Access lost", other: "Other effects" };
  return Object.entries(titles).map(([kind, title]) => notice(kind, title, lines.filter((it) => verb(it) === kind)));
}

const inWordsOfTheForm = (text) => text.replace(/use 'commit confirmed[^']*'/gi, "set a time under \"Roll back unless confirmed\"");

/** Whether a failed request may have committed all the same. */
const isUnanswered = (error) => !error.status || error.status >= 500;

/** `change` is {text}, {edits} or {rollback}, made from the revision `base`; `done` is called when the newest revision has it. */
export async function commit(base, change, done, reason = "", notes = []) {
  const request = (more) => [change.text === undefined ? "PATCH" : "PUT", "/config", { ...change, ...more }, { "if-match": `"${base}"` }];
  const onStale = (error) => {
    if (!error.reply) throw error;
    stale(error.reply);
    if (error.reply.is_redundant) done(error.reply);
  };
  let isRepeat = false;
  // The base revision makes a repeated request harmless, and the node tells whether the first one has committed.
  const send = async (options) => {
    try {
      if (!isRepeat) return await attempt(...request(options));
    } catch (error) {
      if (error.status === 429) return call(...request({ ...options, is_repeat: true }));
      if (!isUnanswered(error)) throw error;
      isRepeat = true;
    }
    return call(...request({ ...options, is_repeat: true })).catch((error) => {
      if (error.reply) throw error;
      throw new Error(`The commit may have applied. Press Commit again to find out; it never applies twice.\n${error.message}`);
    });
  };
  const preview = await call(...request({ dry_run: true })).catch(onStale);
  if (!preview) return;
  const kept = notice("warn", "A rollback revives no credential", preview.kept ?? []);
  if (preview.is_redundant) return void tell("Nothing to commit", h("p", `The configuration is identical to revision ${base}.`), kept);
  const go = async ({ comment, minutes }) => {
    const reply = await send({ comment, confirm_within_ms: minutes ? minutes * 60_000 : null }).catch(onStale);
    box.close();
    if (!reply) return;
    notify(reply.outcome === "committed" ? `Committed revision ${reply.revision}.` : "Nothing was committed.");
    done(reply);
    if (minutes) location.hash = "history";
    if (minutes && reply.kept?.length > 0) tell("A rollback revives no credential", reply.kept.map((it) => h("p", it)));
  };
  const warnings = [...(preview.warnings ?? []), ...preview.after_restart, preview.unchecked].filter(Boolean);
  const box = dialog(
    `Commit on revision ${base}`,
    change.rollback > 0 && h("p", `This returns to the configuration of revision ${base - change.rollback}.`),
    kept,
    notice("warn", "Warnings", warnings.map((it) => it.replace(/^(\d+:\d+: )?warning: (authority )?/, "")).map(inWordsOfTheForm)),
    notice("other", "Notes", notes),
    preview.impact.map((it) => h("p", inWordsOfTheForm(it))),
    preview.access.length === 0 && warnings.length === 0 ? h("p.faint", "Nobody gains or loses access.") : accessChanges(preview.access),
    h("details", { open: preview.change_count <= MAX_UNFOLDED_CHANGES }, h("summary", counted(preview.change_count, "configuration change")), h("div.bounded", changes(preview.changes))),
    h("footer", form(
      go,
      field("Reason", h("input", { name: "comment", autofocus: !matchMedia("(pointer: coarse)").matches, value: reason, onfocus: (event) => event.target.select() })),
      field("Roll back unless confirmed in (min)", h("input", { name: "minutes", type: "number", min: 1, max: 1440 })),
      h("span.row", h("button.primary", "Commit"), closer("Cancel")),
    )),
  );
}

/** Commits edits that name what they change, so that any revision is a good base for them. */
export const commitEdits = async (edits, done) => commit((await get("/config/history")).commits[0].revision, { edits }, done);

function stale(reply) {
  tell(
    "A newer revision has been committed",
    h("p", `Nothing was changed. Since revision ${reply.base}, by ${reply.since.map((it) => it.author).join(", ")}:`),
    changes(reply.changes),
    reply.conflicts.length > 0 && table({ "Conflicts with your changes": "path", Was: "base", Yours: "yours", Now: "running" }, reply.conflicts),
    h("p", reply.is_redundant ? `Revision ${reply.revision} has your changes already. Your reason and timer were not applied.` : "Open this view again to work on the new revision."),
  );
}
