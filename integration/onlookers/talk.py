"""The protocol, word by word, over the library `websockets`. Each message is checked for its number as it is read."""

import asyncio
import hashlib
import itertools
import json
import re
import socket

from lab import ADDRESS, HERE, KEY, PORT, TLS, Rest, edit, other
from websockets.asyncio.client import connect
from websockets.exceptions import ConnectionClosed

UNKNOWN = "Recovery token not found or expired"
GAP = "Recovery gap expired from resend cache"
IN_USE = "Recovery token is already in use"
SYSTEM = {"channel": "system", "query": {}}
# Orders that fail are on the audit trail with what they said: that is how a test makes events of its own.
MARKS = {"channel": "events", "query": {"types": ["audit"], "severity_min": "minor"}}
_marks, _sources = itertools.count(1), itertools.count(64)


def stranger():
    """An address that nobody has used, and that is not trusted."""
    return f"198.18.0.{next(_sources)}"


def emit(node, count=1):
    rest, made = Rest(node), [next(_marks) for _ in range(count)]
    for mark in made:
        assert rest("POST", "/alarms/acknowledge", {"ids": [f"mark-{mark}"]}).status == 409
    return made


def mark_of(message):
    found = re.search(r"mark-(\d+)", message.get("data", message).get("message", ""))
    return found and int(found[1])


def new_key(name):
    """One more key of the administrator, to be revoked or lowered."""
    path = f"authority access-management api-key {name}"
    edit(f"{path} user admin", f"{path} scope config-read", f"{path} key-hash sha256:{hashlib.sha256(name.encode()).hexdigest()}")
    return name


class Talk:
    @classmethod
    async def open(cls, node="a", source=HERE, receive_buffer=None, **options):
        self, raw = cls(), socket.socket()
        if receive_buffer:
            raw.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, receive_buffer)
        raw.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        raw.bind((source, 0))
        raw.setblocking(False)
        try:
            await asyncio.wait_for(asyncio.get_running_loop().sock_connect(raw, (ADDRESS[node], PORT)), 10)
        except BaseException:
            raw.close()
            raise
        options = {"subprotocols": ["tandem-ops.v1.json"], "ping_interval": None, "max_queue": None, "open_timeout": 30, **options}
        self.ws = await connect(f"wss://{ADDRESS[node]}:{PORT}/api/v1/ws", sock=raw, ssl=TLS, **options)
        self.last, self.texts, self.seen, self.key, self.token = 0, {}, [], KEY, None
        return self

    @classmethod
    async def session(cls, *subscriptions, key=KEY, **options):
        """Authorized, recoverable, subscribed, and behind its snapshots."""
        self = await cls.open(**options)
        self.key = key
        assert (await self.ask("auth", api_key=key))["success"]
        self.terms = await self.ask("enable_session_recovery")
        if subscriptions:
            assert (await self.ask("subscribe", subscriptions=subscriptions))["success"]
        for _ in (it for it in subscriptions if it["channel"] != "events"):
            await self.until(lambda it: "snapshot" in it and it["snapshot"]["part"] == it["snapshot"]["parts"])
        return self

    async def say(self, kind, **fields):
        await self.ws.send(json.dumps({"type": kind, **fields}))

    async def read(self, patience=30):
        text = await asyncio.wait_for(self.ws.recv(), patience)
        message = json.loads(text)
        if "seq_id" in message:
            assert message["seq_id"] == self.last + 1 or "gap" in message, f"{text[:300]} after {self.last}"
            self.last = message["seq_id"]
            self.texts[self.last] = text
        self.token = message.get("recovery_token", self.token)
        self.seen.append(message)
        return message

    async def until(self, is_it):
        while not is_it(message := await self.read()):
            pass
        return message

    async def ask(self, kind, **fields):
        await self.say(kind, **fields)
        return await self.until(lambda it: it["kind"] == "response" and it["type"] in (kind, "error", "pong"))

    async def upto(self, mark):
        return await self.until(lambda it: mark_of(it) == mark)

    def marks(self):
        return [mark for mark in map(mark_of, self.seen) if mark]

    def drop(self):
        self.ws.transport.abort()

    async def closed(self):
        """The server's close code."""
        try:
            await self.until(lambda _: False)
        except ConnectionClosed as end:
            return end.rcvd and end.rcvd.code

    async def recover(self, node="a", source=HERE, **changes):
        """On a new connection, which it gives with the response."""
        next_one = await Talk.open(node, source)
        fields = {"recovery_token": self.token, "last_seq_id": self.last, "api_key": self.key, **changes}
        next_one.key, next_one.token, next_one.last = self.key, self.token, fields["last_seq_id"]
        response = await next_one.ask("recover_session", **{name: it for name, it in fields.items() if it is not None})
        if response.get("recovered"):
            counts = response["buffered_messages_count"] + response["resent_snapshot_messages_count"]
            assert response["last_seq_id"] == response["seq_id"] == fields["last_seq_id"] + counts + 1, response
        elif not response["success"]:
            assert "seq_id" not in response, response
            next_one.last = 0
        return next_one, response

    async def recovered(self, node="a", **changes):
        next_one, response = await self.recover(node, **changes)
        assert response["success"], response
        return next_one, response

    async def refused(self, node="a", **changes):
        next_one, response = await self.recover(node, **changes)
        next_one.drop()
        return response.get("error")

    async def moved(self, node):
        """Recovers as a client does: it comes back when it is told to."""
        while True:
            next_one, response = await self.recover(node)
            if not response.get("retryable"):
                assert response["success"], response
                next_one.seen = self.seen + next_one.seen
                return next_one, response
            next_one.drop()
            await asyncio.sleep(response["retry_after_ms"] / 1000)


async def made(node, count=1):
    """`count` events, which the node has by now."""
    watcher = await Talk.session(MARKS, node=node)
    marks = await asyncio.to_thread(emit, node, count)
    await watcher.upto(marks[-1])
    await watcher.ws.close()
    return marks


async def dropped(*subscriptions, **options):
    talk = await Talk.session(*subscriptions, **options)
    talk.drop()
    return talk


async def listener(node="a", **options):
    """A session with MARKS, which has read all that earlier cases have caused."""
    talk = await Talk.session(MARKS, node=node, **options)
    await talk.upto((await made(node))[0])
    talk.seen.clear()
    return talk


async def durable(talk, durability):
    said = [talk.terms, *(it.get("data", {}) for it in talk.seen)]
    if [it["durability"] for it in said if "durability" in it][-1] != durability:
        await talk.until(lambda it: it["type"] == "session.durability" and it["data"]["durability"] == durability)


async def safe(node, *more):
    """A session that the other node has."""
    talk = await Talk.session(MARKS, *more, node=node)
    await durable(talk, "cluster")
    await talk.upto((await made(other(node)))[0])
    await talk.upto((await made(node))[0])
    talk.terms, talk.seen = {"durability": "cluster"}, []
    return talk
