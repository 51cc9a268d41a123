// The router as the page knows it: REST at whichever node has the WebSocket, and the tables that this keeps up to date.

import { TandemClient } from "./tandem-client.js";

export const CPU = "/stats/process/thread/cpu/usage";
export const ARRIVALS = "/stats/aggregate-session/node/session-arrival-rate";
const SUBSCRIPTIONS = [
  ...["cluster", "alarms", "vrrp", "interfaces", "events", "system"].map((channel) => ({ channel, query: {} })),
  { channel: "metrics", query: { ids: [CPU, ARRIVALS] } },
];
const EVENTS = 500;
const [RETRY_FOR_MS, RETRY_PAUSE_MS] = [15_000, 500];

let base = location.origin;
let key = null;
let servingNode = null;
/** Aborted when another node starts to serve the page. */
let serving = new AbortController();
const tables = new Map();

/** Says "change" when anything is different, "tick" with each sample of metrics, "revision" after a commit, and "active" after a failover. */
export const live = Object.assign(new EventTarget(), { link: { state: "connecting" }, heardAt: Date.now(), events: [] });

/** Who is logged in; see AccountReply. */
export const account = { capabilities: [], user: "", method: "", has_totp: false, is_administrator: false, isChanging: false };
export const may = (capability) => account.capabilities.includes(capability);

/** The rows of a channel whose keys begin so. */
export const rows = (channel, prefix = "") => [...(tables.get(channel)?.values() ?? [])].filter((row) => row.key.startsWith(prefix));
export const row = (channel, name) => tables.get(channel)?.get(name);

async function send(method, path, body, headers, signals) {
  const unanswered = (error) => {
    throw new Error(`No reply from ${base} (${error.message}).`);
  };
  const isQuick = method === "GET" && !/^\/(config|firewall)/.test(path);
  const response = await fetch(`${base}/api/v1${path}`, {
    method,
    headers: { ...(key && { authorization: `Bearer ${key}` }), ...(body && { "content-type": "application/json" }), ...headers },
    body: body && JSON.stringify(body),
    signal: AbortSignal.any([AbortSignal.timeout(isQuick ? 6000 : 35_000), ...signals]),
  }).catch(unanswered);
  const reply = await response.json().catch(unanswered);
  if (!response.ok) throw Object.assign(new Error(reply.detail), reply);
  return reply;
}

/** Sends a request that is safe to repeat, and repeats it while no node answers, as during a failover. */
export async function call(method, path, body, headers = {}) {
  const deadline = performance.now() + RETRY_FOR_MS;
  for (;;) {
    const { signal } = serving;
    try {
      return await send(method, path, body, headers, [signal]);
    } catch (error) {
      if ((error.status && error.status !== 429) || (performance.now() > deadline && !signal.aborted)) throw error;
      await new Promise((done) => setTimeout(done, RETRY_PAUSE_MS));
    }
  }
}

/** A list stands for a parameter that is repeated; what is empty is left out. */
export function get(path, query = {}) {
  const pairs = Object.entries(query).flatMap(([name, value]) => [value].flat().map((one) => [name, one]));
  return call("GET", `${path}?${new URLSearchParams(pairs.filter(([, value]) => value != null && value !== ""))}`);
}

/** Sends a request once, and gives up on it when another node starts to serve the page. */
export const attempt = (method, path, body, headers) => send(method, path, body, headers, [serving.signal]);

/** Sends an order exactly once. */
export const post = (path, body = {}) => send("POST", path, body, {}, []);

export function connect(secret) {
  key = secret;
  const client = new TandemClient({
    url: `wss://${location.host}/api/v1/ws`,
    key,
    subscriptions: SUBSCRIPTIONS,
    // After a failover, current data matters more than the missed events.
    maxRetryAfterMs: 3000,
    onEvent(event) {
      apply(event);
      live.heardAt = Date.now();
      live.dispatchEvent(new Event("change"));
      if (event.type === "metrics.tick") live.dispatchEvent(new Event("tick"));
      announce("revision", revision());
      announce("active", activeNode());
      announce("verdict", verdict()?.verdict);
    },
    onState(link) {
      if (link.url) base = `https://${new URL(link.url).host}`;
      if (link.node && link.node !== servingNode) {
        serving.abort();
        [servingNode, serving] = [link.node, new AbortController()];
      }
      if (link.state === "resynced") live.events = [];
      live.link = link;
      live.dispatchEvent(new Event("change"));
      if (link.url) live.dispatchEvent(new Event("tick"));
    },
  });
  addEventListener("pagehide", (event) => event.persisted || client.close());
}

const announced = new Map();

function announce(name, value) {
  const before = announced.get(name);
  if (!value) return;
  announced.set(name, value);
  if (before && before !== value) live.dispatchEvent(new Event(name));
}

function apply({ type, subscription, snapshot, data }) {
  const channel = subscription?.channel;
  const table = tables.get(channel);
  if (snapshot) tables.set(channel, new Map(data.items.map((item) => [item.key, item])));
  else if (type === "log.gap") live.link = { ...live.link, state: "resynced" };
  else if (type.startsWith("event.")) live.events = [data, ...live.events].slice(0, EVENTS);
  else if (type === "metrics.tick") tick([...table.values()], data.points);
  else if (data?.removed) table.delete(data.key);
  else if (data?.key) table.set(data.key, data);
}

function tick(series, points) {
  for (const [index, value] of points) series[index].value = value;
}

/** The worst verdict of the nodes that answer, with its checks. A node that has just started may not know of the quorum yet. */
export function verdict() {
  const order = ["split-brain", "no-quorum", "unprotected", "degraded", "maintenance", "protected"];
  const [worst, other] = rows("cluster", "verdict/").sort((one, next) => order.indexOf(one.verdict) - order.indexOf(next.verdict));
  return worst?.verdict === "no-quorum" && other?.verdict === "unprotected" ? other : worst;
}

export const nodes = () => rows("cluster", "node/").sort((one, other) => one.node.localeCompare(other.node));
export const activeNode = () => nodes().find((it) => it.answers && it.role === "active")?.node;
export const revision = () => Math.max(0, ...nodes().map((it) => it.config_revision ?? 0));
export const routerName = () => row("system", "node")?.router;
