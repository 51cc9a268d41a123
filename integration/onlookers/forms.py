"""Adds a VLAN, a rule and a port forward with forms alone, and checks each with real traffic. Then adds a PPPoE uplink."""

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
    fill,
    press,
    row,
    run_steps,
    shoot,
    source_seen,
    visit,
)
from playwright.sync_api import expect

MARKUP = '<b>"guests"</b> \\ # Zürich'


def vlan(page):
    visit(page, "Firewall", "Services")
    add(page, "tenant", {"name": "guest", "description": MARKUP})
    expect(row(page, "Tenants", MARKUP)).to_be_visible()
    visit(page, "Network", "Interfaces")
    press(page, "Add custom interface…")
    fill(page, {"device": "lan", "name": "lan", "vlan": "5000", "tenant": "guest", "ip-address": "198.19.30.1", "prefix-length (bits)": "24"})
    for error, correction in [("already exists", {"name": "guest"}), ("vlan: it is outside", {"vlan": "30"})]:
        press(page, "Save to candidate")
        expect(page.get_by_role("dialog").get_by_role("alert")).to_contain_text(error)
        fill(page, correction)
    shoot(page, "add-vlan")
    close(page)
    expect(candidate(page)).to_contain_text("node b device-interface lan network-interface guest vlan 30")
    shoot(page, "interfaces")
    commit(page)

    def is_denied():
        assert not source_seen(GUEST, SERVER_IP)
        return any(it["reason"] == "access-denied" and it["count"] for node in "ab" for it in lab.get(node, "/system/drops")["drops"])

    lab.until("a denial", is_denied)


def rule(page):
    visit(page, "Firewall")
    expect(row(page, "If no rule matches", "tenant lan").first).to_contain_text("allow")
    visit(page, "Services")
    add(page, "access policy", {"service": "internet", "source": "guest", "permission": "allow"})
    expect(candidate(page)).to_contain_text("guest gains")
    visit(page, "Sets")
    add(page, "port set", {"name": "mail", "port": "25, 465"})
    visit(page, "Rules")
    add(page, "rule", {"Port": "mail", "Protocol": "tcp", "Action": "reject"})
    shoot(page, "rules")
    commit(page)
    expect(row(page, "Rules", "port mail")).to_contain_text("reject")
    lab.until("a connection from the VLAN", lambda: source_seen(GUEST, SERVER_IP) == WAN_IP)


def port_forward(page):
    assert not source_seen(SERVER, WAN_IP, 80)
    visit(page, "Firewall", "NAT")
    add(page, "port forward", {"Name": "web", "Public port": "80", "Server address": GUEST_IP, "Server port": "8080"})
    shoot(page, "nat")
    commit(page)
    lab.until("the port forward", lambda: source_seen(SERVER, WAN_IP, 80) == SERVER_IP)


def pppoe_uplink(page):
    visit(page, "Network", "Interfaces")
    press(page, "Add custom interface…")
    dialog = page.get_by_role("dialog")
    fill(page, {"device": "wan", "name": "dsl", "vlan": "7"})
    for button in ["Remove", "Add pppoe", "Add ipv6-client"]:
        press(dialog, button)
    fill(page, {"user-name": "site@isp.example", "password": "swordfish"})
    close(page)
    expect(row(page, "Network interfaces", "dsl")).to_contain_text("PPPoE, IPv6 client")
    expect(candidate(page)).not_to_contain_text("swordfish")
    commit(page)
    assert "swordfish" not in str(lab.get("a", "/config"))
    row(page, "Network interfaces", "dsl").get_by_role("button", name="Edit").click()
    password = dialog.get_by_label("password", exact=True)
    password.press_sequentially("new")
    expect(password).to_have_value("new")
    close(page)
    commit(page)
    visit(page, "Network", "Status")
    expect(page.get_by_role("row").filter(has_text="pppoe")).to_contain_text("down")


def traffic_follows_the_forms():
    run_steps(vlan, rule, port_forward, pppoe_uplink)


if __name__ == "__main__":
    lab.run(traffic_follows_the_forms)
