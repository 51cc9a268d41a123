//! The office example with dhclient, SLAAC, dig, curl and ssh, through a node failure and a provider failure.

use std::io::{Read as _, Write as _};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, TcpListener, TcpStream};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::sockets::{connect, expect_no_datagram, listener, transfer_bulk, udp, udp_to};
use integration::{Pair, PairOptions, wait};
use lab::Trunk;
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::host::Host;
use lab::link::{PortConfig, Wire};
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::{SERVER_V6, WAN_ADDRESS};

use super::local_services::host_service::{SSH, start_sshds};
use super::local_services::prints;
use super::run;
use crate::TANDEM;
use crate::dhcp::programs::{Dhclient, provider, resolves};

pub(crate) const CASES: &[Case] = &[case!(
    the_example_survives_a_node_failure_and_a_provider_failure
)];

const CONFIGURATION: &str = include_str!("../../../../proto/config/examples/office.conf");
/// A resolver, web server and client beyond both providers.
const FAR: Ipv4Addr = Ipv4Addr::new(198, 18, 200, 1);
const CABLE_ADDRESS: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 50);
const CURL: &str = "curl -qsf -m 3 --noproxy *";

/// A host that configures itself.
struct Desk {
    host: Host,
    lease: Dhclient,
}

impl Desk {
    fn join(pair: &Pair, trunk: &Trunk, name: &str, vlan: u16) -> Result<Self> {
        let host = trunk.host(&pair.network.switch, name, vlan)?;
        run(&host, "ip link set lan0 down")?;
        if name == "web" {
            run(&host, "ip link set lan0 address 02:00:00:00:00:80")?;
        }
        host.set_sysctl("ipv6.conf.lan0.accept_ra", "1")?;
        host.set_sysctl("ipv6.conf.lan0.router_solicitations", "-1")?;
        run(&host, "ip link set lan0 up")?;
        let lease = Dhclient::start(&host, "lan0", pair.directory())?;
        lease.address()?;
        prints(
            &host,
            "ip -6 address show -tentative",
            &format!("2001:db8:{vlan}:"),
        )?;
        Ok(Self { host, lease })
    }

    /// Resolves a name that is not cached, and fetches a page that shows the public address.
    fn browses(&self, round: &str, public: Ipv4Addr) -> Result<()> {
        let resolver: IpAddr = self.lease.get("new_domain_name_servers")?.parse()?;
        resolves(
            &self.host,
            resolver,
            &format!("{round}.{}.example", self.host.name()),
            &FAR.to_string(),
        )?;
        prints(
            &self.host,
            &format!("{CURL} http://{FAR}/"),
            &format!("client {public}."),
        )
        .map(drop)
    }
}

/// Answers HTTP requests with the client's address.
fn serve(listener: TcpListener) {
    std::thread::spawn(move || {
        while let Ok((mut stream, from)) = listener.accept() {
            std::thread::spawn(move || {
                if stream.read(&mut [0; 1024])? > 0 {
                    write!(stream, "HTTP/1.0 200 OK\r\n\r\nclient {}.", from.ip())?;
                }
                std::io::Result::Ok(())
            });
        }
    });
}

/// Returns the cable provider and the Internet. The lab's server is the fibre provider.
fn build_providers(pair: &Pair) -> Result<(Host, Host)> {
    let (switch, fibre) = (&pair.network.switch, &pair.network.server);
    let (cable, internet) = (Host::new("cable")?, Host::new("internet")?);
    switch.bridge("cable")?;
    switch.connect(&cable, PortConfig::new("cable", "wan0"))?;
    for side in Side::BOTH {
        switch.connect(
            pair.host(Member::Node(side)),
            PortConfig::new("cable", "wan1"),
        )?;
    }
    run(&internet, &format!("ip address add {FAR}/32 dev lo"))?;
    run(fibre, "ip -4 address flush dev wan0")?;
    run(fibre, "ip route add 2001:db8::/40 via 2001:db8:2::1")?;
    for (number, host, subnet, length) in [
        (201, fibre, "203.0.113", 30),
        (202, &cable, "198.51.100", 24),
    ] {
        Wire::between(host, &internet, &format!("up{number}"))?;
        host.set_sysctl("ipv4.ip_forward", "1")?;
        run(
            host,
            &format!("ip address add {subnet}.2/{length} dev wan0"),
        )?;
        run(
            host,
            &format!("ip address add 198.18.{number}.2/24 dev up{number}"),
        )?;
        run(host, &format!("ip route add default via 198.18.{number}.1"))?;
        run(
            &internet,
            &format!("ip address add 198.18.{number}.1/24 dev up{number}"),
        )?;
        run(
            &internet,
            &format!("ip route add {subnet}.0/{length} via 198.18.{number}.2 src {FAR}"),
        )?;
    }
    serve(internet.run(|| TcpListener::bind((FAR, 80)))??);
    Ok((cable, internet))
}

/// Opens connections out through NAT and over IPv6, in through both uplinks, and by reflection. Then starts the web server.
fn open_connections(
    pair: &Pair,
    staff: &Host,
    web: &Host,
    internet: &Host,
) -> Result<Vec<(TcpStream, TcpStream)>> {
    let inside = web.run(|| TcpListener::bind((Ipv4Addr::UNSPECIFIED, 8080)))??;
    let (far, far6) = (
        listener(internet, FAR.into())?,
        listener(&pair.network.server, SERVER_V6.into())?,
    );
    let mut all = Vec::new();
    for (from, to, server) in [
        (staff, far.local_addr()?, &far),
        (staff, far6.local_addr()?, &far6),
        (internet, (WAN_ADDRESS, 80).into(), &inside),
        (internet, (CABLE_ADDRESS, 80).into(), &inside),
        (web, (WAN_ADDRESS, 80).into(), &inside),
    ] {
        let mut client = connect(from, to).with_context(|| format!("{} to {to}", from.name()))?;
        let (mut server, _) = server.accept()?;
        server.set_read_timeout(Some(wait::WAIT_TIMEOUT))?;
        transfer_bulk(&mut client, &mut server)?;
        all.push((client, server));
    }
    serve(inside);
    Ok(all)
}

fn the_guest_is_isolated(pair: &Pair, active: Side, guest: &Host, other: &Desk) -> Result<()> {
    let socket = udp(&other.host, Ipv6Addr::UNSPECIFIED.into())?;
    let global = udp_to(&other.host, (SERVER_V6, 9).into())?
        .local_addr()?
        .ip();
    for address in [other.lease.address()?.into(), global] {
        let before = pair.dropped(active, "access-denied")?;
        udp_to(guest, (address, socket.local_addr()?.port()).into())?.send(b"x")?;
        wait::until_true("a denial", || {
            Ok(pair.dropped(active, "access-denied")? > before)
        })?;
    }
    expect_no_datagram(&socket, Duration::from_millis(200))?;
    let ssh = guest.run(|| {
        TcpStream::connect_timeout(&([192, 0, 2, 1], 22).into(), Duration::from_millis(300))
    })?;
    ensure!(ssh.is_err(), "a guest reached sshd");
    Ok(())
}

/// Checks every service of the gateway while `active` has the role.
fn works(pair: &Pair, active: Side, desks: &[Desk; 3], internet: &Host) -> Result<()> {
    let [staff, web, guest] = desks;
    let leases = pair.show(active, "dhcp")?.to_string();
    for desk in desks {
        ensure!(
            leases.contains(&desk.lease.address()?.to_string()),
            "{leases}"
        );
        ensure!(run(&desk.host, "ip -6 route show default")?.contains("via fe80::5e00:20a"));
        desk.browses(active.name(), WAN_ADDRESS)?;
    }
    resolves(
        &staff.host,
        "2001:db8:10::1".parse::<IpAddr>()?,
        "+tcp six.example",
        &FAR.to_string(),
    )?;
    for public in [WAN_ADDRESS, CABLE_ADDRESS] {
        prints(
            internet,
            &format!("{CURL} http://{public}/"),
            &format!("client {FAR}."),
        )?;
    }
    prints(
        &staff.host,
        &format!("{CURL} http://198.19.20.80:8080/"),
        &staff.lease.address()?.to_string(),
    )?;
    prints(
        &staff.host,
        &format!("{SSH} 192.0.2.1"),
        &format!("node {}", active.name()),
    )?;
    [staff, web]
        .into_iter()
        .try_for_each(|it| the_guest_is_isolated(pair, active, &guest.host, it))
}

fn the_example_survives_a_node_failure_and_a_provider_failure(sandbox: &Sandbox) -> Result<()> {
    let edit = |name: &str, text: &str| {
        if name == "site.conf" {
            CONFIGURATION
        } else {
            text
        }
        .to_owned()
    };
    let mut pair = Pair::prepare(
        sandbox,
        TANDEM,
        PairOptions {
            edit: &edit,
            ..PairOptions::default()
        },
    )?;
    let trunk = Trunk::new(&pair.network.switch, "lan", &[10, 20, 30])?;
    let (cable, internet) = build_providers(&pair)?;
    let cable_dhcp = provider(
        &cable,
        pair.directory(),
        &format!("--port=0 --dhcp-range={CABLE_ADDRESS},{CABLE_ADDRESS}"),
    )?;
    let _resolver = provider(
        &internet,
        pair.directory(),
        &format!("--address=/example/{FAR}"),
    )?;
    let _sshds = start_sshds(&pair)?;
    Member::ALL.into_iter().try_for_each(|it| pair.start(it))?;
    let active = pair.wait_until_ready()?;
    pair.wait_for_verdict(active, "protected")?;

    let desks = [
        Desk::join(&pair, &trunk, "staff", 10)?,
        Desk::join(&pair, &trunk, "web", 20)?,
        Desk::join(&pair, &trunk, "guest", 30)?,
    ];
    let [staff, web, _] = &desks;
    staff.browses("first", WAN_ADDRESS)?;
    let mut connections = open_connections(&pair, &staff.host, &web.host, &internet)?;
    works(&pair, active, &desks, &internet).context("before the failure")?;

    // Without the provider's server, the WAN address can only come from the replicated lease.
    drop(cable_dhcp);
    pair.wait_for_replication(connections.len() as u64)?;
    pair.fail(active)?;
    run(pair.host(Member::Node(active)), "ip link set wan1 down")?;
    for (client, server) in &mut connections {
        transfer_bulk(client, server).with_context(|| format!("{client:?}"))?;
    }
    works(&pair, active.other(), &desks, &internet).context("after the failure")?;
    let late = Desk::join(&pair, &trunk, "late", 10)?;
    ensure!(late.lease.address()? != staff.lease.address()?);

    // The provider's gateway still answers.
    pair.network.server.set_sysctl("ipv4.ip_forward", "0")?;
    desks
        .iter()
        .try_for_each(|it| it.browses("cable", CABLE_ADDRESS))?;
    pair.wait_for_alarm(active.other(), "service-path-down")?;
    pair.network.server.set_sysctl("ipv4.ip_forward", "1")?;
    cable.set_sysctl("ipv4.ip_forward", "0")?;
    late.browses("fibre", WAN_ADDRESS)
}
