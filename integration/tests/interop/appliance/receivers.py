"""An SMTP server, and an HTTPS server for webhooks, uploads and Dyn's update API.

Usage: receivers.py DIRECTORY ADDRESS. Each accepted request is a line of DIRECTORY/received.jsonl. While the file
DIRECTORY/hang exists, requests are recorded as "held" and get no answer.
"""

import asyncio
import base64
import email.policy
import http.server
import ipaddress
import json
import socketserver
import ssl
import sys
import time
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

from aiosmtpd.controller import Controller
from aiosmtpd.smtp import AuthResult

HOME, ADDRESS = Path(sys.argv[1]), sys.argv[2]
PASSWORD = "swordfish-9f2"
HANG_S = 120


def record(kind, **fields):
    with (HOME / "received.jsonl").open("a") as file:
        file.write(json.dumps({"kind": kind, "unix_ms": time.time_ns() // 10**6, **fields}) + "\n")


def is_held(kind):
    held = (HOME / "hang").exists()
    if held:
        record(f"held {kind}")
    return held


class Mailbox:
    async def handle_DATA(self, _server, _session, envelope):
        if is_held("mail"):
            await asyncio.sleep(HANG_S)
            return "451 too late"
        message = email.message_from_bytes(envelope.content, policy=email.policy.default)
        headers = {name.lower(): str(value) for name, value in message.items()}
        record("mail", to=envelope.rcpt_tos, headers=headers, text=message.get_content())
        return "250 OK"


def check_login(_server, _session, _envelope, _mechanism, login):
    if (login.login, login.password) == (b"office", PASSWORD.encode()):
        return AuthResult(success=True)
    return AuthResult(success=False, handled=False, message=f"535 5.7.8 {login.password.decode()} is wrong")


class Handler(http.server.BaseHTTPRequestHandler):
    def reply(self, status, text=""):
        self.send_response(status)
        self.send_header("content-length", str(len(text)))
        self.end_headers()
        self.wfile.write(text.encode())

    def accept(self, kind):
        body = self.rfile.read(int(self.headers["content-length"])).decode()
        if is_held(kind):
            time.sleep(HANG_S)
        elif self.headers["authorization"] != f"Bearer {PASSWORD}":
            self.reply(403)
        else:
            record(kind, path=self.path, text=body)
            self.reply(204)

    def do_POST(self):
        self.accept("webhook")

    def do_PUT(self):
        self.accept("upload")

    def do_GET(self):
        url = urlsplit(self.path)
        query = parse_qs(url.query)
        login = "Basic " + base64.b64encode(f"office:{PASSWORD}".encode()).decode()
        if is_held("dyndns2"):
            time.sleep(HANG_S)
        elif url.path != "/nic/update" or not self.headers["user-agent"]:
            self.reply(200, "badagent")
        elif self.headers["authorization"] != login:
            record("badauth")
            self.reply(401, "badauth")
        else:
            addresses = [str(ipaddress.ip_address(it)) for it in query["myip"][0].split(",")]
            record("dyndns2", name=query["hostname"][0], text=" ".join(addresses))
            self.reply(200, f"good {addresses[0]}\n")


class Server(http.server.ThreadingHTTPServer):
    def server_bind(self):
        socketserver.TCPServer.server_bind(self)


tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain(HOME / "server.crt", HOME / "server.key")
common = {"hostname": ADDRESS, "server_hostname": "servers.example.net", "ready_timeout": 30}
common |= {"authenticator": check_login, "auth_required": True}
Controller(Mailbox(), port=587, tls_context=tls, require_starttls=True, **common).start()
Controller(Mailbox(), port=465, ssl_context=tls, auth_require_tls=False, **common).start()
server = Server((ADDRESS, 443), Handler)
server.socket = tls.wrap_socket(server.socket, server_side=True)
record("ready")
server.serve_forever()
