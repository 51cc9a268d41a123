//! VRRP settings and members that change at commit, trunks, and interfaces without per-node addresses.

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::reply::{list, number, string_field};
use integration::sockets::{connect, listener, transfer_bulk};
use integration::{Pair, PairOptions, VRRP_ONLY_ADVERTISEMENT_MS, wait};
use lab::Trunk;
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::host::{Change, UnknownUnicast};
use lab::link::{Cut, PortConfig};
use lab::sandbox::Sandbox;
use lab::topology::GroupLayout;
use lab::topology::Side;
use lab::topology::pair_witness::{SERVER, default_prefix, net};
use serde_json::Value;

use crate::TANDEM;
use crate::support::Load;

pub(crate) const CASES: &[Case] = &[
    case!(settings_and_members_change_without_a_failover),
    case!(an_uplink_without_own_addresses_follows_its_group),
    case!(one_tagged_election_moves_200_vlans),
    case!(an_interface_moves_to_a_group_on_the_other_node),
];

/// A third shared device.
const DMZ: &str = "D dmz interface-name dmz0
    D dmz vrrp enabled true
    D dmz vrrp vrid 20
    D dmz network-interface dmz address 198.51.100.1 prefix-length 24
    D dmz network-interface dmz address 198.51.100.1 utility-ip-address 198.51.100.1#
    D dmz network-interface dmz address 2001:db8:3::1 prefix-length 64";

fn start(sandbox: &Sandbox) -> Result<(Pair, Side)> {
    let (pair, active) = Pair::start_all(
        sandbox,
        TANDEM,
        PairOptions {
            advertisement_ms: VRRP_ONLY_ADVERTISEMENT_MS,
            ..PairOptions::default()
        },
    )?;
    add_dmz_devices(&pair)?;
    Ok((pair, active))
}

fn add_dmz_devices(pair: &Pair) -> Result<()> {
    pair.has_cluster_version(types::ClusterVersion::NEWEST)?;
    pair.network.switch.bridge("dmz")?;
    for side in Side::BOTH {
        pair.network.switch.connect(
            &pair.network.node(side).host,
            PortConfig {
                unknown_unicast: UnknownUnicast::Block,
                ..PortConfig::new("dmz", "dmz0")
            },
        )?;
    }
    Ok(())
}

/// Commits `lines` for both nodes. `D` is a device-interface, `G` a redundancy-group, `@` the node's name and `#` its number.
fn commit(pair: &Pair, lines: &str) -> Result<()> {
    let text = lines
        .replace(
            "D ",
            "config authority router pair node @ device-interface ",
        )
        .replace("G ", "config authority router pair redundancy-group ");
    let both = Side::BOTH.map(|side| {
        text.replace('@', side.name())
            .replace('#', &side.number().to_string())
    });
    let words: Vec<_> = ["shell"]
        .into_iter()
        .chain(both.iter().flat_map(|it| it.lines().map(str::trim)))
        .chain(["commit"])
        .collect();
    let answer = pair.run_cli(Side::A, &words)?;
    ensure!(!answer.text.contains("restart"), "{}", answer.text);
    answer.expect_success("is committed")?;
    pair.wait_for_same_config()?;
    Ok(())
}

/// Waits until `side` has `count` virtual routers that match.
fn has_routers(
    pair: &Pair,
    side: Side,
    count: usize,
    matches: impl Fn(&Value) -> bool,
) -> Result<()> {
    wait::until("the virtual routers", || {
        let routers = pair.list(side, "vrrp", "virtual_routers")?;
        ensure!(
            routers.iter().filter(|it| matches(it)).count() == count,
            "{routers:?}"
        );
        Ok(Some(()))
    })
}

fn hears(router: &Value) -> bool {
    string_field(router, "state") == "backup" && number(router, "adverts_received") > 0
}

fn takeovers(pair: &Pair) -> Result<usize> {
    Ok(pair.ha(Side::A)?.failovers.len() + pair.ha(Side::B)?.failovers.len())
}

fn settings_and_members_change_without_a_failover(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = start(sandbox)?;
    let (standby, before, load) = (active.other(), takeovers(&pair)?, Load::start(&pair, 10)?);
    commit(
        &pair,
        "D lan vrrp vrid 20
        D lan vrrp priority 100
        D wan vrrp priority 100
        D lan vrrp advertisement-interval 1000
        D wan vrrp advertisement-interval 1000",
    )?;
    has_routers(&pair, standby, 4, |it| {
        hears(it) && number(it, "vrid") == 20 && number(it, "interval_ms") == 1_000
    })?;
    has_routers(&pair, Side::A, 4, |it| {
        number(it, "priority_effective") == 100
    })?;
    load.wait_until_flowing()?;
    commit(&pair, &format!("{DMZ}\nG pair member @ dmz"))?;
    has_routers(&pair, standby, 6, hears)?;
    commit(&pair, "delete D dmz\ndelete G pair member @ dmz")?;
    for side in Side::BOTH {
        has_routers(&pair, side, 4, |_| true)?;
    }
    ensure!(
        pair.wait_until_ready()? == active && takeovers(&pair)? == before,
        "the role has moved"
    );
    pair.wait_for_replication(load.sessions())?;
    pair.fail(active)?;
    pair.wait_until_active(standby)?;
    load.wait_until_flowing()?;
    load.stop_and_verify()
}

fn an_uplink_without_own_addresses_follows_its_group(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = start(sandbox)?;
    commit(
        &pair,
        "delete D wan network-interface wan address 2001:db8:2::1
        delete D wan network-interface wan address 203.0.113.1 utility-ip-address",
    )?;
    let load = Load::start(&pair, 10)?;
    // Long enough for missing advertisements to fail a check.
    pair.expect_no_failover(active, Duration::from_secs(3))?;
    has_routers(&pair, active, 1, |it| {
        string_field(it, "device") == "wan0" && number(it, "adverts_sent") == 0
    })?;
    wait::until_true("the verdict", || {
        Ok(string_field(&pair.show(active.other(), "ha")?, "verdict") == "protected")
    })?;
    pair.wait_for_replication(load.sessions())?;
    pair.network
        .cut(active, &pair.network.node(active).wan, Cut::Carrier)?;
    pair.wait_until_active(active.other())?;
    load.wait_until_flowing()?;
    load.stop_and_verify()
}

fn one_tagged_election_moves_200_vlans(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = start(sandbox)?;
    let trunk = Trunk::new(&pair.network.switch, "lan", &[200])?;
    let host = trunk.host(&pair.network.switch, "tagged", 200)?;
    host.apply(&[
        Change::Address("lan0", net(Ipv4Addr::new(198, 19, 200, 100), 24)),
        Change::Route {
            to: default_prefix(),
            via: [198, 19, 200, 1].into(),
        },
    ])?;
    // The host must learn the new active node's MAC address from a tagged announcement.
    host.set_sysctl("ipv4.neigh.lan0.delay_first_probe_time", "600")?;
    let mut lines: Vec<_> = (1..=200).map(|vlan| format!("D lan network-interface v{vlan} vlan {vlan}\nD lan network-interface v{vlan} address 198.19.{vlan}.1 prefix-length 24")).collect();
    lines.push(
        "D lan network-interface v200 tenant lan
        D lan network-interface v7 address 198.19.7.1 utility-ip-address 198.19.7.1#
        D lan vrrp vlan 7
        D lan vrrp use-physical-address true
        G pair track 198.19.200.100 weight 50
        G pair bfd desired-tx-interval 300"
            .to_owned(),
    );
    commit(&pair, &lines.join("\n"))?;
    has_routers(&pair, active.other(), 1, |it| {
        hears(it) && string_field(it, "interface") == "v7"
    })?;
    wait::until("the tracked host and BFD", || {
        let groups = pair.list(active.other(), "redundancy-groups", "groups")?;
        let tracked = groups.iter().flat_map(|it| list(it, "tracked"));
        let answering: Vec<_> = tracked.filter(|it| number(it, "answered") > 0).collect();
        let with_bfd = answering.iter().filter(|it| {
            it.get("bfd")
                .is_some_and(|bfd| string_field(bfd, "state") == "up")
        });
        ensure!((answering.len(), with_bfd.count()) == (3, 2), "{groups:?}");
        Ok(Some(()))
    })?;
    let listener = listener(&pair.network.server, SERVER.into())?;
    let mut client = connect(&host, listener.local_addr()?)?;
    let (mut server, _) = listener.accept()?;
    server.set_read_timeout(Some(wait::WAIT_TIMEOUT))?;
    ensure!(pair.wait_until_ready()? == active, "the role has moved");
    pair.wait_for_replication(1)?;
    pair.fail(active)?;
    pair.wait_until_active(active.other())?;
    transfer_bulk(&mut client, &mut server)
}

fn an_interface_moves_to_a_group_on_the_other_node(sandbox: &Sandbox) -> Result<()> {
    let mut pair = Pair::prepare(
        sandbox,
        TANDEM,
        PairOptions {
            groups: GroupLayout::PerInterface,
            ..PairOptions::default()
        },
    )?;
    for member in Member::ALL {
        pair.start(member)?;
    }
    for (side, device) in [(Side::B, "lan0"), (Side::A, "wan0")] {
        has_routers(&pair, side, 2, |it| {
            hears(it) && string_field(it, "device") == device
        })?;
    }
    add_dmz_devices(&pair)?;
    let (before, load) = (takeovers(&pair)?, Load::start(&pair, 10)?);
    let on_dmz = |it: &Value| hears(it) && string_field(it, "device") == "dmz0";
    commit(
        &pair,
        &format!("{DMZ}\nG lan member @ dmz\nD lan vrrp priority 100\nD wan vrrp priority 100"),
    )?;
    has_routers(&pair, Side::B, 2, on_dmz)?;
    commit(&pair, "delete G lan member @ dmz\nG wan member @ dmz")?;
    has_routers(&pair, Side::A, 2, on_dmz)?;
    load.wait_until_flowing()?;
    ensure!(takeovers(&pair)? == before, "a role has moved");
    load.stop_and_verify()
}
