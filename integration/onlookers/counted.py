"""The cases of conformance.py that count events, or commit, and so run one after the other."""

import asyncio
import json
import random
import subprocess
import sys
import time
import uuid
from asyncio import sleep, to_thread

import lab
from lab import KEY
from talk import GAP, MARKS, UNKNOWN, Talk, dropped, emit, listener, made, new_key

ROUTES = {"channel": "routes", "query": {}}


async def alone_every_channel_has_both_nodes_and_what_rest_has():
    async def snapshot(channel, **query):
        talk = await Talk.session({"channel": channel, "query": query})
        return talk, [item for it in talk.seen if "snapshot" in it for item in it["data"]["items"]]

    for channel in ["cluster", "vrrp", "interfaces", "config"]:
        assert {it["node"] for it in (await snapshot(channel))[1] if "node" in it} == set(lab.ADDRESS), channel
    fib = await to_thread(lab.get, "a", "/routing/fib")
    assert {it["prefix"] for it in (await snapshot("routes"))[1] if "prefix" in it} == {it["prefix"] for it in fib["routes"]}
    talk, routes = await snapshot("routes", prefix="2001:DB8:1:0::/64")
    assert {it["prefix"] for it in routes if "prefix" in it} == {"2001:db8:1::/64"}
    assert not (await talk.ask("subscribe", subscriptions=[{"channel": "routes", "query": {"prefix": "::/999"}}]))["success"]
    assert (await snapshot("sessions"))[1] == [{"key": "summary", "total": 0, "is_listed": True}]
    assert (await snapshot("alarms", severity_min="critical"))[1] == []
    talk, series = await snapshot("metrics", ids=["/stats/vrrp/active"], filters={"interface": "lan"})
    points = (await talk.until(lambda it: it["type"] == "metrics.tick"))["data"]["points"]
    assert len(series) == 2 * len(lab.ADDRESS) and sorted(value for _, value in points) == [0, 0, 1, 1][-len(series) :]


async def alone_c19_the_time_of_a_refusal_does_not_tell_whether_the_token_exists():
    async def refusal(token):
        talk = await Talk.open()
        begun = time.perf_counter()
        it = await talk.ask("recover_session", recovery_token=token, last_seq_id=0, api_key="key-of-reader")
        took = time.perf_counter() - begun
        talk.drop()
        assert it["error"] == UNKNOWN
        return took

    talk, dice, longer = await Talk.session(), random.Random(19), 0
    for _ in range(100):
        times = {it: await refusal(it) for it in dice.sample([talk.token, str(uuid.uuid4())], 2)}
        longer += max(times, key=times.get) == talk.token
    print(f"  the real token has taken longer in {longer} of 100 pairs")
    # Five standard deviations of a coin.
    assert 25 <= longer <= 75


async def alone_c22_what_was_missed_comes_byte_for_byte_and_then_the_response():
    talk = await listener()
    before = talk.last
    await talk.upto((await made("a", 2))[-1])
    talk.drop()
    away = await made("a", 2)
    again, it = await talk.recovered(last_seq_id=before)
    assert it["buffered_messages_count"] == 4 and again.marks()[2:] == away
    assert [again.texts[before + n] for n in (1, 2)] == [talk.texts[before + n] for n in (1, 2)]
    assert (await again.upto((await made("a"))[0]))["seq_id"] == it["seq_id"] + 1


async def alone_c27_c36_c37_the_cache_has_the_last_thousand():
    await to_thread(lab.edit, "authority router pair system api recovery-ttl 120")
    await sleep(1.5)
    unread, away, attached = await listener(), await listener(), await listener()
    [begun] = await made("a")
    for talk in (unread, away, attached):
        await talk.upto(begun)
    away.drop()
    first = await made("a", 50)
    unread.drop()
    unread, it = await unread.recovered()
    assert unread.marks() == first
    marks = first + await made("a", 950)
    # The cache is full: what a refusal adds to the audit trail must not come before the recovery.
    again, it = await away.recovered()
    assert it["buffered_messages_count"] == 1000 and again.marks() == marks
    marks += await made("a", 1)
    await attached.upto(marks[-1])
    attached.drop()
    again, it = await attached.recovered(last_seq_id=attached.last - 200)
    assert again.marks() == marks[-200:]
    again.drop()
    assert await again.refused(last_seq_id=again.last - 1001) == GAP


async def alone_c30_c46_nothing_overtakes_a_replay_wherever_the_connection_drops():
    talk, dice = await listener(), random.Random(30)
    flowing = asyncio.create_task(to_thread(emit, "a", 300))
    while len(talk.marks()) < 300:
        await talk.read()
        if dice.random() < 0.1:
            talk.drop()
            talk, _ = await talk.moved("a")
    assert talk.marks() == await flowing


async def alone_c32_c47_connections_die_in_a_snapshot_of_ten_parts_and_in_its_replay():
    async def cut_off(talk, count):
        for _ in range(count):
            await talk.read()
        # The rest has not left the node.
        socket = subprocess.check_output(lab.inside("host a", "ss", "-Htn", "dst", "%s:%d" % talk.ws.local_address), text=True)
        assert int(socket.split()[2]) > 0, socket
        talk.drop()

    async def commit(edits):
        # One takes a thousand.
        for half in (edits[::2], edits[1::2]):
            await to_thread(lab.edit, *half)

    routing, narrow = "authority router pair routing default-instance", {"receive_buffer": 4096, "max_queue": 1}
    prefixes = [f"{routing} static-route 2001:db8:ffff:ffff:ffff:ffff:ffff:{n}/128 1" for n in range(1000, 2820)]
    routes = [f"{it} next-hop 2001:db8:1:0:ffff:ffff:ffff:1000" for it in prefixes]
    await commit(routes)
    # The channel looks at the tables by itself, and is later than the commit.
    watcher = await Talk.session(ROUTES)
    while sum(len(it["data"].get("items", [it])) for it in watcher.seen if "subscription" in it) < len(routes):
        await watcher.read()
    await watcher.ws.close()

    first = await Talk.session(**narrow)
    await first.ask("subscribe", subscriptions=[ROUTES])
    await cut_off(first, 2)
    old = first.seen[-1]["snapshot"]
    print(f"  dropped behind part {old['part']} of {old['parts']}")
    assert old["parts"] == 10
    second = await Talk.open(**narrow)
    second.last = first.last
    await second.say("recover_session", recovery_token=first.token, last_seq_id=first.last, api_key=KEY)
    await cut_off(second, 1)

    third, it = await first.moved("a")
    assert second.texts.items() < third.texts.items()
    parts = [it for it in third.seen if "snapshot" in it]
    replayed, fresh = parts[: old["parts"]], parts[-it["resent_snapshot_messages_count"] :]
    for whole in (replayed, fresh):
        assert [it["snapshot"] for it in whole] == [whole[0]["snapshot"] | {"part": n + 1} for n in range(old["parts"])]
        assert sum(":ffff:" in item.get("prefix", "") for it in whole for item in it["data"]["items"]) == len(routes)
    assert fresh[0]["snapshot"]["id"] != old["id"] and fresh[-1]["seq_id"] == it["seq_id"] - 1
    await third.ws.close()
    await commit([f"delete {it}" for it in prefixes])


async def alone_c43_a_replay_that_meets_a_damaged_message_is_closed_there():
    talk = await listener()
    before = talk.last
    await talk.upto((await made("a", 13))[-1])
    talk.drop()
    seventh = talk.texts[before + 7].encode()[:70]
    await to_thread(lab.spoil, "a", seventh, seventh.replace(b"seq_id", b"seq_ib"))
    again = await Talk.open()
    again.last = before
    await again.say("recover_session", recovery_token=talk.token, last_seq_id=before, api_key=KEY)
    assert await again.closed() == 1011 and again.texts == {before + n: talk.texts[before + n] for n in range(1, 7)}
    assert await talk.refused(last_seq_id=again.last) == UNKNOWN


async def alone_c49_nothing_of_a_subscription_follows_its_end():
    talk = await listener()
    flowing = asyncio.create_task(to_thread(emit, "a", 100))
    await talk.read()
    ended = await talk.ask("unsubscribe", subscriptions=[MARKS])
    await flowing
    await made("a")
    assert (await talk.ask("list_subscriptions"))["seq_id"] == ended["seq_id"] + 1


async def alone_after_the_window_the_log_goes_on_from_a_position():
    talk = await listener()
    position = (await talk.upto((await made("a"))[0]))["position"]
    marks = await made("a", 3)
    for since, is_found in [(position, True), ({"epoch": "elsewhere", "offset": 1}, False)]:
        later = await Talk.session()
        assert (await later.ask("subscribe", subscriptions=[{**MARKS, "since": since}]))["subscribed"][0]["recovered"] == is_found
        if is_found:
            await later.upto(marks[-1])
            assert later.marks() == marks


async def alone_c17_c45_a_revoked_key_ends_its_sessions():
    key = await to_thread(new_key, "revoked")
    away, attached = await dropped(key=key), await Talk.session(key=key)
    await to_thread(lab.edit, "delete authority access-management api-key revoked")
    assert await attached.closed() == 4403 and await away.refused() == "API_KEY_VERIFICATION_FAILED"
    await to_thread(new_key, "revoked")
    assert await away.refused() == UNKNOWN


async def alone_c50_who_may_less_gets_numbers_without_content():
    config = {"channel": "config", "query": {}}
    talk = await dropped(config, MARKS, key=await to_thread(new_key, "lowered"))
    await made("a", 2)
    await to_thread(lab.edit, "authority access-management api-key lowered user viewer")
    again, it = await talk.recovered()
    assert (it["dropped_subscriptions"], it["recovered_subscriptions"]) == ([config], [MARKS])
    assert {it["type"] for it in again.seen[:-1]} == {"redacted"} and "mark-" not in json.dumps(again.seen)
    for types, code in [(["audit", "config"], "FORBIDDEN"), (["audit", "ha"], None)]:
        assert (await again.ask("subscribe", subscriptions=[{"channel": "events", "query": {"types": types}}])).get("code") == code


async def alone_what_an_operator_sets_holds_for_new_sessions():
    async def is_disabled():
        talk = await Talk.session()
        await talk.ws.close()
        return talk.terms.get("code") == "RECOVERY_DISABLED"

    api = "authority router pair system api"
    await to_thread(lab.edit, f"{api} session-recovery false")
    await to_thread(lab.until, "no tokens", lambda: asyncio.run(is_disabled()))
    await to_thread(lab.edit, f"delete {api} session-recovery", f"{api} recovery-messages 2000")
    await to_thread(lab.until, "tokens", lambda: not asyncio.run(is_disabled()))
    assert (await Talk.session()).terms["max_buffered_messages"] == 2000


async def alone_the_busiest_sessions_of_the_active_node_are_ranked_on_the_other_one():
    sender = "import socket, time\ns = [socket.socket(type=socket.SOCK_DGRAM) for _ in range(3)]\nfor _ in range(3000):\n"
    sender += " [it.sendto(bytes(10**n), ('203.0.113.10', 7000 + n)) for n, it in enumerate(s, 1)]; time.sleep(0.02)"
    active = await to_thread(lab.whole)
    with subprocess.Popen(lab.inside("client a", sys.executable, "-c", sender)) as traffic:
        try:
            talk, top = await Talk.session({"channel": "sessions", "query": {"top": 2, "summary": False}}, node=lab.other(active)), {}
            while top != {1: (7003, active), 2: (7002, active)}:
                data = (await talk.until(lambda it: it["type"] == "sessions.top"))["data"]
                top[data["rank"]] = (data["forward"]["dst_port"], data["node"])
                assert traffic.poll() is None, top
        finally:
            traffic.kill()
