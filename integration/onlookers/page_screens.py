"""The everyday tasks and every screen at desktop and phone width, with screenshots. Then the keyboard, a VPN user and planned failovers."""

import re
import secrets
import subprocess
from pathlib import Path

import lab
from browser import (
    SERVER,
    candidate,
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
from page_tasks import LAN, LAN_IP, LISTED_IP, MARKUP, TASKS, task
from playwright.sync_api import expect
from setup_site import cleanup, run, run_steps, shoot


def reorder_by_keyboard(page):
    def tab_to(control):
        expect(control).to_be_visible()
        lab.until("the focus", lambda: page.keyboard.press("Tab") or control.evaluate("it => it === document.activeElement"))

    page.keyboard.type("gu")
    tab_to(page.get_by_role("button", name="Add rule…"))
    page.keyboard.press("Enter")
    for label, text in {"From address": LAN_IP, "To address": LISTED_IP, "Description": "exception"}.items():
        tab_to(page.get_by_label(label, exact=True))
        page.keyboard.type(text)
    tab_to(page.get_by_role("button", name="Save to candidate"))
    page.keyboard.press("Enter")
    expect(page.get_by_role("button", name="Add rule…")).to_be_focused()
    rules, up = page.locator("tr[draggable]"), row(page, "Rules", "exception").get_by_role("button", name="Move up")
    tab_to(up)
    for place in [2, 1]:
        page.keyboard.press("Enter")
        expect(rules.nth(place)).to_contain_text("exception")
        expect(up).to_be_focused()
    shoot(page, "rules-uncommitted")
    tab_to(page.get_by_role("button", name="Check and commit…"))
    page.keyboard.press("Enter")
    expect(page.get_by_label("Reason")).to_be_focused()
    page.keyboard.type(MARKUP + "\n")
    expect_no_candidate(page)
    lab.until("the exception", lambda: source_seen(LAN, LISTED_IP))
    expect(rules.nth(1).locator("[data-name=Hits]")).to_have_text(re.compile("^[1-9]"))
    rules.nth(1).drag_to(rules.nth(3))
    expect(rules.nth(3)).to_contain_text("exception")
    expect(section(candidate(page), "Access lost")).to_contain_text(LISTED_IP)
    discard(page)


def bad_input_stays_in_the_form(page):
    visit(page, "Network")
    press(page, "Add network…")
    for values, error in [({"Name": "lab", "VLAN": "30", "Router address": "198.19.400.1"}, "type an IPv4 address"), ({"Router address": "198.19.40.1"}, "vlan")]:
        fill(page, values)
        press(page, "Review and commit…")
        expect(page.get_by_role("dialog").get_by_role("alert")).to_contain_text(error, ignore_case=True)
    shoot(page, "form-error")
    close(page, "Cancel")
    expect_no_candidate(page)


@task
def add_a_vpn_user(page):
    press(page, "Add VPN user…")
    fill(page, {"Name": "anna", "Subnet": "198.19.50.0/24"})
    shoot(page, "form-vpn")
    press(page, "Review and commit…")
    press(page, "Commit")
    expect(page.get_by_role("img", name="QR code")).to_be_visible()
    page.reload()
    page.get_by_role("img", name="QR code").screenshot(path="code.png")
    shoot(page, "form-vpn-code")
    with page.expect_download() as download:
        press(page, "Download")
    text = Path(download.value.path()).read_text()
    assert run(LAN, "zbarimg --quiet --raw --nodbus code.png").strip() == text.strip()
    settings = dict(re.findall(r"(\w+) = (.*)", text))
    press(page, "Close")
    assert settings["PrivateKey"] not in page.evaluate("JSON.stringify(sessionStorage)")
    device = f"wg{secrets.token_hex(4)}"
    cleanup.callback(subprocess.Popen([*SERVER, "wireguard-go", "--foreground", device], stderr=subprocess.DEVNULL).terminate)
    lab.until("the client", lambda: run(SERVER, f"wg setconf {device} /dev/stdin", re.sub(r"(?m)^(Address|DNS|MTU) .*", "", text)) == "")
    for command in [f"address add {settings['Address']} dev", "link set up dev", f"route add {LAN_IP} dev"]:
        run(SERVER, f"ip {command} {device}")
    lab.until("the LAN", lambda: source_seen(SERVER, LAN_IP) == settings["Address"].split("/")[0])
    expect(section(page, "Tunnels")).to_contain_text("1 of 1")
    expect(section(page, "Busiest hosts")).to_contain_text("anna")


def every_screen(page):
    contents = {"Rules": MARKUP, "DHCP": MARKUP, "History": MARKUP, "Overview": "wan round trip"}
    for name in page.locator("#sections a").all_inner_texts():
        visit(page, name)
        for screen in page.locator("#screens a").all_inner_texts() or [name]:
            visit(page, screen)
            expect(page.locator("main")).not_to_contain_text(re.compile("Loading…|Retry|undefined|NaN"))
            expect(page.locator("main")).to_contain_text(contents.get(screen, ""))
            shoot(page, screen.lower().replace(" ", "-"))
    visit(page, "Firewall", "Reach")
    expect(page.get_by_role("button", name="guest to lan: none")).to_be_visible()
    press(page, "lan to guest: some")
    expect(page.get_by_role("dialog")).to_contain_text("631")
    shoot(page, "form-reach")
    close(page, "Close")
    visit(page, "Monitor", "Troubleshoot")
    press(page, "Check")
    expect(section(page, "Find common faults")).to_contain_text("No fault found.")
    visit(page, "Network", "Status")
    expect(page.locator("td[data-name=VLAN]", has_text="30")).to_have_count(2)


def switch_over(page):
    standby = lab.other(lab.order("ready a"))
    expect(page.locator("#summary")).to_contain_text(" protected")
    visit(page, "System", "Failovers")
    press(page, "Switch over…")
    press(page, "Switch over")
    expect(page.get_by_role("dialog")).to_contain_text(f"Node {standby} is active")
    close(page, "Close")
    expect(page.locator("#link")).to_contain_text(f"from node {standby}")


def drill(page):
    lab.order("ready a")
    expect(page.locator("#summary")).to_contain_text(" protected")
    press(page, "Drill…")
    press(page, "Begin")
    expect(page.get_by_role("dialog")).to_contain_text("Drill complete")
    close(page, "Close")


run_steps(*TASKS, reorder_by_keyboard, bad_input_stays_in_the_form, add_a_vpn_user, every_screen, switch_over, drill, widths=["phone", "desktop"])
