"""Adds, edits and deletes each kind of object by shell, REST and the page, with traffic after each step. The argument names the site."""

import os
import re
import secrets
import shlex
import subprocess
import sys
from contextlib import ExitStack
from functools import partial

import lab
from browser import (
    LISTEN,
    SERVER,
    SERVER_IP,
    VLAN_HOSTS,
    WAN_IP,
    close,
    expect_no_candidate,
    fill,
    press,
    section,
    source_seen,
    visit,
)
from setup_site import LAN_NAME, rest, run, run_steps, start, tandem

LAN, LAN_IP, SECOND_LAN_IP = [], "192.0.2.100", "192.0.2.101"
LAB, PROVIDER = VLAN_HOSTS[40], VLAN_HOSTS[50]
# The links to each kind's screen, and the title of its table.
TABLES = {
    "network": ("Network", "Interfaces", "Networks"),
    "uplink": ("Network", "Interfaces", "Uplinks"),
    "port-forward": ("Firewall", "NAT", "Port forwards"),
    "host": ("Network", "DHCP", "Known hosts"),
    "dns-name": ("Network", "DNS", "DNS names"),
    "vpn-user": ("Network", "VPN", "Users and sites"),
}


def by_shell(_page, action, kind, name, fields):
    line = " ".join([action, kind, name, *(f'{field} "{value}"' for field, value in fields.items())])
    done = subprocess.run([os.environ["TANDEM_PROGRAM"], "shell", "--socket", "b/tandem.sock", line, "commit"], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done
    return done.stdout


def by_rest(page, action, kind, name, fields):
    route = ("POST", "/objects/delete") if action == "remove" else ("PUT", "/objects")
    request = {"kind": kind, "name": name, "fields": fields}
    replies = [rest(page, *route, {**request, "dry_run": is_dry}) for is_dry in [True, False, False]]
    assert [it["changed"] for it in replies] == [True, True, False] and not replies[0]["secret"], replies
    return (replies[1]["secret"] or {}).get("text")


def by_page(page, action, kind, name, fields):
    *links, title = TABLES[kind]
    described = rest(page, "GET", f"/objects?kind={kind}")
    labels = {it["name"]: it["label"] for it in described["fields"]}
    visit(page, *links)
    own_row = section(page, title).locator(f'tr[data-key="{name}"], tr[data-key^="{name} "]')
    if action == "remove":
        press(own_row, "Delete")
        press(page, "Check and commit…")
    else:
        press(*((own_row, "Edit…") if action == "edit" else (page, f"Add {described['noun']}…")))
        fill(page, {labels[field]: value for field, value in ({"name": name} if action == "add" else {}).items() | fields.items()})
        press(page, "Review and commit…")
    close(page, "Commit")
    expect_no_candidate(page)
    if (action, kind) != ("add", "vpn-user"):
        return None
    text = page.get_by_role("dialog").locator("pre").text_content()
    press(page, "Close")
    return text


def lease(host):
    done = subprocess.run([*host, *shlex.split("busybox udhcpc -i lan0 -f -q -n -t 2 -T 1 -s /bin/true")], capture_output=True, text=True, check=False)
    return "".join(re.findall(r"lease of (\S+)", done.stderr))


def network(change):
    change("add", "network", "lab", {"vlan": "40", "address": "198.19.40.1/24"})
    lab.until("a lease and the Internet", lambda: lease(LAB).startswith("198.19.40.") and source_seen(LAB, SERVER_IP) == WAN_IP)
    assert not source_seen(LAB, LAN_IP)
    change("edit", "network", "lab", {"internet": "false", "dhcp-range": "198.19.40.20-198.19.40.29"})
    lab.until("the new range, and no Internet", lambda: lease(LAB).startswith("198.19.40.2") and not source_seen(LAB, SERVER_IP))
    change("remove", "network", "lab", {})
    lab.until("no lease", lambda: not lease(LAB))


def uplink(change):
    # An imported site routes by prefix, and the others by service.
    preferred = {} if "imported" in sys.argv else {"priority": "1"}
    change("add", "uplink", "lte", {"device": "lan0", "vlan": "50", "address": "198.51.100.2/29", "gateway": "198.51.100.1", **preferred})
    lab.until("the uplink", lambda: source_seen(LAN, "198.51.100.1") == "198.51.100.2")
    change("edit", "uplink", "lte", {"address": "198.51.100.3/29"})
    lab.until("its new address", lambda: source_seen(LAN, "198.51.100.1") == "198.51.100.3")
    change("remove", "uplink", "lte", {})
    lab.until("the first uplink", lambda: source_seen(LAN, SERVER_IP) == WAN_IP and not source_seen(LAN, "198.51.100.1"))


def port_forward(change):
    change("add", "port-forward", "app", {"public-port": "2280", "server": LAN_IP, "server-port": "8080"})
    lab.until("the forward", lambda: source_seen(SERVER, WAN_IP, 2280) == SERVER_IP)
    change("edit", "port-forward", "app", {"allowed-sources": "198.51.100.0/24"})
    lab.until("the restriction", lambda: not source_seen(SERVER, WAN_IP, 2280))
    change("edit", "port-forward", "app", {"public-port": "2281", "allowed-sources": SERVER_IP})
    lab.until("the new port", lambda: source_seen(SERVER, WAN_IP, 2281))
    change("remove", "port-forward", "app", {})
    lab.until("no forward", lambda: not source_seen(SERVER, WAN_IP, 2281))


def set_opens_only_its_own_forward(page):
    change, before = partial(by_shell, page), configuration()
    server = {"server": LAN_IP, "server-port": "8080"}
    added = [
        ("address-set", "partners", {"addresses": SERVER_IP}),
        ("port-forward", "one", {"public-port": "2282", **server, "allowed-sources": "198.51.100.77"}),
        ("port-forward", "other", {"public-port": "2283", **server, "allowed-sources": "partners"}),
    ]
    for kind, name, fields in added:
        change("add", kind, name, fields)
    run(SERVER, f"ip route add {LAN_IP} via {WAN_IP}")
    lab.until("the forward", lambda: source_seen(SERVER, WAN_IP, 2283) == SERVER_IP)
    assert not source_seen(SERVER, WAN_IP, 2282) and not source_seen(SERVER, LAN_IP)
    run(SERVER, f"ip route del {LAN_IP}")
    for kind, name, _ in reversed(added):
        change("remove", kind, name, {})
    assert configuration() == before


def host(change):
    mac = re.search(r"ether (\S+)", run(LAN, "ip link show lan0"))[1]
    change("add", "host", "desk", {"mac-address": mac, "address": "192.0.2.77"})
    lab.until("the reservation", lambda: lease(LAN) == "192.0.2.77")
    change("edit", "host", "desk", {"blocked": "true", "address": "192.0.2.78"})
    lab.until("the block", lambda: lease(LAN) == "192.0.2.78" and not source_seen(LAN, SERVER_IP))
    change("remove", "host", "desk", {})
    lab.until("the Internet", lambda: source_seen(LAN, SERVER_IP))


def dns_name(change):
    def resolves_to(wanted):
        command = shlex.split("dig +short +time=1 +tries=1 @192.0.2.1 nas.example")
        lab.until("the name", lambda: re.findall(r"(?m)^[\d.]+$", subprocess.run(command, capture_output=True, text=True, check=False).stdout) == wanted)

    for action, addresses in [("add", ["192.0.2.7"]), ("edit", ["192.0.2.8"]), ("remove", [])]:
        change(action, "dns-name", "nas.example", {"address": addresses[0]} if addresses else {})
        resolves_to(addresses)


def vpn_user(change):
    text = change("add", "vpn-user", "anna", {"subnet": "198.19.50.0/24"})
    text, device = re.search(r"(?s)\[Interface.*Keepalive = \d+", text)[0], f"wg{secrets.token_hex(4)}"
    address = re.search(r"Address = (\S+)/32", text)[1]
    with ExitStack() as cleanup:
        client = subprocess.Popen([*SERVER, "wireguard-go", "--foreground", device], stderr=subprocess.DEVNULL)
        cleanup.callback(client.wait)
        cleanup.callback(client.terminate)
        lab.until("the tunnel", lambda: all(it["state"] != "down" for it in tandem("show tunnels")["tunnels"]))
        lab.until("the client", lambda: run(SERVER, f"wg setconf {device} /dev/stdin", re.sub(r"(?m)^(Address|DNS|MTU) .*", "", text)) == "")
        for command in [f"address add {address}/32 dev", "link set up dev", f"route add {LAN_IP}/31 dev"]:
            run(SERVER, f"ip {command} {device}")
        lab.until("the LAN", lambda: source_seen(SERVER, LAN_IP) == address)
        change("edit", "vpn-user", "anna", {"networks": f"{SECOND_LAN_IP}/32"})
        lab.until("only one host", lambda: source_seen(SERVER, SECOND_LAN_IP) and not source_seen(SERVER, LAN_IP))
        change("remove", "vpn-user", "anna", {})
        lab.until("no access", lambda: not source_seen(SERVER, SECOND_LAN_IP))


def hosts(_page):
    for where, address in [(LAB, "198.19.40.9/24"), (PROVIDER, "198.51.100.1/29"), (LAN, f"{SECOND_LAN_IP}/24")]:
        run(where, f"ip address add {address} dev lan0")
    run(LAB, "ip route add default via 198.19.40.1")
    for where in [LAN, SERVER, PROVIDER]:
        start(where, LISTEN)


def assertion_holds_against_an_object(_page):
    """In the office, guests would reach the staff's network through a public forward."""
    shell = [os.environ["TANDEM_PROGRAM"], "shell", "--socket", "b/tandem.sock"]
    done = subprocess.run([*shell, f"add port-forward app public-port 2280 server {LAN_IP}", "commit"], capture_output=True, text=True, check=False)
    assert done.returncode and "guest-isolated" in done.stdout + done.stderr, done
    # The second assertion forbids blocking a host of the staff.
    subprocess.run([*shell, *(f"delete authority firewall assertion {it}" for it in ["guest-isolated", "staff-reaches-web"]), "commit"], check=True)


def configuration():
    lab.until("both nodes", lambda: len({tandem("show config", it)["revision"] for it in "ab"}) == 1)
    return tandem("show config")["text"]


def step(way, kind):
    def work(page):
        before = configuration()
        kind(partial(way, page))
        assert configuration() == before, configuration()

    work.__name__ = f"{kind.__name__} {way.__name__}"
    return work


def invitation_and_tunnel_commands(_page):
    before = configuration()
    assert "PrivateKey" in tandem("tunnel add-user vpn phone --subnet 198.19.50.0/24")["client_config"]
    tandem("tunnel remove-user vpn phone")
    assert configuration() == before
    assert tandem("peer invite branch --prefix 198.19.60.0/24")["token"]
    traced = tandem(f"trace {LAN_IP} 198.19.60.9 --port 80")
    assert (traced["service"], traced["tenant"]) == ("sites", LAN_NAME) and "firewall" not in str(traced["reason"]), traced
    tandem("peer remove branch")


KINDS = [network, uplink, port_forward, host, dns_name, vpn_user]
FIRST = [hosts, assertion_holds_against_an_object] if "office" in sys.argv else [hosts]
run_steps(*FIRST, set_opens_only_its_own_forward, *(step(way, kind) for way in [by_shell, by_rest, by_page] for kind in KINDS), invitation_and_tunnel_commands)
