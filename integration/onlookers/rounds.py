"""200 clients get 1 000 messages a second, and the node that has their sessions dies, again and again.

TANDEM_ROUNDS says how often, TANDEM_SEED when and how. TANDEM_PYTHON names another Python: with OpenSSL 3.0 the clients' own
handshakes take more than the second that they have.

Events are made on both nodes all the time. In the end each client must have each that the cluster's log has or that any client has
seen: once, and each node's in their order. And these are all that were made, but for what a node has told nobody before it died.
"""

import asyncio
import gc
import os
import random
import statistics
import time
from asyncio import to_thread
from contextlib import suppress
from http.client import HTTPException
from pathlib import Path

import lab
from lab import order, other, whole
from talk import MARKS, Talk, emit, made, mark_of
from websockets.exceptions import ConnectionClosed

CLIENTS, EVENTS_PER_SECOND = 200, 5
# For an entry of the log to reach the other node, and for the reply of a node that is dead by now to be read.
LAST_MOMENT_S = 0.25 if lab.IS_QUIET else 3
ROUNDS, SEED = int(os.environ.get("TANDEM_ROUNDS", 3)), int(os.environ.get("TANDEM_SEED", 1))


class Client:
    def __init__(self, talk):
        self.talk, self.got, self.back_at, self.is_safe = talk, [], 0, talk.terms["durability"] == "cluster"

    async def listen(self, node):
        while True:
            with suppress(ConnectionClosed):
                while True:
                    self.take()
                    await self.talk.read()
            self.take()
            node = other(node)
            self.talk, response = await self.talk.moved(node)
            assert response["recovered"]
            self.back_at = time.monotonic()

    def take(self):
        for it in self.talk.seen:
            self.is_safe = it.get("data", it).get("durability", "cluster" if self.is_safe else "node") == "cluster"
            if mark := mark_of(it):
                self.got.append((it["data"]["node"], it["data"]["at_unix_ms"], it["data"]["sequence"], mark))
        self.talk.seen.clear()
        self.talk.texts.clear()


def took_over_at(node):
    """When it has last decided to take the role, by the clock of `time.monotonic`."""
    changes = lab.get(node, "/ha/history")["changes"]
    at_unix_ms = max((it["at_unix_ms"] for it in changes if (it["name"], it["change"]) == (node, "took")), default=0)
    return at_unix_ms / 1000 - time.time() + time.monotonic()


def spent():
    """Seconds of processor time so far: the clients', and what a hypervisor has taken from this machine."""
    return time.thread_time(), int(Path("/proc/stat").read_text().split()[8]) / os.sysconf("SC_CLK_TCK")


async def c53_c54_no_message_is_lost_doubled_or_out_of_order():
    if lab.IS_QUIET:
        await to_thread(lab.edit, "delete authority router pair system api peer-ack-timeout")
    dice, owner, alive, gaps, spreads, copies = random.Random(SEED), "a", {"a", "b"}, [], [], []
    clients = [Client(it) for it in await asyncio.gather(*(Talk.session(MARKS) for _ in range(CLIENTS)))]

    # All clients share one thread, and a collection goes through all that they have got so far: not while they are timed.
    gc.disable()
    events, deaths, begun = [], [], time.monotonic()

    async def make(node):
        while True:
            # What a dead node or a busy machine has not made is made up for.
            if node in alive and len(events) < (time.monotonic() - begun) * EVENTS_PER_SECOND:
                with suppress(OSError, HTTPException):
                    events.append((*await to_thread(emit, node), node, time.monotonic()))
            await asyncio.sleep(0.02)

    async def everybody(what, is_there):
        end = time.monotonic() + 30
        while not all(map(is_there, clients)):
            assert time.monotonic() < end, f"{sum(map(is_there, clients))} clients {what}"
            await asyncio.sleep(0.02)

    async with asyncio.TaskGroup() as tasks:
        listeners = [tasks.create_task(it.listen(owner)) for it in clients]
        makers = [tasks.create_task(make(node)) for node in "ab"]
        await everybody("are on both nodes", lambda it: it.is_safe)
        for number in range(1, ROUNDS + 1):
            gc.collect()
            await asyncio.sleep(dice.uniform(0.3, 1.3))
            before = spent()
            has_power, talks, killed_at = dice.random() < 0.7, [it.talk for it in clients], time.monotonic()
            await to_thread(order, f"{'kill' if has_power else 'power-off'} {owner}")
            alive.remove(owner)
            deaths.append((owner, killed_at - LAST_MOMENT_S, time.monotonic() + LAST_MOMENT_S))
            # A node without power closes nothing: its clients have to notice by themselves, and cannot come before.
            noticed_at = killed_at if has_power else time.monotonic()
            if not has_power:
                for talk in talks:
                    talk.drop()
            await everybody("are back", lambda it: it.back_at > killed_at)
            gaps.append(max(it.back_at for it in clients) - killed_at)
            own, stolen = (now - then for now, then in zip(spent(), before))
            await to_thread(lambda: (has_power or order(f"plug-in {owner}"), order(f"start {owner}"), whole()))
            alive.add(owner)
            owner, whole_at = other(owner), time.monotonic()
            await everybody("are on both nodes", lambda it: it.is_safe)
            copies.append(time.monotonic() - whole_at)
            # By now the takeover is on record. The wait for the quorum's decision counts. If the standby has died, all counts.
            spreads.append(killed_at + gaps[-1] - max(noticed_at, await to_thread(took_over_at, owner)))
            print(f"  round {number}: all back after {gaps[-1]:.2f} s ({spreads[-1]:.2f} s), {own:.2f} s the clients' own work, {stolen:.2f} s stolen;", end="")
            print(f" on both nodes {copies[-1]:.2f} s after the pair was whole")
        rate = len(events) * CLIENTS / (time.monotonic() - begun)
        for it in makers:
            it.cancel()
        await asyncio.sleep(1)
        ends = {(await made(node))[0] for node in "ab"}
        await everybody("have the last events", lambda it: ends <= {mark for *_, mark in it.got[-20:]})
        for it in listeners:
            it.cancel()

    pages = [lab.get(owner, f"/events?topic=audit&limit=1000&offset={n}000")["events"] for n in range(10)]
    logged = {(it["node"], it["at_unix_ms"], it["sequence"], mark_of(it)) for page in pages for it in page if mark_of(it)}
    everything = sorted(logged.union(*(it.got for it in clients)))
    for client in clients:
        # The sort is stable: each node's events stay as they have come.
        assert sorted(client.got, key=lambda it: it[0]) == everything, set(everything) - set(client.got)
    known = {mark for *_, mark in everything}
    untold = [(node, at) for mark, node, at in events if mark not in known]
    assert all(any(node == dead and begin < at < end for dead, begin, end in deaths) for node, at in untold), (untold, deaths)
    print(f"  of {len(events)} events {len(untold)} have died with their node, before its log had them")
    print(f"  seed {SEED}, {ROUNDS} rounds, {len(everything) * CLIENTS} messages, {rate:.0f} a second: 0 lost, 0 duplicated, 0 reordered")
    print(f"  from the kill until the last client is back: median {statistics.median(gaps):.2f} s, worst {max(gaps):.2f} s")
    print(f"  from the failover, or the clients' notice of a node without power: median {statistics.median(spreads):.2f} s, worst {max(spreads):.2f} s")
    print(f"  from a whole pair until all sessions are on both nodes: median {statistics.median(copies):.2f} s, worst {max(copies):.2f} s")
    assert max(spreads) < 1 and rate > 980 or not lab.IS_QUIET


lab.run(c53_c54_no_message_is_lost_doubled_or_out_of_order)
