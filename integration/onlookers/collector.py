"""A collector made of OTLP's own protobufs, for HTTP and for gRPC. TANDEM_OUTAGE_S says for how long it is a black hole, and slow."""

import asyncio
import os
import re
import ssl
import statistics
import subprocess
import sys
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import grpc
import lab
from lab import HERE, order, stat, until
from opentelemetry.proto.collector.logs.v1.logs_service_pb2 import ExportLogsServiceRequest
from opentelemetry.proto.collector.metrics.v1.metrics_service_pb2 import ExportMetricsServiceRequest
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest
from talk import Talk

REQUESTS = {"traces": ExportTraceServiceRequest, "logs": ExportLogsServiceRequest, "metrics": ExportMetricsServiceRequest}
SERVICES = {"traces": "trace.v1.TraceService", "logs": "logs.v1.LogsService", "metrics": "metrics.v1.MetricsService"}
SETTING = "authority router pair system opentelemetry"
CATALOGUE = Path(__file__).resolve().parents[2] / "ops/telemetry/catalogue.txt"
SHAPES = {("gauge", False): "Gauge", ("sum", True): "Counter", ("sum", False): "UpDown", ("histogram", False): "Histogram"}
# In five minutes the queue is full; in the gate's seconds it is not.
OUTAGE_S = int(os.environ.get("TANDEM_OUTAGE_S", 8))
# Each item with its node; the statuses that the next requests for traces get; and whether anything is answered.
got, statuses, is_open = {it: [] for it in REQUESTS}, [], threading.Event()
is_open.set()
resources = {}
# Then each answer takes so long, which is a second less than a node waits.
is_slow, SLOW_S = threading.Event(), 4


def attributes(item):
    return {it.key: getattr(it.value, it.value.WhichOneof("value")) for it in item.attributes}


def take(signal, body):
    request, name = REQUESTS[signal].FromString(body), {"traces": "spans"}.get(signal, signal)
    items = []
    for resource in getattr(request, f"resource_{name}"):
        resources[attributes(resource.resource)["tandem.node.name"]] = attributes(resource.resource)
        for scope in getattr(resource, f"scope_{name}"):
            assert scope.scope.name.startswith("tandem.") and scope.schema_url
            items += [(attributes(resource.resource)["tandem.node.name"], it) for it in getattr(scope, {"logs": "log_records"}.get(name, name))]
    # The cases look from another thread, and are not to see half a request.
    got[signal] += items
    return b""


class Http(BaseHTTPRequestHandler):
    def do_POST(self):
        signal, body = self.path.removeprefix("/v1/"), self.rfile.read(int(self.headers["content-length"]))
        if not is_open.is_set():
            return time.sleep(6)
        if is_slow.is_set():
            time.sleep(SLOW_S)
        status = statuses.pop(0) if statuses and signal == "traces" else 200
        if status == 200:
            take(signal, body)
        self.send_response(status)
        self.send_header("content-length", "0")
        self.end_headers()

    def log_message(self, *_):
        pass


def failover(has_died):
    """Causes one; gives the two nodes and the epoch."""
    old = lab.whole()

    async def outlive():
        talk = await Talk.session(node=old)
        if talk.terms["durability"] != "cluster":
            await talk.until(lambda it: it["type"] == "session.durability")
        order(f"kill {old}")
        until("the takeover", lambda: lab.get(lab.other(old), "/ha/history")["changes"][0]["name"] == lab.other(old))
        await talk.moved(lab.other(old))

    if has_died:
        asyncio.run(outlive())
        order(f"start {old}")
    else:
        assert lab.Rest(old)("POST", "/ha/switchover", {"force": True}).status == 200
    return old, lab.other(old), lab.get(lab.whole(), "/ha")["epoch"]


def one_trace(old, new, epoch, has_died=False):
    spans = lambda: [(node, it) for node, it in got["traces"] if attributes(it).get("tandem.ha.epoch") == epoch]
    wanted = {(new, "ha.failover"), (new, "vrrp.transition"), (old, "ha.demote"), (new, "ops.takeover") if has_died else (old, "vrrp.transition")}
    until("spans of both nodes", lambda: wanted <= {(node, it.name) for node, it in spans()}, 60)
    [root] = [it for _, it in spans() if not it.parent_span_id]
    names = {b"": None} | {it.span_id: it.name for _, it in spans()}
    parents = {"ha.failover": None, "vrrp.garp": "vrrp.transition"}
    assert all(it.trace_id == root.trace_id and names[it.parent_span_id] == parents.get(it.name, "ha.failover") for _, it in spans())
    ends = {it.name: it.end_time_unix_nano for _, it in spans()}
    assert root.start_time_unix_nano <= ends["ha.detect"] <= ends["ha.decide"] <= ends["session.activate"] <= root.end_time_unix_nano
    said = {name.removeprefix("tandem.failover."): it for name, it in attributes(root).items()}
    assert (said["sessions.lost"], said["from"], said["to"]) == (0, old, new) and abs(said["tandem.clock.offset"]) < 1, said
    assert abs(said["outage_s"] - (0 if said["planned"] else root.end_time_unix_nano - root.start_time_unix_nano) / 1e9) < 1e-5, said
    linked = lambda: {(node, it.event_name) for node, it in got["logs"] if it.trace_id == root.trace_id}
    logs = {(new, "tandem.ha.failover.started"), (new, "tandem.ha.failover.completed"), (old, "tandem.ha.demoted")}
    until("its logs", lambda: linked() == logs | ({(old, "tandem.process.exited")} if has_died else set()))
    return root


def case_metrics_are_those_of_the_registry_and_each_node_has_its_id():
    lab.edit(f"{SETTING} endpoint http://{HERE}:4318", f"{SETTING} metrics-interval 1")
    for node in "ab":
        metric(node, "tandem.thread.cpu.utilization")
        metrics = {it.name: it for by, it in got["metrics"] if by == node}
        shape = lambda it: (it.unit, it.WhichOneof("data"), it.sum.is_monotonic)
        assert shape(metrics["tandem.thread.cpu.utilization"]) == ("1", "gauge", False)
        assert shape(metrics["tandem.thread.queue.delay"]) == ("s", "gauge", False)
        assert shape(metrics["tandem.session.arrival_rate"]) == ("{session}/s", "gauge", False)
        assert shape(metrics["tandem.session.active"]) == ("{session}", "sum", False)
        assert shape(metrics["tandem.internal_application.sends"]) == ("{packet}", "sum", True)
        sizes = {attributes(it)["protocol"]: it.as_double for it in metrics["tandem.fib.size"].sum.data_points}
        assert sizes["connected"] == stat(node, "fib/entries", "connected")
        it = resources[node]
        name = f"{it.get('host.id', '')}/{it['tandem.cluster.id']}/pair/{node}"
        assert it["service.instance.id"] == str(uuid.uuid5(uuid.UUID("4d63009a-8d0f-11ee-aad7-4c796ed8e320"), name))


def spans_named(name):
    return [it for _, it in got["traces"] if it.name == name]


def logged(name):
    return until(name, lambda: [it for _, it in got["logs"] if it.event_name == name])[-1]


def metric(node, name):
    return until(name, lambda: [it for by, it in got["metrics"] if (by, it.name) == (node, name)])[-1]


def points(metric):
    return getattr(metric, metric.WhichOneof("data")).data_points


def total(node, name, *words):
    """Of the series that have all these values among their attributes; of a histogram, how many it has."""
    meant = [it for it in points(metric(node, name)) if set(words) <= set(attributes(it).values())]
    return sum(it.count if hasattr(it, "bucket_counts") else it.as_double for it in meant)


def case_counters_follow_what_happens_to_sessions():
    active, series = lab.whole(), [("session.created", "tcp"), ("session.setup.duration", "tcp", "success"), ("session.active", "tcp")]
    counts = lambda: [total(active, f"tandem.{name}", *words) for name, *words in series]
    before, refused = counts(), "import socket; assert all(socket.socket().connect_ex(('203.0.113.10', 9)) == 111 for _ in range(5))"
    subprocess.run(lab.inside("client a", sys.executable, "-c", refused), check=True)
    until("five sessions to be counted", lambda: counts() == [it + 5 for it in before])
    for name in ["thread.task.duration", "thread.cpu.time", "raft.fsync.duration", "ha.link.rtt", "ha.link.io", "garp.bursts", "event.log.size"]:
        assert total(active, f"tandem.{name}") > 0, name
    assert total(active, "tandem.vrrp.transitions", "backup", "active") >= 4
    until("the first session's span", lambda: any(attributes(it)["outcome"] == "success" for it in spans_named("session.setup")))


def case_commands_are_traced_and_logins_are_logged():
    show = [os.environ["TANDEM_PROGRAM"], "show", "fib", "--socket", "a/tandem.sock"]
    is_traced = lambda: any(attributes(it)["rpc.method"] == "ShowFib" for it in spans_named("cli.command"))
    until("one in ten", lambda: subprocess.check_output(show) and is_traced(), 90)
    assert lab.Rest("a", None)("POST", "/login", {"user": "admin", "password": "correct horse"}).status == 200
    it = attributes(logged("tandem.user.login"))
    assert (it["user.name"], it["process.pid"], it["process.executable.name"]) == (f"admin from {HERE}", int(order("pid a")), "tandem")
    assert 0 < time.time() - datetime.fromisoformat(it["process.creation.time"]).timestamp() < 3600


def case_o22_states_are_one_hot_and_histograms_count_what_has_happened():
    active = lab.whole()
    hot = lambda node, name: [attributes(it)["state"] for it in metric(node, name).sum.data_points if it.as_double == 1]
    for node in "ab":
        until("the states", lambda: hot(node, "tandem.vrrp.state") == ["active" if node == active else "backup"] * 4)
        until("the verdict", lambda: hot(node, "tandem.ha.verdict") == [lab.get(node, "/ha")["verdict"]])
        assert len(metric(node, "tandem.ha.verdict").sum.data_points) == 6
        failing = lambda: {attributes(it)["check"] for it in metric(node, "tandem.ha.readiness").sum.data_points if not it.as_double}
        until("the checks", lambda: failing() == {it["name"] for it in lab.get(node, "/ha")["checks"]})
        assert abs(metric(node, "tandem.clock.offset").gauge.data_points[0].as_double) < 0.25
    for _ in range(7):
        lab.get("a", "/routing/rib")
    calls = lambda: [it for it in metric("a", "http.server.request.duration").histogram.data_points if attributes(it)["http.route"].endswith("/rib")]
    until("seven calls", lambda: [it.count for it in calls()] == [7])
    for name in ["thread.queue.wait", "raft.commit", "config.commit", "stats.sample"]:
        it = metric("a", f"tandem.{name}.duration")
        assert it.unit == "s" and it.histogram.data_points
        assert all(sum(it.bucket_counts) == it.count and len(it.bucket_counts) == len(it.explicit_bounds) + 1 for it in it.histogram.data_points)
    assert sum(it.sum for it in metric("a", "tandem.raft.commit.duration").histogram.data_points) > 0


def case_a_commit_is_one_trace_and_a_call_goes_on_in_its_caller_s():
    lab.edit("authority tenant traced")
    revision = lab.get("a", "/config")["revision"]
    [root] = until("the commit", lambda: [it for _, it in got["traces"] if attributes(it).get("tandem.config.revision") == revision])
    until("both nodes' parts", lambda: {node for node, it in got["traces"] if it.parent_span_id == root.span_id} == {"a", "b"})
    assert {it.name for _, it in got["traces"] if it.parent_span_id == root.span_id} == {"config.validate", "config.replicate", "config.apply"}
    lab.Rest("a")("GET", "/ha", traceparent=f"00-{'ab' * 16}-{'cd' * 8}-01")
    [call] = until("the call", lambda: [it for _, it in got["traces"] if it.trace_id.hex() == "ab" * 16])
    assert (call.name, call.parent_span_id.hex()) == ("GET /api/v1/ha", "cd" * 8)


def case_a_session_that_moves_is_traced():
    async def move():
        await (await Talk.session(node="a")).moved("b")

    asyncio.run(move())
    is_it = lambda node, it: (node, it.name) == ("b", "ws.recover") and attributes(it)["tandem.ws.moved"]
    until("its span", lambda: any(is_it(*it) for it in got["traces"]))
    until("its count", lambda: total("b", "tandem.ws.recoveries", "ok_peer") == total("b", "tandem.ws.recovery.replayed") == 1)
    assert "from the other node" in logged("tandem.ws.recovery").body.string_value


def case_over_tls_the_authority_is_a_file_and_no_device():
    names = ["-subj", "/CN=collector", "-addext", f"subjectAltName=IP:{HERE}", "-addext", "basicConstraints=critical,CA:FALSE"]
    made = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", "c.key", "-out", "c.crt"]
    subprocess.run(made + names, stderr=subprocess.DEVNULL, check=True)
    tls, server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ThreadingHTTPServer((HERE, 4319), Http)
    tls.load_cert_chain("c.crt", "c.key")
    server.socket = tls.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    peak_mib = lambda: int(Path(f"/proc/{order('pid a')}/status").read_text().split("VmHWM:")[1].split()[0]) / 1024
    failures, before = lambda: sum(stat("a", "telemetry/failures", it) for it in REQUESTS), peak_mib()
    with open("huge.crt", "wb") as huge:
        huge.truncate(400 << 20)
    for wrong in [os.path.abspath("huge.crt"), "/dev/zero"]:
        lab.edit(f"{SETTING} endpoint https://{HERE}:4319", f"{SETTING} ca-file {wrong}")
        so_far = failures()
        until("a failure", lambda: failures() > so_far)
        assert peak_mib() < before + 64
    got["metrics"].clear()
    lab.edit(f"{SETTING} ca-file {os.path.abspath('c.crt')}")
    until("metrics", lambda: {node for node, _ in got["metrics"]} == {"a", "b"})
    lab.edit(f"{SETTING} endpoint http://{HERE}:4318")


def case_o20_what_may_do_better_is_tried_again_and_the_rest_is_counted():
    before = {it: sum(stat(node, f"telemetry/{it}", "traces") for node in "ab") for it in ["failures", "rejected"]}
    statuses.extend([429, 503, 400])
    lab.Rest("a")("GET", "/ha", traceparent=f"00-{'ef' * 16}-{'cd' * 8}-01")
    grown = lambda name: sum(stat(node, f"telemetry/{name}", "traces") for node in "ab") - before[name]
    until("the counts", lambda: grown("failures") == 2 and grown("rejected") > 0)


def pace_of(node):
    """Milliseconds for a packet through the router and back, one after the other, and for a call; medians of ten rounds."""
    rest, trips, calls = lab.Rest(node), [], []
    for _ in range(10):
        said = subprocess.check_output(lab.inside("client a", "ping", "-q", "-A", "-i", "0.002", "-c", "50", "203.0.113.10"), text=True)
        trips.append(float(re.search(r"= [\d.]+/([\d.]+)/", said)[1]))
        begun = time.perf_counter()
        assert all(rest("GET", "/system/version").status == 200 for _ in range(10))
        calls.append(100 * (time.perf_counter() - begun))
    return statistics.median(trips), statistics.median(calls)


def is_unchanged(node, earlier):
    """The pace that the node had then is about what it has now, with a collector that is well."""
    for what, then, now in zip(["a round trip through the router", "a call"], earlier, pace_of(node)):
        print(f"  {what} took {then:.3f} ms, and takes {now:.3f} ms with a sound collector")
        assert then < 5 * now + 5
        lab.check_if_quiet(then < 1.5 * now + 0.1, f"a failed collector slows {what} by under 50 %")


def endure(node, end):
    """Memory and forwarding of the active node are none the worse until then; gives the data points that it has dropped meanwhile, and its pace then."""
    before, earlier = lab.resident_mib(node), stat(node, "telemetry/dropped", "metrics")
    end = max(end, time.monotonic() + 3)
    ping = ["ping", "-q", "-i", "0.01", "-w", str(int(end - time.monotonic()) + 1), "203.0.113.10"]
    pings = subprocess.Popen(lab.inside("client a", *ping), stdout=subprocess.PIPE, text=True)
    while time.monotonic() < end:
        assert stat(node, "telemetry/queue-bytes", "metrics") <= 8 << 20
        time.sleep(1)
    dropped, grown = stat(node, "telemetry/dropped", "metrics") - earlier, lab.resident_mib(node) - before
    print(f"  {dropped:.0f} data points dropped; the node has grown by {grown:.1f} MiB")
    assert grown < 32
    forwarded = pings.communicate()[0].splitlines()[-2:]
    print("  meanwhile through the router:", *forwarded)
    # An error would have ended the pings early. The last one may be on its way at the deadline.
    sent, received = map(int, re.findall(r"\d+", forwarded[0])[:2])
    assert "errors" not in forwarded[0] and sent - received <= sent / 4
    lab.check_if_quiet(sent - received <= 1, "a failed collector causes no packet loss")
    return dropped, pace_of(node)


def case_o16_o19_the_trace_of_a_death_waits_for_a_collector_that_is_a_black_hole():
    is_open.clear()
    end, (old, new, epoch) = time.monotonic() + OUTAGE_S, failover(has_died=True)
    dropped, pace = endure(new, end)
    assert (dropped > 0) == (OUTAGE_S >= 300)
    is_open.set()
    root = one_trace(old, new, epoch, has_died=True)
    assert [attributes(it)["tandem.ws.sessions.adopted"] for it in spans_named("ops.takeover") if it.trace_id == root.trace_id] == [1]
    is_unchanged(new, pace)
    totals = lambda: [it for it in metric(new, "tandem.ha.failover.duration").histogram.data_points if "total" in attributes(it).values()]
    [timed] = until("it to be timed", lambda: [it for it in totals() if it.count])
    cause = attributes(root)["tandem.failover.cause"]
    assert cause in ("process_dead", "node_dead") and total(new, "tandem.ha.failovers", cause, "false") >= 1
    # On a busy machine the role may have come here before.
    assert timed.count > 1 or abs(timed.sum - (root.end_time_unix_nano - root.start_time_unix_nano) / 1e9) < 1e-6


def case_a_slow_collector_gets_what_it_can_take_and_then_the_rest():
    active, since = lab.whole(), time.time_ns()
    newest = lambda: points(metric(active, "tandem.thread.cpu.utilization"))[0].time_unix_nano
    until("the queue of the outage to be gone", lambda: newest() > since, 60)
    is_slow.set()
    try:
        since = time.time_ns()
        _, pace = endure(active, time.monotonic() + OUTAGE_S)
        until("what was measured meanwhile", lambda: newest() > since)
    finally:
        is_slow.clear()
    since = time.time_ns()
    until("the node to catch up", lambda: newest() > since, 60)
    is_unchanged(active, pace)


def case_o17_o18_by_grpc_a_switchover_is_one_trace_with_a_link_to_the_last():
    earlier = [it.trace_id for _, it in got["traces"] if it.name == "ha.failover"]
    lab.edit(f"{SETTING} endpoint http://{HERE}:4317", f"{SETTING} protocol grpc")
    is_open.clear()
    root = one_trace(*failover(has_died=False))
    assert root.links[0].trace_id in earlier and attributes(root)["tandem.failover.cause"] == "admin"
    got["metrics"].clear()
    until("metrics", lambda: {node for node, _ in got["metrics"]} == {"a", "b"})


def case_a_lost_link_is_the_cause_that_is_counted():
    old = lab.whole()
    count = lambda: total(lab.other(old), "tandem.ha.failovers", "interface_down", "false")
    before, link = count(), lambda state: subprocess.run(lab.inside(f"host {old}", "ip", "link", "set", "lan0", state), check=True)
    link("down")
    try:
        until("the failover", lambda: count() == before + 1)
    finally:
        link("up")


def case_the_trace_goes_on_until_the_routes_are_back():
    bgp = "authority router pair routing default-instance routing-protocol bgp"
    lab.edit("authority router pair routing default-instance router-id 203.0.113.1", f"{bgp} local-as 64500", f"{bgp} graceful-restart mode enabled")
    root = one_trace(*failover(has_died=False))
    [span] = until("BGP", lambda: [it for _, it in got["traces"] if (it.name, it.trace_id) == ("routing.takeover", root.trace_id)], 60)
    assert (span.parent_span_id, attributes(span)["tandem.routing.protocol"]) == (root.span_id, "bgp")
    lab.edit(f"delete {bgp}")


def case_metrics_have_the_catalogue_s_names_shapes_units_and_attributes():
    bgp, active = "authority router pair routing default-instance routing-protocol bgp", lab.whole()
    edits = [f"{bgp} local-as 64500", f"{bgp} neighbor 203.0.113.10 neighbor-as 64501", f"authority security sites key 1 secret {'5e' * 32}"]
    for node in "ab":
        wan = f"authority router pair node {node} device-interface wan network-interface wan"
        edits += [f"{wan} inter-router-security sites", f"{wan} adjacency 203.0.113.10 silent"]
    lab.edit(*edits, "authority router pair routing default-instance router-id 203.0.113.1")
    lines = [it.split() for it in CATALOGUE.read_text().splitlines() if it and "#" not in it]

    def are_all_there():
        metrics = {it.name: it for by, it in got["metrics"] if by == active}
        assert not (missing := [name for name, *_ in lines if name not in metrics]), missing
        for name, shape, unit, *wanted in lines:
            it = metrics[name]
            assert (SHAPES[it.WhichOneof("data"), it.sum.is_monotonic], it.unit) == (shape, unit), name
            assert any(set(wanted) <= set(attributes(point)) for point in points(it)), name
            assert len({str(sorted(attributes(point).items())) for point in points(it)}) == len(points(it)), name
        return True

    until("the catalogue", are_all_there)
    until("hellos", lambda: total(active, "tandem.bfd.packets", "transmit") > 0)
    print(f"  {len(lines)} instruments of the catalogue have come with their shapes, units and attributes")
    assert "silent" in logged("tandem.peer_path.state").body.string_value
    lab.edit(f"delete {bgp}")


def case_an_alarm_that_is_shelved_and_a_node_that_stops_are_logged():
    until("the alarm of the silent peer", lambda: lab.get("a", "/alarms")["alarms"], 60)
    lab.edit("authority router pair maintenance-mode true")
    assert "maintenance-mode" in logged("tandem.alarm.shelved").body.string_value
    lab.edit("delete authority router pair maintenance-mode")
    order("stop b")
    until("its last word", lambda: logged("tandem.process.exited").body.string_value == "node b stops")
    order("start b")
    lab.whole()


def case_a_node_that_stops_soon_after_a_takeover_tells_all_of_it():
    lab.edit(f"{SETTING} endpoint http://{HERE}:4317", f"{SETTING} protocol grpc")
    pings = subprocess.Popen(lab.inside("client a", "ping", "-q", "-i", "0.01", "-w", "120", "203.0.113.10"), stdout=subprocess.DEVNULL)
    try:
        _, new, epoch = failover(has_died=True)
    finally:
        pings.terminate()
    until("the old node's part", lambda: any(attributes(it)["tandem.ha.epoch"] == epoch for it in spans_named("ha.demote")))
    order(f"stop {new}")
    order(f"start {new}")
    lab.whole()
    told = {it.name: it for node, it in got["traces"] if node == new and attributes(it).get("tandem.ha.epoch") == epoch}
    assert attributes(told["ops.takeover"])["tandem.ws.sessions.adopted"] == 1
    outage_ns = told["ha.failover"].end_time_unix_nano - told["ha.failover"].start_time_unix_nano
    assert "ha.first_packet" in told and abs(attributes(told["ha.failover"])["tandem.failover.outage_s"] - outage_ns / 1e9) < 1e-5


def case_o21_o24_a_dead_collector_does_not_hold_up_the_end_and_has_seen_no_secret():
    assert not any(secret in it.SerializeToString() for items in got.values() for _, it in items for secret in (b"key-of-", b"argon2"))
    lab.edit(f"{SETTING} endpoint http://{HERE}:4318", f"{SETTING} protocol http")
    until("a request that hangs", lambda: stat("a", "telemetry/queue-bytes", "metrics") > 0)
    # It fails if any part is late.
    order("stop a")


threading.Thread(target=ThreadingHTTPServer((HERE, 4318), Http).serve_forever, daemon=True).start()
server = grpc.server(ThreadPoolExecutor(2))
for signal, service in SERVICES.items():
    export = grpc.unary_unary_rpc_method_handler(lambda body, _, signal=signal: take(signal, body))
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler(f"opentelemetry.proto.collector.{service}", {"Export": export})])
server.add_insecure_port(f"{HERE}:4317")
server.start()
lab.run(*lab.cases(globals(), "case_"))
