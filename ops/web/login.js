// @ts-check
// The login form: a password with its code, an API key, or the OpenID provider.

import { get, post } from "./api.js";
import { button, card, doing, field, fill, h } from "./dom.js";

const REDIRECT_URI = `${location.origin}/`;

async function goToProvider() {
  const { url, state, verifier } = await post("/login/openid/start", { redirect_uri: REDIRECT_URI });
  sessionStorage.setItem("openid", JSON.stringify({ state, verifier }));
  location.assign(url);
}

/** @param {URLSearchParams} answer @returns {Promise<string>} The token. */
async function finishAtProvider(answer) {
  const { state, verifier } = JSON.parse(sessionStorage.getItem("openid") ?? "{}");
  sessionStorage.removeItem("openid");
  history.replaceState(null, "", "/");
  if (answer.get("state") !== state) throw new Error("This login has not begun in this tab. Try again.");
  if (answer.has("error")) throw new Error(`The provider has refused the login: ${answer.get("error_description") ?? answer.get("error")}`);
  return (await post("/login/openid", { code: answer.get("code"), verifier, redirect_uri: REDIRECT_URI })).token;
}

/** @param {HTMLElement} main @param {(key: string) => void} enter */
export function login(main, enter) {
  const reason = sessionStorage.getItem("reason");
  const trouble = h("p.bad", { role: "alert" }, reason && `The session has ended: ${reason}`);
  const code = h("input", { inputmode: "numeric", autocomplete: "one-time-code" });
  const codeField = Object.assign(field("Code of your authenticator app", code), { hidden: true });
  const fail = (/** @type {Error & {type?: string}} */ error) => {
    if (!error.type?.endsWith("code-required")) return fill(trouble, error.message);
    fill(trouble);
    codeField.hidden = false;
    code.focus();
  };
  /** @param {Record<string, HTMLInputElement>} inputs */
  const submit = ({ user, password }) =>
    user.value ? post("/login", { user: user.value.trim(), password: password.value, code: code.value }).then((it) => enter(it.token), fail) : enter(password.value);
  const fields = [
    field("User", h("input", { name: "user", autocomplete: "username", autofocus: true })),
    field("Password, or an API key without a user", h("input", { name: "password", type: "password", autocomplete: "current-password", required: true })),
  ];
  const form = h("form", { onsubmit: doing(submit) }, fields, codeField, h("button.primary", "Log in"));
  const trust = h("p", h("small", "If the browser warned you, import the ", h("a", { href: "tandem.crt" }, "router's certificate"), ". Compare its fingerprint with ", h("code", "tandem show certificate"), " first."));
  sessionStorage.removeItem("reason");
  main.replaceChildren(h("div.narrow", card("Log in", form, trouble, trust)));
  const answer = new URLSearchParams(location.search);
  if (answer.has("state")) finishAtProvider(answer).then(enter, fail);
  get("/login/methods").then((it) => it.openid && form.append(button("Log in with single sign-on", () => goToProvider().catch(fail))), fail);
}
