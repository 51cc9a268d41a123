"""Drives the page's forms in headless Chromium, with TCP listeners on the WAN and in VLAN 30."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import lab
from playwright.sync_api import expect, sync_playwright

SHOTS = Path(os.environ["TANDEM_SCREENSHOTS"])
FLAGS = ["--disable-gpu", "--disable-quic", "--disable-background-networking", "--disable-component-update"]
VLAN_HOSTS = {it: ["nsenter", "--net=" + os.environ[f"TANDEM_VLAN_{it}"].replace("self", str(os.getppid()))] for it in [30, 40, 50]}
GUEST = VLAN_HOSTS[30]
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
expect.set_options(timeout=30_000)


def source_seen(host, address, port=8080):
    """The address from which the listener saw a connection; empty if it failed."""
    return subprocess.run([*host, sys.executable, "-c", CONNECT, address, str(port)], capture_output=True, text=True, check=False).stdout.strip()


def shoot(page, name):
    page.screenshot(path=SHOTS / f"forms-{name}.png", full_page=page.get_by_role("dialog").count() == 0)


def visit(page, *links):
    for name in links:
        link = page.get_by_role("navigation").get_by_role("link", name=name, exact=True)
        link.click()
        expect(link).to_have_attribute("aria-current", "page")
        expect(page.locator("main")).not_to_have_attribute("inert", "")


def press(scope, name):
    scope.get_by_role("button", name=name, exact=True).first.click()


def section(page, name):
    return page.get_by_role("region", name=name, exact=True)


def row(page, table, text):
    return section(page, table).get_by_role("row").filter(has_text=text)


def fill(page, values):
    for label, value in values.items():
        control = page.get_by_role("dialog").get_by_label(label, exact=True).first
        control.evaluate("it => it.closest('details')?.toggleAttribute('open', true)")
        kind = control.evaluate("it => it.type")
        if kind == "select-one":
            control.select_option(label=value)
        elif kind == "checkbox":
            control.set_checked(value == "true")
        else:
            control.fill(value)


def close(page, button="Save to candidate"):
    press(page.get_by_role("dialog"), button)
    expect(page.get_by_role("dialog").filter(has_not_text="only copy of the key")).to_have_count(0)


def add(page, noun, values):
    press(page, f"Add {noun}…")
    fill(page, values)
    shoot(page, f"add-{noun.replace(' ', '-')}")
    close(page)


def candidate(page):
    """The bar of uncommitted changes, unfolded."""
    bar = section(page, "Candidate")
    if bar.locator("details").get_attribute("open") is None:
        bar.locator("summary").click()
    return bar


def expect_no_candidate(page):
    expect(page.locator("#pending > *")).to_have_count(0)
    expect(page.locator("main")).not_to_have_attribute("inert", "")


def commit(page):
    press(page, "Check and commit…")
    close(page, "Commit")
    expect_no_candidate(page)
    revision = max(lab.get(it, "/config")["revision"] for it in "ab")
    lab.until("both nodes", lambda: all(lab.get(it, "/ha")["config_revision"] == revision for it in "ab"))


def discard(page):
    press(page, "Discard…")
    close(page, "Discard")
    expect_no_candidate(page)


def open_page(browser, node="a", user="", password=lab.KEY):
    """A tab of its own user, who has sent the login form."""
    page = browser.new_context(ignore_https_errors=True, viewport={"width": 1280, "height": 900}).new_page()
    page.goto(f"https://{lab.ADDRESS[node]}:{lab.PORT}/")
    log_in(page, user, password)
    return page


def log_in(page, user, password):
    page.get_by_label("User", exact=True).fill(user)
    page.get_by_label("Password").fill(password)
    press(page, "Log in")


def run_steps(*steps):
    for command in [f"ip address add {GUEST_IP}/24 dev lan0", "ip route add default via 198.19.30.1"]:
        subprocess.run([*GUEST, *command.split()], check=True)
    listeners, errors = [subprocess.Popen([*host, sys.executable, "-c", LISTEN]) for host in [GUEST, SERVER]], []
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium"), args=FLAGS)
        page = open_page(browser)
        page.on("pageerror", lambda it: errors.append(it.stack))
        try:
            for step in steps:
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
