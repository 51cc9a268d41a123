"""OTLP authentication, retries, environment variables, and trace context between the nodes."""

import itertools
import os
import socket
import subprocess
import time
from collections.abc import Callable
from email.utils import formatdate
from pathlib import Path
from typing import Any

import grpc
import lab
import otlp_receiver as receiver
from google.protobuf.any_pb2 import Any as Detail
from lab import stat, until
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import (
    ExportTraceServiceResponse,
)
from otlp_receiver import Item, attributes, received

SETTING = "authority router pair system opentelemetry"
TOKEN = "s3cret%20|token?"


def configure(*lines: str) -> None:
    lab.edit(*(f"{SETTING} {line}" for line in lines))


def traceparent(trace: bytes) -> str:
    return f"00-{trace.hex()}-{'cd' * 8}-01"


def spans(trace: bytes) -> list[Item]:
    return [it for it in received["traces"] if it.data.trace_id == trace]


def call(fault: Callable[[Any], Any] | None = None, path: str = "/system/version") -> bytes:
    """Makes a traced call to node a, and waits for the first export of its trace."""
    trace = os.urandom(16)
    if fault:
        receiver.faults[trace] = fault
    assert lab.Rest("a")("GET", path, traceparent=traceparent(trace)).status == 200
    until("the call's span", lambda: spans(trace))
    return trace


def await_edges(trace: bytes, expected: set[tuple[str, str]]) -> None:
    """Waits for these pairs of parent and child, each as `node:name`."""

    def has_all() -> bool:
        items = spans(trace)
        names = {it.data.span_id: f"{it.node}:{it.data.name}" for it in items}
        edges = {(names.get(it.data.parent_span_id), names[it.data.span_id]) for it in items}
        assert expected <= edges, f"{expected - edges} not in {edges}"
        assert [parent for parent, _ in edges].count(None) == 1, f"more than one root: {edges}"
        return True

    until("the trace", has_all)


def case_http_has_a_path_a_secret_header_gzip_and_a_client_certificate() -> None:
    configure(
        f"endpoint {receiver.HTTP}/tenant/1/",
        f"ca-file {receiver.CERTIFICATE}",
        f'header Authorization secret "Bearer {TOKEN}"',
        "compression gzip",
        "timeout 30",
        "metrics-interval 2",
        "resource-attribute service.name value gateway",
    )
    until("a refused handshake", lambda: stat("a", "telemetry/failures", "traces") > 0)
    assert not any(received.values())
    configure(f"client-certificate-file {receiver.CLIENT_CERTIFICATE}", f"client-key-file {receiver.CLIENT_KEY}")
    until("every signal", lambda: all(received.values()))
    for signal, [item, *_] in received.items():
        assert (item.path, item.resource["service.name"]) == (f"/tenant/1/v1/{signal}", "gateway")
        assert (item.headers["authorization"], item.headers["content-encoding"]) == (f"Bearer {TOKEN}", "gzip")
    configure("export-metrics false")


def commit_is_one_trace(node: str) -> None:
    lab.edit(f"authority tenant via-{node}", node=node)
    wanted = ("tandem.config.revision", lab.get(node, "/config")["revision"])
    [commit] = until("the commit", lambda: [it.data for it in received["traces"] if wanted in attributes(it.data).items()])

    def appends() -> list[Item]:
        return [it for it in spans(commit.trace_id) if (it.data.name, it.data.kind) == ("raft.append", commit.SPAN_KIND_CLIENT)]

    peer, leader = lab.other(node), until("the leader's RPC", appends)[0].node
    root = [f"{node}:PATCH /api/v1/config", f"{node}:config.commit"]
    forwarded = [] if node == leader else [f"{node}:raft.propose", f"{peer}:raft.propose"]
    paths = [
        [*root, f"{node}:config.validate", f"{node}:peer.validate", f"{peer}:peer.validate"],
        [*root, f"{node}:config.replicate", *forwarded, f"{leader}:raft.append", f"{lab.other(leader)}:raft.append"],
        [*root, "a:config.apply"],
        [*root, "b:config.apply"],
    ]
    await_edges(commit.trace_id, {edge for path in paths for edge in itertools.pairwise(path)})
    assert all(it.data.start_time_unix_nano > commit.start_time_unix_nano for it in appends())


def case_a_commit_on_the_leader_or_the_follower_is_one_trace() -> None:
    for node in "ab":
        commit_is_one_trace(node)


def case_a_relayed_call_continues_on_the_peer() -> None:
    await_edges(call(path="/ha?node=b"), {("a:GET /api/v1/ha", "a:peer.relay"), ("a:peer.relay", "b:peer.relay")})


def is_rejected(fault: Callable[[Any], Any], message: str) -> None:
    before = stat("a", "telemetry/rejected", "traces")
    trace = call(fault)
    call()
    assert len(spans(trace)) == 1 and stat("a", "telemetry/rejected", "traces") > before
    assert message in Path("a/log").read_text()


def retry_delay(fault: Callable[[Any], Any]) -> float:
    trace = call(fault)
    until("the retry", lambda: len(spans(trace)) == 2)
    first, second = spans(trace)
    return second.time - first.time


def case_http_retries_follow_the_specification() -> None:
    is_rejected(lambda it: it.reply(401, f"bad key\n{TOKEN}".encode(), content_type="text/plain"), "bad key ***")
    assert retry_delay(lambda it: it.reply(503, retry_after=formatdate(time.time() + 2, usegmt=True))) >= 1


def case_grpc_retries_follow_the_specification() -> None:
    def throttle(context: grpc.ServicerContext) -> None:
        # A google.rpc.Status with code 8 and a RetryInfo of one second.
        detail = Detail(type_url="type.googleapis.com/google.rpc.RetryInfo", value=b"\x0a\x02\x08\x01").SerializeToString()
        context.set_trailing_metadata([("grpc-status-details-bin", b"\x08\x08\x1a" + bytes([len(detail)]) + detail)])
        context.abort(grpc.StatusCode.RESOURCE_EXHAUSTED, "")

    configure(f"endpoint {receiver.GRPC}", "protocol grpc")
    partial = ExportTraceServiceResponse(partial_success={"rejected_spans": 1, "error_message": "too old " * 100})
    is_rejected(lambda _: partial.SerializeToString(), "too old")
    # New settings reset the log's rate limit.
    configure("timeout 31")
    is_rejected(lambda it: it.abort(grpc.StatusCode.RESOURCE_EXHAUSTED, "too large"), "status 8: too large")
    assert retry_delay(throttle) >= 1
    last = received["traces"][-1]
    assert (last.path, last.headers["authorization"]) == ("grpc", f"Bearer {TOKEN}")


def case_a_dead_collector_stops_no_packet_and_every_lost_span_is_counted() -> None:
    node = next(it for it in "ab" if lab.get(it, "/ha")["role"] == "active")
    trace, calls = os.urandom(16), 1_000
    lab.edit("authority router pair system api requests-per-second 10000")
    with socket.create_server((lab.HERE, 4319)):
        # It never answers. A large resource fills the queue with few spans.
        padding = [f"resource-attribute {'p' * 60}{it} value {'x' * 250}" for it in range(31)]
        configure(f"endpoint https://{lab.HERE}:4319", *padding)
        wanted = ("tandem.config.revision", lab.get("a", "/config")["revision"])
        rest = lab.Rest(node)
        for _ in range(calls):
            assert rest("GET", "/system/version", traceparent=traceparent(trace)).status == 200
        assert stat(node, "telemetry/dropped", "traces") > 0
        assert stat(node, "telemetry/queue-bytes", "traces") <= 8 << 20
        ping = lab.inside("client a", "ping", "-q", "-A", "-i", "0.002", "-c", "100", "-W", "10", "203.0.113.10")
        assert " 100 received" in subprocess.check_output(ping, text=True)
        configure(f"endpoint {receiver.GRPC}")
    dropped = stat(node, "telemetry/dropped", "traces")
    until("the other spans", lambda: len(spans(trace)) + stat(node, "telemetry/dropped", "traces") >= calls, 60)
    until("the commit from before the flood", lambda: any(wanted in attributes(it.data).items() for it in received["traces"]))
    assert stat(node, "telemetry/dropped", "logs") == 0 and dropped < calls / 2


def case_the_secret_is_never_shown() -> None:
    shown = [str(lab.get("a", path)) for path in ["/config", "/events", "/alarms"]]
    assert not any(TOKEN in text for text in [*shown, Path("a/log").read_text()])
    assert not any(TOKEN.encode() in it.data.SerializeToString() for items in received.values() for it in items)


def case_the_environment_alone_names_a_collector() -> None:
    lab.edit(f"delete {SETTING}")
    variables = {
        "EXPORTER_OTLP_ENDPOINT": f"{receiver.HTTP}/environment",
        "EXPORTER_OTLP_LOGS_ENDPOINT": f"https://{lab.HERE}:4319/closed",
        "EXPORTER_OTLP_HEADERS": "api-key=a%2Cb",
        "EXPORTER_OTLP_CERTIFICATE": receiver.CERTIFICATE,
        "EXPORTER_OTLP_CLIENT_CERTIFICATE": receiver.CLIENT_CERTIFICATE,
        "EXPORTER_OTLP_CLIENT_KEY": receiver.CLIENT_KEY,
        "METRIC_EXPORT_INTERVAL": 1000,
        "SERVICE_NAME": "edge",
        "RESOURCE_ATTRIBUTES": "site=Z%C3%BCrich,service.name=overridden",
        "PROPAGATORS": "b3",
    }
    Path("b/environment").write_text("".join(f"OTEL_{name}={value}\n" for name, value in variables.items()))
    lab.order("stop b")
    lab.order("start-with-environment b")
    until("the logs to fail", lambda: stat("b", "telemetry/failures", "logs") > 0, 60)
    received["metrics"].clear()
    item = until("metrics", lambda: received["metrics"])[0]
    assert (item.node, item.path, item.headers["api-key"]) == ("b", "/environment/v1/metrics", "a,b")
    assert (item.resource["service.name"], item.resource["site"]) == ("edge", "Zürich")
    assert "ignoring OTEL_PROPAGATORS" in Path("b/log").read_text()


server = receiver.start()
lab.run(*lab.cases(globals(), "case_"))
