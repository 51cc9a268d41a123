"""Runs Prometheus behind TLS and a password, and checks the shipped rules and dashboard against it."""

import base64
import http.client
import json
import math
import re
import ssl
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import certificates
import lab
import yaml
from lab import HERE, until

MONITORING = Path(__file__).resolve().parents[2] / "ops/telemetry/monitoring"
RULES = MONITORING / "alerts.yml"
RESOURCE = '{__name__=~"target_info|tandem_ha_node_active", tandem_node_name!=""}'
PORT = 9090
AUTHORIZATION = "Basic " + base64.b64encode(b"tandem:correct horse").decode()
PASSWORD_HASH = "$2b$04$bblQbAst4lzkgQFWM7u84.hFIww6QnnvhATTV54/KMoytvSHO4glO"
CERTIFICATE, KEY = certificates.create("prometheus")


@contextmanager
def running(jobs: list[dict[str, Any]]) -> Iterator[None]:
    intervals = {"scrape_interval": "2s", "evaluation_interval": "1s"}
    config = {"global": intervals, "rule_files": [str(RULES)], "scrape_configs": jobs}
    tls = {"cert_file": str(CERTIFICATE), "key_file": str(KEY)}
    Path("prometheus.yml").write_text(json.dumps(config))
    Path("web.yml").write_text(json.dumps({"tls_server_config": tls, "basic_auth_users": {"tandem": PASSWORD_HASH}}))
    flags = ["--config.file=prometheus.yml", "--web.config.file=web.yml", "--storage.tsdb.path=tsdb"]
    with subprocess.Popen(["prometheus", *flags, f"--web.listen-address={HERE}:{PORT}", "--log.level=warn"]) as server:
        try:
            print("  Prometheus", until("Prometheus", lambda: get("status/buildinfo"), 60)["version"])
            yield
        finally:
            server.kill()


def get(path: str, **parameters: str) -> Any:
    tls = ssl.create_default_context(cafile=CERTIFICATE)
    connection = http.client.HTTPSConnection(HERE, PORT, context=tls, timeout=30)
    connection.request("GET", f"/api/v1/{path}?{urlencode(parameters)}", headers={"authorization": AUTHORIZATION})
    reply = lab.Reply(connection.getresponse())
    assert reply.status == 200, reply.text
    return reply.json["data"]


def query(expression: str) -> list[dict[str, str]]:
    """The labels of the results that have a finite value."""
    return [it["metric"] for it in get("query", query=expression)["result"] if math.isfinite(float(it["value"][1]))]


def await_both_nodes() -> None:
    until("both nodes", lambda: {it.get("tandem_node_name") for it in query(RESOURCE)} == {"a", "b"}, 60)


def dashboard_queries_return_data() -> None:
    await_both_nodes()
    # One session, and one packet that expires in the router.
    for ttl in ["64", "1"]:
        ping = lab.inside("client a", "ping", "-c", "1", "-W", "5", "-t", ttl, "203.0.113.10")
        subprocess.run(ping, stdout=subprocess.DEVNULL, check=False)
    [router] = get("label/tandem_router_name/values", **{"match[]": RESOURCE})
    panels = json.loads((MONITORING / "dashboard.json").read_text())["panels"]
    targets = [target for panel in panels for target in panel.get("targets", [])]
    assert targets
    for target in targets:
        expression = target["expr"].replace("$router", router).replace("$__rate_interval", "5m")
        results = until(expression, lambda expression=expression: query(expression))
        legend = re.findall(r"{{(\w+)}}", target["legendFormat"])
        assert len({tuple(it[label] for label in legend) for it in results}) == len(results), (expression, results)


def rules_select_existing_series() -> None:
    subprocess.run(["promtool", "check", "rules", "--lint-fatal", RULES], check=True)
    for rule in yaml.safe_load(RULES.read_text())["groups"][0]["rules"]:
        # Without its threshold, each condition matches a healthy pair.
        expression = re.sub(r" (==|>) ", r" \1 bool ", rule["expr"]).replace("unless", "and")
        results = until(expression, lambda expression=expression: query(expression))
        summary = "" if "record" in rule else rule["annotations"]["summary"]
        assert set(re.findall(r"\$labels\.(\w+)", summary)) <= set(results[0]), rule


def alerts() -> set[tuple[str, str]]:
    """The pending and firing alerts, with their nodes."""
    return {(it["alertname"], it["tandem_node_name"]) for it in query("ALERTS")}


def a_node_failure_raises_alerts() -> None:
    old = lab.whole()
    expected = {(name, lab.other(old)) for name in ["TandemUnprotected", "TandemHaLinkDown"]}
    until("no alerts about the peer", lambda: not expected & alerts())
    lab.order(f"kill {old}")
    expected.add(("TandemUnplannedFailover", lab.other(old)))
    until(f"{expected}", lambda: expected <= alerts(), 60)
    assert all(it["health"] == "ok" for it in get("rules")["groups"][0]["rules"])


CASES = [dashboard_queries_return_data, rules_select_existing_series, a_node_failure_raises_alerts]
