#!/usr/bin/env python3
"""Builds the disk image of a package, sets up two copies as a pair, and upgrades them under traffic. Needs root."""

import argparse
import json
import os
import shutil
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from shlex import quote

import network
import qemu
from console import PASSWORD, Machine
from network import Namespace
from pair import Node, require, wait_for
from qemu import Failure
from run import UNSHARE
from traffic import TIMEOUT_S, Connection

WORK = qemu.CACHE / "appliance"
IMAGE = WORK / "tandem.qcow2"
PACKAGING = qemu.CHECKOUT / "ops/packaging"
SEGMENTS = ("lan", "wan", "ha")
CLIENT, PROVIDER = Namespace("client"), Namespace("provider")
SERVER = "203.0.113.254"
REPOSITORY = "apt.example.net"
# Under emulation, a standby gets less than 100 kB/s through the active node. The pair downloads from this address.
REPOSITORY_ON_HA_LINK = "198.18.0.3"
# The lab has no copy of Debian's archive.
NO_DEBIAN_SOURCE = "rm /etc/apt/sources.list.d/debian.sources"


def shell(script: str) -> str:
    return network.shell(f"cd {quote(str(WORK))}; export GNUPGHOME=$PWD/gnupg\n{script}")


def publish(suffix: str, edit: str = ":") -> None:
    """Adds the package to the repository, with `suffix` after its version and changed by the command `edit`."""
    shell(f"""
        rm -rf tree; dpkg-deb --raw-extract tandem.deb tree
        sed -i '/^Version/ s/$/{suffix}/' tree/DEBIAN/control; {edit}
        dpkg-deb -Zzstd -z3 --build tree tandem{suffix}.deb
        {quote(str(PACKAGING))}/build-repository repository tandem{suffix}.deb""")


def build_image(package: Path) -> None:
    shutil.rmtree(WORK, ignore_errors=True)
    (WORK / "gnupg").mkdir(mode=0o700, parents=True)
    shutil.copy(package, WORK / "tandem.deb")
    shell("gpg --batch --passphrase '' --quick-generate-key repository ed25519; gpg --export >key.gpg; gpgconf --kill all")
    source = ["--repository", f"http://{REPOSITORY}/", "--keyring", str(WORK / "key.gpg")]
    subprocess.run([PACKAGING / "build-image", package, *source, "--output", WORK], check=True)


def build_network() -> None:
    for segment in SEGMENTS:
        network.add_bridge(segment)
        for machine in "abcd":
            network.add_tap(f"{machine}-{segment}", segment)
    for host, segment in ((CLIENT, "lan"), (PROVIDER, "wan")):
        host.create()
        host.connect("eth0", segment)
    PROVIDER.connect("eth1", "ha")
    CLIENT.shell("ip address add 192.0.2.10/24 dev eth0; ip route add default via 192.0.2.1")
    PROVIDER.shell(f"""
        cd {quote(str(WORK))}; rm -rf repository; mkdir repository; ip address add {SERVER}/24 dev eth0
        ip address add {REPOSITORY_ON_HA_LINK}/24 dev eth1; echo 1 >/proc/sys/net/ipv4/conf/all/arp_ignore
        dnsmasq --conf-file= --no-resolv --no-hosts --local=/#/ --host-record={REPOSITORY},{SERVER} --leasefile-ro \\
            --dhcp-range=203.0.113.50,203.0.113.59 --pid-file=
        python3 -m http.server --directory repository 80 >http.log 2>&1 &""")


@contextmanager
def traffic() -> Iterator[None]:
    """Keeps ten connections through the router busy, and fails if one breaks."""
    connections, failures, stop = [], list[Failure](), threading.Event()
    with PROVIDER.tcp_socket(socket.AF_INET) as listener:
        listener.bind((SERVER, 0))
        listener.listen()
        for number in range(10):
            client = CLIENT.tcp_socket(socket.AF_INET)
            client.settimeout(TIMEOUT_S)
            client.connect(listener.getsockname())
            server, _ = listener.accept()
            server.settimeout(TIMEOUT_S)
            connections.append(Connection(f"connection {number}", 1500, client, server))

    def run() -> None:
        longest_s = 0.0
        try:
            while not stop.wait(0.5):
                for connection in connections:
                    started = time.monotonic()
                    connection.exchange(1000)
                    longest_s = max(longest_s, time.monotonic() - started)
        except Failure as failure:
            failures.append(failure)
        print(f"  the longest exchange took {longest_s:.1f} s")

    thread = threading.Thread(target=run)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()
    require(not failures, str(failures))
    for connection in connections:
        connection.exchange(1000)


class Site:
    def __init__(self) -> None:
        self.a = Machine("a", IMAGE, SEGMENTS, uefi=False)
        self.b = Machine("b", IMAGE, SEGMENTS, uefi=True)
        self.machines = [self.a, self.b]

    def wait_until_protected(self) -> None:
        for machine in self.machines:
            wait_for(f"the verdict 'protected' on {machine.name}", Node(machine.name, machine.shell).is_protected)

    def require_version(self, suffix: str) -> None:
        wanted = shell("dpkg-deb --field tandem.deb Version").strip() + suffix
        for machine in self.machines:
            found = machine.shell("dpkg-query --show --showformat '${Version}' tandem")
            require(found == wanted, f"{machine.name} has {found} instead of {wanted}")
            machine.shell("test /proc/$(systemctl show -P MainPID tandem)/exe -ef /usr/bin/tandem")


def wait_for_internet() -> None:
    wait_for("the Internet", lambda: CLIENT.shell(f"ping -c 1 -W 2 {SERVER}"))


def no_secrets(_: Site) -> None:
    shell("rm -rf tree; mkdir tree; debugfs -R 'rdump /etc /var /root /home tree' 'tandem.img?offset=69206016'")
    found = shell("cd tree; grep -rls -e '-BEGIN.*PRIVATE KEY' || :; find -name '*-seed' -type f; cat etc/machine-id")
    require(not found, f"the image contains {found}")
    hashes = {line.split(":")[1] for line in (WORK / "tree/etc/shadow").read_text().splitlines()}
    require(hashes <= {"*", "!", "!*"}, f"the image has passwords: {hashes}")
    print(f"  the compressed image has {IMAGE.stat().st_size >> 20} MiB")


def first_boot(site: Site) -> None:
    site.a.choose_password()
    for question, answer in (
        ("Choose, or", ""),
        ("LAN device", "enp0s2"),
        ("LAN gateway address", "192.0.2.1/24"),
        ("WAN device", "enp0s3"),
        ("WAN address", "dhcp"),
        ("DHCP range", "192.0.2.100-192.0.2.199"),
    ):
        site.a.answer(question, answer)
    token = site.a.expect(r"within an hour:\n(\w+)\n")[1]
    site.a.log_in()
    wait_for_internet()
    with traffic():
        site.b.choose_password()
        site.b.answer("Choose, or", token)
        site.b.log_in()
        site.wait_until_protected()
    keys = {machine.shell("cat /etc/ssh/ssh_host_ed25519_key.pub").split()[1] for machine in (site.a, site.b)}
    require(len(keys) == 2, "the machines have the same host key")
    require(int(site.a.shell("df --output=size -BM / | tail -1 | tr -d M")) > 7000, "the root file system has not grown")
    for machine in (site.a, site.b):
        failed = machine.shell("systemctl --failed --no-legend")
        require(not failed, f"units have failed on {machine.name}: {failed}")
        machine.shell(f"{NO_DEBIAN_SOURCE}; curl --fail --silent --max-time 100 http://{REPOSITORY}/")
        machine.shell(f"echo {REPOSITORY_ON_HA_LINK} {REPOSITORY} >>/etc/hosts")


def broken_package(site: Site) -> None:
    publish("+broken", r"""printf '#!/bin/sh\n[ "$1" = --version ]\n' >tree/usr/bin/tandem""")
    with traffic():
        output = site.a.shell("! tandem cluster upgrade start")
        require("does not work" in output, output)
        site.wait_until_protected()
    site.require_version("")


def upgrade(site: Site) -> None:
    publish("+new")
    with traffic():
        site.a.shell("tandem cluster upgrade start")
        site.wait_until_protected()
    site.require_version("+new")


def log_in_after_cloud_init(machine: Machine) -> None:
    # login gives up after a minute, which an emulated machine may need while it boots.
    machine.expect(r"Cloud-init [^\n]* finished")
    machine.answer("", "")
    machine.log_in()


def boot_with_seed(name: str, first_boot_arguments: str) -> Machine:
    settings = {
        "chpasswd": {"expire": False, "users": [{"name": "root", "password": PASSWORD, "type": "text"}]},
        "runcmd": [f"tandem-first-boot {first_boot_arguments}", NO_DEBIAN_SOURCE],
    }
    (WORK / "user-data").write_text(f"#cloud-config\n{json.dumps(settings)}\n")
    shell(f"echo 'instance-id: {name}' >meta-data; genisoimage -quiet -o {name}.iso -V cidata -J -r user-data meta-data")
    machine = Machine(name, IMAGE, SEGMENTS, uefi=False, seed=WORK / f"{name}.iso")
    log_in_after_cloud_init(machine)
    return machine


def cloud_init(site: Site) -> None:
    """Puts a single node that nobody touches in the place of the pair."""
    for machine in site.machines:
        machine.power_off()
    site.machines = [boot_with_seed("c", "new none --lan enp0s2 --lan-address 192.0.2.1/24 --wan enp0s3 --wan-address dhcp")]
    wait_for_internet()


def rollback(site: Site) -> None:
    site.machines[0].shell("tandem cluster upgrade start")
    site.require_version("+new")
    site.machines[0].shell("tandem cluster upgrade rollback")
    site.require_version("")
    wait_for_internet()


def reboot(site: Site) -> None:
    (single,) = site.machines
    single.shell("tandem cluster reboot --no-wait")
    log_in_after_cloud_init(single)
    wait_for("the end of the step", lambda: "reboot is done" in single.shell("tandem cluster upgrade progress"))
    wait_for_internet()


def second_node(site: Site) -> None:
    (first,) = site.machines
    with traffic():
        first.shell("tandem-first-boot ha enp0s4")
        token = json.loads(first.shell("tandem cluster token --json 2>/dev/null"))["token"]
        site.machines.append(boot_with_seed("d", f"join {token}"))
        site.wait_until_protected()


# Each check needs those before it.
CHECKS = (no_secrets, first_boot, broken_package, upgrade, cloud_init, rollback, reboot, second_node)


def run_checks() -> int:
    network.shell("mount -t tmpfs tmpfs /run")
    build_network()
    site = Site()
    for passed, check in enumerate(CHECKS):
        started = time.monotonic()
        try:
            check(site)
        except (Failure, OSError) as failure:
            print(f"image: {check.__name__} FAILED: {failure}\nThe consoles' logs are in {WORK}.")
            print(f"test result: FAILED. {passed} passed; 1 failed")
            return 1
        print(f"image: {check.__name__} ok ({time.monotonic() - started:.0f} s)")
    print(f"test result: ok. {len(CHECKS)} passed; 0 failed")
    return 0


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("package", type=Path, help="built by ops/packaging/build-deb")
    package = parser.parse_args().package
    if not package.is_file():
        parser.error(f"{package} is not a file")
    if os.geteuid() != 0:
        parser.error("the tests need root")
    if os.getpid() == 1:
        return run_checks()
    build_image(package)
    return subprocess.call([*UNSHARE, sys.executable, "-uB", *sys.argv])


if __name__ == "__main__":
    sys.exit(main())
