//! `tandem backup` on a running node, and `tandem restore` on empty machines.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Command, Output};

use anyhow::{Context as _, Result, ensure};
use integration::release::read_files_recursively;
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::WITNESS_ADDRESS;
use serde_json::Value;
use types::ClusterVersion;

use crate::router;
use crate::support::{API_USER_SETTINGS, TrafficLoad};

pub(crate) const CASES: &[Case] = &[case!(a_cluster_is_rebuilt_from_one_backup)];

const CERTIFICATE_FILE: &str = "identity/member.pem";

fn a_cluster_is_rebuilt_from_one_backup(sandbox: &Sandbox) -> Result<()> {
    let mut pair = Pair::bootstrap(sandbox, router())?;
    pair.join_second_node()?;
    add_witness(&mut pair)?;
    pair.wait_for_cluster_version(ClusterVersion::NEWEST_SUPPORTED)?;
    pair.commit_settings(Side::B, API_USER_SETTINGS)?;
    let (file, source) = (
        pair.directory().join("backup"),
        pair.member_dir(Member::Node(Side::B)),
    );
    let output = pair
        .cli_command(&["backup"])
        .arg(&file)
        .arg("--config")
        .arg(source.join("node.toml"))
        .output()?;
    ensure!(
        String::from_utf8_lossy(&output.stdout).contains("revision 2"),
        "{output:?}"
    );
    ensure!(file.metadata()?.permissions().mode() & 0o777 == 0o600);
    let kept = |home: &Path| {
        [
            "data/running.conf",
            "identity/ca-key.pem",
            "identity/heartbeat.key",
        ]
        .map(|name| fs::read(home.join(name)).ok())
    };
    let before = kept(&source);
    check_shown_config_hides_secrets(&pair)?;

    let old_certificate = fs::read(source.join(CERTIFICATE_FILE))?;
    erase_and_restore(&mut pair, &file)?;
    pair.start(Member::Node(Side::A))?;
    pair.start(Member::Witness)?;
    check_certificate_of_b_is_refused(&mut pair, &old_certificate)?;
    let restored_certificate = fs::read(source.join(CERTIFICATE_FILE))?;
    pair.start(Member::Node(Side::B))?;
    wait::until_true("node b to pin a certificate", || {
        Ok(fs::read(source.join(CERTIFICATE_FILE))? != restored_certificate)
    })?;
    let active = pair.wait_until_ready()?;
    ensure!(pair.member_names(active)? == ["a", "b", "witness"]);
    for side in Side::BOTH {
        pair.wait_for_ha_verdict(side, "protected")?;
        ensure!(kept(&pair.member_dir(Member::Node(side))) == before);
    }
    let load = TrafficLoad::start(&pair, 5)?;
    pair.wait_for_replication(load.session_count())?;
    pair.power_off(active)?;
    load.wait_until_flowing()?;
    load.stop_and_verify()
}

/// Runs node b with `certificate`, and leaves it stopped with its own.
fn check_certificate_of_b_is_refused(pair: &mut Pair, certificate: &[u8]) -> Result<()> {
    let b = Member::Node(Side::B);
    let file = pair.member_dir(b).join(CERTIFICATE_FILE);
    let own = fs::read(&file)?;
    fs::write(&file, certificate)?;
    pair.start(b)?;
    wait::until_true("the refusal", || {
        Ok(pair.log_tail(b, 200).contains("restored from the backup"))
    })?;
    ensure!(pair.running_config(Side::B).is_err(), "node b has joined");
    pair.kill(b)?;
    Ok(fs::write(&file, own)?)
}

fn erase_and_restore(pair: &mut Pair, file: &Path) -> Result<()> {
    expect_refusal(
        &run_restore(pair, file, Member::Witness)?,
        "needs an empty machine",
    )?;
    for member in Member::ALL {
        pair.kill(member)?;
        fs::remove_dir_all(pair.member_dir(member))?;
    }
    let (truncated, bytes) = (pair.directory().join("truncated"), fs::read(file)?);
    fs::write(&truncated, bytes.split_at(bytes.len() / 2).0)?;
    expect_refusal(
        &run_restore(pair, &truncated, Member::Node(Side::B))?,
        "truncated",
    )?;
    ensure!(
        !pair.member_dir(Member::Node(Side::B)).exists(),
        "a refused restore has written something"
    );

    for member in Member::ALL {
        let output = run_restore(pair, file, member)?;
        ensure!(output.status.success(), "{output:?}");
        // The lab's machines share one file system, so each needs its own socket path.
        let node_toml = pair.member_dir(member).join("node.toml");
        let socket = format!("/{}/tandem.sock", member.name());
        fs::write(
            &node_toml,
            fs::read_to_string(&node_toml)?.replace("/b/tandem.sock", &socket),
        )?;
    }
    Side::BOTH
        .into_iter()
        .try_for_each(|it| pair.expect_closed_ports(it))?;
    let on_witness = read_files_recursively(&pair.member_dir(Member::Witness))?;
    ensure!(
        on_witness.len() == 3,
        "the witness has {:?}",
        on_witness.keys()
    );
    Ok(())
}

fn check_shown_config_hides_secrets(pair: &Pair) -> Result<()> {
    let file = pair.directory().join("shown.conf");
    fs::write(&file, pair.running_config(Side::B)?)?;
    let output = pair.cli_command(&["validate"]).arg(file).output()?;
    ensure!(
        output.status.success()
            && String::from_utf8_lossy(&output.stdout).contains("secrets are hidden"),
        "{output:?}"
    );
    Ok(())
}

fn add_witness(pair: &mut Pair) -> Result<()> {
    let reply: Value = pair
        .run_cli(
            Side::A,
            &["cluster", "token", "--kind", "witness", "--json"],
        )?
        .text
        .parse()?;
    let token = reply
        .get("token")
        .and_then(Value::as_str)
        .context("no token")?;
    let mut join = pair.cli_command(&[
        "cluster",
        "join",
        "--token",
        token,
        "--address",
        &format!("{WITNESS_ADDRESS}:7400"),
    ]);
    add_member_args(&mut join, pair, Member::Witness);
    let output = pair.host(Member::Witness).run(move || join.output())??;
    ensure!(output.status.success(), "{output:?}");
    pair.start(Member::Witness)?;
    let node_toml = pair.member_dir(Member::Node(Side::B)).join("node.toml");
    wait::until_true("node b to list the witness", || {
        Ok(fs::read_to_string(&node_toml)?.contains("witness"))
    })?;
    pair.wait_until_ready().map(drop)
}

fn add_member_args(command: &mut Command, pair: &Pair, member: Member) {
    let home = pair.member_dir(member);
    command
        .args(["--node", member.name(), "--directory"])
        .arg(&home)
        .arg("--data-directory")
        .arg(home.join("data"));
}

fn run_restore(pair: &Pair, file: &Path, member: Member) -> Result<Output> {
    let mut command = pair.cli_command(&["restore"]);
    add_member_args(command.arg(file), pair, member);
    Ok(pair.host(member).run(|| command.output())??)
}

fn expect_refusal(output: &Output, reason: &str) -> Result<()> {
    ensure!(
        output.status.code() == Some(1) && String::from_utf8_lossy(&output.stderr).contains(reason),
        "{output:?}"
    );
    Ok(())
}
