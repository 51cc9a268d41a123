//! A node forwards with a read-only or full disk, commits nothing, and recovers without a restart.

use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::{Pair, TestFileSystem, api, show, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::topology::{QuorumMode, Side};

use crate::support::TrafficLoad;
use crate::{TANDEM_BINARY, router};

pub(crate) const CASES: &[Case] = &[
    case!(node_with_sled_starts_and_forwards_on_a_read_only_disk),
    case!(node_with_redb_starts_and_forwards_on_a_read_only_disk).mark_as_slow(),
    case!(node_with_sled_starts_on_a_full_disk_without_its_reserve_file).mark_as_slow(),
    case!(node_with_redb_starts_on_a_full_disk_without_its_reserve_file),
    case!(sessions_replicate_after_a_disk_turns_read_only_on_sled),
    case!(sessions_replicate_after_a_disk_turns_read_only_on_redb).mark_as_slow(),
    case!(node_on_a_read_only_disk_serves_its_apis_and_keeps_its_store),
];

const NODE_A: Member = Member::Node(Side::A);
const NODE_B: Member = Member::Node(Side::B);
const READ_ONLY_MESSAGE: &str = "Read-only file system";

fn node_with_sled_starts_and_forwards_on_a_read_only_disk(sandbox: &Sandbox) -> Result<()> {
    check_read_only_start(sandbox, "sled")
}

fn node_with_redb_starts_and_forwards_on_a_read_only_disk(sandbox: &Sandbox) -> Result<()> {
    check_read_only_start(sandbox, "redb")
}

fn node_with_sled_starts_on_a_full_disk_without_its_reserve_file(sandbox: &Sandbox) -> Result<()> {
    check_full_disk_start(sandbox, "sled")
}

fn node_with_redb_starts_on_a_full_disk_without_its_reserve_file(sandbox: &Sandbox) -> Result<()> {
    check_full_disk_start(sandbox, "redb")
}

fn sessions_replicate_after_a_disk_turns_read_only_on_sled(sandbox: &Sandbox) -> Result<()> {
    check_disk_turning_read_only(sandbox, "sled")
}

fn sessions_replicate_after_a_disk_turns_read_only_on_redb(sandbox: &Sandbox) -> Result<()> {
    check_disk_turning_read_only(sandbox, "redb")
}

fn data_dir(pair: &Pair, side: Side) -> PathBuf {
    pair.member_dir(Member::Node(side)).join("data")
}

/// Starts a pair without a witness on the storage engine `store`. Also returns the small file system that holds node
/// a's data.
fn start_pair_with_store(sandbox: &Sandbox, store: &str) -> Result<(Pair, TestFileSystem)> {
    let spec = router()
        .quorum(QuorumMode::Freeze)
        .node_keys(&format!("store = \"{store}\""));
    let mut pair = Pair::build(sandbox, spec)?;
    let disk = TestFileSystem::mount(&data_dir(&pair, Side::A))?;
    pair.start(NODE_A)?;
    pair.start(NODE_B)?;
    pair.wait_until_ready()?;
    Ok((pair, disk))
}

fn check_read_only_start(sandbox: &Sandbox, store: &str) -> Result<()> {
    let (mut pair, disk) = start_pair_with_store(sandbox, store)?;
    pair.kill(NODE_A)?;
    pair.kill(NODE_B)?;
    let read_only = TestFileSystem::bind_mount_read_only(&disk.path)?;
    let load = check_forwarding_as_non_voter(&mut pair, READ_ONLY_MESSAGE)?;
    drop(read_only);
    check_recovery_from_disk_fault(&mut pair, &load, "repaired")?;
    load.stop_and_verify()
}

fn check_full_disk_start(sandbox: &Sandbox, store: &str) -> Result<()> {
    let (mut pair, disk) = start_pair_with_store(sandbox, store)?;
    pair.kill(NODE_A)?;
    pair.kill(NODE_B)?;
    std::fs::remove_file(disk.path.join("reserve"))?;
    disk.fill()?;
    let load = check_forwarding_as_non_voter(&mut pair, "no room for the store")?;
    disk.remove_filler_file()?;
    check_recovery_from_disk_fault(&mut pair, &load, "repaired")?;
    load.stop_and_verify()
}

/// Starts node a on its faulty disk and then node b. Checks that node a forwards and reports `fault`, but that no Raft
/// leader is elected.
fn check_forwarding_as_non_voter(pair: &mut Pair, fault: &str) -> Result<TrafficLoad> {
    pair.start(NODE_A)?;
    let active = pair.wait_until_active(Side::A);
    pair.check_running()?;
    active?;
    let load = TrafficLoad::start(pair, 5)?;
    wait_for_storage_alarm(pair, Side::A, fault)?;
    let forced = pair.run_cli(Side::A, &["request", "cluster", "force-quorum", "--force"])?;
    ensure!(format!("{forced:?}").contains(fault), "{forced:?}");

    pair.start(NODE_B)?;
    pair.wait_for_ha_verdict(Side::B, "no-quorum")?;
    wait::check_repeatedly_for(Duration::from_secs(2), || {
        let ha = pair.show(Side::B, "ha")?;
        for leader in ["/leaders/control", "/leaders/state"] {
            ensure!(
                ha.pointer(leader).is_some_and(serde_json::Value::is_null),
                "{ha}"
            );
        }
        Ok(())
    })?;
    load.wait_until_flowing()?;
    Ok(load)
}

fn wait_for_storage_alarm(pair: &Pair, side: Side, fault: &str) -> Result<()> {
    wait::until("the storage alarm to name the fault", || {
        let alarms = pair.wait_for_alarm(side, "storage")?;
        ensure!(alarms.iter().any(|it| it.contains(fault)), "{alarms:?}");
        Ok(Some(()))
    })
}

/// Checks that the pair has recovered from a disk fault: it is fully redundant, commits a new `tenant`, and has not set
/// any Raft store aside as damaged or outdated.
fn check_recovery_from_disk_fault(pair: &mut Pair, load: &TrafficLoad, tenant: &str) -> Result<()> {
    let active = pair.wait_until_ready()?;
    pair.wait_for_ha_verdict(active, "protected")?;
    pair.commit(active, &pair.config_with_tenant(tenant)?)?
        .expect_exit(0, &[])?;
    pair.wait_for_replication(load.session_count())?;
    pair.expect_no_damaged_or_old_store()?;
    load.wait_until_flowing()
}

fn check_disk_turning_read_only(sandbox: &Sandbox, store: &str) -> Result<()> {
    let (mut pair, _disk) = start_pair_with_store(sandbox, store)?;
    let mut load = TrafficLoad::start(&pair, 5)?;
    for side in Side::BOTH {
        let read_only = TestFileSystem::bind_mount_read_only(&data_dir(&pair, side))?;
        wait_for_storage_alarm(&pair, side, READ_ONLY_MESSAGE)?;
        pair.wait_for_ha_verdict(side.other(), "no-quorum")?;
        load.open_connections(&pair, 5)?;
        pair.wait_for_replication(load.session_count())?;
        drop(read_only);
        check_recovery_from_disk_fault(&mut pair, &load, &format!("repaired-{}", side.name()))?;
    }
    load.stop_and_verify()?;

    // The rebuilt store holds the last commit.
    pair.kill(NODE_B)?;
    pair.terminate(NODE_A)?;
    pair.start(NODE_A)?;
    pair.wait_until_active(Side::A)?;
    ensure!(pair.running_config(Side::A)?.contains("repaired-b"));
    Ok(())
}

fn node_on_a_read_only_disk_serves_its_apis_and_keeps_its_store(sandbox: &Sandbox) -> Result<()> {
    let _run = TestFileSystem::mount(Path::new("/run"))?;
    let mut pair = api::start_pair_serving_api(sandbox, TANDEM_BINARY, &[])?;
    // Use the default socket, which is in the data directory.
    let (file, socket) = (
        pair.member_dir(NODE_B).join("node.toml"),
        data_dir(&pair, Side::B).join("tandem.sock"),
    );
    let text = std::fs::read_to_string(&file)?;
    std::fs::write(&file, text.replace("api-socket", "# api-socket"))?;
    pair.kill(NODE_B)?;
    std::fs::remove_file(pair.api_socket(Side::B))?;
    std::os::unix::fs::symlink(&socket, pair.api_socket(Side::B))?;
    std::fs::remove_file(data_dir(&pair, Side::B).join("api-certificates.json"))?;
    let read_only = TestFileSystem::bind_mount_read_only(&data_dir(&pair, Side::B))?;

    // The first start writes nothing to the disk. The second start must not therefore treat the store as restored from
    // a backup.
    for is_first in [true, false] {
        pair.start(NODE_B)?;
        wait::until("the node to name the fault", || {
            let ha = show::show_json(&socket, "ha")?;
            ensure!(ha.to_string().contains(READ_ONLY_MESSAGE), "{ha}");
            Ok(Some(()))
        })?;
        let listens = if is_first { 2 } else { 3 };
        wait::until_true("the HTTPS API to listen", || {
            Ok(pair
                .log_tail(NODE_B, 10_000)
                .matches("HTTPS API listening")
                .count()
                == listens)
        })?;
        if is_first {
            ensure!(pair.terminate(NODE_B)?.success());
        }
    }
    pair.commit(Side::A, &pair.config_with_tenant("meanwhile")?)?
        .expect_exit(0, &[])?;

    drop(read_only);
    wait::until("the usual socket", || {
        Ok(Some(UnixStream::connect(&socket)?))
    })?;
    pair.wait_until_ready()?;
    ensure!(pair.wait_for_same_config()?.contains("meanwhile"));
    pair.expect_no_damaged_or_old_store()
}
