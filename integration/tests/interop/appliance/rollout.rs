//! The order of an upgrade's steps. The test takes the place of `tandem-rollout.service`, which a guest test runs.

use std::fs;

use anyhow::{Result, ensure};
use integration::reply::string_field;
use integration::sockets::{check_two_way_bulk_transfer, connect_tcp, listen_tcp};
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::SERVER;
use serde_json::Value;

use crate::router;

fn cluster(pair: &Pair, side: Side, words: &str) -> Result<lab::site::CliOutput> {
    pair.run_cli(
        side,
        &Vec::from_iter(["cluster"].into_iter().chain(words.split(' '))),
    )
}

/// Waits until `member`, and no other, is asked for `action`. Restarts it if the step is `done`, and records `state`.
fn take_step(pair: &mut Pair, member: Member, (action, state): (&str, &str)) -> Result<()> {
    let request = |member| pair.member_dir(member).join("data/rollout.request");
    let line = wait::until(&format!("the request for {}", member.name()), || {
        Ok(Some(fs::read_to_string(request(member))?))
    })?;
    ensure!(
        pair.members()
            .iter()
            .all(|it| *it == member || !request(*it).exists()),
        "two members are asked"
    );
    let (id, rest) = line.trim().split_once(' ').unwrap_or_default();
    ensure!(rest.starts_with(action), "{line}");
    if let Member::Node(side) = member {
        pair.wait_until_active(side.other())?;
    }
    let (file, boot_id) = (
        request(member),
        fs::read_to_string("/proc/sys/kernel/random/boot_id")?,
    );
    let report = |state| {
        fs::write(
            file.with_extension("new"),
            format!("{id} {state} {} the text\n", boot_id.trim()),
        )?;
        fs::rename(file.with_extension("new"), file.with_extension("result"))
    };
    report("running")?;
    fs::remove_file(&file)?;
    if state == "done" {
        pair.terminate(member)?;
        pair.start(member)?;
    }
    Ok(report(state)?)
}

fn wait_for_end(pair: &Pair, state: &str) -> Result<Value> {
    let has_ended = |side| {
        let reply: Value =
            serde_json::from_str(&cluster(pair, side, "upgrade progress --json")?.text)?;
        ensure!(string_field(&reply, "state") == state, "{reply}");
        Ok(Some(reply))
    };
    wait::until(state, || has_ended(Side::A))?;
    wait::until(state, || has_ended(Side::B))
}

pub(super) fn an_upgrade_and_its_rollback_take_the_members_in_turn_under_traffic(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, active) = Pair::launch(sandbox, router())?;
    pair.wait_until_protected()?;
    let listener = listen_tcp(&pair.network.server, SERVER.into())?;
    let (mut client, (mut server, _)) = (
        connect_tcp(&pair.network.client, listener.local_addr()?)?,
        listener.accept()?,
    );
    let (first, second) = (Member::Node(active.other()), Member::Node(active));
    for (command, action, order) in [
        (
            "upgrade start",
            "upgrade save",
            [first, second, Member::Witness],
        ),
        ("reboot", "reboot", [second, first, Member::Witness]),
        (
            "upgrade rollback",
            "rollback",
            [first, second, Member::Witness],
        ),
    ] {
        cluster(&pair, active.other(), &format!("{command} --no-wait"))?
            .expect_exit(0, &["running"])?;
        cluster(&pair, active.other(), "reboot")?.expect_exit(1, &["in progress"])?;
        for member in order {
            take_step(&mut pair, member, (action, "done"))?;
            check_two_way_bulk_transfer(&mut client, &mut server)?;
        }
        let reply = wait_for_end(&pair, "done")?;
        ensure!(
            reply.get("can_roll_back") == Some(&Value::Bool(command != "upgrade rollback")),
            "{reply}"
        );
    }
    ensure!(
        pair.member_dir(first)
            .join("data/before-upgrade.backup")
            .exists()
    );
    Ok(())
}

pub(super) fn a_failed_step_stops_the_upgrade_before_the_active_node(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, active) = Pair::launch(sandbox, router())?;
    pair.wait_until_protected()?;
    let standby = Member::Node(active.other());
    cluster(&pair, active, "upgrade rollback")?.expect_exit(1, &["no upgrade to roll back"])?;
    for (result, state) in [("failed", "stopped"), ("unchanged", "done")] {
        cluster(&pair, active, "upgrade start --no-wait")?.expect_exit(0, &[])?;
        take_step(&mut pair, standby, ("upgrade save", result))?;
        let reply = wait_for_end(&pair, state)?;
        ensure!(
            result == "unchanged" || string_field(&reply, "error").ends_with("the text"),
            "{reply}"
        );
        ensure!(
            !pair
                .member_dir(Member::Node(active))
                .join("data/rollout.request")
                .exists()
        );
        pair.wait_until_active(active)?;
    }

    pair.cut_link(
        active.other(),
        lab::site::LanOrWan::Wan,
        lab::link::LinkFault::CarrierLoss,
    )?;
    pair.wait_for_ha_verdict(active, "unprotected")?;
    cluster(&pair, active, "upgrade start")?.expect_exit(1, &["not protected"])?;
    pair.kill(Member::Witness)?;
    cluster(&pair, active, "reboot")?.expect_exit(1, &["witness is down"])
}
