// The frame: login, the header that says how the pair is in every view, the keys, and which view is shown.

import { connect, live, post, routerName, rows, verdict } from "./api.js";
import { discard, draft } from "./config/candidate.js";
import { badge, button, card, doing, facts, field, fill, h, tell } from "./dom.js";
import { alarms } from "./view/alarms.js";
import { config } from "./view/config.js";
import { events } from "./view/events.js";
import { failovers } from "./view/failovers.js";
import { network } from "./view/network.js";
import { overview } from "./view/overview.js";
import { processing, reports } from "./view/reports.js";
import { retention } from "./view/retention.js";
import { sessions } from "./view/sessions.js";
import { settings } from "./view/settings.js";
import { troubleshoot } from "./view/troubleshoot.js";

// Each with the letter that follows "g".
const VIEWS = {
  overview: ["Overview", "o", overview],
  alarms: ["Alarms", "a", alarms],
  failovers: ["Failovers", "f", failovers],
  processing: ["Session processing", "p", processing],
  sessions: ["Sessions", "s", sessions],
  network: ["Network", "n", network],
  troubleshoot: ["Troubleshoot", "t", troubleshoot],
  events: ["Events", "e", events],
  reports: ["Custom reports", "r", reports],
  retention: ["Retention", "m", retention],
  settings: ["Settings", "i", settings],
  config: ["Configuration", "c", config],
};
const OLD_MS = 15_000;
const main = document.querySelector("main");
let shown = new AbortController();

/** What a view is given. All that it has asked for ends when another one is shown. */
function scope(signal, argument) {
  const on = (name, work) => live.addEventListener(name, work, { signal });
  return {
    argument,
    signal,
    again: route,
    /** An element that `draw` fills now, and after each change. */
    live(draw, element = h("div.stack")) {
      let isDue = false;
      const paint = () => ((isDue = false), fill(element, draw()));
      element.classList.add("live");
      on("change", () => isDue || ((isDue = true), requestAnimationFrame(paint)));
      paint();
      return element;
    },
    /** Runs `work` now, and with each sample; while the node is away it waits. */
    poll(work) {
      const run = () => live.link.url && work();
      on("tick", run);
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

async function route() {
  const [name, argument] = location.hash.slice(1).split("/");
  const chosen = Object.hasOwn(VIEWS, name) ? name : "overview";
  const link = ([it, [title]]) => h("a", { href: `#${it}`, "aria-current": it === chosen && "page" }, title);
  fill(document.querySelector("nav"), Object.entries(VIEWS).map(link));
  document.querySelector("nav [aria-current]").scrollIntoView({ block: "nearest", inline: "center" });
  shown.abort();
  const { signal } = (shown = new AbortController());
  let content;
  try {
    content = await VIEWS[chosen][2](scope(signal, argument));
  } catch (error) {
    content = card(VIEWS[chosen][0], h("p.bad", error.message), button("Retry", route));
  }
  if (signal.aborted) return;
  main.replaceChildren(...[content].flat().filter(Boolean));
  main.dataset.view = chosen;
  main.focus({ preventScroll: true });
}

function header() {
  const { state, node, replayed, reason } = live.link;
  if (state === "ended") return logOut(reason);
  const [judged, age] = [verdict(), Date.now() - live.heardAt];
  const isOld = state === "recovering" || age > OLD_MS;
  const active = rows("alarms").filter((it) => !it.shelved);
  const count = (severity) => `${active.filter((it) => it.severity === severity).length} ${severity}`;
  const about = isOld
    ? `data is ${Math.round(age / 1000)} s old`
    : [node && `from node ${node}`, replayed !== undefined && `recovered, ${replayed} replayed`, state === "resynced" && "events may be missing"];
  fill(
    document.querySelector("#summary"),
    h("strong", routerName()),
    judged && h("span.live", badge(isOld ? "unknown" : judged.verdict)),
    h("a", { href: "#alarms" }, ["critical", "major", "minor"].map(count).join(", ")),
    draft && h("a.warn", { href: "#settings" }, "uncommitted changes"),
    h("span", { id: "link", role: "status" }, badge(state), " ", h("span.faint", [about].flat().filter(Boolean).join("; "))),
    h("button.small", { onclick: () => logOut() }, "Log out"),
  );
  const isGrave = ["split-brain", "no-quorum"].includes(judged?.verdict);
  const urgent = judged?.checks.filter((it) => isGrave || ["next-hop", "nat-ports", "session-table", "virtual-mac", "services"].includes(it.name)) ?? [];
  fill(document.querySelector("#banner"), (isGrave || urgent.length > 0) && `${judged.verdict}: ${urgent.map((it) => it.found).join("; ")}`);
  main.classList.toggle("old", isOld);
  document.title = [judged?.verdict, routerName(), "Tandem"].filter(Boolean).join(" · ");
}

function keys() {
  let before = "";
  addEventListener("keydown", (event) => {
    if (event.target.closest("input, textarea, select, dialog") || event.ctrlKey || event.metaKey || event.altKey) return;
    const named = before === "g" && Object.keys(VIEWS).find((name) => VIEWS[name][1] === event.key);
    before = event.key;
    if (named) location.hash = named;
    if (event.key === "?") tell("Keys", facts([...Object.values(VIEWS).map(([title, key]) => [`g ${key}`, title]), ["/", "Search"]]));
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
  const begin = () => {
    if (!routerName()) return;
    live.removeEventListener("change", begin);
    addEventListener("hashchange", route);
    keys();
    route();
  };
  live.addEventListener("change", begin);
}

function logOut(reason = "") {
  discard();
  sessionStorage.removeItem("key");
  sessionStorage.setItem("reason", reason);
  location.reload();
}

function login() {
  const reason = sessionStorage.getItem("reason");
  const trouble = h("p.bad", { role: "alert" }, reason && `The session has ended: ${reason}`);
  const submit = async ({ user, password }) => {
    try {
      enter(user.value ? (await post("/login", { user: user.value, password: password.value })).token : password.value);
    } catch (error) {
      fill(trouble, error.message);
    }
  };
  const fields = [
    field("User", h("input", { name: "user", autocomplete: "username", autofocus: true })),
    field("Password, or an API key without a user", h("input", { name: "password", type: "password", autocomplete: "current-password", required: true })),
  ];
  sessionStorage.removeItem("reason");
  main.replaceChildren(h("div.narrow", card("Log in", h("form", { onsubmit: doing(submit) }, fields, h("button.primary", "Log in")), trouble)));
}

const remembered = sessionStorage.getItem("key");
if (remembered) enter(remembered);
else login();
