//! The shell's input forms, and what commits, events and `show ha` report.

use std::fmt::Write as _;

use anyhow::{Context as _, Result, ensure};
use integration::{Pair, PairOptions, wait};
use lab::sandbox::Sandbox;
use lab::topology::Side;

use super::{TANDEM, field, rows, shell};
use crate::support::Load;

fn has_commit_events(pair: &Pair, side: Side, newest: u64) -> Result<()> {
    wait::until_true("one event for each commit", || {
        let mut events = rows(pair, side, "events config --rows all", "events")?;
        events.retain(|it| field(it, "/by").starts_with("uid "));
        let revisions = events.iter().map(|it| field(it, "/revision"));
        ensure!(
            revisions.eq((2..=newest).map(|it| it.to_string())),
            "{events:?}"
        );
        Ok(true)
    })
}

pub(crate) fn each_commit_names_both_nodes_and_has_one_event(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, _) = Pair::start_all(sandbox, TANDEM, PairOptions::default())?;
    for (turn, side) in Side::BOTH.repeat(2).into_iter().enumerate() {
        shell(
            &pair,
            side,
            &[&format!("config authority tenant t{turn}"), "commit"],
        )?
        .expect_exit(0, &["Node a has applied it.", "Node b has applied it."])?;
    }
    for side in Side::BOTH {
        has_commit_events(&pair, side, 5)?;
    }
    pair.fail(Side::A)?;
    wait::until_true("a commit without node a", || {
        Ok(shell(&pair, Side::B, &["config authority tenant late", "commit"])?.exit == Some(0))
    })?;
    has_commit_events(&pair, Side::B, 6)
}

pub(crate) fn a_switchover_is_no_outage_and_both_nodes_show_it(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, first) = Pair::start_all(sandbox, TANDEM, PairOptions::default())?;
    let outage_us = |pair: &Pair, side: Side| {
        wait::until("a takeover with an outage", || {
            let takeovers = rows(pair, side, "ha", "failovers")?;
            Ok(
                field(takeovers.last().context("no takeover")?, "/outage_us")
                    .parse::<u64>()
                    .ok(),
            )
        })
    };
    pair.wait_for_verdict(first, "protected")?;
    shell(&pair, first, &["request ha switchover"])?.expect_exit(0, &[])?;
    ensure!(outage_us(&pair, first.other())? == 0);
    wait::until_true("the peer's takeover and readiness", || {
        let ha = pair.show(first, "ha")?;
        Ok(field(&ha, "/peer/ready") == "true"
            && field(&ha, "/peer/last_takeover_unix_ms")
                .parse::<u64>()
                .is_ok())
    })?;
    shell(&pair, first, &["show ha"])?.expect_success("Sessions: in sync")?;
    pair.fail(first.other())?;
    wait::until_true("an outage after the failure", || {
        Ok(outage_us(&pair, first)? > 0)
    })
}

pub(crate) fn pasted_lines_are_accepted_and_their_impact_is_counted(
    sandbox: &Sandbox,
) -> Result<()> {
    let (pair, active) = Pair::start_all(sandbox, TANDEM, PairOptions::default())?;
    let traffic = Load::start(&pair, 4)?;
    pair.wait_for_replication(traffic.sessions())?;
    let lines = [
        "admin@a.pair# SHOW System utilization detail ROWS All | COUNT",
        "admin@a.pair# Config Authority Service Web",
        "*admin@a.pair (service[name=Web])# ADDRESS 0.0.0.0/0",
        "address ::/0",
        "access-policy lan permission ALLOW",
        "transport TCP port-range 1-2",
        "end-port 65535",
        "description \"all ports\"",
        "validate",
        "config authority service Web access-policy lan permission Deny",
        "VALIDATE",
    ];
    let printed = shell(&pair, active, &lines)?;
    printed.expect_exit(
        0,
        &[
            "service Web transport tcp port-range 1 end-port 65535",
            "Sessions: 4 of ",
            "will stall",
            "will end",
        ],
    )?;
    traffic.stop_and_verify()
}

pub(crate) fn a_configuration_near_the_size_limit_can_be_edited(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = Pair::start_all(sandbox, TANDEM, PairOptions::default())?;
    let mut text = pair.running_config(active)? + "config authority service large\nenabled false\n";
    for host in 0..0xffff {
        writeln!(
            text,
            "address 2001:0db8:0000:0000:0000:0000:0000:{host:04x}/128"
        )?;
    }
    pair.commit(active, &(text + "exit\n"))?
        .expect_success("is committed")?;
    pair.wait_for_same_config()?;
    shell(&pair, active, &["config authority tenant one", "commit"])?
        .expect_success("Configuration 3 is committed")?;
    Ok(())
}

pub(super) fn control_characters_of_comments_are_escaped(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = Pair::start_all(sandbox, TANDEM, PairOptions::default())?;
    let text = pair.with_tenant("late")? + "# before\u{1b}[2J\u{9b}1m\u{7}after\n";
    pair.commit(active, &text)?.expect_success("is committed")?;
    for command in [
        &["show", "config"][..],
        &["show", "config", "--json"],
        &["shell", "show config"],
    ] {
        let shown = pair.run_cli(active, command)?;
        shown.expect_success(r"# before\u001b[2J\u009b1m\u0007after")?;
        let is_control = |it: char| it.is_control() && it != '\n';
        ensure!(!shown.text.contains(is_control), "{:?}", shown.text);
    }
    Ok(())
}
