"""The far ends of the tunnel test: Linux routers with kernel WireGuard and stock strongSwan, in the guest."""

from dataclasses import dataclass, field

import network
from qemu import Card, Guest
from topology import VIRTIO as LAN
from topology import WAN, Subnet

NAT = network.Namespace("nat")
PRE_SHARED_KEY = "a-key-for-the-guest-test"


class KeyPair:
    def __init__(self) -> None:
        self.private, self.public = network.shell('key=$(wg genkey); echo "$key"; wg pubkey <<<"$key"').split()


def prefixes(subnet: Subnet) -> tuple[str, str]:
    return f"{subnet.address(4, 0)}/24", f"{subnet.address(6, 0)}/64"


def add_host(subnet: Subnet, bridge: str) -> None:
    subnet.host.create()
    subnet.host.connect("eth0", bridge)
    subnet.host.shell(f"""
        ip address add {subnet.address(4, 10)}/24 dev eth0
        ip address add {subnet.address(6, 10)}/64 dev eth0 nodad
        ip route add default via {subnet.address(4, 1)}
        ip route add default via {subnet.address(6, 1)}""")


@dataclass(frozen=True)
class Remote:
    """A router with one tunnel of each protocol over IP `version`, and one subnet behind each tunnel."""

    name: str
    number: int
    version: int
    is_behind_nat: bool = False
    keys: KeyPair = field(default_factory=KeyPair)

    @property
    def public_address(self) -> str:
        return WAN.address(self.version, self.number)

    @property
    def wireguard(self) -> Subnet:
        return Subnet(f"{self.name}-wg", self.number, "wg0")

    @property
    def ipsec(self) -> Subnet:
        return Subnet(f"{self.name}-esp", self.number + 1, "xfrm0")

    def build(self) -> list[Card]:
        """Creates the hosts and the NAT, and returns the router's cards."""
        network.add_bridge(self.name)
        for subnet in (self.wireguard, self.ipsec):
            add_host(subnet, self.name)
        if self.is_behind_nat:
            self._build_nat()
        network.add_tap(f"{self.name}-lan", self.name)
        network.add_tap(f"{self.name}-wan", "nat" if self.is_behind_nat else "wan")
        return [Card(f"{self.name}-{side}", "virtio-net-pci") for side in ("lan", "wan")]

    def _build_nat(self) -> None:
        network.add_bridge("nat")
        NAT.create()
        NAT.connect("inside", "nat")
        NAT.connect("outside", "wan")
        NAT.shell(f"""
            ip address add 192.0.2.1/24 dev inside; ip address add {self.public_address}/24 dev outside
            # The client sends no WireGuard keepalives, and emulated nodes take minutes to restart.
            sysctl -q net.ipv4.ip_forward=1 net.netfilter.nf_conntrack_udp_timeout{{,_stream}}=900
            nft 'add table ip nat; add chain ip nat output {{ type nat hook postrouting priority 100; }}
                add rule ip nat output oif outside masquerade random
                add table ip mute; add chain ip mute forward {{ type filter hook forward priority 0; }}'""")

    def shell(self, guest: Guest, script: str) -> str:
        (guest.share / "remote.sh").write_text(script)
        # AppArmor lets swanctl write to a pipe, but not to the agent's files.
        return guest.shell(f"""
            mkdir -p /tmp/{self.name}
            ip netns exec {self.name} bash -euc 'mount -n --bind /tmp/{self.name} /run; . /mnt/remote.sh' |& cat""")

    def start(self, guest: Guest, pair_keys: KeyPair) -> None:
        lan, wan = f"{self.name}-lan", f"{self.name}-wan"
        guest.shell(f"ip netns add {self.name}; for it in {lan} {wan}; do ip link set $it netns {self.name}; done")
        commands = [
            "link add wg0 type wireguard",
            "link add xfrm0 mtu 1400 type xfrm dev lo if_id 7",
            *(f"link set {device} up" for device in ("lo", lan, wan, "wg0", "xfrm0")),
        ]
        if self.is_behind_nat:
            commands += [f"address add 192.0.2.2/24 dev {wan}", "route add default via 192.0.2.1"]
        else:
            commands += [f"address add {self.public_address}/{24 if self.version == 4 else '64 nodad'} dev {wan}"]
        for subnet in (self.wireguard, self.ipsec):
            commands += [
                f"address add {subnet.address(4, 1)}/24 dev {lan}",
                f"address add {subnet.address(6, 1)}/64 dev {lan} nodad",
                *(f"route add {prefix} dev {subnet.device} table {subnet.number}" for prefix in prefixes(LAN)),
            ]
        rules = "; ".join(
            f"ip -{version} rule add from {prefix} table {subnet.number}"
            for subnet in (self.wireguard, self.ipsec)
            for version, prefix in zip((4, 6), prefixes(subnet), strict=True)
        )
        (guest.share / "links").write_text("\n".join(commands))
        (guest.share / "wg.key").write_text(self.keys.private)
        (guest.share / "swanctl.conf").write_text(self._swanctl_conf())
        endpoint = f"endpoint {WAN.address(4, 1)}:51820" if self.is_behind_nat else ""
        script = f"""
            sysctl -q net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1
            ip -batch /mnt/links; {rules}
            wg set wg0 private-key /mnt/wg.key listen-port 51820 \\
                peer {pair_keys.public} allowed-ips 0.0.0.0/0,::/0 {endpoint}
            sed -i 's/load = yes/load = no/' /etc/strongswan.d/charon/bypass-lan.conf
            /usr/lib/ipsec/charon 2>&1 | cat &>/mnt/{self.name}.log &
            until [[ -S /run/charon.vici ]]; do sleep 1; done
            cp /mnt/swanctl.conf /etc/swanctl/remote.conf
            swanctl --load-all --file /etc/swanctl/remote.conf"""
        self.shell(guest, script)

    def _swanctl_conf(self) -> str:
        return f"""
            connections {{ pair {{
                version = 2
                remote_addrs = {WAN.address(self.version, 1)}
                if_id_in = 7
                if_id_out = 7
                local {{
                    auth = psk
                    id = {self.name if self.is_behind_nat else self.public_address}
                }}
                remote {{ auth = psk }}
                children {{ all {{
                    local_ts = 0.0.0.0/0, ::/0
                    remote_ts = 0.0.0.0/0, ::/0
                }} }}
            }} }}
            secrets {{ ike {{ secret = {PRE_SHARED_KEY} }} }}\n"""

    def pair_configuration(self) -> list[str]:
        """The pair's settings for this router's tunnels."""
        peer, tunnel = f"router pair tunnel vpn wireguard peer {self.name}", f"router pair tunnel {self.name}"
        lines = [
            f"{peer} public-key {self.keys.public}",
            *(f"{peer} allowed-ip {prefix}" for prefix in prefixes(self.wireguard)),
            f"{tunnel} tenant lan",
            f"{tunnel} address 169.254.10.{self.number + 1} prefix-length 30",
            f"{tunnel} address 2001:db8:f{self.number}::1 prefix-length 64",
            f"{tunnel} ipsec pre-shared-key {PRE_SHARED_KEY}",
            *(f"{tunnel} remote-network {prefix}" for prefix in prefixes(self.ipsec)),
        ]
        if self.is_behind_nat:
            return [*lines, f"{tunnel} ipsec remote-id {self.name}"]
        return [*lines, f"{peer} endpoint {self.public_address}", f"{tunnel} ipsec remote-address {self.public_address}"]
