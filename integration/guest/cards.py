#!/usr/bin/env python3
"""Tests the packaged pair on each emulated card and on bonds, under AppArmor and with spanning tree. Needs root.

    hosts in VLANs 10 and 11 ── switch ══ nodes a and b ── switch ── uplink's host
                                          └─ switch ─┘

All three links of both nodes use the card under test. One boot serves all cards.
"""

import argparse
import os
import shutil
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import network
import qemu
from cards_site import MODELS, SETUPS, Site
from check_apparmor import daemons, enforcement, no_denials
from check_cards import (
    failover,
    member_failure,
    saturated_uplink,
    standby_restart,
    vlans,
)
from run import UNSHARE

CHECKS = {
    check.__name__: check
    for check in (vlans, saturated_uplink, standby_restart, failover, member_failure, no_denials, daemons)
}


def run_step(site: Site, name: str, step: Callable[[Site], None], results: Counter[bool]) -> bool:
    started = time.monotonic()
    try:
        step(site)
    except qemu.Failure as failure:
        print(f"{name} FAILED: {failure}\nThe logs are in {site.guest.share}.")
        site.save_logs(name.replace(": ", "-"))
        results[False] += 1
        return False
    print(f"{name} ok ({time.monotonic() - started:.0f} s)")
    results[True] += 1
    return True


def run_setups(site: Site, setups: list[str], checks: list[str], results: Counter[bool]) -> None:
    for setup in setups:
        if site.cards:
            site.stop()
        if not run_step(site, f"{setup}: start", partial(Site.start, cards=SETUPS[setup]), results):
            continue
        # The daemons do not depend on the card.
        applies = {"member_failure": len(site.cards) > 1, "daemons": setup == setups[-1]}
        for name, check in CHECKS.items():
            if name in checks and applies.get(name, True):
                run_step(site, f"{setup}: {name}", check, results)


def run_checks(package: Path, kernel: str, selected: list[str], checks: list[str]) -> int:
    logs = qemu.CACHE / f"logs-cards-{kernel}-{selected[0]}"
    shutil.rmtree(logs, ignore_errors=True)
    logs.mkdir()
    network.shell("mount -t tmpfs tmpfs /run")
    emulated = {card for card, model in MODELS.items() if qemu.emulates(model)}
    setups = [setup for setup in SETUPS if setup in selected and emulated.issuperset(SETUPS[setup])]
    for setup in sorted({*selected} - {*setups}):
        print(f"skipped: the guest test on {setup} (qemu does not emulate the card)")
    results: Counter[bool] = Counter()
    with ExitStack() as stack:
        site = Site(stack, logs, kernel, sorted({card for setup in setups for card in SETUPS[setup]}))
        steps: dict[str, Callable[[Site], None]] = {"install": lambda it: it.install(package), "apparmor": enforcement}
        if all(run_step(site, name, step, results) for name, step in steps.items()):
            run_setups(site, setups, checks, results)
        site.guest.shell("journalctl --no-pager >journal.log")
    print(f"test result: {'FAILED' if results[False] else 'ok'}. {results[True]} passed; {results[False]} failed")
    return 1 if results[False] else 0


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("package", type=Path, help="built by ops/packaging/build-deb")
    parser.add_argument("--kernel", choices=qemu.KERNELS, default=qemu.KERNELS[0])
    parser.add_argument("--card", choices=list(SETUPS), action="append", help="default: all")
    parser.add_argument("--check", choices=list(CHECKS), action="append", help="default: all")
    parser.add_argument("--unshared", action="store_true", help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if not arguments.package.is_file():
        parser.error(f"{arguments.package} is not a file")
    if os.geteuid() != 0:
        parser.error("the test needs root")
    if arguments.unshared and os.getpid() == 1:
        setups, checks = arguments.card or list(SETUPS), arguments.check or list(CHECKS)
        return run_checks(arguments.package, arguments.kernel, setups, checks)
    qemu.build_image()
    return subprocess.call([*UNSHARE, sys.executable, "-uB", *sys.argv, "--unshared"])


if __name__ == "__main__":
    sys.exit(main())
