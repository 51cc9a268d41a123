"""REST and /metrics: the description, who may call what, and HTTP conventions."""

import hashlib
import json
import os
import subprocess
from pathlib import Path

import lab
from lab import Rest, get
from openapi_spec_validator import validate
from prometheus_client.parser import text_string_to_metric_families

# Who may call what is not for every holder of a key. It is written down here, and not read from the router.
READ, WRITE, ORDER = {"admin", "reader", "writer"}, {"admin", "writer"}, {"admin", "operator"}
EVERYBODY = READ | ORDER | {"viewer"}
ONLY = {
    **{("GET", f"/config{it}"): READ for it in ["", "/compare", "/history", "/running", "/schema"]},
    ("POST", "/config/preview"): READ,
    **{("POST", it): READ for it in ["/tunnels/prepare-user", "/objects/search", "/objects/prepare"]},
    ("GET", "/objects"): READ,
    ("PUT", "/objects"): WRITE,
    ("POST", "/objects/delete"): WRITE,
    **{("GET", it): READ for it in ["/faults", "/nat", "/firewall/reachability"]},
    **{("POST", it): {"admin"} for it in ["/capture", "/capture/read", "/service-ping"]},
    ("POST", "/system/support-bundle"): READ,
    **{it: READ for it in [("POST", "/trace"), ("GET", "/firewall"), ("GET", "/services"), ("GET", "/tenants")]},
    **{it: WRITE for it in [("PUT", "/config"), ("PATCH", "/config"), ("POST", "/config/confirm")]},
    **{("POST", f"/cluster/{it}"): {"admin"} for it in ["invite", "replace", "rollout"]},
    ("POST", "/system/backup/download"): {"admin"},
    **{("POST", it): EVERYBODY for it in ["/stats/clear", "/ws/ticket", "/logout", "/account"]},
}
# What lets an order pass the gate and do nothing.
HARMLESS = {"/ha/switchover": {"dry_run": True}, "/ha/drill": {"group": "none"}, "/ha/maintenance": {"end": True}, "/config": {"base": 1}}


def case_the_description_is_valid_openapi():
    validate(Rest("a", None)("GET", "/openapi.json").json)


def case_each_route_lets_in_the_roles_that_it_should():
    paths, tried = get("a", "/openapi.json")["paths"], 0
    for path, method in [(path.removeprefix("/api/v1"), it.upper()) for path in paths for it in paths[path] if "/login" not in path]:
        allowed = ONLY.get((method, path), EVERYBODY if method == "GET" else ORDER)
        for role in [None, "nobody", *sorted(EVERYBODY)]:
            reply = Rest("a", role and f"key-of-{role}")(method, path, None if method == "GET" else HARMLESS.get(path, {}))
            wanted = 401 if role not in EVERYBODY else None if role in allowed else 403
            assert reply.status < 500 and (reply.status if reply.status in (401, 403) else None) == wanted, (method, path, role, reply.text)
            tried += 1
    print(f"  {tried} pairs of route and role")
    assert Rest("a", None)("GET", "/metrics").status == 401
    assert Rest("a", "key-of-viewer")("GET", "/config?node=b").status == 403


def case_either_node_answers_for_both_what_the_shell_prints():
    for here in "ab":
        assert [get(here, f"/system/version?node={it}")["node"] for it in "ab"] == ["a", "b"]
    shell = [os.environ["TANDEM_PROGRAM"], "show", "fib", "--json", "--socket", "b/tandem.sock"]
    lab.until("the same routes", lambda: json.loads(subprocess.check_output(shell))["routes"] == get("a", "/routing/fib?node=b")["routes"])


def case_a_login_is_good_on_both_nodes():
    log_in = lambda password: Rest("a", None)("POST", "/login", {"user": "admin", "password": password})
    wrong, unknown = log_in("wrong horse"), Rest("a", None)("POST", "/login", {"user": "nobody", "password": "x"})
    assert wrong.status == 401 and wrong.text == unknown.text
    assert Rest("b", log_in("correct horse").json["token"])("GET", "/config").status == 200


def case_an_order_about_the_role_finds_the_active_node():
    active = lab.whole()
    standby, asked = Rest(lab.other(active)), {"dry_run": True, "force": True}
    assert [standby("POST", "/ha/switchover", asked).json.get(it) for it in ("node", "to")] == [active, lab.other(active)]
    assert standby("POST", f"/ha/switchover?node={lab.other(active)}", asked).status == 409


def case_a_switchover_that_is_repeated_with_its_key_moves_the_role_once():
    active = lab.whole()
    switch = lambda **more: Rest("a")("POST", "/ha/switchover", {"force": True, **more}, idempotency_key="one")
    first = lab.until("a switchover", lambda: (it := switch()).status == 200 and it)
    assert lab.whole() == lab.other(active)
    assert switch().text == first.text and switch(dry_run=True).status == 422 and lab.whole() == lab.other(active)


def case_a_key_counts_where_the_description_offers_it():
    paths = get("a", "/openapi.json")["paths"]
    for path in ["/stats/clear", "/alarms/acknowledge"]:
        is_offered = any(it["name"] == "Idempotency-Key" for it in paths["/api/v1" + path]["post"]["parameters"])
        assert is_offered == ("Idempotency-Key" in Rest("a")("POST", path, {}, idempotency_key="k" * 200).text), path


def case_no_update_is_lost():
    rest = Rest("a")
    shown = rest("GET", "/config")
    tag = shown.headers["etag"]
    assert "argon2" not in shown.text and "sha256" not in shown.text
    assert [rest("GET", "/config", if_none_match=it).status for it in (tag, f'"0", W/{tag}', "*", '"0"')] == [304, 304, 304, 200]
    assert all("nothing to commit" in rest("PATCH", "/config", it, if_match=tag).json["detail"] for it in ({}, {"edits": []}))
    assert rest("PATCH", "/config", {"edits": ["authority tenant one"]}).status == 428
    won = rest("PUT", "/config", {"text": shown.json["text"] + "config authority tenant one\n"}, if_match=tag)
    assert won.status == 200 and won.headers["etag"] != tag, won.text
    lost = Rest("b")("PATCH", "/config", {"edits": ["authority tenant two"]}, if_match=tag)
    assert (lost.status, lost.headers["content-type"]) == (412, "application/problem+json")
    assert [it["line"] for it in lost.json["reply"]["changes"]] == ["config authority tenant one"], lost.text
    assert rest("PATCH", "/config", {"edits": ["authority tenant two"]}, if_match='"9999"').status == 412
    assert rest("POST", "/ha/switchover", {"dryrun": True}).status == 400


def case_a_commit_reports_warnings():
    change = {"edits": ["authority service web address 198.51.100.0/24", "authority service web access-policy lan"], "base": get("a", "/config")["revision"]}
    reply = Rest("a")("PATCH", "/config", {**change, "dry_run": True})
    assert any("no service-route" in it for it in reply.json["warnings"]), reply.text


def case_a_preview_reveals_no_secret():
    preview = lambda **body: Rest("a", "key-of-reader")("POST", "/config/preview", body)
    for reply in [preview(), preview(base=1, edits=["authority tenant new"], rebase=True)]:
        assert "(hidden)" in reply.json["json"] and "argon2" not in reply.text and "sha256" not in reply.text
    # A right guess is a change like any other.
    guess = f"authority access-management api-key admin key-hash sha256:{hashlib.sha256(lab.KEY.encode()).hexdigest()}"
    assert preview(edits=[guess]).json["change_count"] == 1


def case_an_oversized_body_gets_413():
    for megabytes in [5, 20, 20, 100]:
        assert Rest("a")("PUT", "/config", {"text": "x" * (megabytes << 20)}).status == 413
    client = Rest("a").http
    client.request("PUT", "/api/v1/config", headers={"authorization": f"Bearer {lab.KEY}", "content-length": 210 << 20, "expect": "100-continue"})
    assert client.sock.recv(12) == b"HTTP/1.1 413"


def case_pages_make_the_whole():
    for path, name in [("/routing/fib", "routes"), ("/events?topic=config", "events")]:
        # The events of the last commit may still be coming.
        whole = None
        while whole != (whole := get("a", path)[name]):
            pages, link = [], f"{path}{'&' if '?' in path else '?'}limit=1"
            while link:
                reply = Rest("a")("GET", link)
                pages += reply.json[name]
                link = reply.headers.get("link", "").partition(">")[0].removeprefix("</api/v1")
        assert len(pages) > 1 and pages[:: -1 if name == "events" else 1] == whole


def case_an_address_is_held_to_its_rate():
    lab.edit("authority router pair system api requests-per-second 1")
    rest = Rest("a", source="198.18.0.64")
    reply = lab.until("429", lambda: (it := rest("GET", "/system/version")).status == 429 and it)
    assert int(reply.headers["retry-after"]) >= 1 and Rest("a", source="198.18.0.65")("GET", "/system/version").status == 200


def case_refusals_do_not_push_the_past_out_of_the_journal():
    rest = Rest("a", "key-of-viewer")
    assert {rest("GET", "/config").status for _ in range(1500)} == {403}
    assert 900 < get("a", "/events?topic=audit")["matched"] < 1300


def case_o02_o22_prometheus_reads_what_the_registry_has():
    text = Rest("a", "key-of-viewer")("GET", "/metrics").text
    families = list(text_string_to_metric_families(text))
    samples = {(it.name, *sorted(it.labels.items())): it.value for family in families for it in family.samples}
    assert len(samples) == sum(len(it.samples) for it in families) and len({it.name for it in families}) == len(families)
    assert not [it.name for it in families if it.type == "gauge" and it.name.endswith("_total")] and "_total_total" not in text
    assert samples["tandem_fib_size", ("protocol", "connected")] == lab.stat("a", "fib/entries", "connected") > 0


def case_the_operator_s_certificate_is_taken_while_it_runs():
    names = ["-subj", "/CN=given", "-addext", f"subjectAltName=IP:{lab.ADDRESS['b']}"]
    made = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", "-", *names]
    pem = subprocess.check_output(made, stderr=subprocess.DEVNULL, text=True)
    Path("b/data/api.pem").write_text(pem)
    lab.TLS.load_verify_locations(cadata=pem[pem.index("-----BEGIN CERTIFICATE") :])

    def subject():
        (rest := Rest("b")).http.connect()
        return rest.http.sock.getpeercert()["subject"]

    lab.until("the certificate", lambda: subject() == ((("commonName", "given"),),))


lab.run(*lab.cases(globals(), "case_"))
