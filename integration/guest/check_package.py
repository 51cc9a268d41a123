"""Checks that features work under the restrictions of the systemd unit, and that removal keeps the data."""

import network
from pair import Pair, require, wait_for
from topology import VIRTIO, WAN, WITNESS, configuration


def privileges(pair: Pair) -> None:
    """The unit restricts the node, and still allows real-time threads, locked memory and device sysctls."""
    pid = int(pair.a.shell("systemctl show --value --property MainPID tandem"))
    status = dict(line.split(":\t", 1) for line in pair.a.shell(f"cat /proc/{pid}/status").splitlines())
    require(status["Seccomp"] == "2" and status["NoNewPrivs"] == "1", "the node is not restricted")
    require(int(status["VmLck"].split()[0]), "the node has locked no memory")
    require({"FF", "RR"} & {*pair.a.shell(f"ps -L -o cls= -p {pid}").split()}, "the node has no real-time thread")
    require(int(pair.a.shell("sysctl -n net.ipv4.conf.wan.arp_ignore")), "the node has not set arp_ignore")


def bgp(pair: Pair) -> None:
    """FRR runs under the unit, and its routes reach the forwarding table."""
    prefix = "198.51.100.0/24"
    (pair.root / "run/bgpd.conf").write_text(f"""
        router bgp 64510
         bgp router-id {WAN.address(4, 10)}
         no bgp ebgp-requires-policy
         no bgp network import-check
         neighbor {WAN.address(4, 1)} remote-as 64500
         address-family ipv4 unicast
          network {prefix}\n""")
    options = "--no_zebra --skip_runas --vty_port 0 --vty_socket /run -i /run/bgpd.pid -f /run/bgpd.conf"
    pair.spawn(WAN.host, "/usr/lib/frr/bgpd", *options.split())
    routing = "config authority router pair routing default-instance"
    with pair.configured(f"""
            {routing} router-id {WAN.address(4, 1)}
            {routing} routing-protocol bgp local-as 64500
            {routing} routing-protocol bgp neighbor {WAN.address(4, 10)} neighbor-as 64510\n"""):
        wait_for("the route from BGP", lambda: prefix in pair.a.shell("tandem show fib --rows all"))
    pair.kill(WAN.host)
    wait_for("FRR to stop", lambda: "bgpd" not in pair.a.shell("ps -e -o comm="))


def dhcp(pair: Pair) -> None:
    """A client gets a lease, and the DNS forwarder's dnsmasq runs under the unit."""
    address = VIRTIO.address(4, 100)
    server = (
        f"device-interface virtio network-interface virtio address {VIRTIO.address(4, 1)} "
        f"host-service dhcp-server address-pool {address} end-address {VIRTIO.address(4, 109)}"
    )
    lines = (server, "device-interface virtio network-interface virtio dns-forwarder true")
    with pair.configured("".join(f"config authority router pair node {node} {it}\n" for node in "ab" for it in lines)):
        wait_for("dnsmasq to drop its privileges", lambda: "dnsmasq" in pair.a.shell("ps -u nobody -o comm= || true"))
        output = network.shell("busybox udhcpc -fnq -t 60 -s /bin/true 2>&1", *pair.chroot(VIRTIO.host))
        require(f"lease of {address[:-1]}" in output, f"no lease from the pool: {output}")


def snmp(pair: Pair) -> None:
    """Tandem's snmpd runs under the unit without privileges, beside the one that Debian's package starts."""
    service = "device-interface virtio network-interface virtio host-service snmp access-policy 0.0.0.0/0 permission allow"
    lines = ["system snmp v2c-community guest-test", *(f"node {node} {service}" for node in "ab")]
    walk = f"snmpbulkwalk -v2c -c guest-test -t 10 {VIRTIO.address(4, 1)} .1.3.6.1.2.1.31.1.1.1.6"
    pair.a.shell("systemctl unmask snmpd; systemctl start snmpd")
    with pair.configured("".join(f"config authority router pair {it}\n" for it in lines)):
        wait_for("the interface counters", lambda: "Counter64" in network.shell(walk, *pair.chroot(VIRTIO.host)))
        require("snmpd" in pair.a.shell("ps -u nobody -o comm="), "snmpd has kept its privileges")
    pair.a.shell("systemctl stop snmpd")


def web(pair: Pair) -> None:
    """Under the unit, a confined process of the package's own user serves HTTPS, and is restarted."""
    address = VIRTIO.address(4, 1)
    service = "device-interface virtio network-interface virtio host-service web access-policy 0.0.0.0/0 permission allow"
    request = "printf 'GET /api/v1/login/methods HTTP/1.0\\r\\n\\r\\n'"
    fetch = f"{request} | timeout 30 openssl s_client -quiet -connect {address}:443 2>&1 || true"
    lines = [f"node {node} {it}" for node in "ab" for it in (service, "api-address 127.0.0.1")]
    with pair.configured("".join(f"config authority router pair {it}\n" for it in lines)):
        for _ in range(2):
            wait_for("an HTTPS reply", lambda: '"openid"' in network.shell(fetch, "ip", "netns", "exec", VIRTIO.host.name))
            pid = int(pair.a.shell("ps -u tandem-web -o pid="))
            status = dict(line.split(":\t", 1) for line in pair.a.shell(f"cat /proc/{pid}/status").splitlines())
            require(int(status["CapPrm"], 16) == 0 and int(status["Seccomp_filters"]) > 1, "the web process is not confined")
            pair.a.shell(f"kill -KILL {pid}")


def address_hook(pair: Pair) -> None:
    """Under the unit, an address hook of another user reaches the router's resolver through the uplink."""
    server, answer = WAN.address(4, 10), "198.51.100.53"
    pair.spawn(WAN.host, "dnsmasq", "--no-daemon", "--no-resolv", "--no-hosts", f"--address=/ns.example.net/{answer}")
    script = "found=$(getent ahostsv4 ns.example.net) && echo $USER $TANDEM_IPV4_ADDRESS $found >/run/hook-result"
    (pair.guest.share / "hook.toml").write_text(
        f'[[hook]]\nevent = "address"\nuser = "nobody"\ncommand = ["/bin/sh", "-c", "{script}"]\n'
    )
    resolvers = pair.a.shell("install -o nobody -m 644 /dev/null /run/hook-result; cat /etc/resolv.conf")
    with pair.configured(f"""
            config authority router pair dns server {server}
            config authority router pair routing default-instance static-route 0.0.0.0/0 1 next-hop {server}\n"""):
        with pair.restarted("$r hook.toml"):
            expected = f"nobody {WAN.address(4, 1)} {answer}"
            wait_for("the hook's result", lambda: expected in pair.a.shell("cat /run/hook-result"))
        require(pair.a.shell("cat /etc/resolv.conf") == resolvers, "the machine's resolv.conf has changed")
    pair.kill(WAN.host)


def removal(pair: Pair) -> None:
    """An upgrade does not restart the node. A purge stops it and keeps the data, with which it starts again."""
    main_pid = "systemctl show --value --property MainPID tandem"
    before = pair.a.shell(main_pid)
    pair.a.shell("dpkg --install tandem.deb")
    require(pair.a.shell(main_pid) == before, "the upgrade restarted the node")
    revision = pair.a.show("config")["revision"]
    pair.a.shell("dpkg --purge tandem; test ! -e /usr/bin/tandem")
    require("tandem" not in pair.a.shell("ps -e -o comm="), "Tandem still runs after the purge")
    pair.a.shell("rm site.conf; dpkg --install tandem.deb; systemctl start tandem")
    wait_for("the stored configuration", lambda: pair.a.show("config")["revision"] == revision)


def witness(pair: Pair) -> None:
    """The witness replaces node a in the guest, runs under its own unit, and gives node b the quorum for a commit."""
    pair.complete()
    pair.a.shell("systemctl stop tandem")
    pair.kill(WITNESS)
    WITNESS.shell("ip link delete ha0")
    pair.guest.shell("""
        rm -r /etc/tandem /var/lib/tandem
        cp -a witness/etc/tandem /etc
        cp -a witness/var/lib/tandem /var/lib
        sed -i 's|/mnt/witness||' /etc/tandem/node.toml
        ip address flush dev ha0
        ip address add 198.18.0.3/24 dev ha0
        systemctl enable --now tandem-witness""")
    (pair.guest.share / "next.conf").write_text(configuration() + "config authority tenant new name new\n")
    wait_for("a commit", lambda: pair.b.shell("tandem configure commit /mnt/next.conf --validate-local"))
