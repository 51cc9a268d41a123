"""The page with several users: live screens, conflicts, roles, a login that expires, and a failover during a commit."""

import re
import shlex
import subprocess
import sys
from pathlib import Path

import forms
import lab
from browser import (
    GUEST,
    SERVER,
    SERVER_IP,
    WAN_IP,
    add,
    candidate,
    close,
    commit,
    discard,
    expect_no_candidate,
    fill,
    log_in,
    open_page,
    press,
    row,
    run_steps,
    section,
    source_seen,
    visit,
)
from playwright.sync_api import expect

ROUTER = "authority router pair"


def two_administrators(page):
    other = open_page(page.context.browser, "b", "admin", "correct horse")
    for tab, address in [(page, "198.51.100.1"), (other, "198.51.100.2")]:
        visit(tab, "Firewall", "Rules")
        add(tab, "rule", {"Action": "drop", "To address": address})
    commit(other)
    expect(section(page, "Candidate")).to_contain_text("is newer than the candidate")
    press(page, "Merge…")
    close(page, "Merge")
    commit(page)
    expect(row(other, "Rules", "198.51.100.")).to_have_count(2)
    visit(page, "System", "History")
    revision = lab.get("a", "/config")["revision"]
    assert lab.Rest("b")("PATCH", "/config", {"rollback": 2, "base": revision}).status == 200
    expect(page.locator("tbody tr").first).to_contain_text(f"rollback to revision {revision - 2}")
    expect(row(other, "Rules", "198.51.100.")).to_have_count(0)
    visit(other, "System", "Retention")
    other.get_by_label("long duration").fill("90d")
    lab.edit("authority tenant unrelated")
    expect(other.locator("#stale")).to_contain_text("stale")
    press(other, "Save…")
    close(other, "Commit")
    other.close()


def typing_during_a_redraw_is_kept(page):
    visit(page, "System", "Retention")
    page.reload()
    expect(page.get_by_label("long duration")).to_have_value("90d")
    held = []
    page.route("**/stats/retention*", lambda it: held.append(it), times=1)
    lab.edit("authority tenant later")
    lab.until("the redraw", lambda: page.wait_for_timeout(50) or held)
    page.get_by_label("long duration").fill("80d")
    held[0].continue_()
    expect(page.locator("#stale")).to_contain_text("stale")
    expect(page.get_by_label("long duration")).to_have_value("80d")


def one_change_is_undone(page):
    visit(page, "Network", "DNS")
    for name in ["one", "two", "three"]:
        add(page, "DNS name", {"Name": f"{name}.example", "Address": "192.0.2.7"})
    press(candidate(page).locator("p", has_text="Add DNS name two"), "Undo")
    expect(row(page, "DNS names", "example")).to_have_text([re.compile("one"), re.compile("three")])
    press(page, "Log out")
    close(page, "Cancel")
    press(page, "Add DNS name…")
    expect(page.get_by_role("dialog")).to_be_visible()
    page.go_back()
    expect(page.get_by_role("dialog")).to_have_count(0)
    discard(page)


def events_are_searched_on_the_node(page):
    rest = lab.Rest("a")
    for index in range(600):
        rest("POST", "/alarms/acknowledge", {"ids": [f"mark-{index}-"]})
    visit(page, "Monitor", "Events")
    expect(section(page, "Events")).to_contain_text(re.compile(r"1 to 50 of \d{3}"))
    page.get_by_label("Filter Events").fill("mark-3-")
    expect(page.locator("tbody tr")).to_have_count(1)


def readers_see_no_refused_control(page):
    refused = []
    for role in ["reader", "viewer"]:
        tab = open_page(page.context.browser, password=f"key-of-{role}")
        tab.on("response", lambda it: it.status == 403 and refused.append(it.url))
        expect(tab.locator("#sections a").first).to_be_visible()
        for name in tab.locator("#sections a").all_inner_texts():
            visit(tab, name)
            for screen in tab.locator("#screens a").all_inner_texts() or [name]:
                visit(tab, screen)
                expect(tab.locator("main")).not_to_contain_text("Loading…")
                expect(tab.get_by_role("button", name=re.compile("Add |Edit|Delete|Remove|Block|Reserve|commit|Save|Drill|Switch|Roll back|Shelve|Ackn|Capture|Send|Move"))).to_have_count(0)
        tab.close()
    assert refused == []


def set_from_a_url(page):
    Path("lists").mkdir()
    Path("lists/unwanted.txt").write_text("203.0.113.66\n")
    subprocess.run([*SERVER, *shlex.split("ip address add 203.0.113.66/24 dev wan0")], check=True)
    server = subprocess.Popen([*SERVER, sys.executable, "-m", "http.server", "-d", "lists", "8000"], stderr=subprocess.DEVNULL)
    try:
        lab.edit(f"{ROUTER} routing default-instance static-route 0.0.0.0/0 1 next-hop {SERVER_IP}")
        assert source_seen(GUEST, "203.0.113.66")
        visit(page, "Firewall", "Sets")
        add(page, "address set", {"Name": "unwanted", "URL": f"http://{SERVER_IP}:8000/unwanted.txt", "Blocked": "on-uplinks"})
        commit(page)
        lab.until("the list", lambda: source_seen(GUEST, SERVER_IP) and not source_seen(GUEST, "203.0.113.66"))
    finally:
        server.kill()


def nat_rule(page):
    visit(page, "NAT")
    add(page, "NAT rule", {"number": "10", "action": "source-nat", "source": "198.19.30.0/24", "egress-interface": "wan", "to-address": "203.0.113.5"})
    commit(page)
    lab.until("the NAT rule", lambda: source_seen(GUEST, SERVER_IP) == "203.0.113.5")
    press(row(page, "NAT rules", "203.0.113.5"), "Delete")
    commit(page)
    lab.until("the uplink's address", lambda: source_seen(GUEST, SERVER_IP) == WAN_IP)


def ipv6_address(page):
    visit(page, "Network", "Interfaces")
    press(row(page, "Network interfaces", "guest"), "Edit…")
    press(page, "Add address")
    added = page.get_by_role("group", name="address", exact=True).last
    added.get_by_label("ip-address", exact=True).fill("2001:db8:30::1")
    added.get_by_label("prefix-length (bits)").fill("64")
    close(page)
    commit(page)
    subprocess.run([*GUEST, *shlex.split("ip address add 2001:db8:30::9/64 dev lan0 nodad")], check=True)
    lab.until("the IPv6 address", lambda: subprocess.run([*GUEST, *shlex.split("ping -c 1 -W 1 2001:db8:30::1")], capture_output=True, check=False).returncode == 0)


def pppoe_uplink_and_its_alarm(page):
    add(page, "uplink", {"Name": "dsl", "Device": "wan0", "VLAN": "7", "Address": "pppoe", "PPPoE user": "site@isp.example", "PPPoE password": "swordfish"})
    commit(page)
    assert "swordfish" not in str(lab.get("a", "/config"))
    visit(page, "Monitor", "Alarms")
    press(page.locator(".card", has_text="dsl").filter(has=page.get_by_role("button", name="Shelve…")), "Shelve…")
    close(page, "Commit")
    press(page, "Delete shelf…")
    close(page, "Commit")
    visit(page, "Network", "Interfaces")
    press(row(page, "Uplinks", "dsl"), "Delete")
    commit(page)


def ipsec_tunnel(page):
    visit(page, "VPN")
    add(page, "IPsec tunnel", {"name": "branch", "remote-address": SERVER_IP, "pre-shared-key": "a long and random secret", "remote-network": "198.19.60.0/24"})
    listening = [*SERVER, sys.executable, "-c", "import socket; it = socket.socket(type=2); it.bind(('', 500)); it.settimeout(60); print(it.recvfrom(9)[1][0])"]
    with subprocess.Popen(listening, stdout=subprocess.PIPE, text=True) as far_end:
        commit(page)
        assert far_end.stdout.read().strip() == WAN_IP
    press(row(page, "Tunnels", "IPsec"), "Delete")
    commit(page)


def login_expires_and_the_candidate_stays(page):
    Path("b/faketime").write_text("+0h\n")
    for order in ["stop b", "start-adrift b"]:
        lab.order(order)
    lab.whole()
    tab = open_page(page.context.browser, "b", "admin", "correct horse")
    add(tab, "DNS name", {"Name": "late.example", "Address": "192.0.2.7"})
    Path("b/faketime").write_text("+9h\n")
    expect(tab.locator("main")).to_contain_text("The session has ended")
    Path("b/faketime").write_text("+0h\n")
    lab.until("the clock", lambda: abs(lab.get("a", "/ha")["unix_ms"] - lab.get("b", "/ha")["unix_ms"]) < 60_000)
    log_in(tab, "admin", "correct horse")
    expect(candidate(tab)).to_contain_text("late.example")
    tab.close()


def failover_during_a_commit(page):
    """The active node commits and loses power before its reply. The page goes on at the other node's own address."""
    page.close()
    active, survivor = (it := lab.whole()), lab.other(it)
    tab, tools = (open_page(page.context.browser, active) for _ in range(2))
    visit(tools, "Monitor", "Troubleshoot")
    revision = lab.get(active, "/config")["revision"]
    press(tab, "Add port forward…")
    fill(tab, {"Name": "web", "Public port": "80", "Server address": "198.19.30.100", "Server port": "8080"})
    press(tab, "Review and commit…")
    expect(tab.get_by_role("dialog", name="Commit on revision")).to_be_visible()
    tab.route("**/api/v1/config", lambda route: (route.fetch(), lab.order(f"power-off {active}"), route.abort()), times=1)
    close(tab, "Commit")
    expect_no_candidate(tab)
    expect(tab.locator("#link")).to_contain_text(f"from node {survivor}")
    expect(tools.locator("h1")).to_have_text(f"Troubleshoot node {survivor} (active)")
    assert lab.get(survivor, "/config")["revision"] == revision + 1
    lab.until("the port forward", lambda: source_seen(SERVER, WAN_IP, 80))


def a_team_can_share_the_page():
    never_stale = [two_administrators, typing_during_a_redraw_is_kept, one_change_is_undone, events_are_searched_on_the_node, readers_see_no_refused_control]
    other_forms = [set_from_a_url, nat_rule, ipv6_address, pppoe_uplink_and_its_alarm, ipsec_tunnel]
    run_steps(forms.vlan, forms.rule, *never_stale, *other_forms, login_expires_and_the_candidate_stays, failover_during_a_commit)


lab.run(a_team_can_share_the_page)
