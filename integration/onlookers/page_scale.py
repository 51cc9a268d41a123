"""Times every screen and list call with 5,000 rules, 5,000 hosts and 200,000 sessions on a running pair."""

import os
import re
import subprocess
import time
from pathlib import Path

import lab
from browser import GUEST, SERVER_IP, press, row, section, visit
from playwright.sync_api import expect
from setup_site import rest, run, run_steps, start, tandem

ROWS = 5000
SESSIONS_PER_HOST = 40 if lab.IS_QUIET else 1
OUTCOME_UNKNOWN = 7
ADDRESSES = [f"198.19.{64 + it // 250}.{1 + it % 250}" for it in range(ROWS)]
# The senders are behind a router in VLAN 30.
NETWORK = """
config authority router pair node a device-interface lan network-interface campus
    vlan 30
    tenant lan
    address 198.19.30.1 prefix-length 24
exit
config authority router pair routing default-instance static-route 198.19.64.0/19 1 next-hop 198.19.30.2
"""
SENDERS = """
import socket, sys, time
for address in sys.argv[3:] * 20:
    with socket.socket(type=socket.SOCK_DGRAM) as end:
        end.bind((address, 4000))
        for port in range(int(sys.argv[2])):
            end.sendto(bytes(100), (sys.argv[1], 10000 + port))
    time.sleep(0.008)
"""
LISTS = ["/objects?kind=rule", "/objects?kind=rule&search=83.250", "/objects?kind=host&skip=4950", "/objects?kind=network", "/objects?kind=port-forward"]
LISTS += ["/clients?limit=50&sort=name", "/sessions?limit=50", f"/sessions?limit=50&address={ADDRESSES[-1]}", "/events?limit=50&search=revision", "/firewall?limit=5000&rules=1"]


def timed(work, *arguments):
    begun = time.monotonic()
    work(*arguments)
    return time.monotonic() - begun


def large_site(page):
    rules = (f"config authority firewall rule {index + 1}\nsource {it}\ndestination-port 25\naction drop\nexit\n" for index, it in enumerate(ADDRESSES))
    hosts = (f"config authority host pc{it} mac-address 02:00:00:00:{it // 256:02x}:{it % 256:02x}\n" for it in range(ROWS))
    before = tandem("show config")
    Path("large.conf").write_text("".join([before["text"], NETWORK, *rules, *hosts]))
    done = subprocess.run([os.environ["TANDEM_PROGRAM"], "configure", "commit", "large.conf", "--socket", "a/tandem.sock"], capture_output=True, check=False)
    # On a busy machine, a dev build can take longer for this commit than the command waits.
    assert done.returncode in (0, OUTCOME_UNKNOWN), done
    lab.until("the commit", lambda: tandem("show config")["revision"] > before["revision"], patience=60)
    for command in ["address add 198.19.30.2/24 dev lan0", "route add default via 198.19.30.1", "route add local 198.19.64.0/19 dev lo"]:
        run(GUEST, f"ip {command}")
    senders = start(GUEST, SENDERS, SERVER_IP, SESSIONS_PER_HOST, *ADDRESSES)
    lab.until("the sessions", lambda: time.sleep(1) or rest(page, "GET", "/sessions?limit=1")["total"] >= 0.99 * ROWS * SESSIONS_PER_HOST, patience=120)
    senders.kill()
    expect(section(page, "Busiest hosts")).to_contain_text(re.compile(r"All clients \((5,0|4,9)"))


def list_calls(page):
    visit(page, "System", "History")
    times = {it: sorted(timed(rest, page, "GET", it) for _ in range(3))[1] for it in LISTS}
    print("".join(f"  {1000 * took:4.0f} ms {path}\n" for path, took in times.items()), end="")
    lab.check_if_quiet(max(times.values()) < 0.2, "every list call answers within 200 ms")


def screens(page):
    addresses = page.evaluate("async () => (await import('/navigation.js')).SCREENS.map((it) => [it.title, `#${it.path}`])")
    times = {title: page.evaluate(OPEN, address) / 1000 for title, address in addresses}
    print("  " + ", ".join(f"{screen} {took:.2f} s" for screen, took in times.items()))
    lab.check_if_quiet(max(times.values()) < 1, "every screen is usable within 1 s")


# Milliseconds until a screen has its first table, and takes input.
OPEN = """(address) => new Promise((done) => {
  const [begun, main] = [performance.now(), document.querySelector("main")];
  location.hash = address;
  const check = () => (`#${main.dataset.view}` === address && !main.inert && main.innerText.trim() !== "Loading…" ? done(performance.now() - begun) : setTimeout(check, 5));
  check();
})"""


def rules_are_paged_and_moved(page):
    visit(page, "Firewall", "Rules")
    expect(section(page, "Rules")).to_contain_text("1 to 50 of 5,000")
    page.get_by_label("Filter Rules").fill(ADDRESSES[-1])
    expect(section(page, "Rules").locator("tr[data-key]")).to_have_count(1)
    begun = time.monotonic()
    press(row(page, "Rules", ADDRESSES[-1]), "Move up")
    expect(row(page, "Rules", ADDRESSES[-1]).locator("strong")).to_have_text(str(ROWS - 1))
    print(f"  a move of a rule takes {time.monotonic() - begun:.1f} s")


run_steps(large_site, list_calls, screens, rules_are_paged_and_moved)
