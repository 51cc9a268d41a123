//! VRRP settings and members that change at commit, trunks, and interfaces without per-node addresses.

use std::time::Duration;

use anyhow::{Result, ensure};
use integration::reply::{array_field, string_field, u64_field};
use integration::sockets::{check_two_way_bulk_transfer, connect_hosts};
use integration::{Pair, VRRP_INTERVAL_WITHOUT_HA_LINK_MS, wait};
use lab::VlanTrunk;
use lab::harness::{Case, case};
use lab::host::UnknownUnicastPolicy;
use lab::link::{LinkFault, PortConfig};
use lab::sandbox::Sandbox;
use lab::site::{Fault, HostSpec, LanOrWan};
use lab::topology::pair_witness::SERVER;
use lab::topology::{RedundancyGroupLayout, Side};
use serde_json::Value;

use crate::router;
use crate::support::TrafficLoad;

pub(crate) const CASES: &[Case] = &[
    case!(vrrp_settings_and_group_members_change_without_a_failover),
    case!(uplink_without_per_node_addresses_fails_over_with_its_group),
    case!(vrrp_on_one_tagged_vlan_fails_over_all_200_vlans),
    case!(interface_moves_between_redundancy_groups_without_a_failover),
];

/// The configuration of a third VRRP interface, `dmz`, on both nodes, in the shorthand of `commit_on_both_nodes`.
const DMZ_CONFIG: &str = "D dmz interface-name dmz0
    D dmz vrrp enabled true
    D dmz vrrp vrid 20
    D dmz network-interface dmz address 198.51.100.1 prefix-length 24
    D dmz network-interface dmz address 198.51.100.1 utility-ip-address 198.51.100.1#
    D dmz network-interface dmz address 2001:db8:3::1 prefix-length 64";

fn start_pair_with_dmz(sandbox: &Sandbox) -> Result<(Pair, Side)> {
    let spec = router().vrrp_interval_ms(VRRP_INTERVAL_WITHOUT_HA_LINK_MS);
    let (pair, active) = Pair::launch(sandbox, spec)?;
    add_dmz_devices(&pair)?;
    Ok((pair, active))
}

fn add_dmz_devices(pair: &Pair) -> Result<()> {
    pair.wait_for_cluster_version(types::ClusterVersion::NEWEST_SUPPORTED)?;
    for side in Side::BOTH {
        pair.network.switch.connect(
            &pair.network.node(side).host,
            PortConfig {
                unknown_unicast: UnknownUnicastPolicy::Block,
                ..PortConfig::new("dmz", "dmz0")
            },
        )?;
    }
    Ok(())
}

/// Commits the configuration `lines` once per node. `D` stands for a device-interface path, `G` for a redundancy-group
/// path, `@` for the node's name and `#` for its number.
fn commit_on_both_nodes(pair: &Pair, lines: &str) -> Result<()> {
    let text = lines
        .replace(
            "D ",
            "config authority router pair node @ device-interface ",
        )
        .replace("G ", "config authority router pair redundancy-group ");
    let both = Side::BOTH.map(|side| {
        text.replace('@', side.name())
            .replace('#', &side.member_id().to_string())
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

/// Waits until exactly `count` virtual routers in `show vrrp` on `side` satisfy `matches`.
fn wait_for_virtual_routers(
    pair: &Pair,
    side: Side,
    count: usize,
    matches: impl Fn(&Value) -> bool,
) -> Result<()> {
    wait::until("the virtual routers", || {
        let routers = pair.show_nonempty_array(side, "vrrp", "virtual_routers")?;
        ensure!(
            routers.iter().filter(|it| matches(it)).count() == count,
            "{routers:?}"
        );
        Ok(Some(()))
    })
}

fn is_backup_with_adverts(router: &Value) -> bool {
    string_field(router, "state") == "backup" && u64_field(router, "adverts_received") > 0
}

fn takeover_count(pair: &Pair) -> Result<usize> {
    Ok(pair.ha_status(Side::A)?.failovers.len() + pair.ha_status(Side::B)?.failovers.len())
}

fn vrrp_settings_and_group_members_change_without_a_failover(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = start_pair_with_dmz(sandbox)?;
    let (standby, before, load) = (
        active.other(),
        takeover_count(&pair)?,
        TrafficLoad::start(&pair, 10)?,
    );
    commit_on_both_nodes(
        &pair,
        "D lan vrrp vrid 20
        D lan vrrp priority 100
        D wan vrrp priority 100
        D lan vrrp advertisement-interval 1000
        D wan vrrp advertisement-interval 1000",
    )?;
    wait_for_virtual_routers(&pair, standby, 4, |it| {
        is_backup_with_adverts(it)
            && u64_field(it, "vrid") == 20
            && u64_field(it, "interval_ms") == 1_000
    })?;
    wait_for_virtual_routers(&pair, Side::A, 4, |it| {
        u64_field(it, "priority_effective") == 100
    })?;
    load.wait_until_flowing()?;
    commit_on_both_nodes(&pair, &format!("{DMZ_CONFIG}\nG pair member @ dmz"))?;
    wait_for_virtual_routers(&pair, standby, 6, is_backup_with_adverts)?;
    commit_on_both_nodes(&pair, "delete D dmz\ndelete G pair member @ dmz")?;
    for side in Side::BOTH {
        wait_for_virtual_routers(&pair, side, 4, |_| true)?;
    }
    ensure!(
        pair.wait_until_ready()? == active && takeover_count(&pair)? == before,
        "the role has moved"
    );
    pair.wait_for_replication(load.session_count())?;
    pair.power_off(active)?;
    pair.wait_until_active(standby)?;
    load.wait_until_flowing()?;
    load.stop_and_verify()
}

fn uplink_without_per_node_addresses_fails_over_with_its_group(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = start_pair_with_dmz(sandbox)?;
    commit_on_both_nodes(
        &pair,
        "delete D wan network-interface wan address 2001:db8:2::1
        delete D wan network-interface wan address 203.0.113.1 utility-ip-address",
    )?;
    let load = TrafficLoad::start(&pair, 10)?;
    // Long enough for missing advertisements to fail a check.
    pair.expect_no_failover(active, Duration::from_secs(3))?;
    wait_for_virtual_routers(&pair, active, 1, |it| {
        string_field(it, "device") == "wan0" && u64_field(it, "adverts_sent") == 0
    })?;
    wait::until_true("the verdict", || {
        Ok(string_field(&pair.show(active.other(), "ha")?, "verdict") == "protected")
    })?;
    pair.wait_for_replication(load.session_count())?;
    pair.cut_link(active, LanOrWan::Wan, LinkFault::CarrierLoss)?;
    pair.wait_until_active(active.other())?;
    load.wait_until_flowing()?;
    load.stop_and_verify()
}

fn vrrp_on_one_tagged_vlan_fails_over_all_200_vlans(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = start_pair_with_dmz(sandbox)?;
    let _trunk = VlanTrunk::new(&pair.network.switch, "lan", &[200])?;
    let host = HostSpec::new("tagged")
        .port("lan-200", "lan0")
        .address("198.19.200.100/24")
        .gateway("198.19.200.1");
    let host = pair.add_host(&host)?;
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
    commit_on_both_nodes(&pair, &lines.join("\n"))?;
    wait_for_virtual_routers(&pair, active.other(), 1, |it| {
        is_backup_with_adverts(it) && string_field(it, "interface") == "v7"
    })?;
    wait::until("the tracked host and BFD", || {
        let groups = pair.show_nonempty_array(active.other(), "redundancy-groups", "groups")?;
        let tracked = groups.iter().flat_map(|it| array_field(it, "tracked"));
        let answering: Vec<_> = tracked.filter(|it| u64_field(it, "answered") > 0).collect();
        let with_bfd = answering.iter().filter(|it| {
            it.get("bfd")
                .is_some_and(|bfd| string_field(bfd, "state") == "up")
        });
        ensure!((answering.len(), with_bfd.count()) == (3, 2), "{groups:?}");
        Ok(Some(()))
    })?;
    let (mut client, mut server, _) = connect_hosts(&host, &pair.network.server, SERVER.into())?;
    ensure!(pair.wait_until_ready()? == active, "the role has moved");
    pair.wait_for_replication(1)?;
    pair.fail_over(active, Fault::PowerCut)?;
    check_two_way_bulk_transfer(&mut client, &mut server)
}

fn interface_moves_between_redundancy_groups_without_a_failover(sandbox: &Sandbox) -> Result<()> {
    let spec = router().groups(RedundancyGroupLayout::PerInterface);
    let mut pair = Pair::build(sandbox, spec)?;
    pair.start_members()?;
    for (side, device) in [(Side::B, "lan0"), (Side::A, "wan0")] {
        wait_for_virtual_routers(&pair, side, 2, |it| {
            is_backup_with_adverts(it) && string_field(it, "device") == device
        })?;
    }
    add_dmz_devices(&pair)?;
    let (before, load) = (takeover_count(&pair)?, TrafficLoad::start(&pair, 10)?);
    let on_dmz = |it: &Value| is_backup_with_adverts(it) && string_field(it, "device") == "dmz0";
    commit_on_both_nodes(
        &pair,
        &format!(
            "{DMZ_CONFIG}\nG lan member @ dmz\nD lan vrrp priority 100\nD wan vrrp priority 100"
        ),
    )?;
    wait_for_virtual_routers(&pair, Side::B, 2, on_dmz)?;
    commit_on_both_nodes(&pair, "delete G lan member @ dmz\nG wan member @ dmz")?;
    wait_for_virtual_routers(&pair, Side::A, 2, on_dmz)?;
    load.wait_until_flowing()?;
    ensure!(takeover_count(&pair)? == before, "a role has moved");
    load.stop_and_verify()
}
