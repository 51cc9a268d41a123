//! Routers from `tandem setup` become a hub and its branches with `tandem peer`.

use std::fs;
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::reply::{array_field, string_field};
use integration::{sockets, wait};
use lab::delay_line::Impairment;
use lab::sandbox::Sandbox;
use lab::site::RouterSpec;

use super::config::HUB_WAN;
use super::flow::{PAYLOAD_MARKER, Transport};
use super::layout::{
    FIRST_BRANCH, FIRST_WAN_HOST_NUMBER, HUB, HUB_GATEWAY, HUB_WAN_ADDRESS, HubForm,
    LAN_HOST_NUMBER, LineSpec, RecoveryMode, SECOND_BRANCH, Site, SitesSpec,
};
use super::network::Network;
use super::plaintext::UplinkCapture;
use super::router::{Router, router_host, single_node_router};
use super::traffic::Traffic;
use crate::site::HOST_DEVICE;

pub(super) fn set_up_routers_join_a_hub_and_one_leaves_under_traffic(
    sandbox: &Sandbox,
) -> Result<()> {
    let spec = SitesSpec {
        impairment: Impairment::default(),
        clients_and_servers: vec![(FIRST_BRANCH, HUB), (HUB, FIRST_BRANCH)],
        ..SitesSpec::hub_with_two_branches(HubForm::SingleNode, RecoveryMode::PacketBased, 0)
    };
    let directory = sandbox.directory();
    let network = Network::build(&spec, directory)?;
    let mut captures = UplinkCapture::start_all(&network, directory)?;
    let hub = start_hub(&network, directory)?;
    let [first, second] = spec.lines.as_slice() else {
        anyhow::bail!("two lines were expected");
    };
    let first = start_branch(&network, *first, directory)?;
    let second = start_branch(&network, *second, directory)?;

    invite_and_join(&hub, (&first, FIRST_BRANCH), directory)?;
    let traffic = Traffic::new(&spec, &network)?;
    traffic.open_flows(&network, Transport::Tcp, 14)?;
    traffic.open_flows(&network, Transport::Udp, 14)?;
    await_data_on_all_flows(&traffic)?;
    let first_config = running_config(&first)?;

    invite_and_join(&hub, (&second, SECOND_BRANCH), directory)?;
    for other in [HUB, FIRST_BRANCH] {
        check_datagrams_arrive(&network, SECOND_BRANCH, other)?;
        check_datagrams_arrive(&network, other, SECOND_BRANCH)?;
    }

    hub.run_line("peer remove b2")?
        .expect_success("is committed")?;
    await_data_on_all_flows(&traffic)?;
    traffic.check_no_icmp_error()?;
    // The hub rightly answers these with "no route".
    for (from, to) in [
        (SECOND_BRANCH, HUB),
        (FIRST_BRANCH, SECOND_BRANCH),
        (HUB, SECOND_BRANCH),
    ] {
        let server = sockets::bind_udp(network.lan_host(to)?, host_addresses(to)[0])?;
        let client = sockets::connect_udp(network.lan_host(from)?, server.local_addr()?)?;
        client.send(PAYLOAD_MARKER.as_bytes())?;
        sockets::expect_no_datagram(&server, Duration::from_millis(300))?;
    }
    ensure!(running_config(&first)? == first_config, "b1 has changed");
    // This also sends a datagram from each site to the Internet.
    captures.iter_mut().try_for_each(|it| it.finish(&network))?;
    check_removal_of_last_peer(&second)
}

/// The `second` branch keeps the hub's addresses private, until its service is deleted.
fn check_removal_of_last_peer(second: &Router) -> Result<()> {
    let removal = second.run_line("peer remove hub-198-51-100-2")?;
    removal.expect_success("keeps the other sites' addresses off the uplinks")?;
    let [from, to] = [SECOND_BRANCH, HUB].map(|it| it.ipv4_address(LAN_HOST_NUMBER));
    let trace = second
        .run_line(&format!("trace {from} {to} --port 80"))?
        .text;
    ensure!(
        ["encryption-required", "access-denied"]
            .iter()
            .any(|it| trace.contains(it)),
        "{trace}"
    );
    for line in ["service sites", "security sites"] {
        second
            .try_commit(&format!("delete config authority {line}"))?
            .expect_success("is committed")?;
    }
    second
        .run_line("configure compare 1")?
        .expect_success(": 0 changes")
}

pub(super) fn invitation_shares_no_later_network_and_its_use_is_recorded(
    sandbox: &Sandbox,
) -> Result<()> {
    const LATER_HOST: Ipv4Addr = Ipv4Addr::new(198, 19, 250, 10);
    let spec = SitesSpec {
        impairment: Impairment::default(),
        ..SitesSpec::hub_with_two_branches(HubForm::SingleNode, RecoveryMode::PacketBased, 0)
    };
    let directory = sandbox.directory();
    let network = Network::build(&spec, directory)?;
    let hub = start_hub(&network, directory)?;
    let branch = start_branch(&network, *spec.lines.first().context("no line")?, directory)?;
    invite_and_join(&hub, (&branch, FIRST_BRANCH), directory)?;
    check_datagrams_arrive(&network, FIRST_BRANCH, HUB)?;

    // The hub records the use of an invitation at once if it is about to expire.
    ensure!(running_config(&hub)?.contains("invitation-expires"));
    hub.commit_setting("router pair peer b1 invitation-expires 1")?;
    wait::until_true("the expiry to be deleted", || {
        Ok(!running_config(&hub)?.contains("invitation-expires"))
    })?;

    hub.commit_setting("network-interface lan address 198.19.250.1 prefix-length 24")?;
    let (hub_host, branch_host) = (network.lan_host(HUB)?, network.lan_host(FIRST_BRANCH)?);
    hub_host.add_address(HOST_DEVICE, format!("{LATER_HOST}/24"))?;
    let later = sockets::bind_udp(hub_host, LATER_HOST.into())?;
    let remote = sockets::bind_udp(branch_host, host_addresses(FIRST_BRANCH)[0])?;
    let directions = [(&remote, &later), (&later, &remote)];
    for (from, to) in directions {
        from.send_to(b"hello", to.local_addr()?)?;
        sockets::expect_no_datagram(to, Duration::from_millis(500))?;
    }
    check_datagrams_arrive(&network, FIRST_BRANCH, HUB)?;

    hub.commit_setting("router pair service-route sites shared-network 198.19.250.0/24")?;
    for (from, to) in directions {
        to.set_read_timeout(Some(Duration::from_millis(500)))?;
        wait::until("a datagram of the shared network", || {
            from.send_to(b"hello", to.local_addr()?)?;
            sockets::receive_datagram(to).map(Some)
        })?;
    }
    Ok(())
}

/// The router that `tandem setup` generates for `site`, with an IPv6 address on the LAN.
fn set_up_router(site: Site, uplink: &str) -> RouterSpec {
    let (lan, lan_v6) = (site.ipv4_address(1), site.ipv6_address(1));
    let options = format!("--lan lan0 --lan-address {lan}/24 --wan wan0 --wan-address {uplink}");
    let path = "router pair node a device-interface lan network-interface lan";
    let ipv6 = format!("{path} address {lan_v6} prefix-length 64");
    single_node_router("pair").setup(&options).settings(&ipv6)
}

/// Starts node a of the hub. Node b stays off, so that the commits need no election on a loaded machine.
fn start_hub(network: &Network, directory: &Path) -> Result<Router> {
    let host = router_host("hub", &HUB.name()).port(HUB_WAN, "wan0");
    let spec = set_up_router(
        HUB,
        &format!("{HUB_WAN_ADDRESS}/24 --gateway {HUB_GATEWAY}"),
    );
    Router::start_first(&spec, &host, &network.switch, directory)
}

/// Starts node a of the branch on `line`. Its router has the same name as the hub's.
fn start_branch(network: &Network, line: LineSpec, directory: &Path) -> Result<Router> {
    let name = line.branch.name();
    let host = router_host(&name, &name).port(&line.name(), "wan0");
    let [own, gateway] = [FIRST_WAN_HOST_NUMBER, 1].map(|it| line.inside_address(it));
    let uplink = if line.uses_dhcp {
        "dhcp".to_owned()
    } else {
        format!("{own}/24 --gateway {gateway}")
    };
    let spec = set_up_router(line.branch, &uplink);
    Router::start_first(&spec, &host, &network.switch, directory)
}

/// Runs both commands, each first as a dry run and afterwards again, and waits for the branch's path.
fn invite_and_join(hub: &Router, (branch, site): (&Router, Site), directory: &Path) -> Result<()> {
    let invite = format!(
        "peer invite {} --prefix {}",
        site.name(),
        site.prefixes().join(" ")
    );
    wait::until_true("the hub's cluster version", || {
        let preview = hub.run_line(&format!("{invite} --dry-run"))?;
        preview.expect_success("Nothing was committed")?;
        ensure!(!preview.text.contains("tandempeer"), "{}", preview.text);
        Ok(true)
    })?;
    let invited = hub.run_line(&invite)?;
    invited.expect_success("The token is a secret")?;
    ensure!(!invited.text.contains("warning"), "{}", invited.text);
    let token = invited.text.lines().next().context("no token")?;
    let file = directory.join("token");
    fs::write(&file, token)?;
    let join = format!("peer join --file {}", file.display());
    wait::until_true("the branch's cluster version", || {
        let preview = branch.run_line(&format!("{join} --dry-run"))?;
        preview.expect_success("private-key (hidden)")?;
        Ok(true)
    })?;
    let joined = branch.run_line(&join)?;
    joined.expect_success("is committed")?;
    ensure!(!joined.text.contains("warning"), "{}", joined.text);
    let again = hub.run_line(&format!("{invite} --json"))?;
    again.expect_success(r#""outcome":"unchanged""#)?;
    let token = string_field(&serde_json::from_str(&again.text)?, "token");
    let again = branch.run_line(&format!("peer join {token}"))?;
    again.expect_success("There is nothing to commit")?;
    wait::until_true("the branch's path", || {
        let reply = branch.show("peers")?;
        let mut paths = array_field(&reply, "paths").iter();
        ensure!(
            paths.any(|it| string_field(it, "status") == "up"),
            "{reply}"
        );
        Ok(true)
    })
}

fn running_config(router: &Router) -> Result<String> {
    Ok(string_field(&router.show("config")?, "text"))
}

fn host_addresses(site: Site) -> [IpAddr; 2] {
    [
        site.ipv4_address(LAN_HOST_NUMBER).into(),
        site.ipv6_address(LAN_HOST_NUMBER).into(),
    ]
}

/// Checks in both families that a datagram arrives with its source address, and that the reply does.
fn check_datagrams_arrive(network: &Network, from: Site, to: Site) -> Result<()> {
    for address in host_addresses(to) {
        let server = sockets::bind_udp(network.lan_host(to)?, address)?;
        let client = sockets::connect_udp(network.lan_host(from)?, server.local_addr()?)?;
        for socket in [&server, &client] {
            socket.set_read_timeout(Some(Duration::from_millis(500)))?;
        }
        wait::until_true(
            &format!("a reply from {address} at {}", from.name()),
            || {
                client.send(PAYLOAD_MARKER.as_bytes())?;
                let (data, source) = sockets::receive_datagram(&server)?;
                ensure!(source == client.local_addr()?, "the server sees {source}");
                server.send_to(&data, source)?;
                Ok(sockets::receive_datagram(&client)?.0 == PAYLOAD_MARKER.as_bytes())
            },
        )?;
    }
    Ok(())
}

fn await_data_on_all_flows(traffic: &Traffic) -> Result<()> {
    let start = traffic.start_check();
    traffic.wake_idle_flows();
    wait::until_true("data on all flows", || {
        let waiting = traffic.describe_flows(|it| !it.both_ends_delivered_since(start));
        ensure!(waiting.is_none(), "{}", waiting.unwrap_or_default());
        Ok(true)
    })?;
    traffic.check_no_flow_failed()
}
