"""Pushes metrics by OTLP to Debian 13's VictoriaMetrics, and reads them by the Prometheus API. Run it with `.ci/run otlp`."""

import os
import subprocess
import sys
from pathlib import Path

import lab
import prometheus_server as prometheus
from lab import stat, until

SETTING = "authority router pair system opentelemetry"
ROOT = Path(os.environ.get("TANDEM_FRR10_CACHE", Path(sys.prefix).parent)) / "debian-13"


def a_wrong_password_is_reported_and_counted() -> None:
    lab.edit(
        f"{SETTING} endpoint https://{lab.HERE}:{prometheus.PORT}/opentelemetry",
        f"{SETTING} ca-file {prometheus.CERTIFICATE}",
        f'{SETTING} header authorization secret "Basic d3Jvbmc6d3Jvbmc="',
        f"{SETTING} timeout 30",
        f"{SETTING} compression gzip",
        f"{SETTING} export-traces false",
        f"{SETTING} export-logs false",
        f"{SETTING} metrics-interval 2",
        f'{SETTING} resource-attribute site.name value "Zürich 1"',
    )
    until("a rejection", lambda: stat("a", "telemetry/rejected", "metrics") > 0)
    assert "401 Unauthorized" in Path("a/log").read_text()
    assert not prometheus.query(prometheus.RESOURCE)


def the_right_password_delivers_the_metrics() -> None:
    lab.edit(f'{SETTING} header authorization secret "{prometheus.AUTHORIZATION}"')
    prometheus.await_both_nodes()
    assert {it["site_name"] for it in prometheus.query(prometheus.RESOURCE)} == {"Zürich 1"}
    rejected, exported = (stat("a", f"telemetry/{it}", "metrics") for it in ["rejected", "exported"])
    until("another export", lambda: stat("a", "telemetry/exported", "metrics") > exported)
    assert [stat("a", "telemetry/rejected", it) for it in ["metrics", "traces", "logs"]] == [rejected, 0, 0]


Path("relabel.yml").write_text("[{source_labels: [service_instance_id], target_label: instance}]")
command = [
    os.environ.get("TANDEM_VICTORIA_METRICS", str(ROOT / "usr/bin/victoria-metrics")),
    f"-httpListenAddr={lab.HERE}:{prometheus.PORT}",
    "-httpAuth.username=tandem",
    "-httpAuth.password=correct horse",
    "-tls",
    f"-tlsCertFile={prometheus.CERTIFICATE}",
    f"-tlsKeyFile={prometheus.KEY}",
    "-opentelemetry.usePrometheusNaming",
    "-relabelConfig=relabel.yml",
    "-storageDataPath=tsdb",
    "-search.latencyOffset=1s",
    "-loggerLevel=WARN",
]
with subprocess.Popen(command) as server:
    try:
        until("the receiver", lambda: prometheus.query("vector(1)"), 60)
        lab.run(
            a_wrong_password_is_reported_and_counted,
            the_right_password_delivers_the_metrics,
            prometheus.dashboard_queries_return_data,
        )
    finally:
        server.kill()
