"""websocket-api.md 14 on one node, which is a router alone or one of a pair, by its ids. Times to the millisecond are tried in ops/recovery/tests."""

import asyncio
import subprocess
import time
import uuid
from asyncio import sleep, to_thread

import counted
import lab
from lab import KEY, Rest
from talk import GAP, IN_USE, MARKS, SYSTEM, UNKNOWN, Talk, dropped, stranger
from websockets.exceptions import InvalidStatus
from websockets.protocol import State

LIMITED = "Rate limit exceeded"
USED = "Cannot recover session on a connection that has already exchanged messages"
AUTHORIZED = "Cannot recover session on an already authorized connection"
ANY = {"recovery_token": str(uuid.uuid4()), "last_seq_id": 0, "api_key": KEY}


async def c01_the_server_says_nothing_first_and_waits_ten_seconds():
    talk, begun = await Talk.open(), time.monotonic()
    assert await talk.closed() == 4401 and talk.seen == [] and 8 < time.monotonic() - begun < 14


async def c02_c03_auth_is_answered_in_kind_and_once():
    for name in ["a1", 7]:
        talk = await Talk.open()
        it = await talk.ask("auth", id=name, api_key=KEY)
        assert (it["success"], it["seq_id"], it["id"], it["role"]) == (True, 1, name, "admin")
        assert uuid.UUID(it["message_id"]).version == 4 and abs(it["timestamp_ms"] / 1000 - time.time()) < 10
        assert (await talk.ask("auth", api_key=KEY))["error"] == "Session already authorized"


async def c04_c07_nothing_goes_before_auth():
    talk = await Talk.open()
    assert (await talk.ask("subscribe", subscriptions=[MARKS]))["error"] == "Not Authorized"
    for selection in [{"all": True}, {"subscriptions": [{"channel": "system"}]}]:
        assert (await talk.ask("subscribe", subscriptions=[{"channel": "system"}]))["success"]
        assert len((await talk.ask("unsubscribe", **selection))["unsubscribed"]) == 1
    assert (await talk.ask("enable_session_recovery"))["error"] == "AUTHENTICATION_FAILED"
    assert (await talk.ask("auth", api_key="guessed"))["error"] == "Failed to validate api key"


async def c05_nonsense_is_answered_or_closed():
    talk = await Talk.open()
    for text in ["{", "[]"]:
        await talk.ws.send(text)
        assert (await talk.read())["type"] == "error"
    assert (await talk.ask("dance"))["error"] == "invalid dance payload unknown message type"
    for frame, as_text, code in [(b"x", False, 1003), ("x" * 65 * 1024, True, 1009), (b"\xff", True, 1007)]:
        talk = await Talk.open()
        await talk.ws.send(frame, text=as_text)
        assert await talk.closed() == code


async def c06_a_pong_has_no_number():
    talk = await Talk.session()
    assert "seq_id" not in await talk.ask("ping") and (await talk.ask("list_subscriptions"))["seq_id"] == 3


async def c08_c09_c10_enabling_gives_one_token_once_in_ten_seconds():
    talk = await Talk.session()
    token = talk.token
    assert uuid.UUID(token).version == 4 and talk.terms["ttl_seconds"] == 30
    await sleep(5)
    again = await talk.ask("enable_session_recovery")
    assert again["error"] == LIMITED and 0 < again["retry_after_ms"] <= 5000
    await sleep(6)
    assert (await talk.ask("enable_session_recovery"))["recovery_token"] == token


async def c11_an_id_is_no_object():
    assert (await (await Talk.session()).ask("enable_session_recovery", id={}))["error"] == "PAYLOAD_VALIDATION_ERROR"


async def c12_c13_c14_c15_only_a_pristine_connection_recovers():
    auth, subscribe = ("auth", {"api_key": KEY}), ("subscribe", {"subscriptions": [SYSTEM]})
    for before, error in [
        ([auth], AUTHORIZED),
        ([subscribe], "Cannot recover session on a connection with existing subscriptions"),
        ([("ping", {})], USED),
        ([("dance", {})], USED),
        ([subscribe, auth], AUTHORIZED),
    ]:
        talk = await Talk.open()
        for kind, fields in before:
            await talk.ask(kind, **fields)
        assert (await talk.ask("recover_session", **ANY))["error"] == error


async def c16_the_payload_is_checked():
    talk = await dropped()
    wrong = [{"recovery_token": None}, {"recovery_token": "x"}, {"api_key": None}] + [{"last_seq_id": it} for it in (-1, 1.5, "3", 2**53)]
    for change in wrong:
        _, it = await talk.recover(**change)
        assert it["error"] == "PAYLOAD_VALIDATION_ERROR" and it["details"], change


async def c18_c19_another_key_is_told_what_a_guess_is():
    talk = await dropped()
    assert await talk.refused(api_key="key-of-reader") == UNKNOWN == await talk.refused(recovery_token=str(uuid.uuid4()))
    await talk.recovered()


async def c20_c21_after_a_failure_auth_works_and_recovery_does_not():
    talk = await Talk.open()
    assert (await talk.ask("recover_session", **ANY))["error"] == UNKNOWN
    assert (await talk.ask("recover_session", **ANY))["error"] == USED
    assert (await talk.ask("auth", api_key=KEY))["seq_id"] == 1


async def c23_c24_nothing_missed_is_a_success():
    for subscriptions in [[SYSTEM], []]:
        _, it = await (await dropped(*subscriptions)).recovered()
        assert (it["buffered_messages_count"], it["recovered_subscriptions"]) == (0, subscriptions)


async def c26_c31_each_recovery_consumes_its_token():
    talk = await Talk.session()
    for _ in range(3):
        talk.drop()
        old, (talk, _) = talk, await talk.recovered()
        await talk.ask("ping")
        assert talk.token != old.token and await old.refused() == UNKNOWN


async def c28_c29_responses_are_replayed_too_but_no_token():
    talk = await Talk.session()
    await talk.ask("subscribe", id="s1", subscriptions=[SYSTEM])
    talk.drop()
    again, _ = await talk.recovered(last_seq_id=0)
    assert [it["type"] for it in again.seen[:3]] == ["auth", "superseded", "subscribe"]
    assert again.texts[3] == talk.texts[3] and talk.token not in "".join(again.texts.values())


async def c33_until_the_client_has_spoken_both_tokens_work_once():
    for uses_old in [True, False]:
        first = await dropped(SYSTEM)
        second, _ = await first.recovered(last_seq_id=2)
        second.drop()
        await sleep(3)
        third, _ = await (first if uses_old else second).recovered(last_seq_id=2)
        assert third.texts[3] == second.texts[3]
        await third.ask("ping")
        third.drop()
        assert await first.refused() == UNKNOWN == await second.refused()


async def c34_the_window_is_thirty_seconds():
    early, late = await Talk.session(), await Talk.session()
    early.drop()
    late.drop()
    await sleep(25)
    await early.recovered()
    await sleep(10)
    assert await late.refused() == UNKNOWN


async def c35_a_client_cannot_be_ahead():
    talk = await dropped()
    assert await talk.refused(last_seq_id=talk.last + 1) == "Client last_seq_id exceeds detached session state"
    await talk.recovered()


async def c38_c51_a_few_big_messages_overflow_and_a_resync_says_so():
    talk = await Talk.session(SYSTEM)
    await talk.ask("subscribe", subscriptions=[{"channel": "events", "query": {"node": str(n).ljust(1900)}} for n in range(8)])
    before = talk.last
    for _ in range(290):
        assert (await talk.ask("list_subscriptions"))["success"]
        await sleep(0.05)
    talk.drop()
    assert await talk.refused(last_seq_id=before) == GAP
    again, it = await talk.recovered(last_seq_id=before, on_gap="resync")
    assert not it["recovered"] and it["gap"] == {"from_seq_id": before + 1, "to_seq_id": it["seq_id"] - 1, "reason": "cache_overflow"}
    assert again.token != talk.token and await again.until(lambda it: it["type"] == "system.snapshot")
    await again.until(lambda it: it["type"] == "log.gap")


async def c39_of_two_at_once_one_wins():
    talk = await dropped()
    both = [await Talk.open(), await Talk.open()]
    for it in both:
        it.last = talk.last
    answers = await asyncio.gather(*(it.ask("recover_session", recovery_token=talk.token, last_seq_id=talk.last, api_key=KEY) for it in both))
    # The loser may be heard only when the winner is done.
    assert sorted(it.get("error", "") for it in answers) in (["", IN_USE], ["", UNKNOWN])


async def c41_c42_an_address_has_three_tries_and_its_clients_keep_their_sessions():
    talk, crowd = await dropped(), stranger()
    await sleep(23)
    for _ in range(3):
        assert await talk.refused(source=crowd, recovery_token=str(uuid.uuid4())) == UNKNOWN
    _, it = await talk.recover(source=crowd)
    assert it["error"] == LIMITED and it["retryable"]
    assert await talk.refused(source=stranger(), recovery_token=str(uuid.uuid4())) == UNKNOWN
    await sleep(it["retry_after_ms"] / 1000)
    await talk.recovered(source=crowd)


async def c44_who_leaves_has_left():
    one, two = await Talk.session(), await Talk.session()
    assert (await one.ask("logout"))["success"] and await one.closed() == 1000
    await two.ws.close()
    assert await one.refused() == UNKNOWN == await two.refused()


async def c48_a_snapshot_that_has_not_come_comes_again_before_the_response():
    ids = [it["id"] for it in (await to_thread(lab.get, "a", "/catalog"))["metrics"]]
    talk = await dropped({"channel": "metrics", "query": {"ids": ids[:30], "interval_s": 300}})
    again, it = await talk.recovered(last_seq_id=talk.last - 1)
    old, new = [it["snapshot"] for it in again.seen if "snapshot" in it][-it["resent_snapshot_messages_count"] - 1 :][:2]
    assert old == talk.seen[-1]["snapshot"] and new["id"] != old["id"] and new["part"] == 1


async def c52_a_request_that_is_repeated_is_not_followed_twice():
    talk = await Talk.session()
    first = await talk.ask("subscribe", client_seq=1, subscriptions=[SYSTEM])
    talk.drop()
    talk, it = await talk.recovered()
    second = await talk.ask("subscribe", client_seq=1, subscriptions=[SYSTEM])
    assert it["last_client_seq"] == 1 and second["duplicate"] and second["subscribed"] == first["subscribed"]


async def c61_a_half_open_connection_is_taken_over():
    talk = await Talk.session()
    port = talk.ws.local_address[1]
    rule = f"table ip deaf {{ chain c {{ type filter hook input priority 0; tcp dport {port} drop; }};"
    rule += f" chain d {{ type filter hook output priority 0; tcp sport {port} drop; }}; }}"
    await to_thread(subprocess.run, ["/usr/sbin/nft", rule], check=True)
    try:
        again, _ = await talk.recovered()
        await again.ask("ping")
        assert talk.ws.state == State.OPEN
    finally:
        await to_thread(subprocess.run, ["/usr/sbin/nft", "delete table ip deaf"], check=True)
    assert await talk.closed() == 4409


async def c_the_upgrade_checks_origin_and_subprotocol():
    for options, status in [({"origin": "https://elsewhere.example"}, 403), ({"subprotocols": ["chat"]}, 400)]:
        try:
            await Talk.open(**options)
            raise AssertionError(f"{options} is let in")
        except InvalidStatus as refusal:
            assert refusal.response.status_code == status


async def c_a_ticket_is_good_once():
    ticket = (await to_thread(Rest("a"), "POST", "/ws/ticket")).json["ticket"]
    assert [(await (await Talk.open()).ask("auth", ticket=ticket))["success"] for _ in range(2)] == [True, False]


async def c_a_first_snapshot_of_metrics_has_their_past():
    query = {"ids": ["/stats/vrrp/active"], "filters": {"interface": "lan"}, "backfill": "1h"}
    # Each node has the other's past some samples late.
    await sleep(25)
    for more, count in [({}, 2 * len(lab.ADDRESS)), ({"node": lab.other("a")}, 2)]:
        talk = await Talk.session({"channel": "metrics", "query": query | more})
        snapshot = talk.seen[-1]
        assert snapshot["snapshot"]["backfill"] == "complete" and len(snapshot["data"]["items"]) == count
        for series in snapshot["data"]["items"]:
            times, values = zip(*series["points"])
            assert len(times) > 1 and list(times) == sorted(set(times)) and values[-1] == series["value"], series
            assert 0 <= snapshot["timestamp_ms"] - times[0] < 600_000
    wrong = await talk.ask("subscribe", subscriptions=[{"channel": "metrics", "query": query | {"backfill": "2h"}}])
    assert wrong["error"] == "Invalid query for metrics channel"


async def calm():
    """The nodes are in step, so that no change of that comes between what the cases count."""
    talk = await Talk.session()
    if len(lab.ADDRESS) == 1:
        assert talk.terms["durability"] == "node"
    elif talk.terms["durability"] != "cluster":
        await talk.until(lambda it: it["type"] == "session.durability")


lab.run(calm, [it for it in lab.cases(globals(), "c") if it is not calm], *lab.cases(vars(counted), "alone"))
