// The one way in which the page changes the configuration: check it, show what it changes and disturbs, and only then commit.

import { call } from "./api.js";
import { closer, dialog, field, form, h, table, tell } from "./dom.js";

export const changes = (list) => table({ Change: (it) => h("code", it.line), Disturbs: "disturbs" }, list, "No differences.");

/** Who gains and who loses access. An older node sends no such list. */
export const accessChanges = (lines) => lines?.length > 0 && h("div.bounded", table({ Access: (it) => it }, lines));

/** `change` is {text}, {edits} or {rollback}, made from the revision `base`; `done` is called when it is committed. */
export async function commit(base, change, done) {
  const send = async (more) => {
    try {
      return await call(change.text === undefined ? "PATCH" : "PUT", "/config", { ...change, ...more }, { "if-match": `"${base}"` });
    } catch (error) {
      if (!error.reply) throw error;
      stale(error.reply);
    }
  };
  const preview = await send({ dry_run: true });
  if (!preview) return;
  if (!preview.change_count) return void tell("Nothing to commit", h("p", `The configuration is identical to revision ${base}.`));
  const go = async ({ comment, minutes }) => {
    const reply = await send({ comment, confirm_within_ms: minutes ? minutes * 60_000 : null });
    box.close();
    if (reply) done(reply);
  };
  const box = dialog(
    `Commit on revision ${base}`,
    changes(preview.changes),
    accessChanges(preview.access),
    [...(preview.warnings ?? []), ...preview.impact, ...preview.after_restart, preview.unchecked].map((it) => it && h("p.warn", it)),
    form(
      go,
      field("Reason", h("input", { name: "comment" })),
      field("Roll back unless confirmed in (min)", h("input", { name: "minutes", type: "number", min: 1, max: 1440 })),
      h("button.primary", "Commit"),
      closer("Cancel"),
    ),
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
