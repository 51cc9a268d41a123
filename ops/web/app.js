// The frame: login, the header that says how the pair is in every view, the keys, and which view is shown.

import { account, call, connect, get, live, routerName, rows, verdict } from "./api.js";
import { discard, draft } from "./config/candidate.js";
import { showSecret } from "./config/objects.js";
import { pendingBar } from "./config/review.js";
import { badge, button, card, confirmDialog, facts, fill, h, rememberFocus, tell } from "./dom.js";
import { login } from "./login.js";
import { drawNavigation, findScreen, SCREENS } from "./navigation.js";
import { showAccount } from "./view/account.js";

const OLD_MS = 15_000;
const main = document.querySelector("main");
// The scopes of the screen that is visible, and of the one that was drawn last.
let shown = new AbortController();
let newest = shown;
let isLoggingOut = false;
let hasInput = false;
main.addEventListener("input", () => (hasInput = true));

/** What a view is given. All that it has asked for ends when another one is shown. */
function scope(signal, argument) {
  const on = (name, work) => live.addEventListener(name, work, { signal });
  return {
    argument,
    signal,
    again: () => route(),
    on,
    /** Draws the screen again after each commit. While the user types, it only says that it is stale. */
    followCommits: () => on("revision", async function redraw() {
      const open = document.querySelector("dialog[open]");
      if (!hasInput && !open) await route(true);
      if (signal.aborted || !(hasInput || open)) return;
      fill(document.querySelector("#stale"), "The configuration has changed, and this screen is stale. ", button("Reload", () => route(), ".small"));
      open?.addEventListener("close", () => setTimeout(() => signal.aborted || redraw()), { signal });
    }),
    /** An element that `draw` fills now, and after each change. */
    live(draw, element = h("div.stack")) {
      let isDue = false;
      const paint = () => ((isDue = false), fill(element, draw()));
      element.classList.add("live");
      on("change", () => isDue || ((isDue = true), requestAnimationFrame(paint)));
      paint();
      return element;
    },
    /** Runs `work` now, with each sample, and after a commit or a failover; while the node is away or the last run is unfinished, it waits. */
    poll(work) {
      let [isBusy, isDue] = [false, false];
      const run = () => {
        isDue = isBusy;
        if (!live.link.url || isBusy || signal.aborted) return;
        isBusy = true;
        work().finally(() => ((isBusy = false), isDue && run()));
      };
      for (const name of ["tick", "revision", "active", "verdict"]) on(name, run);
      run();
    },
    /** An element that `draw` fills by asking the router; what it had stays while that fails. */
    asked(draw, element = h("div.stack", h("p.faint", "Loading…"))) {
      const trouble = h("p.bad");
      element.classList.add("live");
      element.refresh = () => draw().then((content) => fill(element, content), (error) => (fill(trouble, error.message), element.prepend(trouble)));
      this.poll(element.refresh);
      return element;
    },
  };
}

async function route(isQuiet = false) {
  const { screen, argument } = findScreen(location.hash.slice(1));
  drawNavigation(screen);
  // A screen loads all of its data when it opens.
  if (live.link.state === "resynced") live.link = { ...live.link, state: "live" };
  if (newest !== shown) newest.abort();
  if (!isQuiet) {
    shown.abort();
    [main.inert, hasInput] = [true, false];
  }
  const { signal } = (newest = new AbortController());
  let content;
  try {
    content = await screen.draw(scope(signal, argument));
  } catch (error) {
    content = card(screen.title, h("p.bad", error.message), button("Retry", () => route()));
  }
  if (signal.aborted) return;
  // What the user has typed meanwhile stays.
  if (isQuiet && hasInput) return newest.abort();
  shown.abort();
  shown = newest;
  const refocus = rememberFocus();
  main.replaceChildren(...[content].flat().filter(Boolean));
  fill(document.querySelector("#stale"));
  hasInput = false;
  if (main.dataset.view !== screen.path) scrollTo(0, 0);
  main.dataset.view = screen.path;
  main.inert = false;
  if (isQuiet) refocus();
  else main.focus({ preventScroll: true });
  showSecret();
}

function header() {
  const { state, node, replayed, reason } = live.link;
  if (isLoggingOut || account.isChanging) return;
  if (state === "ended") return leave(reason);
  const [judged, age] = [verdict(), Date.now() - live.heardAt];
  const isOld = state === "recovering" || age > OLD_MS;
  const active = rows("alarms").filter((it) => !it.shelved);
  const counts = ["critical", "major", "minor"].flatMap((severity) => {
    const { length } = active.filter((it) => it.severity === severity);
    return length ? `${length} ${severity}` : [];
  });
  const about = isOld
    ? `data is ${Math.round(age / 1000)} s old`
    : [node && `from node ${node}`, replayed !== undefined && `recovered, ${replayed} replayed`, state === "resynced" && "events may be missing"];
  fill(
    document.querySelector("#summary"),
    h("strong", routerName()),
    judged && h("span.live", badge(isOld ? "unknown" : judged.verdict)),
    h(counts.length ? "a.bad" : "a.faint", { href: "#alarms" }, counts.length ? `Alarms: ${counts.join(", ")}` : "No alarms"),
    h("span", { id: "link", role: "status" }, badge(state), " ", h("span.faint", [about].flat().filter(Boolean).join("; "))),
    h("button.small", { onclick: showAccount, title: "Your account" }, account.user),
    h("button.small", { onclick: () => (draft ? confirmDialog("Log out", "Discard and log out", logOut, h("p", "The candidate has uncommitted changes.")) : logOut()) }, "Log out"),
  );
  const isGrave = ["split-brain", "no-quorum"].includes(judged?.verdict);
  const affectsHosts = (it) => ["next-hop", "nat-ports", "session-table", "virtual-mac", "services"].includes(it.name);
  const checks = isGrave || judged?.checks.some(affectsHosts) ? judged.checks : [];
  const urgent = checks.filter((it) => !Number.isInteger(it.caused_by) || (!isGrave && affectsHosts(it)));
  fill(document.querySelector("#banner"), (isGrave || urgent.length > 0) && `${judged.verdict}: ${urgent.map((it) => it.found).join("; ")}`);
  main.classList.toggle("old", isOld);
  document.title = [judged?.verdict, routerName(), "Tandem"].filter(Boolean).join(" · ");
}

function keys() {
  let before = "";
  addEventListener("keydown", (event) => {
    if (event.target.closest("input, textarea, select, dialog") || event.ctrlKey || event.metaKey || event.altKey) return;
    const named = before === "g" && SCREENS.find((it) => it.key === event.key)?.path;
    before = event.key;
    if (named) location.hash = named;
    if (event.key === "?") tell("Keys", facts([...SCREENS.map(({ title, key }) => [`g ${key}`, title]), ["/", "Search"]]));
    if (event.key !== "/") return;
    event.preventDefault();
    const search = main.querySelector("[type=search]");
    if (search) search.focus();
    else location.hash = "sessions";
  });
}

function enter(key) {
  sessionStorage.setItem("key", key);
  connect(key);
  fill(main, h("p.faint", "Connecting…"));
  live.addEventListener("change", header);
  setInterval(header, 1000);
  const begin = async () => {
    if (!routerName()) return;
    live.removeEventListener("change", begin);
    Object.assign(account, await get("/account").catch((error) => leave(error.message)));
    // The candidate outlasts a login that has expired, but only for the same user.
    if (sessionStorage.getItem("user") !== account.user) discard();
    sessionStorage.setItem("user", account.user);
    header();
    addEventListener("hashchange", () => route());
    keys();
    pendingBar(document.querySelector("#pending"), () => route());
    route();
  };
  live.addEventListener("change", begin);
}

/** Ends the login on the router. An API key is only forgotten. */
async function logOut() {
  const isLogin = sessionStorage.getItem("key").startsWith("login.");
  const failure = (error) => (error.status === 401 ? "" : `the router did not confirm the logout, so the login may stay valid until it expires. ${error.message}`);
  isLoggingOut = true;
  discard();
  sessionStorage.removeItem("key");
  for (const it of [shown, newest]) it.abort();
  fill(document.querySelector("#summary"));
  fill(main, h("p.faint", "Logging out…"));
  leave(isLogin ? await call("POST", "/logout", {}).then(() => "", failure) : "");
}

function leave(reason = "") {
  sessionStorage.removeItem("key");
  sessionStorage.setItem("reason", reason);
  location.reload();
}

const remembered = sessionStorage.getItem("key");
if (remembered) enter(remembered);
else login(main, enter);
