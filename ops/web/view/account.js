// @ts-check
// The user's own account, and the screen of all users, keys and directories.

import { account, get, post } from "../api.js";
import { editable } from "../config/context.js";
import { addButton, listCard } from "../config/list.js";
import { objectTable } from "../config/objects.js";
import { button, closer, dialog, facts, field, form, h, qrCode, tell } from "../dom.js";

/** @type {(label: string, name: string, autocomplete: string) => HTMLElement} */
const password = (label, name, autocomplete) => field(label, h("input", { name, type: "password", autocomplete, required: true }));

/** @type {(title: string, request: (typed: Record<string, string>) => object, fields: unknown[], ...content: unknown[]) => void} */
function changeDialog(title, request, fields, ...content) {
  const save = async (/** @type {Record<string, string>} */ typed) => {
    const body = { password: typed.password, ...request(typed) };
    // The change ends this login too, and the reply has the next one.
    account.isChanging = true;
    const { token } = await post("/account", body).finally(() => (account.isChanging = false));
    if (token) sessionStorage.setItem("key", token);
    account.isChanging = true;
    location.reload();
  };
  const note = h("p.faint", "This is committed at once, and ends your other logins.");
  dialog(title, note, content, form(save, password("Current password", "password", "current-password"), fields, h("button.primary", "Save"), closer("Cancel")));
}

function changePassword() {
  const request = (/** @type {Record<string, string>} */ { first, second }) => {
    if (first !== second) throw new Error("The new passwords differ.");
    return { new_password: first };
  };
  changeDialog("Change password", request, [password("New password", "first", "new-password"), password("New password again", "second", "new-password")]);
}

async function changeApp() {
  const { secret = "", qr_rows } = account.has_totp ? {} : await get("/account/new-totp-secret");
  const steps = secret && [h("p", "Scan this with the app, or type ", h("code", secret), ". Then enter the app's code."), qrCode(qr_rows)];
  const code = field("Code", h("input", { name: "code", inputmode: "numeric", autocomplete: "one-time-code", required: true }));
  changeDialog(`${secret ? "Set up" : "Remove"} the authenticator app`, (typed) => ({ totp_secret: secret, code: typed.code }), [code], steps);
}

export function showAccount() {
  /** @type {(label: string, open: () => unknown) => HTMLElement} */
  const action = (label, open) => button(label, () => (box.close(), open()));
  const tools = account.method === "login" && h("p.row", action("Change password…", changePassword), action(`${account.has_totp ? "Remove" : "Set up"} authenticator app…`, changeApp));
  const box = tell("Your account", facts([["User", account.user], ["Method", account.method], ["Capabilities", account.capabilities.join(", ") || "only to read state"]]), tools);
}

/** @param {import("../config/context.js").Context} context */
function rolesAndDirectories(context) {
  const access = context.authority.child("access-management", []);
  /** @type {(title: string, list: string, columns: Record<string, string>) => HTMLElement} */
  const directory = (title, list, columns) => listCard(context, {
    title,
    rows: access.all(list),
    columns: { ...columns, Groups: (it) => it.names("group").join("; ") },
    add: addButton(context, title, { parents: [access], list, initial: () => ({ group: [{ role: [{}] }] }) }),
  });
  return [
    listCard(context, { title: "Roles", rows: access.all("role"), columns: { Name: "name", Capabilities: "capability" }, add: addButton(context, "role", { parents: [access], list: "role" }) }),
    directory("LDAP directory", "ldap", { Servers: "server", Users: "user-base" }),
    directory("OpenID provider", "openid", { Issuer: "issuer", Client: "client-id" }),
  ];
}

/** @param {import("../navigation.js").View} view */
export const users = (view) => Promise.all([objectTable(view, "user", "Users"), objectTable(view, "api-key", "API keys"), editable(view, rolesAndDirectories)]);
