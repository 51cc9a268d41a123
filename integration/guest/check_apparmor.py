"""Checks that the node's daemons work under Debian's AppArmor profiles."""

from functools import partial

import network
from cards_site import Site, configuration
from pair import require
from qemu import ROOT, Guest
from topology import TRUNK_10, WAN
from tunnels_remotes import PRE_SHARED_KEY, KeyPair
from tunnels_site import in_tunnel_namespaces

FORBIDDEN_FILE = "/etc/debian_version"
# The daemons that have a profile, which is named like this.
PROFILES = {"dnsmasq": "dnsmasq", "charon": "/usr/lib/ipsec/charon"}
FRR_DAEMONS = ("zebra", "staticd", "bfdd", "bgpd", "ospfd", "ospf6d", "pimd")
# Each node mounts private ones, whether or not the machine has them.
PRIVATE_DIRECTORIES = "/etc/frr /etc/wireguard"


def denials(guest: Guest) -> list[str]:
    journal = guest.shell("journalctl --no-pager --output cat _TRANSPORT=audit _TRANSPORT=kernel")
    return [line for line in journal.splitlines() if 'apparmor="DENIED"' in line]


def enforcement(site: Site) -> None:
    """The profiles are enforced, and a denial reaches the journal."""
    loaded = site.guest.shell("""
        systemctl start apparmor; sysctl -q kernel.printk_ratelimit=0
        cat /sys/kernel/security/apparmor/profiles""").splitlines()
    for profile in (*PROFILES.values(), "tcpdump"):
        require(f"{profile} (enforce)" in loaded, f"the profile {profile} is not enforced: {loaded}")
    site.guest.shell(f"dnsmasq --test --conf-file={FORBIDDEN_FILE} |& cat || true")
    site.wait_for("a denial in the journal", lambda: any(FORBIDDEN_FILE in line for line in denials(site.guest)))


def require_confined(guest: Guest, program: str) -> None:
    labels = guest.shell(f"for pid in $(pidof {program}); do cat /proc/$pid/attr/current; done").splitlines()
    require({*labels} == {f"{PROFILES[program]} (enforce)"}, f"the profiles of {program} are {labels}")


def no_denials(site: Site) -> None:
    """dnsmasq runs under its profile, and nothing has been denied to any program."""
    found = [line for line in denials(site.guest) if FORBIDDEN_FILE not in line]
    require(not found, "AppArmor has denied:\n" + "\n".join(found[:20]))
    require_confined(site.guest, "dnsmasq")


def daemon_settings() -> str:
    routing, neighbor = "routing default-instance", WAN.address(4, 10)
    lines = [
        f"dns record host.example.net address {neighbor}",
        f"{routing} router-id {WAN.address(4, 1)}",
        f"{routing} routing-protocol bgp local-as 64500",
        f"{routing} routing-protocol bgp neighbor {neighbor} neighbor-as 64510",
        f"{routing} ospf ospfv2 area 0.0.0.0 interface a wan bfd interval 300",
        f"{routing} ospf ospfv3 area 0.0.0.0 interface a wan passive false",
        f"{routing} pim interface a wan passive false",
        "tunnel vpn address 198.19.1.1 prefix-length 24",
        f"tunnel vpn wireguard private-key {KeyPair().private}",
        f"tunnel vpn wireguard peer user public-key {KeyPair().public}",
        f"tunnel vpn wireguard peer user pre-shared-key {KeyPair().private}",
        "tunnel vpn wireguard peer user allowed-ip 198.19.1.2/32",
        "tunnel site address 169.254.10.1 prefix-length 30",
        "tunnel site remote-network 198.19.2.0/24",
        f"tunnel site ipsec remote-address {neighbor}",
        f"tunnel site ipsec pre-shared-key {PRE_SHARED_KEY}",
    ]
    return "".join(f"config authority router pair {line}\n" for line in lines)


def daemons(site: Site) -> None:
    """Every daemon starts and reads its files, on a machine that lacks the directories for them."""
    active = site.wait_until_protected().active
    (site.guest.share / "next.conf").write_text(configuration() + daemon_settings())
    active.shell(f"rm -r {PRIVATE_DIRECTORIES}; tandem configure commit next.conf --validate-local")

    lookup = f"ip netns exec {TRUNK_10.name} {ROOT}/bin/busybox nslookup -type=a host.example.net {TRUNK_10.address(4, 1)}"
    site.wait_for("the DNS record", lambda: WAN.address(4, 10) in network.shell(lookup))
    site.wait_for("WireGuard's keys", lambda: "preshared key" in in_tunnel_namespaces(active, "wg | cat"))
    for daemon in FRR_DAEMONS:
        ask = f"vtysh --vty_socket /var/lib/{active.name}/frr --daemon {daemon} --command 'show version'"
        site.wait_for(daemon, partial(active.shell, ask))
    require("64510" in active.shell("tandem show bgp summary"), "bgpd has not read its configuration")
    site.wait_for("charon", lambda: site.guest.shell("pidof charon"))
    require_confined(site.guest, "charon")
    active.shell("tandem capture --text --duration 1s udp port 9")
    site.guest.shell(f"for directory in {PRIVATE_DIRECTORIES}; do test ! -e $directory; done")
    no_denials(site)
