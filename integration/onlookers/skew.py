"""websocket-api.md 14, C-65: one node runs the last release."""

import time
from asyncio import to_thread

import lab
from lab import order, whole
from talk import MARKS, Talk, made

STATES = [{"channel": "vrrp", "query": {}}, {"channel": "alarms", "query": {}}]


def events(node):
    return lab.get(node, "/events")["events"]


async def c65_sessions_and_the_log_pass_between_two_versions():
    await to_thread(lambda: (order("stop b"), order("start-previous b"), whole()))
    talk, marks = await Talk.session(MARKS, *STATES, node="a"), []
    for here, there, how in [("a", "b", "given"), ("b", "a", "given"), ("a", "b", "start"), ("b", "a", "start-previous")]:
        marks += await made("a", 2) + await made("b", 2)
        while not set(marks) <= set(talk.marks()):
            await talk.read()
        if how != "given":
            await to_thread(lab.until, "a copy", lambda: lab.stat(here, "websocket/sessions/unreplicated") == 0)
            await to_thread(order, f"kill {here}")
        talk, it = await talk.moved(there)
        assert (it["previous_node"], it["recovered_subscriptions"]) == (here, [MARKS, *STATES])
        if how != "given":
            await to_thread(lambda: (order(f"{how} {here}"), whole()))
    assert sorted(talk.marks()) == marks
    await to_thread(lab.until, "one log", lambda: events("a") == events("b"))


async def c65_a_session_of_the_earlier_version_does_not_get_the_past_as_news():
    await to_thread(time.sleep, 3)
    begun, (talk, _) = time.time() * 1000, await (await Talk.session(STATES[0], MARKS, node="b")).moved("a")
    await talk.upto((await made("a"))[0])
    assert not [it for it in talk.seen if it["type"] == "vrrp.transition" and "position" in it and it["data"]["at_unix_ms"] < begun]


lab.run(*lab.cases(globals(), "c65"))
