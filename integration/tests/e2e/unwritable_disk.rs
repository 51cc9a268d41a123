//! A node forwards with a read-only or full disk, commits nothing, and recovers without a restart.

use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::{Disk, Pair, PairOptions, api, show, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::topology::{QuorumMode, Side};

use crate::TANDEM;
use crate::support::Load;

pub(crate) const CASES: &[Case] = &[
    case!(a_node_starts_read_only_on_sled),
    case!(a_node_starts_read_only_on_redb).slow(),
    case!(a_node_starts_full_without_its_reserve_on_sled).slow(),
    case!(a_node_starts_full_without_its_reserve_on_redb),
    case!(sessions_replicate_after_a_disk_turns_read_only_on_sled),
    case!(sessions_replicate_after_a_disk_turns_read_only_on_redb).slow(),
    case!(a_read_only_node_serves_its_apis_and_keeps_its_store),
];

const A: Member = Member::Node(Side::A);
const B: Member = Member::Node(Side::B);
const READ_ONLY: &str = "Read-only file system";

fn a_node_starts_read_only_on_sled(sandbox: &Sandbox) -> Result<()> {
    starts_read_only(sandbox, "sled")
}

fn a_node_starts_read_only_on_redb(sandbox: &Sandbox) -> Result<()> {
    starts_read_only(sandbox, "redb")
}

fn a_node_starts_full_without_its_reserve_on_sled(sandbox: &Sandbox) -> Result<()> {
    starts_full(sandbox, "sled")
}

fn a_node_starts_full_without_its_reserve_on_redb(sandbox: &Sandbox) -> Result<()> {
    starts_full(sandbox, "redb")
}

fn sessions_replicate_after_a_disk_turns_read_only_on_sled(sandbox: &Sandbox) -> Result<()> {
    turns_read_only(sandbox, "sled")
}

fn sessions_replicate_after_a_disk_turns_read_only_on_redb(sandbox: &Sandbox) -> Result<()> {
    turns_read_only(sandbox, "redb")
}

fn data(pair: &Pair, side: Side) -> PathBuf {
    pair.home(Member::Node(side)).join("data")
}

/// Starts a pair without a witness, and returns node a's disk too.
fn pair_on(sandbox: &Sandbox, store: &str) -> Result<(Pair, Disk)> {
    let edit = |name: &str, text: &str| match name {
        "node.toml" => format!("store = \"{store}\"\n{text}"),
        _ => text.to_owned(),
    };
    let files = PairOptions {
        quorum_mode: QuorumMode::Freeze,
        edit: &edit,
        ..PairOptions::default()
    };
    let mut pair = Pair::prepare(sandbox, TANDEM, files)?;
    let disk = Disk::mount(&data(&pair, Side::A))?;
    pair.start(A)?;
    pair.start(B)?;
    pair.wait_until_ready()?;
    Ok((pair, disk))
}

fn starts_read_only(sandbox: &Sandbox, store: &str) -> Result<()> {
    let (mut pair, disk) = pair_on(sandbox, store)?;
    pair.kill(A)?;
    pair.kill(B)?;
    let read_only = Disk::read_only(&disk.path)?;
    let load = serves_without_voting(&mut pair, READ_ONLY)?;
    drop(read_only);
    recovers(&mut pair, &load, "repaired")?;
    load.stop_and_verify()
}

fn starts_full(sandbox: &Sandbox, store: &str) -> Result<()> {
    let (mut pair, disk) = pair_on(sandbox, store)?;
    pair.kill(A)?;
    pair.kill(B)?;
    std::fs::remove_file(disk.path.join("reserve"))?;
    disk.fill()?;
    let load = serves_without_voting(&mut pair, "no room for the store")?;
    disk.empty()?;
    recovers(&mut pair, &load, "repaired")?;
    load.stop_and_verify()
}

/// Starts node a alone on its faulty disk, and then node b.
fn serves_without_voting(pair: &mut Pair, fault: &str) -> Result<Load> {
    pair.start(A)?;
    let active = pair.wait_until_active(Side::A);
    pair.check_running()?;
    active?;
    let load = Load::start(pair, 5)?;
    reports(pair, Side::A, fault)?;
    let forced = pair.run_cli(Side::A, &["request", "cluster", "force-quorum", "--force"])?;
    ensure!(format!("{forced:?}").contains(fault), "{forced:?}");

    pair.start(B)?;
    pair.wait_for_verdict(Side::B, "no-quorum")?;
    wait::throughout(Duration::from_secs(2), || {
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

fn reports(pair: &Pair, side: Side, fault: &str) -> Result<()> {
    wait::until("the storage alarm to name the fault", || {
        let alarms = pair.wait_for_alarm(side, "storage")?;
        ensure!(alarms.iter().any(|it| it.contains(fault)), "{alarms:?}");
        Ok(Some(()))
    })
}

/// Checks that the pair is protected, and commits a new `tenant`.
fn recovers(pair: &mut Pair, load: &Load, tenant: &str) -> Result<()> {
    let active = pair.wait_until_ready()?;
    pair.wait_for_verdict(active, "protected")?;
    pair.commit(active, &pair.with_tenant(tenant)?)?
        .expect_exit(0, &[])?;
    pair.wait_for_replication(load.sessions())?;
    pair.kept_its_stores()?;
    load.wait_until_flowing()
}

fn turns_read_only(sandbox: &Sandbox, store: &str) -> Result<()> {
    let (mut pair, _disk) = pair_on(sandbox, store)?;
    let mut load = Load::start(&pair, 5)?;
    for side in Side::BOTH {
        let read_only = Disk::read_only(&data(&pair, side))?;
        reports(&pair, side, READ_ONLY)?;
        pair.wait_for_verdict(side.other(), "no-quorum")?;
        load.open(&pair, 5)?;
        pair.wait_for_replication(load.sessions())?;
        drop(read_only);
        recovers(&mut pair, &load, &format!("repaired-{}", side.name()))?;
    }
    load.stop_and_verify()?;

    // The rebuilt store holds the last commit.
    pair.kill(B)?;
    pair.terminate(A)?;
    pair.start(A)?;
    pair.wait_until_active(Side::A)?;
    ensure!(pair.running_config(Side::A)?.contains("repaired-b"));
    Ok(())
}

fn a_read_only_node_serves_its_apis_and_keeps_its_store(sandbox: &Sandbox) -> Result<()> {
    let _run = Disk::mount(Path::new("/run"))?;
    let mut pair = api::start(sandbox, TANDEM, &[])?;
    // Use the default socket, which is in the data directory.
    let (file, socket) = (
        pair.home(B).join("node.toml"),
        data(&pair, Side::B).join("tandem.sock"),
    );
    let text = std::fs::read_to_string(&file)?;
    std::fs::write(&file, text.replace("api-socket", "# api-socket"))?;
    pair.kill(B)?;
    std::fs::remove_file(pair.socket(Side::B))?;
    std::os::unix::fs::symlink(&socket, pair.socket(Side::B))?;
    std::fs::remove_file(api::certificate(&pair, Side::B).with_extension("pem"))?;
    let read_only = Disk::read_only(&data(&pair, Side::B))?;

    // The first start leaves no record on the disk. That must not make the store look restored to the second.
    for is_first in [true, false] {
        pair.start(B)?;
        wait::until("the node to name the fault", || {
            let ha = show::show(&socket, "ha")?;
            ensure!(ha.to_string().contains(READ_ONLY), "{ha}");
            Ok(Some(()))
        })?;
        let listens = if is_first { 2 } else { 3 };
        wait::until_true("the HTTPS API to listen", || {
            Ok(pair
                .log_tail(B, 10_000)
                .matches("HTTPS API listening")
                .count()
                == listens)
        })?;
        if is_first {
            ensure!(pair.terminate(B)?.success());
        }
    }
    pair.commit(Side::A, &pair.with_tenant("meanwhile")?)?
        .expect_exit(0, &[])?;

    drop(read_only);
    wait::until("the usual socket", || {
        Ok(Some(UnixStream::connect(&socket)?))
    })?;
    pair.wait_until_ready()?;
    ensure!(pair.wait_for_same_config()?.contains("meanwhile"));
    pair.kept_its_stores()
}
