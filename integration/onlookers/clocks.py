"""websocket-api.md 14, the cases that take another clock than the machine's."""

import asyncio
import http.client
import time
from asyncio import sleep, to_thread
from pathlib import Path

import lab
from lab import order, whole
from talk import MARKS, UNKNOWN, Talk

TTL = 8


async def c25_a_day_without_a_message_costs_nothing():
    order("hasten witness")
    certificate = Path(f"api-{lab.HERE}.crt")
    await to_thread(lab.until, "its certificate", lambda: certificate.read_text())
    lab.TLS.load_verify_locations(certificate)
    lab.ADDRESS["hasty"] = lab.HERE
    try:
        talk, gone = await Talk.session(MARKS, node="hasty"), await Talk.session(node="hasty")
        gone.drop()
        other = http.client.HTTPSConnection(lab.HERE, lab.PORT, context=lab.TLS, timeout=30)
        for _ in range(24 * 60 * 2):
            order("leap witness")
            # Only control frames pass. The second comes behind the leap, wherever the first one came.
            for _ in range(2):
                await asyncio.wait_for(await talk.ws.ping(), 30)
            # The web process keeps the machine's clock. A request that it passes on stands in for its heartbeat.
            other.request("GET", "/api/v1/ha", headers={"Authorization": "Bearer anybody"})
            other.getresponse().read()
        talk.drop()
        assert await gone.refused("hasty") == UNKNOWN
        _, it = await talk.recovered("hasty")
        assert (it["buffered_messages_count"], it["recovered_subscriptions"]) == (0, [MARKS])
    finally:
        del lab.ADDRESS["hasty"]


async def c66_a_leap_of_the_wall_clock_ends_no_session_early_or_late():
    async def set_clock(hours):
        Path("a/faketime.next").write_text(f"{hours:+}h\n")
        Path("a/faketime.next").rename("a/faketime")
        is_set = lambda: abs(lab.get("a", "/ha")["unix_ms"] / 1000 - time.time() - hours * 3600) < 60
        await to_thread(lab.until, "the clock to leap", is_set)

    await to_thread(lab.edit, f"authority router pair system api recovery-ttl {TTL}")
    Path("a/faketime").write_text("+0h\n")
    await to_thread(lambda: (order("stop a"), order("start-adrift a"), whole()))
    for hours in [1, -1]:
        # Each is recovered where it was, and at the other node.
        ways = [(here, there) for here in "ab" for there in "ab"]
        early, late = [[await Talk.session(node=here) for here, _ in ways] for _ in range(2)]
        assert all(it.terms["ttl_seconds"] == TTL for it in early)
        for it in early + late:
            it.drop()
        end = time.monotonic() + TTL
        await set_clock(hours)
        await asyncio.gather(*(it.moved(there) for it, (_, there) in zip(early, ways)))
        await sleep(end + 2 - time.monotonic())
        assert [await it.refused(there) for it, (_, there) in zip(late, ways)] == [UNKNOWN] * 4


lab.run(*lab.cases(globals(), "c"))
