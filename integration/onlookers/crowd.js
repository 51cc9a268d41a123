// The clients of rounds.py, over Bun's WebSocket. Nothing here comes from the page or the reference client.
//
// The argument has the settings as JSON. Each line of the input names one of the `orders`, and gets a line of JSON.
// A client that is refused for good, or sees a number out of turn, ends the program.

import assert from "node:assert/strict";

const { count, urls, key, subscription, authority } = JSON.parse(process.argv[2]);

process.on("uncaughtException", (error) => {
  console.error(error);
  process.exit(1);
});

class Client {
  node = 0;
  last = 0;
  /** Node, time, number and mark of each event, in the order in which they have come. */
  got = [];
  backAt = 0;
  liveAt = 0;
  lag = 0;

  constructor() {
    this.connect("auth", {});
  }

  connect(type, fields) {
    this.socket = new WebSocket(urls[this.node], { protocols: ["tandem-ops.v1.json"], tls: { ca: authority } });
    this.socket.onmessage = ({ data }) => this.read(JSON.parse(data));
    this.socket.onclose = () => assert.fail(`${urls[this.node]} does not let a client in`);
    this.socket.onopen = () => this.say(type, { api_key: key, ...fields });
  }

  say(type, fields) {
    this.socket.send(JSON.stringify({ type, ...fields }));
  }

  /** Without a close frame, which would end the session. What is still on its way is lost. */
  abandon() {
    this.socket.onmessage = this.socket.onclose = null;
    this.socket.terminate();
  }

  move() {
    this.abandon();
    this.backAt = this.liveAt = 0;
    this.node = 1 - this.node;
    this.recover();
  }

  recover() {
    this.recoveredFrom = this.last;
    this.connect("recover_session", { recovery_token: this.token, last_seq_id: this.last });
  }

  read(message) {
    if (message.retryable && message.type === "recover_session") {
      this.abandon();
      setTimeout(() => this.recover(), message.retry_after_ms);
      return;
    }
    if (message.seq_id !== ++this.last || message.success === false) assert.fail(`${JSON.stringify(message)} as number ${this.last}`);
    this.token = message.recovery_token ?? this.token;
    this.durability = (message.data ?? message).durability ?? this.durability;
    if (message.kind === "response") this.answered(message);
    else if (message.data?.message?.includes("mark-")) this.keep(message.data);
  }

  keep({ node, at_unix_ms, sequence, message }) {
    this.got.push([node, at_unix_ms, sequence, Number(/mark-(\d+)/.exec(message)[1])]);
    const [now, made] = [Date.now() / 1000, at_unix_ms / 1000];
    if (this.backAt && made >= this.backAt) {
      this.liveAt ||= now;
      this.lag = Math.max(this.lag, now - made);
    }
  }

  answered(response) {
    if (response.type === "auth") return this.say("enable_session_recovery");
    if (response.type === "enable_session_recovery") return this.say("subscribe", { subscriptions: [subscription] });
    if (response.type === "recover_session") {
      assert(response.recovered);
      assert.equal(response.last_seq_id, this.last);
      assert.equal(this.recoveredFrom + response.buffered_messages_count + response.resent_snapshot_messages_count + 1, this.last);
    }
    this.backAt = Date.now() / 1000;
    this.socket.onclose = () => this.move();
  }
}

const clients = Array.from({ length: count }, () => new Client());
const orders = {
  /** When each one's stream has last begun or gone on, behind all that was replayed, in seconds of Unix time. */
  back: () => clients.map((it) => it.backAt),
  /** When each one has got the first event that was made after that. */
  live: () => clients.map((it) => it.liveAt),
  /** The most seconds that such an event has taken, since this was last asked. */
  lag() {
    const most = Math.max(...clients.map((it) => it.lag));
    for (const it of clients) it.lag = 0;
    return most;
  },
  durability: () => clients.map((it) => it.durability),
  latest: () => clients.map((it) => it.got.slice(-20).map((event) => event.at(-1))),
  got: () => clients.map((it) => it.got),
  /** They find that their node is silent. */
  notice: () => clients.forEach((it) => it.move()),
  /** Seconds of processor time so far. */
  spent: () => Object.values(process.cpuUsage()).reduce((sum, us) => sum + us / 1e6, 0),
};
for await (const line of console) if (line) console.log(JSON.stringify(orders[line]() ?? null));
process.exit();
