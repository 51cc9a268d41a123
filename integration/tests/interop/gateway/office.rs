//! The office example with dhclient, SLAAC, dig, curl and ssh, through a node failure and a provider failure.

use std::io::{Read as _, Write as _};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, TcpListener, TcpStream};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::sockets::{
    bind_udp, check_two_way_bulk_transfer, connect_tcp, connect_udp, expect_no_datagram, listen_tcp,
};
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::host::Host;
use lab::link::DirectLink;
use lab::sandbox::Sandbox;
use lab::site::HostSpec;
use lab::topology::Side;
use lab::topology::pair_witness::{SERVER_V6, WAN_ADDRESS};

use super::local_services::host_service::{SSH_COMMAND, start_sshds};
use super::local_services::wait_for_output;
use super::run_on_host;
use crate::dhcp::programs::{Dhclient, start_dnsmasq, wait_for_dns_answer};
use crate::router;

pub(crate) const CASES: &[Case] = &[case!(
    office_example_survives_a_node_failure_and_a_provider_failure
)];

const OFFICE_CONFIG: &str = include_str!("../../../../proto/config/examples/office.conf");
/// The address of a DNS resolver, web server and client on the Internet, behind both providers.
const INTERNET_HOST: Ipv4Addr = Ipv4Addr::new(198, 18, 200, 1);
const CABLE_UPLINK_ADDRESS: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 50);
const CURL_COMMAND: &str = "curl -qsf -m 3 --noproxy *";

/// An office host that configures itself by DHCP and SLAAC.
struct OfficeHost {
    host: Host,
    dhclient: Dhclient,
}

impl OfficeHost {
    fn attach(pair: &Pair, name: &str, vlan: u16) -> Result<Self> {
        let host = pair.add_host(&HostSpec::new(name).port(&format!("lan-{vlan}"), "lan0"))?;
        run_on_host(&host, "ip link set lan0 down")?;
        if name == "web" {
            run_on_host(&host, "ip link set lan0 address 02:00:00:00:00:80")?;
        }
        host.set_sysctl("ipv6.conf.lan0.accept_ra", "1")?;
        host.set_sysctl("ipv6.conf.lan0.router_solicitations", "-1")?;
        run_on_host(&host, "ip link set lan0 up")?;
        let dhclient = Dhclient::start(&host, "lan0", pair.directory())?;
        dhclient.wait_for_address()?;
        wait_for_output(
            &host,
            "ip -6 address show -tentative",
            &format!("2001:db8:{vlan}:"),
        )?;
        Ok(Self { host, dhclient })
    }

    /// Checks that the host resolves an uncached name and fetches a web page, which must report `public` as its
    /// address.
    fn check_internet_access(&self, round: &str, public: Ipv4Addr) -> Result<()> {
        let resolver: IpAddr = self
            .dhclient
            .lease_variable("new_domain_name_servers")?
            .parse()?;
        wait_for_dns_answer(
            &self.host,
            resolver,
            &format!("{round}.{}.example", self.host.name()),
            &INTERNET_HOST.to_string(),
        )?;
        wait_for_output(
            &self.host,
            &format!("{CURL_COMMAND} http://{INTERNET_HOST}/"),
            &format!("client {public}."),
        )
        .map(drop)
    }
}

/// Answers HTTP requests with the client's address.
fn spawn_http_server(listener: TcpListener) {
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

/// Builds and returns the hosts of the cable provider and of the Internet. The lab's server is the fibre provider.
fn build_isp_and_internet_hosts(pair: &Pair) -> Result<(Host, Host)> {
    let fibre = &pair.network.server;
    let cable = pair.add_host(&HostSpec::new("cable").port("cable", "wan0"))?;
    let internet = HostSpec::new("internet").address(INTERNET_HOST).build()?;
    run_on_host(fibre, "ip -4 address flush dev wan0")?;
    run_on_host(fibre, "ip route add 2001:db8::/40 via 2001:db8:2::1")?;
    for (number, host, subnet, length) in [
        (201, fibre, "203.0.113", 30),
        (202, &cable, "198.51.100", 24),
    ] {
        DirectLink::between(host, &internet, &format!("up{number}"))?;
        host.set_sysctl("ipv4.ip_forward", "1")?;
        host.add_address("wan0", format!("{subnet}.2/{length}"))?;
        host.add_address(&format!("up{number}"), format!("198.18.{number}.2/24"))?;
        run_on_host(host, &format!("ip route add default via 198.18.{number}.1"))?;
        internet.add_address(&format!("up{number}"), format!("198.18.{number}.1/24"))?;
        run_on_host(
            &internet,
            &format!("ip route add {subnet}.0/{length} via 198.18.{number}.2 src {INTERNET_HOST}"),
        )?;
    }
    spawn_http_server(internet.run(|| TcpListener::bind((INTERNET_HOST, 80)))??);
    Ok((cable, internet))
}

/// Opens outbound connections through NAT and over IPv6, inbound ones through both uplinks, and one from the office to
/// its own public address (hairpin NAT). Then starts the web server.
fn open_connections(
    pair: &Pair,
    staff: &Host,
    web: &Host,
    internet: &Host,
) -> Result<Vec<(TcpStream, TcpStream)>> {
    let inside = web.run(|| TcpListener::bind((Ipv4Addr::UNSPECIFIED, 8080)))??;
    let (far, far6) = (
        listen_tcp(internet, INTERNET_HOST.into())?,
        listen_tcp(&pair.network.server, SERVER_V6.into())?,
    );
    let mut all = Vec::new();
    for (from, to, server) in [
        (staff, far.local_addr()?, &far),
        (staff, far6.local_addr()?, &far6),
        (internet, (WAN_ADDRESS, 80).into(), &inside),
        (internet, (CABLE_UPLINK_ADDRESS, 80).into(), &inside),
        (web, (WAN_ADDRESS, 80).into(), &inside),
    ] {
        let mut client =
            connect_tcp(from, to).with_context(|| format!("{} to {to}", from.name()))?;
        let (mut server, _) = server.accept()?;
        server.set_read_timeout(Some(wait::WAIT_TIMEOUT))?;
        check_two_way_bulk_transfer(&mut client, &mut server)?;
        all.push((client, server));
    }
    spawn_http_server(inside);
    Ok(all)
}

fn check_guest_isolation(
    pair: &Pair,
    active: Side,
    guest: &Host,
    other: &OfficeHost,
) -> Result<()> {
    let socket = bind_udp(&other.host, Ipv6Addr::UNSPECIFIED.into())?;
    let global = connect_udp(&other.host, (SERVER_V6, 9).into())?
        .local_addr()?
        .ip();
    for address in [other.dhclient.wait_for_address()?.into(), global] {
        let before = pair.drop_count(active, "access-denied")?;
        connect_udp(guest, (address, socket.local_addr()?.port()).into())?.send(b"x")?;
        wait::until_true("a denial", || {
            Ok(pair.drop_count(active, "access-denied")? > before)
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
fn check_gateway_services(
    pair: &Pair,
    active: Side,
    desks: &[OfficeHost; 3],
    internet: &Host,
) -> Result<()> {
    let [staff, web, guest] = desks;
    let leases = pair.show(active, "dhcp")?.to_string();
    for desk in desks {
        ensure!(
            leases.contains(&desk.dhclient.wait_for_address()?.to_string()),
            "{leases}"
        );
        ensure!(
            run_on_host(&desk.host, "ip -6 route show default")?.contains("via fe80::5e00:20a")
        );
        desk.check_internet_access(active.name(), WAN_ADDRESS)?;
    }
    wait_for_dns_answer(
        &staff.host,
        "2001:db8:10::1".parse::<IpAddr>()?,
        "+tcp six.example",
        &INTERNET_HOST.to_string(),
    )?;
    for public in [WAN_ADDRESS, CABLE_UPLINK_ADDRESS] {
        wait_for_output(
            internet,
            &format!("{CURL_COMMAND} http://{public}/"),
            &format!("client {INTERNET_HOST}."),
        )?;
    }
    wait_for_output(
        &staff.host,
        &format!("{CURL_COMMAND} http://198.19.20.80:8080/"),
        &staff.dhclient.wait_for_address()?.to_string(),
    )?;
    wait_for_output(
        &staff.host,
        &format!("{SSH_COMMAND} 192.0.2.1"),
        &format!("node {}", active.name()),
    )?;
    [staff, web]
        .into_iter()
        .try_for_each(|it| check_guest_isolation(pair, active, &guest.host, it))
}

fn office_example_survives_a_node_failure_and_a_provider_failure(sandbox: &Sandbox) -> Result<()> {
    let site = router()
        .config(OFFICE_CONFIG)
        .site()
        .vlans(&[10, 20, 30])
        .segment("cable", "wan1");
    let mut pair = Pair::build(sandbox, site)?;
    let (cable, internet) = build_isp_and_internet_hosts(&pair)?;
    let cable_dhcp = start_dnsmasq(
        &cable,
        pair.directory(),
        &format!("--port=0 --dhcp-range={CABLE_UPLINK_ADDRESS},{CABLE_UPLINK_ADDRESS}"),
    )?;
    let _resolver = start_dnsmasq(
        &internet,
        pair.directory(),
        &format!("--address=/example/{INTERNET_HOST}"),
    )?;
    let _sshds = start_sshds(&pair)?;
    let active = pair.start_and_wait()?;
    pair.wait_for_ha_verdict(active, "protected")?;

    let desks = [
        OfficeHost::attach(&pair, "staff", 10)?,
        OfficeHost::attach(&pair, "web", 20)?,
        OfficeHost::attach(&pair, "guest", 30)?,
    ];
    let [staff, web, _] = &desks;
    staff.check_internet_access("first", WAN_ADDRESS)?;
    let mut connections = open_connections(&pair, &staff.host, &web.host, &internet)?;
    check_gateway_services(&pair, active, &desks, &internet).context("before the failure")?;

    // Without the provider's server, the WAN address can only come from the replicated lease.
    drop(cable_dhcp);
    pair.wait_for_replication(connections.len() as u64)?;
    pair.power_off(active)?;
    run_on_host(pair.host(Member::Node(active)), "ip link set wan1 down")?;
    for (client, server) in &mut connections {
        check_two_way_bulk_transfer(client, server).with_context(|| format!("{client:?}"))?;
    }
    check_gateway_services(&pair, active.other(), &desks, &internet)
        .context("after the failure")?;
    let late = OfficeHost::attach(&pair, "late", 10)?;
    ensure!(late.dhclient.wait_for_address()? != staff.dhclient.wait_for_address()?);

    // The provider's gateway still answers.
    pair.network.server.set_sysctl("ipv4.ip_forward", "0")?;
    desks
        .iter()
        .try_for_each(|it| it.check_internet_access("cable", CABLE_UPLINK_ADDRESS))?;
    pair.wait_for_alarm(active.other(), "service-path-down")?;
    pair.network.server.set_sysctl("ipv4.ip_forward", "1")?;
    cable.set_sysctl("ipv4.ip_forward", "0")?;
    late.check_internet_access("fibre", WAN_ADDRESS)
}
