// @ts-check
// Upgrades, and the servers that the router contacts by itself: for notifications, backups, dynamic DNS, certificates and the time.

import { account, get, may, post } from "../api.js";
import { editable } from "../config/context.js";
import { addButton, listCard } from "../config/list.js";
import { badge, button, confirmDialog, download, h, panel, table, tell, time } from "../dom.js";

/** @typedef {{name: string, state: string, last_success_unix_ms?: number, detail: string, error?: string}} Server */

const COLUMNS = {
  Name: "name",
  State: (/** @type {Server} */ it) => badge(it.state),
  "Last success": (/** @type {Server} */ it) => it.last_success_unix_ms && time(it.last_success_unix_ms),
  Detail: (/** @type {Server} */ it) => it.error ?? it.detail,
};

/** @param {{servers?: Server[], notes: string[]}} reply */
const results = ({ servers, notes }) => [servers?.length ? table(COLUMNS, servers) : null, notes.map((it) => h("p.faint", it))];

async function downloadBackup() {
  const { file_name, text } = await post("/system/backup/download");
  download(file_name, new Blob([text]));
}

/** @param {import("../navigation.js").View} view */
function software(view) {
  /** @type {(label: string, text: string, work: () => Promise<unknown>) => HTMLElement} */
  const ask = (label, text, work) => button(`${label}…`, () => confirmDialog(label, label, () => work().then(body.refresh), h("p", text)));
  /** @type {(label: string, action: string, text: string) => HTMLElement} */
  const rollout = (label, action, text) => ask(label, text, () => post("/cluster/rollout", { action }));
  const draw = async () => {
    const run = await get("/cluster/rollout");
    // This call waits for each member, so it is left out while one restarts.
    const versions = run.state === "running" ? undefined : await get("/cluster/upgrade");
    const tools = versions ? [
      rollout("Upgrade", "upgrade", "Each member in turn installs the newest package and restarts. A pair keeps forwarding."),
      rollout("Reboot", "reboot", "Each member reboots in turn. A pair keeps forwarding."),
      run.can_roll_back && rollout("Roll back", "rollback", "The upgraded members return to their former package."),
      versions.can_finalize && ask("Finalize", "This enables the new settings, and ends the option to roll back.", () => post("/cluster/upgrade/finalize")),
    ] : rollout("Stop", "stop", "No further step starts. A member finishes the one that it has begun.");
    return [
      versions && table({ Member: "name", Kind: "kind", Software: "software" }, versions.members),
      run.action && [h("p", `The last ${run.action} is ${run.state}. `, run.error), table({ Step: "name", State: "state", Detail: "detail" }, run.steps)],
      account.is_administrator && h("p.row", tools),
    ];
  };
  const body = view.asked(draw);
  return panel("Software", null, body);
}

/** @param {import("../config/context.js").Context} context */
function settings(context) {
  const system = context.router.child("system", []);
  const [notifications, backup, api] = ["notifications", "backup", "api"].map((it) => system.child(it, []));
  /** @type {(title: string, parent: import("../config/tree.js").Entry, list: string, columns: Record<string, string>) => HTMLElement} */
  const entries = (title, parent, list, columns) => listCard(context, { title: `${title}s`, rows: parent.all(list), columns, add: addButton(context, title, { parents: [parent], list }) });
  return [
    entries("Mail receiver", notifications, "mail", { Name: "name", Server: "server", To: "to" }),
    entries("Webhook", notifications, "webhook", { Name: "name", URL: "url" }),
    entries("SNMP manager", notifications, "snmp-trap", { Name: "name", Server: "server" }),
    entries("Backup key", context.authority.child("access-management", []), "backup-recipient", { "Public key": "key", Description: "description" }),
    entries("SFTP destination", backup, "sftp", { Name: "name", Server: "server", Directory: "directory" }),
    entries("HTTPS destination", backup, "https", { Name: "name", URL: "url" }),
    entries("Dynamic DNS name", system, "dynamic-dns", { Name: "name", Uplink: "uplink" }),
    entries("ACME order", api, "acme", { Names: "host-name", Authority: "url" }),
    entries("Time server", system, "time", { Servers: "server" }),
  ];
}

/** @param {import("../navigation.js").View} view */
export function appliance(view) {
  /** @type {(title: string, path: string, tool?: unknown) => HTMLElement} */
  const status = (title, path, tool) => panel(title, tool, view.asked(() => get(`/system/${path}`).then(results)));
  const test = async () => tell("Test of the receivers", results(await post("/system/notifications/test")));
  return [
    software(view),
    status("Notifications", "notifications", may("provisioning") && button("Test", test)),
    status("Backups", "backup", account.is_administrator && button("Download", downloadBackup)),
    status("Dynamic DNS", "dynamic-dns"),
    status("Certificate", "certificate"),
    status("Time", "time"),
    may("config-read") && editable(view, settings),
  ];
}
