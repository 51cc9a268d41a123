"""Clients that are slow, idle, mad or restless, while a good one listens."""

import asyncio
import itertools
import os
import random
import resource
import socket
import statistics
import time
from asyncio import to_thread
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import lab
from talk import MARKS, Talk, emit, listener, made, mark_of, stranger
from websockets.exceptions import WebSocketException

RECONNECTS = int(os.environ.get("TANDEM_RECONNECTS", 600))
LOGGED = 5_000 if lab.IS_QUIET else 500
resource.setrlimit(resource.RLIMIT_NOFILE, (4096, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))


def bystander(case):
    """Beside `case` a good client gets all, and the node grows by less than 64 MiB."""

    async def watched():
        talk, before = await listener(), lab.resident_mib("a")
        marks = await case() or []
        marks += await made("a", 3)
        await talk.upto(marks[-1])
        grown = lab.resident_mib("a") - before
        print(f"  the node has grown by {grown:.1f} MiB")
        assert talk.marks() == list(range(talk.marks()[0], marks[-1] + 1)) and set(marks) <= set(talk.marks()) and grown < 64
        await talk.ws.close()

    watched.__name__ = case.__name__
    return watched


async def few(count, work, at_once=20):
    turns = asyncio.Semaphore(at_once)

    async def one():
        async with turns:
            return await work()

    return await asyncio.gather(*(one() for _ in range(count)))


async def delivered(readers, count):
    """So many events, one after the other, to each reader and no others; and within how many milliseconds 99 % have come."""
    marks, delays = [], []

    async def read(talk, begun):
        await talk.until(mark_of)
        delays.append(1000 * (time.perf_counter() - begun))

    for talk in readers:
        talk.seen.clear()
    for _ in range(count):
        begun = time.perf_counter()
        marks += (await asyncio.gather(to_thread(emit, "a"), *(read(it, begun) for it in readers)))[0]
    assert all(it.marks() == marks for it in readers)
    return marks, statistics.quantiles(delays, n=100)[-1]


@bystander
async def c60_a_client_that_stops_reading_delays_none_of_99_is_closed_and_recovers_with_all():
    readers = await few(99, lambda: Talk.session(MARKS))
    [first] = await made("a")
    await asyncio.gather(*(it.upto(first) for it in readers))
    _, calm = await delivered(readers, 80)
    slow = await Talk.session(MARKS, {"channel": "interfaces", "query": {}}, receive_buffer=4096)
    # Each event is told once for each subscription, and repeats its query.
    wide = [{**MARKS, "query": {**MARKS["query"], "types": ["audit"] * n}} for n in range(200, 208)]
    await slow.ask("subscribe", subscriptions=wide)
    slow.ws.transport.pause_reading()

    async def come_back():
        await asyncio.sleep(8)
        await to_thread(lab.until, "4408", lambda: lab.stat("a", "websocket/slow-disconnects") == 1, 120)
        slow.ws.transport.resume_reading()
        assert await slow.closed() == 4408
        return await slow.moved("a")

    (marks, beside), (slow, _) = await asyncio.gather(delivered(readers, 80), come_back())
    print(f"  99 readers have each event within {calm:.0f} ms (p99), and within {beside:.0f} ms beside one that reads nothing")
    # Who waited for that one would wait for ten seconds.
    assert beside < calm + 3000
    lab.check_if_quiet(beside < 1.5 * calm + 10, "a slow reader delays the others by under 50 %")
    await asyncio.gather(*(it.ws.close() for it in readers))
    while len(slow.marks()) < 9 * len(marks):
        await slow.read()
    assert sorted(slow.marks()) == sorted(marks * 9)
    assert {it["type"] for it in slow.seen if "conflated" in it} == {"interface.rates"}
    await slow.ws.close()
    return marks


@bystander
async def a_thousand_idle_clients_cost_little():
    talks = await few(1000, Talk.session)
    await to_thread(lab.until, "all to be counted", lambda: lab.stat("a", "websocket/sessions/attached") > 1000)
    print(f"  with 1000 idle clients the node has {lab.resident_mib('a'):.0f} MiB")
    await asyncio.gather(*(it.ws.close() for it in talks))


def processor_seconds():
    """For how long the session processors of node a have run."""
    threads = [it for it in Path(f"/proc/{lab.order('pid a')}/task").iterdir() if name_of(it).startswith("SessionProc")]
    assert threads
    return sum(int((it / "schedstat").read_text().split()[0]) for it in threads) / 1e9


def name_of(thread):
    with suppress(OSError):
        return (thread / "comm").read_text()
    return ""


@bystander
async def c62_two_hundred_come_back_at_once_and_the_data_plane_does_not_notice():
    async def busy(during):
        begun, before = time.monotonic(), processor_seconds()
        result = await during
        return result, (processor_seconds() - before) / (time.monotonic() - begun)

    talks = await few(200, Talk.session)
    _, calm = await busy(asyncio.sleep(2))
    for it in talks:
        it.drop()
    back, beside = await busy(asyncio.gather(*(it.moved("a") for it in talks)))
    print(f"  session processors take {calm:.1%} of a core, and {beside:.1%} beside the recoveries")
    assert all(it["recovered"] for _, it in back) and beside < calm + 0.03
    await asyncio.gather(*(it.ws.close() for it, _ in back))


@bystander
async def c64_garbage_is_closed_at_every_layer():
    dice = random.Random(64)
    for _ in range(30):
        with socket.create_connection((lab.ADDRESS["a"], lab.PORT)) as raw, suppress(OSError):
            (lab.TLS.wrap_socket(raw, server_hostname=lab.ADDRESS["a"]) if dice.random() < 0.5 else raw).sendall(dice.randbytes(5000))
        talk = await Talk.session()
        talk.ws.transport.write(dice.randbytes(200) + b"\xff" * 70_000)
        assert await talk.closed() in (1002, 1003, 1007, 1009, None)
    for text, code in [("{", 1008), ('{"type":"ping"}', 4429)]:
        talk = await Talk.open()
        with suppress(WebSocketException):
            for _ in range(200):
                await talk.ws.send(text)
        assert await talk.closed() == code


@bystander
async def one_address_has_fifty_connections():
    crowd = stranger()
    talks = [await Talk.session(source=crowd) for _ in range(50)]
    assert await (await Talk.open(source=crowd)).closed() == 1013
    await asyncio.gather(*(it.ws.close() for it in talks))


@bystander
async def reconnects_leave_nothing_behind():
    async def restless():
        talk = await Talk.session()
        for _ in range(RECONNECTS // 10):
            talk.drop()
            talk, _ = await talk.recovered()
        await talk.ws.close()

    begun = time.monotonic()
    await few(10, restless)
    print(f"  {RECONNECTS} recoveries in {time.monotonic() - begun:.1f} s")
    left = lambda: [lab.stat(*it) for it in [("a", "websocket/connections"), ("b", "websocket/sessions/copies")]]
    await to_thread(lab.until, "the sessions to be gone", lambda: max(left()) < 40)


async def c63_full_caches_of_detached_sessions_are_bounded_and_given_back():
    sessions, waves, ttl = (500, 3, 60) if lab.IS_QUIET else (8, 1, 10)
    await to_thread(lab.edit, f"authority router pair system api recovery-ttl {ttl}")
    watcher = await listener()
    since = (await watcher.upto((await made("a"))[0]))["position"]
    await watcher.ws.close()
    await made("a", 130)
    # Eight of them make more than a cache holds. While a client is behind they wait in the log, and no longer once it is gone.
    wishes = [{**MARKS, "query": {**MARKS["query"], "types": ["audit"] * n}, "since": since} for n in range(1, 9)]
    figure, peaks = lambda name, node="a": lab.stat(node, f"websocket/{name}"), []
    await to_thread(lab.until, "no sessions", lambda: figure("cache-bytes") < 1 << 20, 60)

    async def leave():
        talk = await Talk.session()
        await talk.ask("subscribe", subscriptions=wishes)
        talk.drop()

    for _ in range(waves):
        before = figure("messages")
        await few(sessions, leave, at_once=4)
        await to_thread(lab.until, "full caches", lambda: figure("messages") - before > sessions * 1000)
        await asyncio.sleep(1)
        held = figure("cache-bytes") / 2**20
        peaks.append(lab.resident_mib("a"))
        assert sessions * 0.1 < held <= 256
        is_empty = lambda: figure("sessions/detached") == figure("sessions/copies", "b") == 0 and figure("cache-bytes") < 1 << 20
        await to_thread(lab.until, "their end", is_empty, 2 * ttl + 30)
        print(f"  {sessions} detached sessions have held {held:.0f} MiB; the node had {peaks[-1]:.0f}, and has {lab.resident_mib('a'):.0f}")
    # The allocator keeps what it is given back: so each further wave has to fit into that. One small wave shows no leak.
    lab.check_if_quiet(peaks[-1] < peaks[0] + 8, "later waves of detached sessions add under 8 MiB")


async def delays_little(good, what, work):
    """`good` pings while `work` is done."""
    begun, waits, working = time.monotonic(), [], asyncio.ensure_future(work)
    while not (waits and working.done()):
        asked = time.monotonic()
        await good.ask("ping")
        waits.append(time.monotonic() - asked)
        await asyncio.sleep(0.06)
    await working
    took = time.monotonic() - begun
    print(f"  {what} take {took:.1f} s; the slowest pong beside them {1000 * max(waits):.0f} ms")
    # Who waited for them would wait for all of them.
    assert max(waits) < max(took / 2, 1)
    lab.check_if_quiet(max(waits) < 0.25, f"{what} delay a pong by under 250 ms")


async def who_asks_for_much_of_the_log_many_times_delays_nobody():
    good = await listener()
    since = (await good.upto((await made("a"))[0]))["position"]
    await good.ask("unsubscribe", all=True)
    await made("a", LOGGED)
    kinds = itertools.islice(itertools.product(["alarm", "config", "ha", "routing", "system"], repeat=3), 100)
    wishes = [{"channel": "events", "query": {"types": ["audit", *more]}, "since": since} for more in kinds]
    before = lab.stat("a", "websocket/messages")
    greedy = await Talk.session()
    assert all(it["recovered"] for it in (await greedy.ask("subscribe", subscriptions=wishes))["subscribed"])
    greedy.drop()
    has_all = lambda: lab.stat("a", "websocket/messages") - before > 100 * LOGGED
    await delays_little(good, f"{100 * LOGGED} messages", to_thread(lab.until, "its messages", has_all, 60))
    with ThreadPoolExecutor(50) as readers:
        far = lambda _: lab.get("a", f"/events?limit=1000&offset={LOGGED}")
        await delays_little(good, "50 far pages", to_thread(lambda: list(readers.map(far, range(50)))))
    await good.ws.close()


lab.run(
    c60_a_client_that_stops_reading_delays_none_of_99_is_closed_and_recovers_with_all,
    a_thousand_idle_clients_cost_little,
    c62_two_hundred_come_back_at_once_and_the_data_plane_does_not_notice,
    c64_garbage_is_closed_at_every_layer,
    one_address_has_fifty_connections,
    reconnects_leave_nothing_behind,
    who_asks_for_much_of_the_log_many_times_delays_nobody,
    c63_full_caches_of_detached_sessions_are_bounded_and_given_back,
)
