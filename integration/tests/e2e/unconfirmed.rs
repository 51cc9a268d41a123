//! `commit confirmed` on a node that has no quorum at the deadline.

use std::time::Duration;

use anyhow::{Result, ensure};
use integration::sockets::connect_client_to_server;
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::topology::pair_witness::SERVER;
use lab::topology::{QuorumMode, Side};

use crate::router;

pub(crate) const CASES: &[Case] = &[
    case!(node_without_quorum_rolls_back_an_unconfirmed_commit_also_after_restart),
    case!(isolated_node_reapplies_a_commit_confirmed_in_its_absence),
    case!(a_confirmed_commit_stays_on_a_node_that_restarts_alone),
];

const CONFIRM_TIMEOUT: Duration = Duration::from_secs(8);

/// Starts a pair and commits revision 2, which needs confirmation. Returns the active node.
fn start_with_unconfirmed_commit(
    sandbox: &Sandbox,
    quorum_mode: QuorumMode,
) -> Result<(Pair, Side)> {
    let (pair, active) = Pair::launch(sandbox, router().quorum(quorum_mode))?;
    let commit = format!("commit confirmed {}s", CONFIRM_TIMEOUT.as_secs());
    pair.run_cli(
        active,
        &["shell", "config authority tenant tentative", &commit],
    )?
    .expect_success("is committed")?;
    wait_for_commit_or_rollback(&pair, active.other(), true)?;
    Ok((pair, active))
}

fn wait_for_commit_or_rollback(pair: &Pair, side: Side, expected: bool) -> Result<()> {
    let what = if expected {
        "the commit"
    } else {
        "the rollback"
    };
    wait::until_true(what, || {
        Ok(pair.running_config(side)?.contains("tentative") == expected)
    })
}

fn node_without_quorum_rolls_back_an_unconfirmed_commit_also_after_restart(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, side) = start_with_unconfirmed_commit(sandbox, QuorumMode::Freeze)?;
    pair.kill(Member::Node(side.other()))?;
    wait_for_commit_or_rollback(&pair, side, false)?;
    pair.run_cli(side, &["show", "config", "history"])?
        .expect_success("lapsed")?;

    pair.kill(Member::Node(side))?;
    pair.start(Member::Node(side))?;
    let first = wait::until("the API", || pair.running_config(side).map(Some))?;
    ensure!(
        !first.contains("tentative"),
        "the restart applied the commit"
    );
    pair.wait_until_active(side)?;
    connect_client_to_server(&pair.network, SERVER.into())?;
    wait::until_true("the alarm", || {
        Ok(pair
            .wait_for_alarm(side, "unconfirmed-commit")?
            .concat()
            .contains("runs revision 1"))
    })?;

    pair.start(Member::Node(side.other()))?;
    for side in Side::BOTH {
        pair.wait_for_ha_verdict(side, "protected")?;
        pair.run_cli(side, &["show", "config", "history"])?
            .expect_success("rollback of unconfirmed revision 2")?;
        wait_for_commit_or_rollback(&pair, side, false)?;
    }
    Ok(())
}

fn isolated_node_reapplies_a_commit_confirmed_in_its_absence(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = start_with_unconfirmed_commit(sandbox, QuorumMode::Witness)?;
    let isolated = active.other();
    pair.network.cut_all_node_links(isolated)?;
    wait::until_true("the confirmation", || {
        pair.run_cli(active, &["configure", "confirm"])?
            .expect_success("is confirmed")
            .map(|()| true)
    })?;
    wait_for_commit_or_rollback(&pair, isolated, false)?;
    pair.network.restore_all_node_links(isolated)?;
    pair.wait_until_ready()?;
    ensure!(pair.wait_for_same_config()?.contains("tentative"));
    Ok(())
}

fn a_confirmed_commit_stays_on_a_node_that_restarts_alone(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = start_with_unconfirmed_commit(sandbox, QuorumMode::Freeze)?;
    pair.run_cli(active, &["configure", "confirm"])?
        .expect_success("is confirmed")?;
    wait::check_repeatedly_for(CONFIRM_TIMEOUT, || pair.check_running())?;
    for side in Side::BOTH {
        pair.kill(Member::Node(side))?;
    }
    for side in Side::BOTH {
        pair.start(Member::Node(side))?;
        pair.wait_until_active(side)?;
        ensure!(pair.running_config(side)?.contains("tentative"));
        pair.kill(Member::Node(side))?;
    }
    Ok(())
}
