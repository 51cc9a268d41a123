"""200 clients get 1 000 messages a second, and the node that has their sessions dies, again and again.

TANDEM_ROUNDS says how often, TANDEM_SEED when and how. The clients are in JavaScript: in Python their own handshakes take
most of the second that they have, or more.

Events are made on both nodes all the time. In the end each client must have each that the cluster's log has or that any client has
seen: once, and each node's in their order. And these are all that were made, but for what a node has told nobody before it died.
"""

import asyncio
import json
import os
import random
import statistics
import sys
import time
from asyncio import to_thread
from collections import namedtuple
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from http.client import HTTPException
from pathlib import Path
from subprocess import PIPE, Popen

import lab
from lab import order, other, whole
from talk import MARKS, emit, made, mark_of

BUN = Path(sys.executable).with_name("bun")
CLIENTS, EVENTS_PER_SECOND = 200, 5
# For an entry of the log to reach the other node, and for the reply of a node that is dead by now to be read.
LAST_MOMENT_S = 0.25 if lab.IS_QUIET else 3
ROUNDS, SEED = int(os.environ.get("TANDEM_ROUNDS", 3)), int(os.environ.get("TANDEM_SEED", 1))
TIMES = {
    "away": "from the kill until the last client has its replay and its response",
    "back": "the same from the failover",
    "live": "from the failover until the last one has an event that was made after its response",
    "lag": "the slowest event from then on, while the dead node returns",
    "copied": "from a whole pair until all sessions are on both nodes",
    "own": "the clients' own work for coming back",
    "stolen": "taken by the hypervisor meanwhile",
}
Times = namedtuple("Times", TIMES)


class Crowd:
    """The clients of crowd.js, which begin on node a and end with this script."""

    def __init__(self):
        assert BUN.exists(), "Bun is missing: install it with '.ci/run python'"
        urls = [f"wss://{it}:{lab.PORT}/api/v1/ws" for it in lab.ADDRESS.values()]
        settings = {"count": CLIENTS, "urls": urls, "key": lab.KEY, "subscription": MARKS, "authority": Path("nodes.crt").read_text()}
        command = [BUN, Path(__file__).with_name("crowd.js"), json.dumps(settings)]
        self.process = Popen(command, stdin=PIPE, stdout=PIPE, text=True)

    async def ask(self, what):
        print(what, file=self.process.stdin, flush=True)
        answer = await to_thread(self.process.stdout.readline)
        assert answer, "the clients have ended"
        return json.loads(answer)

    async def until(self, what, is_there):
        """Gives each client's answer, when all are as they should be."""
        end = time.monotonic() + 30
        while not all(map(is_there, answers := await self.ask(what))):
            assert time.monotonic() < end, f"{what}: only {sum(map(is_there, answers))} clients are there"
            await asyncio.sleep(0.05)
        return answers

    async def spent(self):
        """Seconds of processor time so far: the clients', and what a hypervisor has taken from this machine."""
        return await self.ask("spent"), int(Path("/proc/stat").read_text().split()[8]) / os.sysconf("SC_CLK_TCK")


def took_over_at(node):
    """When it has last decided to take the role, in seconds of Unix time."""
    changes = lab.get(node, "/ha/history")["changes"]
    at_unix_ms = max((it["at_unix_ms"] for it in changes if (it["name"], it["change"]) == (node, "took")), default=0)
    return at_unix_ms / 1000


async def c53_c54_no_message_is_lost_doubled_or_out_of_order():
    if lab.IS_QUIET:
        await to_thread(lab.edit, "delete authority router pair system api peer-ack-timeout")
    dice, owner, rounds = random.Random(SEED), "a", []
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(32))
    crowd = Crowd()
    await crowd.until("back", bool)
    events, making, deaths, begun = [], set(), [], time.monotonic()

    async def make(node):
        while True:
            # What a dead node or a busy machine has not made is made up for.
            if len(events) + len(making) < (time.monotonic() - begun) * EVENTS_PER_SECOND:
                making.add(node)
                with suppress(OSError, HTTPException):
                    events.append((*await to_thread(emit, node), node, time.time()))
                making.discard(node)
            await asyncio.sleep(0.02)

    async with asyncio.TaskGroup() as tasks:
        makers = {node: tasks.create_task(make(node)) for node in "ab"}
        await crowd.until("durability", lambda it: it == "cluster")
        for number in range(1, ROUNDS + 1):
            await asyncio.sleep(dice.uniform(0.3, 1.3))
            before = await crowd.spent()
            has_power, killed_at = dice.random() < 0.7, time.time()
            # A node without power closes nothing. Its clients give up as soon as it is silent, so that no timer of theirs is timed.
            if not has_power:
                await to_thread(order, f"pause {owner}")
                await crowd.ask("notice")
            await to_thread(order, f"{'kill' if has_power else 'power-off'} {owner}")
            # A call to a node without power waits for its timeout, which is rounds later.
            makers[owner].cancel()
            making.discard(owner)
            deaths.append((owner, killed_at - LAST_MOMENT_S, time.time() + LAST_MOMENT_S))
            back_at = max(await crowd.until("back", lambda at: at > killed_at))
            live_at = max(await crowd.until("live", bool))
            own, stolen = (now - then for now, then in zip(await crowd.spent(), before))
            await to_thread(lambda: (has_power or order(f"plug-in {owner}"), order(f"start {owner}"), whole()))
            makers[owner] = tasks.create_task(make(owner))
            owner, whole_at = other(owner), time.monotonic()
            await crowd.until("durability", lambda it: it == "cluster")
            copied = time.monotonic() - whole_at
            # By now the takeover is on record. The wait for the quorum's decision counts. If the standby has died, all counts.
            failover_at = max(killed_at, await to_thread(took_over_at, owner))
            rounds.append(Times(back_at - killed_at, back_at - failover_at, live_at - failover_at, await crowd.ask("lag"), copied, own, stolen))
            print(f"  round {number}:", ", ".join(f"{name} {it:.2f} s" for name, it in rounds[-1]._asdict().items()))
        rate = len(events) * CLIENTS / (time.monotonic() - begun)
        for it in makers.values():
            it.cancel()
        await asyncio.sleep(1)
        ends = {(await made(node))[0] for node in "ab"}
        await crowd.until("latest", ends.issubset)

    received = [list(map(tuple, it)) for it in await crowd.ask("got")]
    pages = [lab.get(owner, f"/events?topic=audit&limit=1000&offset={n}000")["events"] for n in range(10)]
    logged = {(it["node"], it["at_unix_ms"], it["sequence"], mark_of(it)) for page in pages for it in page if mark_of(it)}
    everything = sorted(logged.union(*received))
    for got in received:
        # The sort is stable: each node's events stay as they have come.
        assert sorted(got, key=lambda it: it[0]) == everything, set(everything) - set(got)
    known = {mark for *_, mark in everything}
    untold = [(node, at) for mark, node, at in events if mark not in known]
    assert all(any(node == dead and begin < at < end for dead, begin, end in deaths) for node, at in untold), (untold, deaths)
    print(f"  of {len(events)} events, {sum(it[1] == 'a' for it in events)} of them node a's, {len(untold)} have died with their node, before its log had them")
    print(f"  seed {SEED}, {ROUNDS} rounds, {len(everything) * CLIENTS} messages, {rate:.0f} a second: 0 lost, 0 duplicated, 0 reordered")
    for meaning, times in zip(TIMES.values(), zip(*rounds)):
        print(f"  {meaning}: median {statistics.median(times):.2f} s, worst {max(times):.2f} s")
    lab.check_if_quiet(max(it.live for it in rounds) < 1, "all clients have live events within 1 s of a failover")
    lab.check_if_quiet(rate > 980, "the clients receive over 980 messages a second")


lab.run(c53_c54_no_message_is_lost_doubled_or_out_of_order)
