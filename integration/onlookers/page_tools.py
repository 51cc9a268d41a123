"""The page's other forms, text editor and troubleshooting tools, and a candidate that outlives its node."""

import re
import subprocess
import tarfile

import forms
import lab
from browser import (
    GUEST,
    GUEST_IP,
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
    press,
    row,
    run_steps,
    section,
    shoot,
    source_seen,
    visit,
)
from playwright.sync_api import expect


def trace(page, configuration, verdict):
    card = section(page, "Trace a flow")
    for label, value in {"Source": GUEST_IP, "Destination": SERVER_IP, "Port": "8080"}.items():
        card.get_by_label(label).fill(value)
    card.get_by_label("Configuration").select_option(configuration)
    press(card, "Trace")
    expect(card.locator("strong")).to_have_text(verdict)


def changed_forward(page):
    press(row(page, "Port forwards", "web"), "Edit…")
    fill(page, {"Public port": "81"})
    shoot(page, "edit-service")
    close(page)
    commit(page)
    lab.until("the new port", lambda: source_seen(SERVER, WAN_IP, 81) == SERVER_IP)
    assert not source_seen(SERVER, WAN_IP, 80)
    press(row(page, "Port forwards", "web"), "Delete")
    expect(candidate(page)).to_contain_text("delete config authority router pair port-forward web")
    commit(page)
    assert not source_seen(SERVER, WAN_IP, 81)


def device(page):
    visit(page, "Network", "Interfaces")
    press(page, "Add device…")
    for name in page.get_by_role("dialog").get_by_label("name", exact=True).all():
        name.fill("dmz")
    fill(page, {"interface-name on node a": "dmz0", "interface-name on node b": "dmz1", "vrid": "40"})
    fill(page, {"ip-address": "198.19.40.1", "prefix-length (bits)": "24"})
    shoot(page, "add-device")
    close(page)
    expect(row(page, "Devices", "dmz")).to_contain_text("a, b")
    expect(candidate(page)).to_contain_text("node b device-interface dmz interface-name dmz1")
    press(row(page, "Devices", "dmz"), "Delete")
    expect(row(page, "Candidate", "dmz")).to_have_count(0)
    visit(page, "Firewall", "Services")
    press(row(page, "Services", "0.0.0.0/0"), "Edit…")
    press(page, "Move up")
    close(page)
    expect(row(page, "Services", "0.0.0.0/0")).to_contain_text("allow guest, allow lan")
    discard(page)


def dhcp(page):
    visit(page, "Network", "DHCP")
    add(page, "server", {"subnet": "guest 198.19.30.1/24", "start-address": "198.19.30.110", "end-address": "198.19.30.199"})
    add(page, "static assignment", {"address": "198.19.30.20", "link-layer-address": "02:00:00:00:00:20"})
    shoot(page, "dhcp")
    commit(page)
    lab.until("the DHCP server", lambda: all(lab.get(it, "/dhcp")["interfaces"] for it in "ab"))


def warnings(page):
    visit(page, "Firewall", "Services")
    add(page, "service", {"name": "printer", "address": "192.0.2.9"})
    expect(row(page, "Service routes", "printer")).to_contain_text("routing table")
    add(page, "service", {"name": "partner", "address": "198.51.100.0/25, 198.51.100.128/26"})
    add(page, "access policy", {"service": "partner", "source": "lan"})
    expect(candidate(page)).not_to_contain_text("no service-route")
    press(row(page, "Service routes", "partner"), "Delete")
    expect(candidate(page)).to_contain_text("no service-route")
    shoot(page, "services")
    press(page, "Check and commit…")
    expect(page.get_by_role("dialog")).to_contain_text("no service-route")
    shoot(page, "warning")
    close(page, "Cancel")
    discard(page)


def editor(page):
    visit(page, "System", "Configuration")
    area = page.get_by_label("Configuration")
    original = area.input_value()
    misspelt = "prefix-lenght".join(original.rsplit("prefix-length", 1))
    area.fill(misspelt)
    visit(page, "Network", "Status")
    page.reload()
    visit(page, "System", "Configuration")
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


def lost_reply(page):
    """The page repeats a commit whose reply is lost, and recognises that it has applied."""
    revision = lab.get("a", "/config")["revision"]
    visit(page, "Firewall")
    press(row(page, "Rules", "port mail"), "Edit…")
    fill(page, {"Action": "drop"})
    press(page, "Review and commit…")
    expect(page.get_by_role("dialog", name="Commit on revision")).to_contain_text("1 configuration change")

    def lose(route):
        route.fetch()
        route.abort()

    page.route("**/api/v1/config", lose, times=1)
    close(page, "Commit")
    expect_no_candidate(page)
    expect(row(page, "Rules", "port mail")).to_contain_text("drop")
    assert lab.get("a", "/config")["revision"] == revision + 1


def append_to_text(lines):
    shown = lab.get("a", "/config")
    reply = lab.Rest("a")("PUT", "/config", {"text": shown["text"] + lines, "base": shown["revision"]})
    assert reply.status == 200, reply.text
    lab.until("both nodes", lambda: all(lab.get(it, "/ha")["config_revision"] == reply.json["revision"] for it in "ab"))


def moved_rule(page):
    """A rule keeps its comment when it and its neighbours get other numbers, and its move conflicts with its deletion."""
    rule = "config authority firewall rule"
    append_to_text("".join(f"config authority tenant other\n# note {it}\n{rule} {it} destination 198.51.100.{it}\n{rule} {it} action drop\n" for it in [1, 2, 3]))
    visit(page, "System", "History")
    visit(page, "Firewall")
    press(row(page, "Rules", "198.51.100.3"), "Move up")
    commit(page)
    notes = re.findall(r"# note (\d)\s+rule.*?100\.(\d)", lab.get("a", "/config")["text"], re.DOTALL)
    assert notes == [("1", "1"), ("3", "3"), ("2", "2")], notes
    press(row(page, "Rules", "198.51.100.1"), "Move down")
    expect(candidate(page)).to_be_visible()
    lab.edit("delete authority firewall rule 1")
    press(page, "Check and commit…")
    expect(page.get_by_role("dialog")).to_contain_text("(deleted)")
    close(page, "Keep what is running")
    expect_no_candidate(page)


def timed_commit(page):
    """A timed commit whose reply is lost is reported as committed, and the screen follows the next one."""
    press(row(page, "Rules", "198.51.100.2"), "Delete")
    press(page, "Check and commit…")
    page.get_by_label("Roll back unless confirmed").fill("5")
    page.route("**/api/v1/config", lambda route: (route.fetch(), route.abort()), times=1)
    close(page, "Commit")
    revision = max(lab.get(it, "/config")["revision"] for it in "ab")
    expect(page.locator("main")).to_contain_text(f"Revision {revision} is rolled back at")
    rest = lab.Rest("a")
    assert rest("PATCH", "/config", {"edits": ["authority tenant late"], "base": revision}).status == 409
    assert rest("PATCH", "/config", {"rollback": 1, "base": revision}).status == 200
    assert rest("PATCH", "/config", {"edits": ["authority tenant late"], "base": revision + 1, "confirm_within_ms": 300_000}).status == 200
    assert "nothing was confirmed" in rest("POST", "/config/confirm", {"revision": revision}).text
    expect(page.locator("main")).to_contain_text(f"Revision {revision + 2} is rolled back at")
    press(page, "Confirm")
    lab.until("the confirmation", lambda: lab.get("a", "/config/history")["commits"][0]["trial"] == "confirmed")


def dual_stack_network_and_site_tunnel(page):
    visit(page, "System", "Configuration")
    area = page.get_by_label("Configuration")
    lines = ["wan network-interface isp " + it for it in ["vlan 7", "ipv6-client enabled true"]] + ["lan network-interface guest delegated-subnet isp subnet-id 0"]
    area.fill(area.input_value() + "".join(f"config authority router pair node {node} device-interface {it}\n" for node in "ab" for it in lines))
    visit(page, "Network")
    add(page, "network", {"Name": "lab", "VLAN": "40", "Router address": "198.19.40.0"})
    expect(row(page, "Network interfaces", "lab")).to_contain_text("subnet 1 of isp, 198.19.40.1/24")
    visit(page, "VPN")
    add(page, "IPsec tunnel", {"name": "branch", "remote-address": SERVER_IP, "pre-shared-key": "a long and random secret", "remote-network": "198.19.60.0/24"})
    expect(row(page, "Tunnels", "branch")).to_contain_text("IPsec")
    expect(candidate(page)).not_to_contain_text("error")
    discard(page)


def mirrored_node(page):
    """Forms write only per-node settings to a node that mirrors the other."""
    node = "authority router pair node b"
    lab.edit(f"{node} mirror a", f"delete {node} device-interface lan network-interface guest")
    visit(page, "Network", "Interfaces")
    press(row(page, "Devices", "lan0"), "Edit…")
    close(page)
    press(row(page, "Network interfaces", "guest"), "Edit…")
    fill(page, {"vlan": "31", "utility-ip-address on node a": "198.19.30.2", "utility-ip-address on node b": "198.19.30.3"})
    close(page)
    expect(candidate(page)).to_contain_text("3 uncommitted")
    expect(candidate(page)).not_to_contain_text("error")
    expect(row(page, "Candidate", "node b")).to_contain_text("utility-ip-address 198.19.30.3")
    discard(page)


def troubleshooting(page):
    visit(page, "Firewall", "Services")
    press(row(page, "Access policies", "guest"), "Edit…")
    fill(page, {"permission": "deny"})
    close(page)
    visit(page, "Monitor", "Troubleshoot")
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
    for tool, source, heading in [("ping", "", "of 4 answered"), ("service-ping", GUEST_IP, "allow guest"), ("traceroute", "", "Probes")]:
        ping.locator("[name=tool]").select_option(tool)
        ping.locator("[name=source]").fill(source)
        press(ping, "Send")
        expect(ping).to_contain_text(re.compile(f"{heading}.*reply from {SERVER_IP}"))
    with page.expect_download() as download:
        press(capture, "Stop")
    assert GUEST_IP in subprocess.check_output(["tshark", "-nr", download.value.path()], text=True)
    with page.expect_download() as download:
        press(page, "Download support bundle")
    assert tarfile.is_tarfile(download.value.path())
    shoot(page, "troubleshoot")
    visit(page, "Clients", "Sessions")
    expect(page.get_by_role("button", name="Delete…").first).to_be_visible()
    with page.expect_response("**/sessions/delete") as response:
        press(page, "Delete…")
        close(page, "Delete")
    assert response.value.json()["deleted"] == 1


def appliance(page):
    visit(page, "System", "Appliance")
    press(page, "Download")
    expect(page.get_by_role("dialog")).to_contain_text("age-keygen")
    close(page, "Close")
    add(page, "Backup key", {"key": "age1fjagl2y33wqst80tzud8lpxgqyh4eh0gfyrxn47fvlpzhrq30q4stcgcvc"})
    add(page, "Webhook", {"name": "chat", "url": "http://127.0.0.1:9/swordfish"})
    commit(page)
    expect(row(page, "Notifications", "webhook chat")).to_be_visible()
    expect(page.locator("main")).not_to_contain_text("swordfish")
    press(page, "Test")
    expect(page.get_by_role("dialog")).to_contain_text("cannot connect")
    close(page, "Close")
    with page.expect_download() as download:
        press(page, "Download")
    assert download.value.suggested_filename.endswith(".backup.age")
    assert download.value.path().read_text().startswith("-----BEGIN AGE ENCRYPTED FILE-----")
    shoot(page, "appliance")


def node_failure(page):
    """The other node commits the deny rule that is still in the candidate."""
    lab.whole()
    serving = re.search(r"from node (\w)", page.locator("#link").inner_text())[1]
    survivor = lab.other(serving)
    lab.order(f"power-off {serving}")
    expect(page.locator("#link")).to_contain_text(f"from node {survivor}")
    lab.until("a quorum", lambda: lab.get(survivor, "/ha")["leaders"]["control"] == survivor)
    lab.until("the takeover", lambda: source_seen(GUEST, SERVER_IP))
    visit(page, "Firewall")
    press(page, "Check and commit…")
    close(page, "Commit")
    lab.until("the rule", lambda: not source_seen(GUEST, SERVER_IP))


def each_tool_works():
    editing = [changed_forward, device, dhcp, warnings, editor, lost_reply, moved_rule, timed_commit, dual_stack_network_and_site_tunnel, mirrored_node]
    run_steps(forms.vlan, forms.rule, forms.port_forward, *editing, troubleshooting, appliance, node_failure)


lab.run(each_tool_works)
