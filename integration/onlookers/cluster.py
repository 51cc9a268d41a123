"""websocket-api.md 14, the cases with two nodes."""

import asyncio
import subprocess
import time
from asyncio import to_thread

import lab
from lab import KEY, Rest, order, whole
from talk import IN_USE, MARKS, UNKNOWN, Talk, durable, made, safe

CLUSTER = {"channel": "cluster", "query": {}}


async def c40_of_two_at_once_on_two_nodes_one_wins():
    for _ in range(3):
        talk = await safe("a")
        talk.drop()
        both = [await Talk.open(node) for node in "ba"]
        for it in both:
            it.last = talk.last
        asked = (it.ask("recover_session", recovery_token=talk.token, last_seq_id=talk.last, api_key=KEY) for it in both)
        assert sorted(it.get("error", "") for it in await asyncio.gather(*asked)) in (["", IN_USE], ["", UNKNOWN])


async def c61_a_living_owner_gives_the_session_there_and_back():
    talk, marks = await safe("a"), []
    for here, there in ["ab", "ba", "ab"]:
        marks += await made(here, 3)
        old, (talk, it) = talk, await talk.moved(there)
        assert (it["node"], it["previous_node"], await old.closed()) == (there, here, 4409)
    await talk.upto((await made("b"))[0])
    assert sorted(talk.marks()[:-1]) == marks


async def c53_c55_the_owner_is_killed_and_the_other_node_goes_on():
    talk = await safe("a", CLUSTER)
    before, marks = talk.last, await made("a", 5)
    await talk.upto(marks[-1])
    await to_thread(order, "power-off a")
    texts, talk.last, talk.seen = talk.texts, before, []
    talk, it = await talk.moved("b")
    assert (it["previous_node"], it["durability"]) == ("a", "node") and it["resent_snapshot_messages_count"] > 0
    assert all(talk.texts[seq] == text for seq, text in texts.items() if seq > before)
    marks += await made("b", 5)
    await talk.upto(marks[-1])
    assert talk.marks() == marks
    while not any(it["type"] == "cluster.node" and it["data"]["peer"] == "a" and not it["data"]["answers"] for it in talk.seen):
        await talk.read()
    await to_thread(lambda: (order("plug-in a"), order("start a"), whole()))


async def c56_cut_off_the_owner_goes_on_and_says_so():
    talk = await safe("a")
    await to_thread(lab.part, True)
    try:
        await talk.upto((await made("a"))[0])
        await durable(talk, "node")
        is_raised = lambda: any(it["kind"] == "api-sessions-unreplicated" for it in lab.get("a", "/alarms")["alarms"])
        await to_thread(lab.until, "the alarm", is_raised)
    finally:
        await to_thread(lab.part, False)
    await durable(talk, "cluster")
    await talk.moved("b")
    await to_thread(whole)


async def c57_without_a_quorum_nothing_is_taken_but_for_a_resync():
    talk = await safe("a")
    await to_thread(lambda: (order("pause witness"), time.sleep(1.5), order("pause a")))
    try:
        while (error := await talk.refused("b")) == IN_USE:
            pass
        assert error == UNKNOWN
        _, it = await talk.recovered("b", on_gap="resync")
        assert (it["recovered"], it["gap"]["reason"]) == (False, "owner_unreachable")
    finally:
        await to_thread(lambda: (order("resume a"), order("resume witness"), whole()))


async def c58_an_owner_that_wakes_up_is_fenced():
    old = await safe("a")
    await to_thread(order, "pause a")
    try:
        talk, _ = await old.moved("b")
        await asyncio.sleep(3)
    finally:
        await to_thread(order, "resume a")
    assert await old.closed() == 4409
    await talk.upto((await made("a"))[0])
    await to_thread(whole)


async def c_a_link_that_is_back_before_anybody_has_looked_is_told_all_the_same():
    active = await to_thread(whole)
    talk, standby = await Talk.session({"channel": "interfaces", "query": {"name": "lan"}}, node=active), lab.other(active)
    subprocess.run(lab.inside(f"host {standby}", "sh", "-c", "ip link set lan0 down; sleep 0.1; ip link set lan0 up"), check=True)
    told = await talk.until(lambda it: it["type"] == "interface.state" and it["data"]["down_for_ms"])
    assert told["data"]["node"] == standby and "device lan0 has lost its link for" in told["data"]["message"]
    await talk.ws.close()


async def c_who_was_away_gets_each_transition_behind_its_snapshot_from_the_other_node():
    first = await to_thread(whole)
    second, vrrp = lab.other(first), {"channel": "vrrp", "query": {"interface": "lan"}}
    talk = await Talk.session(vrrp, node=first)
    since = next(it["snapshot"]["as_of"] for it in talk.seen if "snapshot" in it)
    await talk.ws.close()
    begun = time.time() * 1000
    for node in (first, second):
        await to_thread(lab.until, "a switchover", lambda: Rest(node)("POST", "/ha/switchover", {"force": True}).status == 200)
    talk = await Talk.session(node=second)
    subscribed = await talk.ask("subscribe", subscriptions=[{**it, "since": since} for it in (vrrp, CLUSTER)])
    assert all(it["recovered"] for it in subscribed["subscribed"])
    told = lambda kind: [it["data"] for it in talk.seen if it["type"] == kind and it["data"]["at_unix_ms"] > begun]
    while len(told("vrrp.transition")) < 4 or len(told("failover.done")) < 2:
        await talk.read()
    states = {node: [it["to"] for it in told("vrrp.transition") if it["node"] == node] for node in "ab"}
    assert states == {first: ["backup", "active"], second: ["active", "backup"]}
    assert {it["node"] for it in told("failover.done")} == {"a", "b"} and not any("snapshot" in it for it in talk.seen)
    await talk.ws.close()


async def all_follow(reason, cause):
    """Fifty clients of the active node, which `cause` sends to the other one."""
    active = await to_thread(whole)
    await safe(active)
    talks = await asyncio.gather(*(Talk.session(MARKS, node=active) for _ in range(50)))
    await asyncio.gather(*(durable(it, "cluster") for it in talks))
    marks = await made(active, 3)

    async def follow(talk):
        assert await talk.closed() == 1012 and (talk.seen[-1]["type"], talk.seen[-1]["reason"]) == ("goaway", reason)
        assert lab.ADDRESS[lab.other(active)] in talk.seen[-1]["recovery_endpoints"][0]
        begun = time.monotonic()
        talk, _ = await talk.moved(lab.other(active))
        return talk, time.monotonic() - begun

    *_, moved = await asyncio.gather(to_thread(cause, active), asyncio.gather(*map(follow, talks)))
    marks += await made(lab.other(active))
    for talk, _ in moved:
        await talk.upto(marks[-1])
        assert talk.marks() == marks
        await talk.ws.close()
    slowest = max(took for _, took in moved)
    print(f"  {reason}: 50 clients are back after {slowest:.3f} s")
    lab.check_if_quiet(slowest < 1, f"50 clients are back within 1 s of a {reason}")


async def c59_a_switchover_moves_all_after_goaway():
    switch = lambda node: Rest(node)("POST", "/ha/switchover", {"force": True}).status == 200
    await all_follow("switchover", lambda node: lab.until("a switchover", lambda: switch(node)))


async def c59_a_stop_moves_all_after_goaway():
    await all_follow("shutdown", lambda node: order(f"stop {node}"))


lab.run(*(it for it in lab.cases(globals(), "c")))
