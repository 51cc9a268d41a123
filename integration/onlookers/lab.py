"""What all scripts share: orders to the test that has started them, REST, and a runner that names each case."""

import asyncio
import http.client
import json
import os
import re
import socket
import ssl
import subprocess
import sys
import threading
import time
import traceback
from contextlib import suppress
from pathlib import Path

# A router may have only the first.
ADDRESS = {node: ip for node, ip in [("a", "198.18.0.1"), ("b", "198.18.0.2")] if Path(node).exists()}
HERE = "198.18.0.3"
PORT = 8443
KEY = "key-of-admin"
# Bars in milliseconds hold on a machine that does nothing else, with a release build.
IS_QUIET = "TANDEM_QUIET_MACHINE" in os.environ

# A pair from `tandem setup` serves no API at these addresses.
_certificates = [it for node, ip in ADDRESS.items() if (it := Path(f"{node}/data/api-{ip}.crt")).exists()]
Path("nodes.crt").write_text("".join(it.read_text() for it in _certificates))
TLS = ssl.create_default_context(cafile="nodes.crt" if _certificates else None)

_orders = socket.socket(socket.AF_UNIX)
_orders.connect("orders")
_answers, _turn = _orders.makefile(), threading.Lock()


def order(words):
    """See `follow` in onlookers.rs."""
    with _turn:
        _orders.sendall(f"{words}\n".encode())
        answer = _answers.readline().strip()
    assert not answer.startswith("failed"), f"{words}: {answer}"
    return answer


def check_if_quiet(is_met, what):
    """Asserts a bound that holds only on a quiet machine. Elsewhere the test harness reports the check as skipped."""
    if IS_QUIET:
        assert is_met, what
    else:
        print(f"skipped: {Path(sys.argv[0]).name}: {what} (needs TANDEM_QUIET_MACHINE)")


def other(node):
    return next((it for it in ADDRESS if it != node), node)


def inside(words, *command):
    """`command` in the network namespace that these words order."""
    return ["nsenter", "--net=" + order(words).replace("self", str(os.getppid())), *command]


def part(are_apart):
    """Cuts or mends all ways between the two nodes; both still reach the witness and the clients."""
    rules = f"table ip part {{ chain c {{ type filter hook input priority 0; ip saddr {{ {ADDRESS['b']}, 198.18.1.0/30 }} drop; }};"
    rules += f" chain d {{ type filter hook output priority 0; ip daddr {{ {ADDRESS['b']}, 198.18.1.0/30 }} drop; }}; }}"
    subprocess.run(inside("host a", "/usr/sbin/nft", rules if are_apart else "delete table ip part"), check=True)


class Reply:
    def __init__(self, response):
        self.status, self.headers, self.text = response.status, response.headers, response.read().decode()
        self.json = json.loads(self.text) if "json" in self.headers.get("content-type", "") else None


class Rest:
    """One connection, for one thread."""

    def __init__(self, node, key=KEY, source=HERE):
        self.key = key
        self.http = http.client.HTTPSConnection(ADDRESS[node], PORT, context=TLS, timeout=35, source_address=(source, 0))

    def __call__(self, method, path, body=None, **headers):
        headers = {name.replace("_", "-"): value for name, value in headers.items()}
        if self.key:
            headers["authorization"] = f"Bearer {self.key}"
        path = path if path == "/metrics" else "/api/v1" + path
        self.http.request(method, path, None if body is None else json.dumps(body), headers)
        return Reply(self.http.getresponse())


def get(node, path):
    reply = Rest(node)("GET", path)
    assert reply.status == 200, reply.text
    return reply.json


def stat(node, path, *labels):
    [value] = [it["value"] for it in get(node, f"/stats?words={path}")["stats"] if it["labels"] == list(labels)]
    return value


def edit(*edits, node="a"):
    reply = Rest(node)("PATCH", "/config", {"edits": edits, "base": get(node, "/config")["revision"]})
    assert reply.status == 200, reply.text
    until("both nodes to run it", lambda: all(get(it, "/ha")["config_revision"] == reply.json["revision"] for it in ADDRESS))


def until(what, found, patience=30):
    end, seen = time.monotonic() + patience, None
    while time.monotonic() < end:
        try:
            if seen := found():
                return seen
        except (OSError, AssertionError) as error:
            seen = error
        time.sleep(0.1)
    raise AssertionError(f"still waiting for {what}: {seen!r}")


def whole():
    """Waits until both nodes serve and either may fail; gives the active one."""
    try:
        active = order("ready a")
    except AssertionError:
        # Their logs do not say who leads, who votes, and how far each member is.
        for node in ADDRESS:
            with suppress(OSError):
                print(f"  {node} says: {Rest(node)('GET', '/ha').text}")
        raise
    until("both to serve", lambda: all(get(node, "/system/version") for node in ADDRESS))
    return active


def resident_mib(node):
    return int(Path(f"/proc/{order(f'pid {node}')}/statm").read_text().split()[1]) * os.sysconf("SC_PAGESIZE") / 2**20


def spoil(node, text, wrong):
    """Writes `wrong` over each `text` on the heap of a running node, as bad memory would."""
    process, found = Path(f"/proc/{order(f'pid {node}')}"), 0
    with open(process / "mem", "r+b", buffering=0) as memory:
        for line in (process / "maps").read_text().splitlines():
            span, rights, *_, name = (line + " -").split()[:6]
            begin, end = (int(it, 16) for it in span.split("-"))
            if rights == "rw-p" and name in ("-", "[heap]"):
                with suppress(OSError):
                    for match in re.finditer(re.escape(text), os.pread(memory.fileno(), end - begin, begin)):
                        found += os.pwrite(memory.fileno(), wrong, begin + match.start()) > 0
    assert found, f"{node} does not have {text}"


def run(*groups):
    """Runs the groups one after the other, and the cases of a list at once. TANDEM_CASE chooses by a part of the name."""
    failed = []

    async def one(case):
        begun = time.monotonic()
        try:
            await (case() if asyncio.iscoroutinefunction(case) else asyncio.to_thread(case))
        except Exception:
            failed.append(case.__name__)
            traceback.print_exc()
        print(f"  {case.__name__} ... {'FAILED' if case.__name__ in failed else 'ok'} ({time.monotonic() - begun:.1f} s)")

    async def everything():
        for group in groups:
            cases = group if isinstance(group, list) else [group]
            await asyncio.gather(*(one(case) for case in cases if os.environ.get("TANDEM_CASE", "") in case.__name__))

    whole()
    asyncio.run(everything())
    sys.exit(f"failed: {', '.join(failed)}" if failed else 0)


def cases(names, beginning=""):
    """The functions of a script that begin so, in their order."""
    return [it for name, it in names.items() if name.startswith(beginning) and getattr(it, "__module__", "") == names["__name__"]]
