"""Times the tables with 5,000 clients and 5,000 rules on a running pair."""

import os
import re
import statistics
import subprocess
import time
from pathlib import Path

import lab
from browser import GUEST, SERVER_IP, press, row, section, visit
from playwright.sync_api import expect
from setup_site import run, run_steps, shoot, start, tandem

ROWS = 5000
OUTCOME_UNKNOWN = 7
ADDRESSES = [f"198.19.{64 + it // 250}.{1 + it % 250}" for it in range(ROWS)]
# The hosts are behind a router in VLAN 30.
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
for address in sys.argv[2:] * 20:
    with socket.socket(type=socket.SOCK_DGRAM) as end:
        end.bind((address, 4000))
        end.sendto(bytes(100), (sys.argv[1], 9))
    time.sleep(0.003)
"""
# Milliseconds from an input to the end of the layout that it causes.
TIMED = """(control, text) => {
  const begun = performance.now();
  if (text === null) control.click();
  else Object.assign(control, { value: text }).dispatchEvent(new Event("input"));
  document.body.getBoundingClientRect();
  return performance.now() - begun;
}"""


def extend(lines):
    before = tandem("show config")
    Path("large.conf").write_text(before["text"] + lines)
    done = subprocess.run([os.environ["TANDEM_PROGRAM"], "configure", "commit", "large.conf", "--socket", "a/tandem.sock"], capture_output=True, check=False)
    # On a busy machine, a dev build can take longer for this commit than the command waits.
    assert done.returncode in (0, OUTCOME_UNKNOWN), done
    lab.until("the commit", lambda: tandem("show config")["revision"] > before["revision"], patience=60)


def measure(page, screen, title, buttons):
    begun = time.monotonic()
    visit(page, screen)
    table = section(page, title)
    expect(table).to_contain_text(re.compile(r"1 to 50 of 5,0\d\d"))
    opened = time.monotonic() - begun
    expect(table).not_to_contain_text("Loading…")
    editable = time.monotonic() - begun
    shoot(page, f"large-{title.lower()}")
    times = [table.get_by_role("button", name=it, exact=True).evaluate(TIMED, None) for it in ["Next", "Last", "Previous", "First", *buttons]]
    wanted = ADDRESSES[-1]
    times += [table.get_by_role("searchbox").evaluate(TIMED, wanted[: it + 1]) for it in range(len(wanted))]
    expect(table.locator("tr[data-key]")).to_have_text([re.compile(wanted)])
    print(f"  {title}: shown in {opened:.1f} s, complete in {editable:.1f} s; {len(times)} inputs, median {statistics.median(times):.0f} ms, slowest {max(times):.0f} ms")
    assert statistics.median(times) < 200
    lab.check_if_quiet(max(times) < 200, f"every input in {title} takes less than 200 ms")


def clients(page):
    extend(NETWORK)
    for command in ["address add 198.19.30.2/24 dev lan0", "route add default via 198.19.30.1", "route add local 198.19.64.0/19 dev lo"]:
        run(GUEST, f"ip {command}")
    senders = start(GUEST, SENDERS, SERVER_IP, *ADDRESSES)
    expect(section(page, "Busiest hosts")).to_contain_text("All clients (5,0", timeout=120_000)
    measure(page, "Clients", "Clients", ["Address", "Address", "Name", "Total", "Traffic"])
    senders.kill()
    visit(page, "System")


def rules(page):
    extend("".join(f"config authority firewall rule {index + 1}\nsource {it}\ndestination-port 25\naction drop\nexit\n" for index, it in enumerate(ADDRESSES)))
    measure(page, "Firewall", "Rules", [])
    begun = time.monotonic()
    press(row(page, "Rules", ADDRESSES[-1]), "Move up")
    expect(row(page, "Rules", ADDRESSES[-1]).locator("strong")).to_have_text(str(ROWS - 1))
    print(f"  Rules: a move, which the node validates, takes {time.monotonic() - begun:.1f} s")


run_steps(clients, rules, widths=["desktop"])
