// A WebSocket session with a Tandem router that goes on when its connection, or its node, does not (docs/protocol/websocket.md).
// It needs nothing but WebSocket, and may be copied into any page or program.

const PROTOCOL = "tandem-ops.v1.json";
// After these there is nothing to come back to: our own fault, a credential that has ended, another client with this session.
const FINAL = new Set([1002, 1003, 1007, 1008, 1009, 4401, 4403, 4409]);

export class TandemClient {
  #options;
  #endpoints;
  #name;
  #socket = null;
  #timer = null;
  #token = null;
  #last = 0;
  #acked = 0;
  #failures = 0;
  #pause = 0;
  #hasBegun = false;
  #silentTicks = 0;

  /**
   * @param {object} options
   * @param {string} options.url            wss://NODE/api/v1/ws of either node
   * @param {string} options.key            an API key, or the token of a login
   * @param {object[]} options.subscriptions
   * @param {Storage} [options.storage]     `sessionStorage` lets the session outlive a reload: what was missed comes, and no snapshot
   * @param {number} [options.maxRetryAfterMs]  starts a new session if the node asks for a longer wait before a recovery
   * @param {(event: object) => void} options.onEvent  each event once and in order; a snapshot when all its parts have come
   * @param {(state: object) => void} options.onState  {state, url, node, replayed, reason}, where state is "live", "recovering",
   *   "resynced" (live, but something may have been missed: forget what was derived) or "ended"
   */
  constructor(options) {
    this.#options = options;
    this.#endpoints = [options.url];
    // In the storage. A session with another router, or for other things, is not this one.
    this.#name = `tandem ${options.url} ${JSON.stringify(options.subscriptions)}`;
    const stored = JSON.parse(options.storage?.getItem(this.#name) ?? "null");
    if (stored) [this.#token, this.#last, this.#endpoints, this.#hasBegun] = [...stored, true];
    this.#connect();
  }

  /** Ends the session for good. */
  close() {
    this.#drop(1000);
    this.#token = null;
    this.#store();
  }

  #store() {
    if (this.#token) this.#options.storage?.setItem(this.#name, JSON.stringify([this.#token, this.#last, this.#endpoints]));
    else this.#options.storage?.removeItem(this.#name);
  }

  #connect() {
    const socket = (this.#socket = new WebSocket(this.#endpoints[0], PROTOCOL));
    const snapshots = new Map();
    this.#silentTicks = 0;
    this.#timer = setInterval(() => this.#tick(), 1000);
    socket.onopen = () => (this.#token ? this.#recover() : this.#begin());
    socket.onmessage = ({ data }) => this.#hear(JSON.parse(data), snapshots);
    socket.onclose = ({ code, reason }) => {
      if (FINAL.has(code)) return this.#end(reason);
      if (code === 1011) this.#token = null;
      this.#retry(reason);
    };
  }

  #send(message) {
    if (this.#socket?.readyState === WebSocket.OPEN) this.#socket.send(JSON.stringify(message));
  }

  #begin() {
    [this.#token, this.#last, this.#acked] = [null, 0, 0];
    this.#send({ type: "auth", api_key: this.#options.key });
  }

  #recover() {
    this.#send({ type: "recover_session", recovery_token: this.#token, last_seq_id: this.#last, api_key: this.#options.key });
  }

  // A node without power closes nothing: only silence tells. Ticks are counted, not time, so a sleeping tab blames nobody.
  #tick() {
    if (++this.#silentTicks >= 3) return this.#retry("no answer");
    this.#send({ type: "ping" });
    if (this.#token && this.#last - this.#acked >= 100) this.#send({ type: "ack", last_seq_id: (this.#acked = this.#last) });
  }

  #hear(message, snapshots) {
    this.#silentTicks = 0;
    if (message.seq_id !== undefined) {
      if (message.seq_id <= this.#last) return;
      if (message.seq_id > this.#last + 1) return this.#retry("a message is missing");
    }
    if (message.kind === "event") this.#event(message, snapshots);
    else if (message.type === "goaway") this.#heed(message);
    if (message.seq_id !== undefined) this.#last = message.seq_id;
    if (message.kind === "response") this.#response(message);
    this.#store();
  }

  // The next endpoint that we know may be another name of the same node.
  #heed({ reconnect_in_ms, recovery_endpoints }) {
    this.#pause = reconnect_in_ms;
    this.#endpoints = [...new Set([this.#endpoints[0], ...this.#reachable(recovery_endpoints), ...this.#endpoints])];
  }

  // For a remote client, a node's loopback address would name the client's own machine.
  #reachable(urls) {
    const isLoopback = (url) => /^(127\.[\d.]+|\[::1\]|localhost)$/.test(new URL(url).hostname);
    return isLoopback(this.#options.url) ? urls : urls.filter((url) => !isLoopback(url));
  }

  #event(event, snapshots) {
    if (!event.snapshot) return this.#options.onEvent(event);
    const { id, part, parts } = event.snapshot;
    const items = [...(snapshots.get(id) ?? []), ...event.data.items];
    // The rest of one that began on another connection is of no use: a whole one follows.
    if (part > 1 && !snapshots.has(id)) return;
    if (part < parts) return void snapshots.set(id, items);
    snapshots.delete(id);
    this.#options.onEvent({ ...event, data: { items } });
  }

  #response(response) {
    const { type, success, node } = response;
    if (response.recovery_token) this.#token = response.recovery_token;
    if (response.recovery_endpoints) {
      const [here] = this.#endpoints;
      this.#endpoints = [here, ...new Set([...this.#reachable(response.recovery_endpoints), this.#options.url].filter((url) => url !== here))];
    }
    if (type === "recover_session") {
      // It has dropped before its subscriptions were heard.
      const isBare = success && !response.recovered_subscriptions.length && !response.dropped_subscriptions.length;
      if (isBare) this.#send({ type: "subscribe", subscriptions: this.#options.subscriptions });
      if (success) return this.#live("live", { node, replayed: response.buffered_messages_count });
      if (!response.retryable || response.retry_after_ms > (this.#options.maxRetryAfterMs ?? Infinity)) return this.#begin();
      this.#pause = response.retry_after_ms;
      this.#retry(response.error, false);
    } else if (type === "auth" && success) {
      this.#send({ type: "enable_session_recovery" });
      this.#send({ type: "subscribe", subscriptions: this.#options.subscriptions });
      this.#live(this.#hasBegun ? "resynced" : "live", { node });
      this.#hasBegun = true;
    } else if ((type === "auth" || type === "subscribe") && !success) {
      this.#end(response.error);
    }
  }

  #live(state, more) {
    this.#failures = 0;
    this.#options.onState({ state, url: this.#endpoints[0], ...more });
  }

  // Either node can go on with the session, and the one that has just failed is the less likely.
  #retry(reason, elsewhere = true) {
    this.#drop(4000);
    if (elsewhere) this.#endpoints.push(this.#endpoints.shift());
    const backOff = this.#failures++ === 0 ? 0 : Math.random() * Math.min(125 * 2 ** this.#failures, 5000);
    this.#timer = setTimeout(() => this.#connect(), Math.max(backOff, this.#pause));
    this.#pause = 0;
    this.#options.onState({ state: "recovering", reason });
  }

  #end(reason) {
    this.close();
    this.#options.onState({ state: "ended", reason });
  }

  // Nothing that a dropped socket still says moves the session.
  #drop(code) {
    clearInterval(this.#timer);
    if (!this.#socket) return;
    this.#socket.onopen = this.#socket.onmessage = this.#socket.onclose = null;
    this.#socket.close(code);
    this.#socket = null;
  }
}
