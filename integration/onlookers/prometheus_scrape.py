"""The alert rules and the dashboard, with a Prometheus that scrapes both nodes."""

import lab
import prometheus_server as prometheus

JOB = {
    "job_name": "tandem",
    "scheme": "https",
    "authorization": {"credentials": "key-of-viewer"},
    "tls_config": {"ca_file": "nodes.crt"},
    "static_configs": [{"targets": [f"{address}:{lab.PORT}" for address in lab.ADDRESS.values()]}],
}


def the_failed_node_is_reported_missing() -> None:
    lab.until("the alert", lambda: [name for name, _ in prometheus.alerts()].count("TandemNodeMissing") == 1)


lab.whole()
lab.edit("authority router pair system api prometheus true")
with prometheus.running([JOB]):
    lab.run(*prometheus.CASES, the_failed_node_is_reported_missing)
