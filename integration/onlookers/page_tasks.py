"""Ten everyday tasks on the pair that `tandem setup` writes. Each starts at the overview, and is checked with traffic."""

import functools
import re
import subprocess
import time
from pathlib import Path

import lab
from browser import (
    GUEST,
    LISTEN,
    SERVER,
    SERVER_IP,
    WAN_IP,
    close,
    discard,
    expect_no_candidate,
    fill,
    press,
    row,
    section,
    source_seen,
    visit,
)
from playwright.sync_api import expect
from setup_site import run, run_steps, shoot, start, tandem

MAX_CLICKS = 6
COUNT_CLICKS = "() => { document.onpointerdown = () => void sessionStorage.clicks++; }"
LAN, LAN_IP = [], "192.0.2.100"
RESERVED_IP, LISTED_IP, NEW_WAN_IP = "198.19.30.20", "203.0.113.66", "203.0.113.7"
SECOND_IP, ROUTED_IP = "198.19.30.21", "198.19.40.5"
MARKUP = '<img/src=x><b>"tv"</b>'
LEASE_HOOK = """#!/bin/sh
[ "$1" = bound ] || exit 0
ip -4 address flush dev lan0 && ip address add "$ip/$mask" dev lan0 && ip route replace default via "$router" && echo "$ip"
"""
SINK = 'import socket\nsink = socket.socket(type=socket.SOCK_DGRAM)\nsink.bind(("", 9))\nwhile True: sink.sendto(bytes(1200), sink.recvfrom(2000)[1])'
# Each of FLOWS sockets sends PACKETS requests, five times a second for ten minutes.
LOAD = """
import socket, sys, time
address, flows, packets = sys.argv[1], *map(int, sys.argv[2:])
ends = [socket.socket(type=socket.SOCK_DGRAM) for _ in range(flows)]
for _ in range(3000):
    for end in ends * packets:
        end.sendto(bytes(200), (address, 9))
    time.sleep(0.2)
"""


def task(work):
    """Counts the clicks that the browser sees. Filling a field is not a click."""

    @functools.wraps(work)
    def counted(page):
        visit(page, "Overview")
        page.evaluate("sessionStorage.clicks = 0")
        page.evaluate(COUNT_CLICKS)
        work(page)
        clicks = int(page.evaluate("sessionStorage.clicks"))
        print(f"  {work.__name__}: {clicks} clicks")
        assert 0 < clicks <= MAX_CLICKS

    return counted


def submit(page, name, values, gained=None, lost=None):
    fill(page, values)
    shoot(page, f"form-{name}")
    press(page, "Review and commit…")
    expect(page.get_by_role("dialog", name="Commit on revision")).to_be_visible()
    for title, text in {"Access gained": gained, "Access lost": lost}.items():
        if text:
            expect(section(page.get_by_role("dialog"), title)).to_contain_text(text)
    shoot(page, f"commit-{name}")
    close(page, "Commit")
    expect_no_candidate(page)


def commit(page):
    press(page, "Check and commit…")
    close(page, "Commit")
    expect_no_candidate(page)


def lease():
    return run(GUEST, f"busybox udhcpc -i lan0 -f -q -n -t 3 -T 2 -s ./lease-hook -x hostname:{MARKUP}").strip()


def serving_node(page):
    expect(page.locator("#link")).to_contain_text("from node")
    return re.search(r"from node (\w)", page.locator("#link").inner_text())[1]


def hosts(_page):
    Path("lease-hook").write_text(LEASE_HOOK)
    Path("lease-hook").chmod(0o755)
    run(SERVER, f"ip address add {LISTED_IP}/24 dev wan0")
    for host in [LAN, GUEST, SERVER]:
        start(host, LISTEN)
    start(GUEST, LISTEN.replace("8080", "631"))
    start(SERVER, SINK)
    start(LAN, LOAD, SERVER_IP, 1, 15)


@task
def add_a_vlan(page):
    press(page, "Add network…")
    submit(page, "network", {"Name": "guest", "VLAN": "30", "Router address": "198.19.30.1/24"}, gained="guest")
    address = lab.until("a lease", lease)
    lab.until("the Internet", lambda: source_seen(GUEST, SERVER_IP) == WAN_IP)
    assert not source_seen(GUEST, LAN_IP) and not source_seen(LAN, address)


@task
def reserve_a_lease(page):
    visit(page, "Clients")
    expect(row(page, "Clients", "VLAN 30")).to_contain_text("unnamed")
    press(row(page, "Clients", "VLAN 30"), "Reserve…")
    submit(page, "reserve", {"Reserved address": RESERVED_IP, "Name": "printer", "Description": MARKUP})
    lab.until("the reserved address", lambda: lease() == RESERVED_IP)


@task
def find_the_bandwidth_user(page):
    """The guest has two thirds of the traffic, in flows that are each much smaller than the LAN host's one."""
    start(GUEST, LOAD, SERVER_IP, 30, 1)
    expect(section(page, "Busiest hosts").locator("tbody tr").first).to_contain_text("printer")
    visit(page, "Clients")
    expect(section(page, "Clients").locator("tbody tr").first).to_contain_text(re.compile(rf"{RESERVED_IP}.*↓ 1(\.\d)?\sMbit/s"))


@task
def forward_a_port(page):
    assert not source_seen(SERVER, WAN_IP, 80)
    press(page, "Add port forward…")
    submit(page, "forward", {"Name": "web", "Public port": "80", "Server address": RESERVED_IP, "Server port": "8080"}, gained="anyone on wan")
    lab.until("the port forward", lambda: source_seen(SERVER, WAN_IP, 80) == SERVER_IP)


def sessions_show_the_forward(page):
    start(SERVER, f"import socket, time; held = socket.create_connection(('{WAN_IP}', 80)); time.sleep(60)")
    visit(page, "Clients", "Sessions")
    page.get_by_label("Service").fill("web")
    press(page, "Search")
    expect(page.locator("td[data-name=NAT]").first).to_have_text(f"to {RESERVED_IP}:8080")


@task
def allow_one_host_to_one_port(page):
    assert not source_seen(LAN, RESERVED_IP, 631)
    press(page, "Add rule…")
    submit(page, "rule", {"From address": LAN_IP, "To address": RESERVED_IP, "Protocol": "tcp", "Port": "631", "Description": MARKUP}, gained=f"TCP 631 to {RESERVED_IP}")
    lab.until("the rule", lambda: source_seen(LAN, RESERVED_IP, 631) == LAN_IP)
    assert not source_seen(LAN, RESERVED_IP)


@task
def block_a_host(page):
    run(GUEST, f"ip address add {SECOND_IP}/24 dev lan0")
    run(GUEST, f"ip route add {LISTED_IP} via 198.19.30.1 src {SECOND_IP}")
    lab.until("the second address", lambda: source_seen(GUEST, LISTED_IP))
    visit(page, "Clients")
    expect(row(page, "Clients", RESERVED_IP).get_by_title(SECOND_IP)).to_be_visible()
    press(row(page, "Clients", RESERVED_IP), "Block…")
    submit(page, "block", {}, lost="host printer")
    lab.until("the block", lambda: not source_seen(GUEST, SERVER_IP) and not source_seen(GUEST, LISTED_IP))
    run(GUEST, f"ip address delete {SECOND_IP}/24 dev lan0")
    lab.until("other hosts", lambda: source_seen(LAN, SERVER_IP))


def trace_and_unblock(page):
    host = row(page, "Clients", RESERVED_IP)
    expect(host).to_contain_text("blocked")
    press(host, "Trace…")
    page.keyboard.type(SERVER_IP + "\n")
    expect(page.get_by_role("dialog")).to_contain_text("drop (firewall-rejected)")
    shoot(page, "form-trace")
    close(page, "Close")
    press(host, "Unblock…")
    submit(page, "unblock", {}, gained="host printer")
    lab.until("the Internet", lambda: source_seen(GUEST, SERVER_IP))


def block_a_client_behind_a_router(page):
    route = f"config authority router pair routing default-instance static-route 198.19.40.0/24 1 next-hop {RESERVED_IP}\n"
    Path("routed.conf").write_text(tandem("show config")["text"] + route)
    tandem("configure commit routed.conf")
    run(GUEST, f"ip address add {ROUTED_IP}/32 dev lan0")
    run(GUEST, f"ip route add {LISTED_IP} via 198.19.30.1 src {ROUTED_IP}")
    visit(page, "Overview")
    press(page, "Add port forward…")
    submit(page, "forward-routed", {"Name": "routed", "Public port": "81", "Server address": ROUTED_IP, "Server port": "8080"})

    def passing():
        return [bool(source_seen(GUEST, LISTED_IP)), bool(source_seen(SERVER, WAN_IP, 81))]

    lab.until("both directions", lambda: all(passing()))
    visit(page, "Clients")
    press(row(page, "Clients", ROUTED_IP), "Block…")
    submit(page, "block-routed", {})
    assert passing() == [False, False]
    assert source_seen(GUEST, SERVER_IP)
    press(row(page, "Clients", ROUTED_IP), "Unblock…")
    submit(page, "unblock-routed", {})
    lab.until("both directions again", lambda: all(passing()))
    assert "Block" not in tandem("show config")["text"]
    run(GUEST, f"ip address delete {ROUTED_IP}/32 dev lan0")


@task
def block_a_list(page):
    lab.until("the listed host", lambda: source_seen(LAN, LISTED_IP))
    visit(page, "Firewall")
    press(page, "Block a list…")
    addresses = ["# a comment", *(f"198.18.{100 + it // 100}.{it % 100 * 2}" for it in range(1499)), f"{LISTED_IP} ; the last"]
    # Typing each line would take Chromium many seconds.
    page.get_by_label("Addresses", exact=True).evaluate("(it, text) => void (it.value = text)", "\n".join(addresses))
    submit(page, "list", {"Name": "unwanted"}, lost="lan")
    lab.until("the block", lambda: not source_seen(LAN, LISTED_IP))
    lab.until("other hosts", lambda: source_seen(LAN, SERVER_IP))
    forward = [*SERVER, "curl", "--silent", "--noproxy", "*", "--http0.9", "--max-time", "2", WAN_IP, "--interface"]
    seen = [subprocess.run([*forward, it], capture_output=True, text=True, check=False).stdout for it in [SERVER_IP, LISTED_IP]]
    assert seen == [SERVER_IP, ""], seen


@task
def change_the_wan_address(page):
    visit(page, "Network")
    press(row(page, "Uplinks", "wan"), "Edit…")
    submit(page, "uplink", {"Address": f"{NEW_WAN_IP}/24"})
    lab.until("the new address", lambda: source_seen(LAN, SERVER_IP) == NEW_WAN_IP)
    lab.until("the port forward", lambda: source_seen(SERVER, NEW_WAN_IP, 80))


@task
def roll_back(page):
    visit(page, "System")
    expect(page.locator("tbody tr").first).to_contain_text("Edit uplink wan")
    press(page, "Roll back to…")
    close(page, "Commit")
    lab.until("the old address", lambda: source_seen(LAN, SERVER_IP) == WAN_IP)


def host_names_stay_text(page):
    """The DHCP server discards a name with markup, so this step puts one into the API's replies."""
    page.evaluate("""(name) => {
      const { json } = Response.prototype;
      Response.prototype.json = async function () {
        const reply = await json.call(this);
        for (const it of [...(reply.clients ?? []), ...(reply.leases ?? [])]) it.name = it.host_name = name;
        return reply;
      };
    }""", MARKUP)
    for links in [["Overview"], ["Monitor", "Troubleshoot"], ["Clients"]]:
        visit(page, *links)
        expect(page.locator("main")).to_contain_text(MARKUP)
    press(page, "Trace…")
    expect(page.get_by_role("dialog").get_by_role("heading").first).to_contain_text(MARKUP)
    close(page, "Close")
    press(row(page, "Clients", RESERVED_IP), "Block…")
    close(page)
    expect(section(page, "Clients")).to_contain_text("blocked in the candidate")
    page.reload()
    visit(page, "Firewall")
    expect(row(page, "Rules", "Block printer")).to_be_visible()
    discard(page)


@task
def add_a_dns_name_while_the_active_node_dies(page):
    """One name is in the candidate, and another in an open form that is submitted before the page has noticed."""
    active = lab.order("ready a")
    assert serving_node(page) == active
    press(page, "Add DNS name…")
    fill(page, {"Name": "nas.office.example", "Address": RESERVED_IP})
    shoot(page, "form-dns")
    close(page)
    press(page, "Add DNS name…")
    fill(page, {"Name": "files.office.example", "Alias of": "nas.office.example"})
    lab.order(f"power-off {active}")
    begun = time.monotonic()
    close(page)
    saved = time.monotonic() - begun
    expect(page.locator("#link")).to_contain_text(f"from node {lab.other(active)}")
    print(f"  the form was saved {saved:.1f} s after the failure, and the data was live after {time.monotonic() - begun:.1f} s")
    page.reload()
    expect(section(page, "Candidate")).to_be_visible()
    page.evaluate(COUNT_CLICKS)
    shoot(page, "after-failover")
    # A pair without a witness needs both nodes for a commit.
    for order in ["plug-in", "start", "ready"]:
        lab.order(f"{order} {active}")
    commit(page)
    lab.until("the name", lambda: RESERVED_IP in run(LAN, "dig +short +time=1 +tries=1 @192.0.2.1 files.office.example"))


def dead_gateway_has_no_latency(page):
    visit(page, "Overview")
    latest = page.locator(".chart", has_text="Uplink latency").locator(".u-value").last
    expect(latest).to_have_text(re.compile(r"\d"), timeout=60_000)
    run(SERVER, "ip link set wan0 arp off")
    expect(latest).to_have_text("–", timeout=60_000)
    run(SERVER, "ip link set wan0 arp on")
    expect(latest).to_have_text(re.compile(r"\d"), timeout=60_000)


TASKS = [
    hosts,
    add_a_vlan,
    reserve_a_lease,
    find_the_bandwidth_user,
    forward_a_port,
    sessions_show_the_forward,
    allow_one_host_to_one_port,
    block_a_host,
    trace_and_unblock,
    block_a_client_behind_a_router,
    block_a_list,
    change_the_wan_address,
    roll_back,
    host_names_stay_text,
    add_a_dns_name_while_the_active_node_dies,
]

if __name__ == "__main__":
    run_steps(dead_gateway_has_no_latency, *TASKS)
