"""An OTLP receiver for HTTP and gRPC that requires a client certificate and can fail on request."""

import gzip
import ssl
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import certificates
import grpc
from lab import HERE
from opentelemetry.proto.collector.logs.v1.logs_service_pb2 import (
    ExportLogsServiceRequest,
)
from opentelemetry.proto.collector.metrics.v1.metrics_service_pb2 import (
    ExportMetricsServiceRequest,
)
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import (
    ExportTraceServiceRequest,
)

HTTP, GRPC = f"https://{HERE}:4318", f"https://{HERE}:4317"
CERTIFICATE, KEY = certificates.create("receiver")
CLIENT_CERTIFICATE, CLIENT_KEY = certificates.create("client")
# The gRPC service, the request type, and the names of its nested fields.
SIGNALS = {
    "traces": ("trace.v1.TraceService", ExportTraceServiceRequest, "spans", "spans"),
    "logs": ("logs.v1.LogsService", ExportLogsServiceRequest, "logs", "log_records"),
    "metrics": ("metrics.v1.MetricsService", ExportMetricsServiceRequest, "metrics", "metrics"),
}


@dataclass
class Item:
    """A span, log record or metric, with the request that carried it."""

    data: Any
    resource: dict[str, Any]
    path: str
    headers: dict[str, str]
    time: float

    @property
    def node(self) -> str:
        return self.resource["tandem.node.name"]


received: dict[str, list[Item]] = {signal: [] for signal in SIGNALS}
# Answers the next request that contains these bytes. It gets the HTTP handler or the gRPC context.
faults: dict[bytes, Callable[[Any], Any]] = {}


def attributes(message: Any) -> dict[str, Any]:
    return {it.key: getattr(it.value, it.value.WhichOneof("value")) for it in message.attributes}


def store(signal: str, body: bytes, path: str, headers: dict[str, str]) -> Callable[[Any], Any] | None:
    _, request, suffix, field = SIGNALS[signal]
    received[signal] += [
        Item(it, attributes(resource.resource), path, headers, time.time())
        for resource in getattr(request.FromString(body), f"resource_{suffix}")
        for scope in getattr(resource, f"scope_{suffix}")
        for it in getattr(scope, field)
    ]
    return next((faults.pop(marker) for marker in list(faults) if marker in body), None)


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["content-length"]))
        if self.headers["content-encoding"] == "gzip":
            body = gzip.decompress(body)
        fault = store(self.path.rsplit("/")[-1], body, self.path, dict(self.headers))
        (fault or Handler.reply)(self)

    def reply(self, status: int = 200, body: bytes = b"", **headers: str) -> None:
        self.send_response_only(status)
        for name, value in {"content-length": str(len(body)), **headers}.items():
            self.send_header(name.replace("_", "-"), value)
        self.end_headers()
        self.wfile.write(body)


def export(signal: str, body: bytes, context: grpc.ServicerContext) -> bytes:
    fault = store(signal, body, "grpc", dict(context.invocation_metadata()))
    return fault(context) if fault else b""


def start() -> grpc.Server:
    """Starts both servers. The gRPC server stops when the caller drops it."""
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=CLIENT_CERTIFICATE)
    tls.verify_mode = ssl.CERT_REQUIRED
    tls.load_cert_chain(CERTIFICATE, KEY)
    http = ThreadingHTTPServer((HERE, 4318), Handler)
    http.socket = tls.wrap_socket(http.socket, server_side=True)
    threading.Thread(target=http.serve_forever, daemon=True).start()

    server = grpc.server(ThreadPoolExecutor(2), compression=grpc.Compression.Gzip)
    for signal, (service, *_) in SIGNALS.items():
        methods = {"Export": grpc.unary_unary_rpc_method_handler(partial(export, signal))}
        handler = grpc.method_handlers_generic_handler(f"opentelemetry.proto.collector.{service}", methods)
        server.add_generic_rpc_handlers([handler])
    identity = [(KEY.read_bytes(), CERTIFICATE.read_bytes())]
    credentials = grpc.ssl_server_credentials(identity, CLIENT_CERTIFICATE.read_bytes(), require_client_auth=True)
    server.add_secure_port(f"{HERE}:4317", credentials)
    server.start()
    return server
