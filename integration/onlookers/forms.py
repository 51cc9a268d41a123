"""The page's forms, editor and troubleshooting tools in headless Chromium, checked with real traffic."""

import os
import re
import shutil
import subprocess
import sys
import tarfile
from pathlib import Path

import lab
from playwright.sync_api import expect, sync_playwright

SHOTS = Path(os.environ["TANDEM_SCREENSHOTS"])
FLAGS = ["--disable-gpu", "--disable-quic", "--disable-background-networking", "--disable-component-update"]
GUEST = ["nsenter", "--net=" + os.environ["TANDEM_VLAN_HOST"].replace("self", str(os.getppid()))]
SERVER = lab.inside("server a")
GUEST_IP, SERVER_IP, WAN_IP = "198.19.30.100", "203.0.113.10", "203.0.113.1"
LISTEN = """
import socket
listener = socket.create_server(("", 8080))
while True:
    connection, (source, _) = listener.accept()
    connection.send(source.encode())
    connection.close()
"""
CONNECT = "import socket, sys; print(socket.create_connection(sys.argv[1:], 1).recv(99).decode())"
MARKUP = '<b>"guests"</b> \\ # Zürich'
expect.set_options(timeout=30_000)


def source_seen(host, address, port=8080):
    """The address from which the listener saw a connection; empty if it failed."""
    return subprocess.run([*host, sys.executable, "-c", CONNECT, address, str(port)], capture_output=True, text=True, check=False).stdout.strip()


def shoot(page, name):
    page.screenshot(path=SHOTS / f"forms-{name}.png", full_page=page.get_by_role("dialog").count() == 0)


def visit(page, *links):
    for name in links:
        link = page.get_by_role("link", name=name, exact=True)
        link.click()
        expect(link).to_have_attribute("aria-current", "page")


def press(scope, name):
    scope.get_by_role("button", name=name, exact=True).first.click()


def section(page, name):
    return page.get_by_role("region", name=name, exact=True)


def row(page, table, text):
    return section(page, table).get_by_role("row").filter(has_text=text)


def fill(page, values):
    for label, value in values.items():
        control = page.get_by_role("dialog").get_by_label(label, exact=True).first
        if control.evaluate("it => it.tagName") == "SELECT":
            control.select_option(label=value)
        else:
            control.fill(value)


def close(page, button="Save to candidate"):
    press(page.get_by_role("dialog"), button)
    expect(page.get_by_role("dialog")).to_have_count(0)


def add(page, noun, values):
    press(page, f"Add {noun}…")
    fill(page, values)
    shoot(page, f"add-{noun.replace(' ', '-')}")
    close(page)


def commit(page):
    press(page, "Check and commit…")
    close(page, "Commit")
    expect(section(page, "Candidate")).to_contain_text(re.compile(r"(?<!\d)0 uncommitted"))
    revision = lab.get("a", "/config")["revision"]
    lab.until("both nodes", lambda: all(lab.get(it, "/ha")["config_revision"] == revision for it in "ab"))


def discard(page):
    press(page, "Discard…")
    close(page, "Discard")
    expect(section(page, "Candidate")).to_contain_text(re.compile(r"(?<!\d)0 uncommitted"))


def trace(page, configuration, verdict):
    card = section(page, "Trace a flow")
    for label, value in {"Source": GUEST_IP, "Destination": SERVER_IP, "Port": "8080"}.items():
        card.get_by_label(label).fill(value)
    card.get_by_label("Configuration").select_option(configuration)
    press(card, "Trace")
    expect(card.locator("strong")).to_have_text(verdict)


def vlan(page):
    visit(page, "Settings", "Rules")
    add(page, "tenant", {"name": "guest", "description": MARKUP})
    expect(row(page, "Tenants", MARKUP)).to_be_visible()
    visit(page, "Interfaces")
    press(page, "Add VLAN…")
    fill(page, {"device": "lan", "name": "lan", "vlan": "5000", "tenant": "guest", "ip-address": "198.19.30.1", "prefix-length (bits)": "24"})
    for error, correction in [("already exists", {"name": "guest"}), ("vlan: it is outside", {"vlan": "30"})]:
        press(page, "Save to candidate")
        expect(page.get_by_role("dialog").get_by_role("alert")).to_contain_text(error)
        fill(page, correction)
    shoot(page, "add-vlan")
    close(page)
    expect(section(page, "Candidate")).to_contain_text("node b device-interface lan network-interface guest vlan 30")
    shoot(page, "interfaces")
    commit(page)

    def is_denied():
        assert not source_seen(GUEST, SERVER_IP)
        return any(it["reason"] == "access-denied" and it["count"] for node in "ab" for it in lab.get(node, "/system/drops")["drops"])

    lab.until("a denial", is_denied)


def rule(page):
    visit(page, "Rules")
    add(page, "rule", {"service": "internet", "source": "guest", "permission": "allow"})
    shoot(page, "rules")
    commit(page)
    lab.until("a connection from the VLAN", lambda: source_seen(GUEST, SERVER_IP) == WAN_IP)


def port_forward(page):
    assert not source_seen(SERVER, WAN_IP, 80)
    visit(page, "NAT")
    add(page, "port forward", {"Name": "web", "Public port": "80", "Server address": GUEST_IP, "Server port": "8080"})
    shoot(page, "nat")
    commit(page)
    lab.until("the port forward", lambda: source_seen(SERVER, WAN_IP, 80) == SERVER_IP)
    press(row(page, "Port forwards", "web"), "Edit service…")
    fill(page, {"start-port": "81"})
    shoot(page, "edit-service")
    close(page)
    commit(page)
    lab.until("the new port", lambda: source_seen(SERVER, WAN_IP, 81) == SERVER_IP)
    assert not source_seen(SERVER, WAN_IP, 80)
    press(row(page, "Port forwards", "web"), "Delete")
    expect(section(page, "Candidate")).to_contain_text("delete config authority service web")
    commit(page)
    assert not source_seen(SERVER, WAN_IP, 81)


def dhcp(page):
    visit(page, "DHCP")
    add(page, "server", {"subnet": "guest 198.19.30.1/24", "start-address": "198.19.30.110", "end-address": "198.19.30.199"})
    add(page, "reservation", {"address": "198.19.30.20", "link-layer-address": "02:00:00:00:00:20"})
    shoot(page, "dhcp")
    commit(page)
    lab.until("the DHCP server", lambda: all(lab.get(it, "/dhcp")["interfaces"] for it in "ab"))


def warnings(page):
    visit(page, "Services")
    add(page, "service", {"name": "partner", "address": "198.51.100.0/25, 198.51.100.128/26"})
    visit(page, "Rules")
    add(page, "rule", {"service": "partner", "source": "lan"})
    visit(page, "Services")
    expect(section(page, "Candidate")).not_to_contain_text("no service-route")
    press(row(page, "Service routes", "partner"), "Delete")
    expect(section(page, "Candidate")).to_contain_text("no service-route")
    shoot(page, "services")
    press(page, "Check and commit…")
    expect(page.get_by_role("dialog")).to_contain_text("no service-route")
    shoot(page, "warning")
    close(page, "Cancel")
    discard(page)


def editor(page):
    visit(page, "Configuration")
    area = page.get_by_label("Configuration")
    original = area.input_value()
    misspelt = "prefix-lenght".join(original.rsplit("prefix-length", 1))
    area.fill(misspelt)
    visit(page, "Network")
    page.reload()
    visit(page, "Configuration")
    expect(area).to_have_value(misspelt)
    press(page, "Check and commit…")
    expect(area).to_be_focused()
    assert area.evaluate("it => it.value.slice(it.selectionStart)").startswith("prefix-lenght")
    shoot(page, "editor")
    area.fill(original + "config authority tenant lan description mine\n")
    lab.edit("authority tenant lan description theirs", "authority tenant other")
    press(page, "Check and commit…")
    expect(page.get_by_role("dialog")).to_contain_text("theirs")
    close(page, "Merge")
    expect(area).to_have_value(re.compile("tenant +other"))
    commit(page)
    assert re.search("description +mine.*tenant +other", lab.get("b", "/config")["text"], re.DOTALL)


def mirrored_node(page):
    """Forms write only per-node settings to a node that mirrors the other."""
    node = "authority router pair node b"
    lab.edit(f"{node} mirror a", f"delete {node} device-interface lan network-interface guest")
    visit(page, "Settings", "Interfaces")
    press(row(page, "Devices", "lan0"), "Edit…")
    close(page)
    press(row(page, "Network interfaces", "guest"), "Edit…")
    fill(page, {"vlan": "31", "utility-ip-address on node a": "198.19.30.2", "utility-ip-address on node b": "198.19.30.3"})
    close(page)
    expect(section(page, "Candidate")).to_contain_text("3 uncommitted")
    expect(section(page, "Candidate")).not_to_contain_text("error")
    expect(row(page, "Candidate", "node b")).to_contain_text("utility-ip-address 198.19.30.3")
    discard(page)


def troubleshooting(page):
    visit(page, "Rules")
    press(row(page, "Rules", "guest"), "Edit…")
    fill(page, {"permission": "deny"})
    close(page)
    visit(page, "Troubleshoot")
    expect(page.get_by_role("row").filter(has_text=GUEST_IP).filter(has_text="access-denied").first).to_be_visible()
    trace(page, "running", "forward")
    trace(page, "candidate", "drop (access-denied)")
    capture, ping = section(page, "Capture packets"), section(page, "Ping")
    capture.get_by_label("Filter").fill("tcp port 8080")
    capture.get_by_label("Seconds").fill("300")
    press(capture, "Capture")
    expect(capture).to_contain_text("Capturing")
    lab.until("a connection", lambda: source_seen(GUEST, SERVER_IP))
    ping.get_by_label("Destination").fill(SERVER_IP)
    press(ping, "Send")
    expect(ping).to_contain_text(f"reply from {SERVER_IP}")
    with page.expect_download() as download:
        press(capture, "Stop")
    assert GUEST_IP in subprocess.check_output(["tshark", "-nr", download.value.path()], text=True)
    with page.expect_download() as download:
        press(page, "Download support bundle")
    assert tarfile.is_tarfile(download.value.path())
    shoot(page, "troubleshoot")
    visit(page, "Sessions")
    expect(page.get_by_role("button", name="Delete…").first).to_be_visible()
    with page.expect_response("**/sessions/delete") as response:
        press(page, "Delete…")
        close(page, "Delete")
    assert response.value.json()["deleted"] == 1


def node_failure(page):
    """The other node commits the deny rule that is still in the candidate."""
    lab.whole()
    serving = re.search(r"from node (\w)", page.locator("#link").inner_text())[1]
    survivor = lab.other(serving)
    lab.order(f"power-off {serving}")
    expect(page.locator("#link")).to_contain_text(f"from node {survivor}")
    lab.until("a quorum", lambda: lab.get(survivor, "/ha")["leaders"]["control"] == survivor)
    lab.until("the takeover", lambda: source_seen(GUEST, SERVER_IP))
    visit(page, "Settings")
    press(page, "Check and commit…")
    close(page, "Commit")
    lab.until("the rule", lambda: not source_seen(GUEST, SERVER_IP))


def traffic_follows_the_forms():
    for command in [f"ip address add {GUEST_IP}/24 dev lan0", "ip route add default via 198.19.30.1"]:
        subprocess.run([*GUEST, *command.split()], check=True)
    listeners, errors = [subprocess.Popen([*host, sys.executable, "-c", LISTEN]) for host in [GUEST, SERVER]], []
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium"), args=FLAGS)
        page = browser.new_context(ignore_https_errors=True, viewport={"width": 1280, "height": 900}).new_page()
        page.on("pageerror", lambda it: errors.append(it.stack))
        try:
            page.goto(f"https://{lab.ADDRESS['a']}:{lab.PORT}/")
            page.get_by_label("Password").fill(lab.KEY)
            press(page, "Log in")
            for step in [vlan, rule, port_forward, dhcp, warnings, editor, mirrored_node, troubleshooting, node_failure]:
                step(page)
                print(f"  {step.__name__} ... ok")
            assert errors == []
        except Exception:
            print(errors)
            shoot(page, "failure")
            raise
        finally:
            for listener in listeners:
                listener.kill()


lab.run(traffic_follows_the_forms)
