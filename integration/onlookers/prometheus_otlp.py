"""Pushes metrics to the OTLP receiver of Debian 13's Prometheus. `.ci/run otlp` installs it."""

import os
import sys
from pathlib import Path

import lab
import prometheus_server as prometheus
from lab import stat, until

SETTING = "authority router pair system opentelemetry"
ROOT = Path(os.environ.get("TANDEM_FRR10_CACHE", Path(sys.prefix).parent)) / "debian-13"


def a_wrong_password_is_reported_and_counted() -> None:
    lab.edit(
        f"{SETTING} endpoint https://{lab.HERE}:{prometheus.PORT}/api/v1/otlp",
        f"{SETTING} ca-file {prometheus.CERTIFICATE}",
        f'{SETTING} header authorization secret "Basic d3Jvbmc6d3Jvbmc="',
        f"{SETTING} compression gzip",
        f"{SETTING} export-traces false",
        f"{SETTING} export-logs false",
        f"{SETTING} metrics-interval 2",
        f'{SETTING} resource-attribute site.name value "Zürich 1"',
    )
    until("a rejection", lambda: stat("a", "telemetry/rejected", "metrics") > 0)
    assert "401 Unauthorized" in Path("a/log").read_text()
    assert not prometheus.query("target_info")


def the_right_password_delivers_every_metric() -> None:
    lab.edit(f'{SETTING} header authorization secret "{prometheus.AUTHORIZATION}"')
    prometheus.await_both_nodes()
    assert {it["site_name"] for it in prometheus.query("target_info")} == {"Zürich 1"}
    rejected, exported = (stat("a", f"telemetry/{it}", "metrics") for it in ["rejected", "exported"])
    until("another export", lambda: stat("a", "telemetry/exported", "metrics") > exported)
    assert [stat("a", "telemetry/rejected", it) for it in ["metrics", "traces", "logs"]] == [rejected, 0, 0]


program = os.environ.get("TANDEM_PROMETHEUS", str(ROOT / "usr/bin/prometheus"))
with prometheus.running([program, "--enable-feature=otlp-write-receiver"], []):
    lab.run(a_wrong_password_is_reported_and_counted, the_right_password_delivers_every_metric, *prometheus.CASES)
