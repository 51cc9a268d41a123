//! Cases for the features that use an uplink's address and router.

use std::net::Ipv6Addr;

use anyhow::{Context as _, Result, ensure};
use integration::sockets::{check_two_way_bulk_transfer, connect_tcp};
use integration::wait;
use lab::host::Host;
use lab::sandbox::Sandbox;
use lab::site::{Fault, HostSpec};
use lab::topology::pair_witness::{CLIENT_V6, LAN_GATEWAY};

use super::rig::{PREFIX, REMOTE_HOST, Rig, STATIC_IPV4, provider_with};
use crate::dhcp::programs::{start_dnsmasq, wait_for_dns_answer};
use crate::gateway::run_on_host;
use crate::providers::ipv6::{Ipv6Provider, Ipv6ProviderOptions, UplinkAddressing};
use crate::sites::{Router, router_host, single_node_router};

const HOST_BEHIND_PEER: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 4, 0, 0, 0, 0, 0x10);

const SERVICES_CONFIG: &str = "\
LAN dns-forwarder true
service web interface-address wan
service web transport tcp port-range 8080
service web scope public
router pair service-route web service-name web
router pair service-route web nat-target subnet:lan::100
security sites name sites
service remote-site address 2001:db8:4::/64
service remote-site security sites
service remote-site access-policy lan permission allow
router pair service-route remote-site service-name remote-site
router pair service-route remote-site peer remote peer remote
router pair private-key WITPkIMd7wsmxdBhAyesnaPj0nUxEIIjfw9mnBYuD0k=
router pair peer remote public-key pa6DZm35C/2QhwzjrjnRWrFd1BPs+4KBpqz+Bd6T40A=
WAN inter-router-security sites
WAN adjacency 2001:db8:3::2 remote peer remote
";

const SECOND_UPLINK_CONFIG: &str = "\
DEVICE second interface-name wan1
DEVICE second vrrp enabled true
DEVICE second vrrp vrid 30
DEVICE second vrrp advertisement-interval 250
DEVICE second network-interface second source-nat true
DEVICE second network-interface second ipv6-client prefix-delegation false
router pair icmp-probe-profile far probe-address 2001:db8:9::9
router pair service-route first priority 10
router pair service-route first reachability-detection probe far icmp-probe-profile far
router pair service-route second service-name internet
router pair service-route second next-hop a second interface second
";

/// Starts the router of `remote.conf` behind the provider. Also returns the host on its LAN.
fn start_peer(rig: &Rig) -> Result<(Router, Host)> {
    let provider = HostSpec::new("server")
        .port("internet", "net0")
        .address("2001:db8:3::1/64");
    let (pair, switch) = (&rig.pair, &rig.pair.network.switch);
    provider.extend(&pair.network.server, switch)?;
    let host = HostSpec::new("far")
        .port("far", "net0")
        .address(format!("{HOST_BEHIND_PEER}/64"))
        .gateway("2001:db8:4::1");
    let host = pair.add_host(&host)?;
    let machine = router_host("remote", "far").port("internet", "wan0");
    let spec = single_node_router("remote").config(include_str!("remote.conf"));
    Ok((
        Router::start_first(&spec, &machine, switch, pair.directory())?,
        host,
    ))
}

pub(super) fn dns_port_forward_and_peer_work_without_an_uplink_address(
    sandbox: &Sandbox,
) -> Result<()> {
    let lines = [STATIC_IPV4, SERVICES_CONFIG].concat();
    let mut rig = Rig::prepare(
        sandbox,
        &lines,
        provider_with(UplinkAddressing::LinkLocalOnly),
    )?;
    let record = "--address=/www.example/198.51.100.80";
    let _resolver = start_dnsmasq(&rig.pair.network.server, rig.pair.directory(), record)?;
    let (_peer, far) = start_peer(&rig)?;
    rig.start()?;
    let public = rig.wait_for_address("wan", PREFIX)?;
    let listener = rig
        .pair
        .network
        .client
        .run(|| std::net::TcpListener::bind((CLIENT_V6, 8080)))??;
    let check_services = |rig: &Rig| {
        let (network, name) = (
            &rig.pair.network,
            format!("{}.www.example", rig.pair.active.name()),
        );
        wait_for_dns_answer(&network.client, LAN_GATEWAY, &name, "198.51.100.80")?;
        let mut visitor =
            connect_tcp(&network.server, (public, 8080).into()).context("the port forward")?;
        let (mut accepted, from) = listener.accept()?;
        ensure!(from == visitor.local_addr()?, "the server sees {from}");
        accepted.set_read_timeout(Some(wait::WAIT_TIMEOUT))?;
        accepted.set_write_timeout(Some(wait::WAIT_TIMEOUT))?;
        check_two_way_bulk_transfer(&mut visitor, &mut accepted)?;
        rig.wait_for_traffic(&far, HOST_BEHIND_PEER, CLIENT_V6.into())
    };
    check_services(&rig)?;
    rig.pair.fail_active(Fault::PowerCut)?;
    check_services(&rig).context("after a failover")
}

pub(super) fn second_uplink_carries_traffic_while_the_first_fails(sandbox: &Sandbox) -> Result<()> {
    let lines = [STATIC_IPV4, SECOND_UPLINK_CONFIG].concat();
    let mut rig = Rig::prepare(
        sandbox,
        &lines,
        provider_with(UplinkAddressing::LinkLocalOnly),
    )?;
    rig.pair.add_segment("second", "wan1")?;
    let second = HostSpec::new("second")
        .address(REMOTE_HOST)
        .port("second", "wan1");
    let second = rig.pair.add_host(&second)?;
    let link = "2001:db8:5::/64".parse()?;
    let options = Ipv6ProviderOptions {
        link,
        ..Ipv6ProviderOptions::new("2001:db8:6::/56".parse()?)
    };
    let _provider = Ipv6Provider::start(&second, "wan1", rig.pair.directory(), options)?;
    rig.start()?;
    let (translated, first) = (
        rig.wait_for_address("second", link)?,
        &rig.pair.network.server,
    );

    run_on_host(first, &format!("ip address del {REMOTE_HOST}/128 dev lo"))?;
    rig.wait_for_traffic(&second, REMOTE_HOST, translated)
        .context("with failed probes")?;
    run_on_host(first, &format!("ip address add {REMOTE_HOST}/128 dev lo"))?;
    rig.wait_for_untranslated_traffic()?;

    rig.provider.withdraw_router()?;
    rig.wait_for_traffic(&second, REMOTE_HOST, translated)
        .context("without a router")?;
    rig.provider.start_advertising(first)?;
    rig.wait_for_untranslated_traffic()
}
