// Elements without a framework. Text is only ever text: nothing that a router says is read as HTML.

const SVG = new Set(["svg", "g", "line", "rect", "text", "path", "circle"]);

/** h("p.faint", {title: "…"}, "text", child, [more]); what is null or false is left out. */
export function h(selector, ...content) {
  const [tag, ...classes] = selector.split(".");
  const element = SVG.has(tag) ? document.createElementNS("http://www.w3.org/2000/svg", tag) : document.createElement(tag);
  if (classes.length) element.setAttribute("class", classes.join(" "));
  const attributes = content[0]?.constructor === Object ? content.shift() : {};
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "function") element.addEventListener(name.slice(2), value);
    else if (value !== false && value != null) element.setAttribute(name, value === true ? "" : value);
  }
  element.append(...present(content));
  return element;
}

const present = (content) => content.flat(Infinity).filter((it) => it != null && it !== false);

/** Gives `element` this content, unless it looks like that already: focus and selection outlive a tick. */
export function fill(element, ...content) {
  const next = h("div", content);
  if (next.innerHTML === element.innerHTML) return;
  const refocus = element.contains(document.activeElement) && rememberFocus();
  element.replaceChildren(...next.childNodes);
  if (refocus) refocus();
}

export const card = (title, ...content) => h("section.card", h("h2", title), content);
/** A card that is a landmark, with `tools` beside its title. */
export const panel = (title, tools, ...content) => h("section.card", { "aria-label": title }, h("header.spread", h("h2", title), h("span.row", tools)), content);
/** A coloured box with a list, or nothing for an empty list. */
export const notice = (kind, title, lines) =>
  lines.length > 0 && h(`section.access.${kind}`, { "aria-label": title }, h("h3", title), h("ul.bounded", lines.map((it) => h("li", it))));
export const field = (label, input) => h("label", label, input);
export const facts = (pairs) => h("dl", pairs.filter(Boolean).map(([name, value]) => [h("dt", name), h("dd", value ?? "–")]));
export const select = (attributes, options) =>
  h("select", attributes, options.map((it) => (Array.isArray(it) ? h("option", { value: it[0] }, it[1]) : h("option", it))));

/** `columns` maps each heading to a field's name, or to a function of the row. */
export function table(columns, rows, empty = "None.") {
  if (!rows.length) return h("p.faint", empty);
  const cell = (row, name, column) => h("td", { "data-name": name }, (typeof column === "function" ? column(row) : row[column]) ?? "–");
  const body = rows.map((row) => h("tr", Object.entries(columns).map((it) => cell(row, ...it))));
  return h("div.scroll", h("table", h("thead", h("tr", Object.keys(columns).map((name) => h("th", name)))), h("tbody", body)));
}

const MARKS = { good: "●", warn: "▲", bad: "■", faint: "○" };
const TONES = {
  good: ["protected", "active", "up", "live", "ready", "passed", "established", "allow", "connected", "ok", "selected"],
  warn: ["degraded", "maintenance", "minor", "recovering", "resynced", "not ready", "stale", "partial", "connecting"],
  bad: ["unprotected", "no-quorum", "split-brain", "critical", "major", "down", "silent", "failed", "ended", "drop", "reject", "blocked"],
};
export const tone = (word) => Object.keys(TONES).find((name) => TONES[name].includes(word.toLowerCase())) ?? "faint";

/** A state by word, shape and colour: never by colour alone. */
export const badge = (word) => h(`span.badge.${tone(word)}`, h("span", { "aria-hidden": "true" }, MARKS[tone(word)], " "), word);

const FORMATS = [0, 1, 2, 3].map((digits) => new Intl.NumberFormat("en", { maximumFractionDigits: digits }));
export const number = (value, digits = 0) => (value == null ? "–" : FORMATS[digits].format(value));

/** A quantity with an SI prefix, such as "1.5 Mbit/s". */
export function scaled(value, unit) {
  if (value == null) return "–";
  const power = Math.min(4, Math.floor(Math.log10(Math.max(1, value)) / 3));
  return `${number(value / 1000 ** power, power ? 1 : 0)}\u00a0${["", "k", "M", "G", "T"][power]}${unit}`;
}

export const millis = (us) => (us == null ? "–" : `${number(us / 1000, 3)} ms`);
export const utc = (ms) => new Date(ms).toISOString().slice(0, 19).replace("T", " ");
export const time = (ms) => h("time", { title: new Date(ms).toString() }, `${utc(ms)} UTC`);

/** Returns a function that focuses the current control again, or its replacement after a redraw. */
export function rememberFocus() {
  const identify = (it) => [it.closest("section")?.ariaLabel, it.closest("tr")?.dataset.key, it.ariaLabel ?? it.textContent].join("\n");
  const wanted = document.activeElement.matches("button, input, a") && identify(document.activeElement);
  return () => {
    if (document.activeElement !== document.body) return;
    const found = [...document.querySelectorAll("button, input, a")].find((it) => identify(it) === wanted);
    (found ?? document.querySelector("main")).focus({ preventScroll: true });
  };
}

/** Shows a short confirmation for a few seconds. */
export function notify(text) {
  const line = h("p", text);
  document.querySelector("#notice").replaceChildren(line);
  setTimeout(() => line.remove(), 4000);
}

/** A modal dialog that goes when it is closed, or when the user goes to another screen. */
export function dialog(title, ...content) {
  const refocus = rememberFocus();
  const box = h("dialog", { "aria-label": title, onclose: () => (box.remove(), refocus()) }, h("h2", title), content);
  const { hash } = location;
  addEventListener("hashchange", () => location.hash === hash || box.close(), { once: true });
  document.body.append(box);
  box.showModal();
  return box;
}

export const closer = (label = "Close") => h("button", { type: "button", onclick: (event) => event.target.closest("dialog").close() }, label);
export function confirmDialog(title, action, work, ...content) {
  const box = dialog(title, content, h("div.row", button(action, () => (box.close(), work()), ".primary"), closer("Cancel")));
}

export const tell = (title, ...content) => dialog(title, content, h("div.row", closer()));

/** A handler that keeps its button busy while it works, and shows what goes wrong. */
export const doing = (work) => async (event) => {
  event.preventDefault();
  const control = event.submitter ?? event.currentTarget;
  // A control with the `disabled` attribute would lose the keyboard focus.
  if (control.ariaDisabled) return;
  control.ariaDisabled = "true";
  try {
    await work(event.target.form ?? event.target, event);
  } catch (error) {
    tell("Request failed", h("pre", error.message));
  } finally {
    control.ariaDisabled = null;
  }
};

export const button = (label, work, kind = "") => h(`button${kind}`, { type: "button", onclick: doing(work) }, label);

/** A form whose `work` gets the values by name. */
export const form = (work, ...content) => h("form.row", { onsubmit: doing((it) => work(Object.fromEntries(new FormData(it)))) }, content);

export function download(name, blob) {
  const url = URL.createObjectURL(blob);
  h("a", { href: url, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(url), 10_000);
}

/** Draws the rows of an ObjectSecret, with the light border that a scanner needs. */
export function qrCode(rows) {
  const d = rows.flatMap((row, y) => [...row.matchAll(/1+/g)].map(({ index, 0: run }) => `M${index} ${y}h${run.length}v1H${index}z`)).join("");
  return h("svg.qr", { viewBox: `-4 -4 ${rows.length + 8} ${rows.length + 8}`, role: "img", "aria-label": "QR code" }, h("path", { d }));
}
