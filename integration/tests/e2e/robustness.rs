//! The configuration survives kills, torn writes and a full disk.

use std::net::{SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::flows::RANDOM_NAT_PORTS_CONFIG;
use integration::sockets::seeded_bytes;
use integration::{Pair, TestFileSystem, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::site::{Fault, RouterSpec};
use lab::topology::Side;
use lab::topology::pair_witness::SERVER;
use serde_json::Value;

use crate::router;
use crate::support::TrafficLoad;

pub(crate) const CASES: &[Case] = &[
    case!(nodes_agree_on_the_config_after_members_are_killed_during_cluster_formation)
        .mark_as_slow(),
    case!(kills_at_any_moment_under_traffic_lose_no_configuration).mark_as_slow(),
    case!(damaged_store_is_reported_quarantined_and_rebuilt_from_peers).mark_as_slow(),
    case!(full_disk_on_the_standby_is_reported_and_its_peer_keeps_working).mark_as_slow(),
    case!(active_node_keeps_forwarding_with_a_full_disk),
];

fn nodes_agree_on_the_config_after_members_are_killed_during_cluster_formation(
    sandbox: &Sandbox,
) -> Result<()> {
    let mut pair = Pair::build(sandbox, router())?;
    pair.start_members()?;
    for kill in random_kills(11, 6) {
        kill.execute(&mut pair)?;
    }
    pair.wait_until_ready()?;
    let (revision, text) = running_revision_and_text(&pair, Side::A)?;
    ensure!(
        revision == 1,
        "the first configuration is number {revision}"
    );
    ensure!(running_revision_and_text(&pair, Side::B)? == (revision, text.clone()));
    // The committed text must be the complete text of the file.
    let file = pair.member_dir(Member::Node(Side::A)).join("site.conf");
    let words = |text: &str| {
        text.split_whitespace()
            .map(str::to_owned)
            .collect::<Vec<_>>()
    };
    let proposed = std::fs::read_to_string(file)?;
    ensure!(words(&text) == words(&proposed), "{text}");
    Ok(())
}

fn kills_at_any_moment_under_traffic_lose_no_configuration(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = Pair::launch(sandbox, router())?;
    let before = running_revision_and_text(&pair, active)?;
    let load = TrafficLoad::start(&pair, 20)?;
    for kill in random_kills(23, 10) {
        kill.execute(&mut pair)?;
    }
    pair.wait_until_ready()?;
    for side in Side::BOTH {
        let after = running_revision_and_text(&pair, side)?;
        ensure!(
            after == before,
            "{} has {after:?}, not {before:?}",
            side.name()
        );
    }
    load.wait_for_udp_reply()
}

/// A kill and immediate restart of one member, at a delay after the previous kill.
struct ScheduledKill {
    delay: Duration,
    victim: Member,
}

impl ScheduledKill {
    fn execute(&self, pair: &mut Pair) -> Result<()> {
        let held = wait::check_repeatedly_for(self.delay, || pair.check_running());
        held.with_context(|| format!("before the kill of {}", self.victim.name()))?;
        pair.kill(self.victim)?;
        pair.start(self.victim)
    }
}

/// Generates `kills` kills of random members, each up to half a second after the previous one.
fn random_kills(seed: u8, kills: usize) -> Vec<ScheduledKill> {
    let dice = seeded_bytes(seed, 2 * kills);
    let (moments, victims) = dice.split_at(kills);
    let pairs = moments.iter().zip(victims);
    pairs
        .map(|(moment, victim)| ScheduledKill {
            delay: Duration::from_millis(2 * u64::from(*moment)),
            victim: match victim % 5 {
                0 | 1 => Member::Node(Side::A),
                2 | 3 => Member::Node(Side::B),
                _ => Member::Witness,
            },
        })
        .collect()
}

/// The revision and text of a node's running configuration.
fn running_revision_and_text(pair: &Pair, side: Side) -> Result<(u64, String)> {
    let reply = pair.show(side, "config")?;
    let revision = reply.get("revision").and_then(Value::as_u64);
    let text = reply.get("text").and_then(Value::as_str);
    let revision = revision.context("a configuration has a number")?;
    Ok((revision, text.context("and a text")?.to_owned()))
}

fn damaged_store_is_reported_quarantined_and_rebuilt_from_peers(sandbox: &Sandbox) -> Result<()> {
    /// A function that damages the bytes of a file.
    type FileCorruptor = fn(&mut Vec<u8>);
    /// The name of sled's data file.
    const SLED_DATA_FILE: &str = "db";
    /// The kinds of damage, each as description, file name suffix and function.
    const DAMAGE_CASES: [(&str, &str, FileCorruptor); 4] = [
        ("flipped data", SLED_DATA_FILE, |bytes| {
            flip_some_bytes(bytes);
        }),
        ("data without its tail", SLED_DATA_FILE, |bytes| {
            bytes.truncate(3_000);
        }),
        ("all cut in half", "", |bytes| {
            bytes.truncate(bytes.len() / 2);
        }),
        ("all flipped", "", |bytes| flip_some_bytes(bytes)),
    ];
    let (mut pair, active) = Pair::launch(sandbox, router())?;
    let before = running_revision_and_text(&pair, active)?;
    let load = TrafficLoad::start(&pair, 10)?;
    let torn = active.other();
    let data = pair.member_dir(Member::Node(torn)).join("data");
    for (times, (how, name, tear)) in (1..).zip(DAMAGE_CASES) {
        pair.wait_for_replication(load.session_count())?;
        pair.kill(Member::Node(torn))?;
        for file in list_files_recursively(&data.join("control"))? {
            if file.to_string_lossy().ends_with(name) {
                let mut bytes = std::fs::read(&file)?;
                tear(&mut bytes);
                std::fs::write(&file, bytes)?;
            }
        }
        pair.start(Member::Node(torn))?;
        let still = pair
            .wait_until_ready()
            .with_context(|| format!("store: {how}"))?;
        ensure!(still == active, "{how}: the role moved");
        ensure!(running_revision_and_text(&pair, torn)? == before, "{how}");
        let log = pair.log_tail(Member::Node(torn), 1_000);
        let named = log.matches("is damaged: ").count();
        ensure!(named == times, "{how}: {log}");
        let quarantined = std::fs::read_dir(&data)?.filter_map(Result::ok);
        let quarantined =
            quarantined.filter(|entry| entry.file_name().to_string_lossy().contains("damaged"));
        let quarantined = quarantined.count();
        ensure!(
            quarantined == times,
            "{how}: {quarantined} folders are kept"
        );
    }
    load.wait_until_flowing()?;
    load.stop_and_verify()
}

fn flip_some_bytes(bytes: &mut [u8]) {
    bytes.iter_mut().step_by(61).for_each(|byte| *byte = !*byte);
}

/// All files below a directory, recursively.
fn list_files_recursively(directory: &Path) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            found.extend(list_files_recursively(&path)?);
        } else {
            found.push(path);
        }
    }
    Ok(found)
}

fn full_disk_on_the_standby_is_reported_and_its_peer_keeps_working(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, disks) = pair_on_small_disks(sandbox, random_nat_port_router())?;
    let active = pair.wait_until_ready()?;
    let full = Member::Node(active.other());
    let disk = disk_of(&disks, active.other())?;
    let mut load = TrafficLoad::start(&pair, 10)?;
    pair.wait_for_replication(load.session_count())?;

    // Enough new clients force a port block claim, the next write. Keep sending, since a busy machine loses some.
    disk.fill()?;
    wait::until_true(
        "the node that cannot write the claim names its full disk",
        || {
            open_many_sessions(&pair)?;
            has_not_ready_reason(&pair, active.other(), &disk_full_reason(disk))
        },
    )?;
    let log = pair.log_tail(full, 1_000);
    ensure!(log.contains("\"standby-not-ready\""), "{log}");
    wait::until_true("the other node names it as well", || {
        let ha = pair.show(active, "ha")?;
        let checks = ha.get("checks").and_then(Value::as_array);
        let mut names = checks.into_iter().flatten();
        Ok(names.any(|check| check.get("name").and_then(Value::as_str) == Some("storage")))
    })?;
    // The other members commit without this node, including commits submitted on it.
    pair.wait_for_ha_verdict(active.other(), "degraded")?;
    let next = pair.config_with_tenant("late")?;
    pair.commit(active.other(), &next)?.expect_exit(0, &[])?;
    // The node keeps running, and recovers without a restart once there is free space.
    wait::check_repeatedly_for(Duration::from_secs(3), || pair.check_running())?;
    disk.remove_filler_file()?;
    ensure!(pair.wait_until_ready()? == active, "the role has moved");
    expect_disk_events_logged_once(&pair, full)?;

    // The node can start repeatedly on a full disk, resyncs the sessions and reports the disk again.
    for _ in 0..3 {
        disk.fill()?;
        pair.kill(full)?;
        pair.start(full)?;
        pair.wait_for_replication(load.session_count())?;
        // No write may be pending by now, so the reason need not contain the path.
        wait_for_full_disk_report(&pair, active.other(), "no room for the store")?;
        let log = pair.log_tail(full, 1_000);
        let reserve = disk.path.join("reserve");
        let named = format!("path={}", reserve.display());
        ensure!(
            log.contains("\"storage-reserve\"") && log.contains(&named),
            "{log}"
        );
    }

    load.wait_until_flowing()?;
    load.open_connections(&pair, 5)?;
    disk.remove_filler_file()?;
    ensure!(pair.wait_until_ready()? == active, "the role has moved");
    pair.wait_for_replication(load.session_count())?;
    load.stop_and_verify()
}

/// Checks that a node logged the full disk and its recovery exactly once each.
fn expect_disk_events_logged_once(pair: &Pair, member: Member) -> Result<()> {
    let log = pair.log_tail(member, 10_000);
    for event in ["storage-full", "storage-has-room"] {
        let count = log.matches(&format!("\"{event}\"")).count();
        ensure!(count == 1, "{event} was told {count} times: {log}");
    }
    Ok(())
}

/// Checks, with sled and redb, that a node that cannot write its Raft vote still forwards, and rejoins consensus once
/// its disk has free space.
fn active_node_keeps_forwarding_with_a_full_disk(sandbox: &Sandbox) -> Result<()> {
    for store in ["sled", "redb"] {
        let spec = router().edit_node_toml(move |text| format!("store = \"{store}\"\n{text}"));
        check_forwarding_with_full_disk(sandbox, spec).with_context(|| format!("on {store}"))?;
    }
    Ok(())
}

fn check_forwarding_with_full_disk(sandbox: &Sandbox, spec: RouterSpec) -> Result<()> {
    let (mut pair, disks) = pair_on_small_disks(sandbox, spec)?;
    let gone = pair.wait_until_ready()?;
    let survivor = gone.other();
    let disk = disk_of(&disks, survivor)?;
    let mut load = TrafficLoad::start(&pair, 10)?;
    pair.wait_for_replication(load.session_count())?;

    disk.fill()?;
    pair.fail_over(gone, Fault::PowerCut)?;
    // The control group needs the survivor's vote, which cannot be written.
    wait_for_full_disk_report(&pair, survivor, &disk_full_reason(disk))?;
    ensure!(pair.ha_status(survivor)?.is_active());
    load.wait_until_flowing()?;
    load.open_connections(&pair, 5)?;
    ensure!(free_bytes(&pair, survivor)? == 0, "the disk is full");

    // With free space, the node votes for itself, becomes leader and commits its role, without a restart.
    let before = pair.process_id(Member::Node(survivor))?;
    disk.remove_filler_file()?;
    wait::until_true("the survivor leads the control group", || {
        let leads = pair.show(survivor, "ha")?;
        let leader = leads.pointer("/leaders/control").and_then(Value::as_str);
        Ok(leader == Some(survivor.name()))
    })?;
    wait::until_true("it has written its role down", || {
        let ha = pair.ha_status(survivor)?;
        let lacks_room = ha
            .not_ready_reasons
            .iter()
            .any(|reason| reason.contains("no room"));
        Ok(!lacks_room && free_bytes(&pair, survivor)? > 0)
    })?;
    ensure!(pair.process_id(Member::Node(survivor))? == before);
    pair.check_running()?;
    load.wait_until_flowing()?;
    load.stop_and_verify()
}

/// Starts a pair whose nodes each have their data on a small file system.
fn pair_on_small_disks(sandbox: &Sandbox, spec: RouterSpec) -> Result<(Pair, Vec<TestFileSystem>)> {
    let mut pair = Pair::build(sandbox, spec)?;
    let homes = Side::BOTH.map(|side| pair.member_dir(Member::Node(side)).join("data"));
    let disks = homes.iter().map(|path| TestFileSystem::mount(path));
    let disks: Vec<_> = disks.collect::<Result<_>>()?;
    pair.start_members()?;
    Ok((pair, disks))
}

fn random_nat_port_router() -> RouterSpec {
    router().settings(RANDOM_NAT_PORTS_CONFIG)
}

fn disk_of(disks: &[TestFileSystem], side: Side) -> Result<&TestFileSystem> {
    let disk = disks.get(usize::from(side.member_id()) - 1);
    disk.context("each node has a disk")
}

/// The free space on a node's disk, as `show ha` reports it.
fn free_bytes(pair: &Pair, side: Side) -> Result<u64> {
    let ha = pair.show(side, "ha")?;
    let free = ha.pointer("/storage/free_bytes").and_then(Value::as_u64);
    free.context("a node says how much room it has")
}

fn wait_for_full_disk_report(pair: &Pair, side: Side, expected: &str) -> Result<()> {
    wait::until("the node names its full disk", || {
        let named = has_not_ready_reason(pair, side, expected)?;
        ensure!(named, "{:?}", pair.ha_status(side)?.not_ready_reasons);
        Ok(Some(()))
    })
}

fn has_not_ready_reason(pair: &Pair, side: Side, expected: &str) -> Result<bool> {
    let ha = pair.ha_status(side)?;
    Ok(!ha.ready_to_be_active
        && ha
            .not_ready_reasons
            .iter()
            .any(|reason| reason.contains(expected)))
}

/// The reason that a node reports while a write waits for free space.
fn disk_full_reason(disk: &TestFileSystem) -> String {
    let store = disk.path.join("control");
    format!("no room for the store {}", store.display())
}

/// Opens 500 sessions from new client sockets. A node has 4,096 ports (eight blocks of 512) before it must claim more.
fn open_many_sessions(pair: &Pair) -> Result<()> {
    let discard = SocketAddr::from((SERVER, 9));
    pair.network.client.run(|| -> Result<()> {
        for _ in 0..500 {
            UdpSocket::bind("0.0.0.0:0")?.send_to(b"hello", discard)?;
        }
        Ok(())
    })?
}
