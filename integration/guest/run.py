#!/usr/bin/env python3
"""Tests a Debian package of Tandem under systemd, on Debian's kernels and emulated network cards. Needs root."""

import argparse
import os
import shutil
import subprocess
import sys
import time
from pathlib import Path

import network
import qemu
import topology
from check_forwarding import failover, transfers, xdp
from check_package import (
    address_hook,
    bgp,
    dhcp,
    privileges,
    removal,
    snmp,
    web,
    witness,
)
from check_shaping import shaping
from pair import Pair

# The checks share one boot and run in this order. Node a is alone until `failover`.
CHECKS = {
    check.__name__: check
    for check in (transfers, privileges, bgp, dhcp, snmp, web, address_hook, shaping, xdp, removal, failover, witness)
}
# When the first process of these namespaces exits, the kernel removes every process, device and mount of the test.
UNSHARE = ("unshare", "--net", "--mount", "--pid", "--mount-proc", "--kill-child")


def run_checks(kernel: str, package: Path, selected: list[str]) -> int:
    share = qemu.CACHE / f"logs-{kernel}"
    shutil.rmtree(share, ignore_errors=True)
    share.mkdir()
    network.shell("mount -t tmpfs tmpfs /run")
    topology.build()
    steps = {"start": Pair.start_a} | {name: check for name, check in CHECKS.items() if name in selected}
    passed = failed = 0
    with qemu.boot(kernel, share, list(topology.CARDS), systemd=True) as guest:
        pair = Pair(guest, package)
        for name, step in steps.items():
            started = time.monotonic()
            try:
                step(pair)
            except qemu.Failure as failure:
                failed += 1
                print(f"Linux {kernel}: {name} FAILED: {failure}\nThe logs are in {share}.")
                pair.save_logs(name)
                if name == "start":
                    break
            else:
                passed += 1
                print(f"Linux {kernel}: {name} ok ({time.monotonic() - started:.0f} s)")
        pair.save_logs("end")
    print(f"test result: {'FAILED' if failed else 'ok'}. {passed} passed; {failed} failed")
    return 1 if failed else 0


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("package", type=Path, help="built by ops/packaging/build-deb")
    parser.add_argument("--kernel", choices=qemu.KERNELS, action="append", help="default: all")
    parser.add_argument("--check", choices=list(CHECKS), action="append", help="default: all")
    parser.add_argument("--unshared", help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if not arguments.package.is_file():
        parser.error(f"{arguments.package} is not a file")
    if os.geteuid() != 0:
        parser.error("the tests need root")
    if arguments.unshared and os.getpid() == 1:
        return run_checks(arguments.unshared, arguments.package, arguments.check or list(CHECKS))

    qemu.build_image()
    command = [*UNSHARE, sys.executable, "-uB", *sys.argv, "--unshared"]
    statuses = [subprocess.call([*command, kernel]) for kernel in arguments.kernel or qemu.KERNELS]
    return 1 if any(statuses) else 0


if __name__ == "__main__":
    sys.exit(main())
