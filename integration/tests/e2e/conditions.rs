//! Tracked processes and interfaces move the active role.

use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::packages::find_program;
use integration::reply::{array_field, string_field};
use integration::sockets::connect_hosts;
use integration::{Pair, sockets, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::link::{LinkFault, PortConfig};
use lab::process::Process;
use lab::sandbox::Sandbox;
use lab::site::{Fault, LanOrWan, SiteSpec};
use lab::topology::pair_witness::SERVER;
use lab::topology::{Side, dual_router};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use runtime::Clock;

use crate::router;

pub(crate) const CASES: &[Case] = &[
    case!(stopped_tracked_process_causes_a_failover),
    case!(preempting_node_waits_for_session_sync),
    case!(tracked_uplink_loss_causes_failover_and_flapping_is_damped).mark_as_slow(),
];

fn with_preemption(site: &str) -> String {
    site.replace(" priority  ", " preempt  true\n priority  ")
}

fn tracked_condition_state(pair: &Pair, side: Side) -> Result<String> {
    let reply = pair.show(side, "redundancy-groups")?;
    let conditions = array_field(&reply, "groups")
        .iter()
        .flat_map(|it| array_field(it, "conditions"));
    Ok(conditions.map(|it| string_field(it, "state")).collect())
}

fn stopped_tracked_process_causes_a_failover(sandbox: &Sandbox) -> Result<()> {
    // A unique name that is longer than the kernel's `comm` field.
    let name = format!(
        "t{}-name-of-a-program",
        Clock::start().unix_millis() % 100_000_000
    );
    let base = router()
        .vrrp_interval_ms(integration::VRRP_INTERVAL_WITHOUT_HA_LINK_MS)
        .edit_config(with_preemption);
    let site = SiteSpec::dual_router(|side| dual_router::router(base.clone(), side, "allow"));
    let (mut pair, first) = Pair::launch(sandbox, site)?;
    let file = pair.directory().join(&name);
    std::os::unix::fs::symlink(find_program("cat")?, &file)?;
    nix::unistd::mkfifo(&file.with_extension("in"), nix::sys::stat::Mode::S_IRWXU)?;
    let mut waits = Command::new(&file);
    waits.arg(file.with_extension("in"));
    let process = Process::start(
        &pair.network.client,
        "cat",
        waits,
        &file.with_extension("log"),
    )?;
    let id = Pid::from_raw(process.id().try_into()?);
    let line = format!(
        "config authority router edge-a redundancy-group pair track-process {name} weight 20\n"
    );
    pair.commit(first, &(pair.running_config(first)? + &line))?
        .expect_exit(0, &["is committed"])?;
    wait::until_true("the program to be seen", || {
        Ok(tracked_condition_state(&pair, first)? == "holds")
    })?;
    pair.expect_no_failover(first, Duration::from_secs(1))?;

    kill(id, Signal::SIGSTOP)?;
    pair.wait_until_active(first.other())?;
    let verdict = pair.show(first, "ha")?.to_string();
    ensure!(
        verdict.contains(&format!("tracked process {name}")),
        "{verdict}"
    );
    kill(id, Signal::SIGCONT)?;
    wait::until_true("it to go on", || {
        Ok(tracked_condition_state(&pair, first)? == "returning")
    })?;
    pair.expect_no_failover(first.other(), Duration::from_secs(2))?;
    pair.wait_until_active(first)?;
    drop(process);
    pair.wait_until_active(first.other()).map(drop)
}

fn preempting_node_waits_for_session_sync(sandbox: &Sandbox) -> Result<()> {
    let weight = "config authority router pair redundancy-group pair sessions-weight 50\n";
    let spec = router().edit_config(with_preemption).more_config(weight);
    let (mut pair, _) = Pair::launch(sandbox, spec)?;
    pair.wait_until_active(Side::A)?;
    pair.wait_for_ha_verdict(Side::A, "protected")?;
    pair.fail_over(Side::A, Fault::Kill)?;
    let (mut client, mut server, _) =
        connect_hosts(&pair.network.client, &pair.network.server, SERVER.into())?;

    // Node A receives lower-priority advertisements, but no replicated sessions.
    pair.partition(Side::A, &[])?;
    pair.start(Member::Node(Side::A))?;
    wait::until_true("it to miss them", || {
        Ok(tracked_condition_state(&pair, Side::A)? == "fails")
    })?;
    pair.expect_no_failover(Side::B, Duration::from_secs(3))?;
    pair.heal_partition(Side::A, &[])?;
    pair.wait_until_active(Side::A)?;
    sockets::check_two_way_bulk_transfer(&mut client, &mut server)
}

/// Checks that losing a tracked uplink causes a failover, and that flapping is damped. Only node a has the uplink,
/// which is outside the redundancy group.
fn tracked_uplink_loss_causes_failover_and_flapping_is_damped(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, first) = Pair::launch(sandbox, router())?;
    let network = &pair.network;
    let host = &network.node(Side::A).host;
    let uplink = network
        .switch
        .connect(host, PortConfig::new("uplink", "up0"))?;
    let commit = |below: &str, lines: &[&str]| {
        let line = |line: &&str| ["config authority router pair ", below, line, "\n"].concat();
        let text = pair.running_config(first)? + &lines.iter().map(line).collect::<String>();
        pair.commit(first, &text)?.expect_success("has applied it")
    };
    let interface = [
        "interface-name up0",
        "network-interface up global-id 9",
        "network-interface up address 198.51.100.1 prefix-length 24",
    ];
    commit("node a device-interface up ", &interface)?;
    wait::until_true("the uplink to be up", || {
        let reply = pair.show(Side::A, "interfaces")?;
        let mut interfaces = array_field(&reply, "interfaces").iter();
        Ok(interfaces
            .any(|it| string_field(it, "name") == "up" && string_field(it, "oper") == "up"))
    })?;
    commit(
        "redundancy-group pair ",
        &["track-interface a up weight 50", "revert policy immediate"],
    )?;
    wait::until_true("the uplink to be seen", || {
        Ok(tracked_condition_state(&pair, Side::A)? == "holds")
    })?;
    pair.wait_until_active(Side::A)?;
    pair.network.cut(Side::A, &uplink, LinkFault::CarrierLoss)?;
    pair.wait_until_active(Side::B)?;
    ensure!(tracked_condition_state(&pair, Side::A)? == "fails");
    pair.network.restore(Side::A, &uplink)?;
    pair.wait_until_active(Side::A)?;

    // The role may revert three times per hour, and has already done so once or twice.
    for _ in 0..3 {
        pair.cut_link(Side::A, LanOrWan::Lan, LinkFault::CarrierLoss)?;
        pair.wait_until_active(Side::B)?;
        pair.restore_link(Side::A, LanOrWan::Lan)?;
        wait::until_true("the role to go back, or to be held", || {
            let groups = pair.show(Side::B, "redundancy-groups")?.to_string();
            Ok(groups.contains("3 times within an hour") || pair.ha_status(Side::A)?.is_active())
        })?;
    }
    pair.wait_for_alarm(Side::A, "role-held")?;
    pair.expect_no_failover(Side::B, Duration::from_secs(1))
}
