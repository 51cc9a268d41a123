//! Linux hosts behind a pair whose IPv6 prefixes come from Kea.

mod site;

use std::io::{ErrorKind, Read as _};
use std::net::{IpAddr, Ipv6Addr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::reply::{array_field, string_field};
use integration::sockets::{Connection, bind_udp, connect_udp, expect_no_datagram, listen_tcp};
use integration::wait;
use ipnet::Ipv6Net;
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::host::Host;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::SERVER;

use crate::dhcp::programs::wait_for_dns_answer;
use crate::gateway::local_services::wait_for_output;
use crate::gateway::run_on_host;
use crate::providers::ipv6::{Ipv6Provider, Ipv6ProviderOptions, UplinkAddressing};
use site::{
    DUAL_STACK, GUEST, INTERNET_HOST, STAFF, Site, address_in, host_in, prefix, wait_for_address,
};

pub(crate) const CASES: &[Case] = &[
    case!(hosts_renumber_and_the_guest_vlan_stays_isolated),
    case!(second_uplink_translates_to_its_own_prefix),
    case!(unanswered_uplink_asks_for_its_prefix_before_the_renewal).mark_as_slow(),
    case!(hosts_follow_a_small_prefix_a_silent_gateway_and_an_expired_lease).mark_as_slow(),
    case!(preferred_uplink_is_avoided_while_it_has_a_router_but_no_prefix).mark_as_slow(),
    case!(subnet_is_changed_and_removed_under_traffic).mark_as_slow(),
];

const OLD_PREFIX: Ipv6Net = prefix(0x100, 56);
const NEW_PREFIX: Ipv6Net = prefix(0x200, 56);
const CABLE_PREFIX: Ipv6Net = prefix(0x300, 60);

/// A rule that keeps guests out only by a negated subnet, and a port forward to a host in a delegated subnet.
const NEGATED_RULE_AND_FORWARD: &str = "
config authority
    firewall rule 20 tenant guest
    firewall rule 20 destination !subnet:staff
    firewall rule 20 action allow
    service web interface-address wan
    service web transport tcp port-range 443 end-port 443
    service web scope public
    service web access-policy guest permission deny
    router pair service-route web service-name web
    router pair service-route web nat-target subnet:staff::80
exit
";

fn hosts_renumber_and_the_guest_vlan_stays_isolated(sandbox: &Sandbox) -> Result<()> {
    let mut site = Site::start(sandbox, NEGATED_RULE_AND_FORWARD)?;
    let epoch = site.pair.ha_status(site.pair.active)?.epoch;
    let server = listen_tcp(site.isp(), SERVER.into())?;
    let mut ipv4 = Connection::open(&site.staff, server.local_addr()?, &server)?;
    wait_for_advertisement(&site.guest, "Router lifetime : 0 ")?;
    let mut provider = site.start_provider(site.isp(), Ipv6ProviderOptions::new(OLD_PREFIX))?;
    site.wait_for_addresses(OLD_PREFIX)?;
    while_guest_sends_to_staff(&mut site, |site| {
        let old = check_services(site, OLD_PREFIX)?;
        provider.change_prefix(site.isp(), NEW_PREFIX)?;
        provider.wait_for_delegation()?;
        site.wait_for_addresses(NEW_PREFIX)?;
        let mut new = check_services(site, NEW_PREFIX)?;
        old.into_iter().try_for_each(expect_reset)?;
        check_old_prefix_is_withdrawn(site)?;
        ensure!(
            site.pair.ha_status(site.pair.active)?.epoch == epoch,
            "the role has moved"
        );

        // The node that takes over has never advertised the old prefix.
        let standby = Member::Node(site.pair.active.other());
        site.pair.kill(standby)?;
        site.pair.start(standby)?;
        let active = site.pair.wait_until_ready()?;
        site.pair.power_off(active)?;
        site.pair.active = active.other();
        new.iter_mut().try_for_each(Connection::check)?;
        check_old_prefix_is_withdrawn(site)?;
        check_services(site, NEW_PREFIX).map(drop)
    })?;
    ipv4.check()
}

/// Runs `steps` while the guest sends from its old and its current address to both addresses of the staff host, which
/// must receive nothing.
fn while_guest_sends_to_staff(
    site: &mut Site,
    steps: impl FnOnce(&mut Site) -> Result<()>,
) -> Result<()> {
    const MAX_ROUNDS: usize = 10_000;
    let receiver = bind_udp(&site.staff, Ipv6Addr::UNSPECIFIED.into())?;
    let port = receiver.local_addr()?.port();
    let senders = [
        bind_udp(&site.guest, host_in(OLD_PREFIX, GUEST).into())?,
        bind_udp(&site.guest, Ipv6Addr::UNSPECIFIED.into())?,
    ];
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for _ in (0..MAX_ROUNDS).take_while(|_| !is_done.load(Ordering::Relaxed)) {
                for sender in &senders {
                    for prefix in [OLD_PREFIX, NEW_PREFIX] {
                        let _may_lack_a_route =
                            sender.send_to(b"x", (host_in(prefix, STAFF), port));
                    }
                }
                std::thread::sleep(Duration::from_millis(20));
            }
        });
        let result = steps(site);
        is_done.store(true, Ordering::Relaxed);
        result
    })?;
    for reason in ["inner-destination", "stale-prefix"] {
        ensure!(
            site.pair.drop_count(site.pair.active, reason)? > 0,
            "no {reason}"
        );
    }
    expect_no_datagram(&receiver, Duration::from_millis(100))
}

/// Checks everything that follows `prefix`, and returns a connection from each VLAN to the Internet.
fn check_services(site: &Site, prefix: Ipv6Net) -> Result<Vec<Connection>> {
    let (web, resolver) = (host_in(prefix, STAFF), address_in(prefix, GUEST, 1));
    let connections = site.connect_to_internet(site.isp(), prefix)?;
    wait_for_advertisement(&site.guest, &format!("DNS server : {resolver} "))?;
    wait_for_advertisement(&site.guest, &format!("Route : {prefix} "))?;
    wait_for_dns_answer(
        &site.guest,
        resolver,
        "www.office.example AAAA",
        &web.to_string(),
    )?;
    let server = site.staff.run(|| TcpListener::bind((web, 443)))??;
    for public in [web, uplink_address(site)?] {
        Connection::open(site.isp(), (public, 443).into(), &server)?;
    }
    let server = listen_tcp(&site.guest, host_in(prefix, GUEST).into())?;
    Connection::open(&site.staff, server.local_addr()?, &server)?;
    let unassigned = connect_udp(&site.staff, (host_in(prefix, 9), 9).into())?;
    let before = site.pair.drop_count(site.pair.active, "no-route")?;
    unassigned.send(b"x")?;
    wait::until_true("a drop in the unassigned part", || {
        Ok(site.pair.drop_count(site.pair.active, "no-route")? > before)
    })?;
    Ok(connections)
}

fn uplink_address(site: &Site) -> Result<Ipv6Addr> {
    let reply = site.pair.show(site.pair.active, "uplinks")?;
    let mut addresses = array_field(&reply, "uplinks")
        .iter()
        .flat_map(|it| array_field(it, "addresses"));
    let found = addresses.find_map(|it| it.as_str()?.parse::<Ipv6Net>().ok());
    Ok(found.with_context(|| reply.to_string())?.addr())
}

fn check_old_prefix_is_withdrawn(site: &Site) -> Result<()> {
    let old = host_in(OLD_PREFIX, STAFF);
    wait_for_advertisement(
        &site.staff,
        "2001:db8:100::/64 On-link : Yes Autonomous address conf.: Yes Valid time : 0 ",
    )?;
    wait_for_output(
        &site.staff,
        "ip -6 address show deprecated",
        &old.to_string(),
    )?;
    let server = bind_udp(site.isp(), INTERNET_HOST.into())?;
    let client = bind_udp(&site.staff, old.into())?;
    client.connect(server.local_addr()?)?;
    client.send(b"x")?;
    // Linux reports ICMPv6 code 5 as EACCES.
    let reply = client.recv(&mut [0]).map_err(|it| it.kind());
    ensure!(reply == Err(ErrorKind::PermissionDenied), "{reply:?}");
    expect_no_datagram(&server, Duration::from_millis(100))
}

/// Solicits advertisements until rdisc6 prints `expected`, with single spaces between its words.
fn wait_for_advertisement(host: &Host, expected: &str) -> Result<()> {
    wait::until_true(expected, || {
        let output = run_on_host(host, "rdisc6 -1 -n lan0")?;
        let words: Vec<_> = output.split_whitespace().collect();
        ensure!(words.join(" ").contains(expected), "{output}");
        Ok(true)
    })
}

fn expect_reset(mut connection: Connection) -> Result<()> {
    let read = connection.client.read(&mut [0]).map_err(|it| it.kind());
    ensure!(
        read == Err(ErrorKind::ConnectionReset),
        "{:?}: {read:?}",
        connection.client
    );
    Ok(())
}

fn second_uplink_translates_to_its_own_prefix(sandbox: &Sandbox) -> Result<()> {
    const INBOUND: &str =
        "config authority service guests access-policy 2001:db8:ee::/64 permission allow\n";
    let mut site = Site::start(
        sandbox,
        &[include_str!("delegation/second-uplink.conf"), INBOUND].concat(),
    )?;
    let mut first = site.start_provider(site.isp(), Ipv6ProviderOptions::new(OLD_PREFIX))?;
    let options = Ipv6ProviderOptions {
        link: prefix(3, 64),
        addressing: UplinkAddressing::LinkLocalOnly,
        ..Ipv6ProviderOptions::new(CABLE_PREFIX)
    };
    let mut second = site.start_provider(&site.cable, options)?;
    site.wait_for_addresses(OLD_PREFIX)?;
    wait_for_address(&site.staff, host_in(CABLE_PREFIX, STAFF))?;
    let by_first = site.connect_to_internet(site.isp(), OLD_PREFIX)?;
    let server = listen_tcp(&site.guest, IpAddr::V6(host_in(OLD_PREFIX, GUEST)))?;
    let public = (host_in(CABLE_PREFIX, GUEST), server.local_addr()?.port());
    Connection::open(&site.cable, public.into(), &server)?;

    first.withdraw_router()?;
    by_first.into_iter().try_for_each(expect_reset)?;
    let by_second = site.connect_to_internet(&site.cable, CABLE_PREFIX)?;
    second.change_prefix(&site.cable, NEW_PREFIX)?;
    second.wait_for_delegation()?;
    wait_for_address(&site.staff, host_in(NEW_PREFIX, STAFF))?;
    let mut renumbered = site.connect_to_internet(&site.cable, NEW_PREFIX)?;
    by_second.into_iter().try_for_each(expect_reset)?;
    site.pair.wait_for_replication(2)?;
    let active = site.pair.active;
    site.pair.power_off(active)?;
    renumbered.iter_mut().try_for_each(Connection::check)
}

/// The provider stops routing the old prefix long before its renewal.
fn unanswered_uplink_asks_for_its_prefix_before_the_renewal(sandbox: &Sandbox) -> Result<()> {
    let site = Site::start(sandbox, include_str!("delegation/second-uplink.conf"))?;
    let (isp, options) = (site.isp(), Ipv6ProviderOptions::new(OLD_PREFIX));
    run_on_host(isp, &format!("ip address add {INTERNET_HOST}/128 dev lo"))?;
    let mut first = Ipv6Provider::start(isp, "wan0", site.pair.directory(), options)?;
    let options = Ipv6ProviderOptions {
        link: prefix(3, 64),
        ..Ipv6ProviderOptions::new(CABLE_PREFIX)
    };
    let _second = site.start_provider(&site.cable, options)?;
    site.wait_for_addresses(OLD_PREFIX)?;
    let by_first = listen_tcp(isp, INTERNET_HOST.into())?;
    let server = by_first.local_addr()?;
    let _by_second = site.cable.run(|| TcpListener::bind(server))??;
    Connection::open(&site.guest, server, &by_first)?;

    first.change_prefix(isp, NEW_PREFIX)?;
    wait::until_true("the router to ask for the new prefix", || {
        let connect = || TcpStream::connect_timeout(&server, Duration::from_millis(300));
        drop(site.guest.run(connect)?);
        Ok(first.grants()?.iter().any(|it| it.prefix == NEW_PREFIX))
    })?;
    site.wait_for_addresses(NEW_PREFIX)?;
    site.connect_to_internet(isp, NEW_PREFIX).map(drop)
}

fn preferred_uplink_is_avoided_while_it_has_a_router_but_no_prefix(
    sandbox: &Sandbox,
) -> Result<()> {
    let more = include_str!("delegation/second-uplink.conf").replace("priority 200", "priority 10");
    let site = Site::start(sandbox, &more)?;
    let _backup = site.start_provider(site.isp(), Ipv6ProviderOptions::new(OLD_PREFIX))?;
    let options = Ipv6ProviderOptions {
        link: prefix(3, 64),
        lifetime_s: 15,
        ..Ipv6ProviderOptions::new(CABLE_PREFIX)
    };
    let mut preferred = site.start_provider(&site.cable, options)?;
    site.wait_for_addresses(OLD_PREFIX)?;
    wait_for_address(&site.staff, host_in(CABLE_PREFIX, STAFF))?;
    let connections = site.connect_to_internet(&site.cable, CABLE_PREFIX)?;
    preferred.stop_dhcp();
    connections.into_iter().try_for_each(expect_reset)?;
    site.connect_to_internet(site.isp(), OLD_PREFIX).map(drop)
}

fn hosts_follow_a_small_prefix_a_silent_gateway_and_an_expired_lease(
    sandbox: &Sandbox,
) -> Result<()> {
    const LIFETIME_S: u32 = 45;
    let (mut site, only_subnet) = (Site::start(sandbox, "")?, prefix(0x100, 64));
    let options = Ipv6ProviderOptions {
        lifetime_s: LIFETIME_S,
        addressing: UplinkAddressing::LinkLocalOnly,
        ..Ipv6ProviderOptions::new(only_subnet)
    };
    let mut provider = site.start_provider(site.isp(), options)?;
    wait_for_address(&site.staff, host_in(only_subnet, STAFF))?;
    let addresses = run_on_host(&site.staff, "ip -6 address show scope global")?;
    let mut lifetimes = addresses
        .split_whitespace()
        .filter_map(|it| it.strip_suffix("sec")?.parse::<u32>().ok());
    ensure!(
        lifetimes.next().is_some_and(|it| it <= LIFETIME_S),
        "{addresses}"
    );
    for side in Side::BOTH {
        site.pair
            .wait_for_alarm(side, "delegated-subnet-unusable")?;
        let status = site.pair.show(side, "ha")?;
        let mut checks = array_field(&status, "checks").iter();
        ensure!(
            checks.any(|it| string_field(it, "found").contains("of guest does not fit")),
            "{status}"
        );
    }
    let server = listen_tcp(site.isp(), INTERNET_HOST.into())?;
    let mut connection = Connection::open(&site.staff, server.local_addr()?, &server)?;

    run_on_host(
        site.isp(),
        "nft add table ip6 silent { chain out { type filter hook output priority 0; icmpv6 type nd-neighbor-advert drop; }; }",
    )?;
    wait_for_no_default_route(&site.staff)?;
    run_on_host(site.isp(), "nft delete table ip6 silent")?;
    wait_for_address(&site.staff, host_in(only_subnet, STAFF))?;
    connection.check()?;

    provider.stop_dhcp();
    let active = site.pair.active;
    site.pair
        .expect_no_failover(active, Duration::from_secs(LIFETIME_S.into()))?;
    wait_for_no_default_route(&site.staff)?;
    provider.change_prefix(site.isp(), NEW_PREFIX)?;
    provider.wait_for_delegation()?;
    site.wait_for_addresses(NEW_PREFIX)?;
    site.connect_to_internet(site.isp(), NEW_PREFIX).map(drop)
}

fn wait_for_no_default_route(host: &Host) -> Result<()> {
    wait::until_true("the default route to go", || {
        Ok(run_on_host(host, "ip -6 route show default")?.is_empty())
    })
}

fn subnet_is_changed_and_removed_under_traffic(sandbox: &Sandbox) -> Result<()> {
    let mut site = Site::start(sandbox, "")?;
    let _provider = site.start_provider(site.isp(), Ipv6ProviderOptions::new(OLD_PREFIX))?;
    site.wait_for_addresses(OLD_PREFIX)?;
    let mut guests = site.connect_to_internet(site.isp(), OLD_PREFIX)?;
    let mut staff = guests.remove(0);
    let commit = |old: &str, new: &str| {
        site.pair
            .commit(site.pair.active, &DUAL_STACK.replace(old, new))?
            .expect_exit(0, &[])
    };
    let wait_until_deprecated = |id| {
        wait_for_output(
            &site.guest,
            "ip -6 address show deprecated",
            &host_in(OLD_PREFIX, id).to_string(),
        )
    };
    commit("subnet-id 1", "subnet-id 255")?;
    guests.into_iter().try_for_each(expect_reset)?;
    wait_for_address(&site.guest, host_in(OLD_PREFIX, 255))?;
    wait_until_deprecated(GUEST)?;
    let ipv6 = "delegated-subnet wan subnet-id 1\n            router-advertisement true";
    commit(ipv6, "address 198.19.30.1 prefix-length 24")?;
    wait_until_deprecated(255)?;
    wait_for_no_default_route(&site.guest)?;
    let active = site.pair.active;
    site.pair
        .expect_no_failover(active, Duration::from_secs(1))?;
    staff.check()
}
