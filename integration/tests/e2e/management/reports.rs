//! The shell's input forms, and what commits, events and `show ha` report.

use std::fmt::Write as _;

use anyhow::{Context as _, Result, ensure};
use integration::{Pair, wait};
use lab::sandbox::Sandbox;
use lab::topology::Side;

use super::{run_shell, show_rows, text_at_pointer};
use crate::router;
use crate::support::under_load;

fn wait_for_commit_events(pair: &Pair, side: Side, newest: u64) -> Result<()> {
    wait::until_true("one event for each commit", || {
        let mut events = show_rows(pair, side, "events config --rows all", "events")?;
        events.retain(|it| text_at_pointer(it, "/by").starts_with("uid "));
        let revisions = events.iter().map(|it| text_at_pointer(it, "/revision"));
        ensure!(
            revisions.eq((2..=newest).map(|it| it.to_string())),
            "{events:?}"
        );
        Ok(true)
    })
}

pub(crate) fn commit_reports_both_nodes_as_applied_and_logs_one_event(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, _) = Pair::launch(sandbox, router())?;
    for (turn, side) in Side::BOTH.repeat(2).into_iter().enumerate() {
        run_shell(
            &pair,
            side,
            &[&format!("config authority tenant t{turn}"), "commit"],
        )?
        .expect_exit(0, &["Node a has applied it.", "Node b has applied it."])?;
    }
    for side in Side::BOTH {
        wait_for_commit_events(&pair, side, 5)?;
    }
    pair.power_off(Side::A)?;
    wait::until_true("a commit without node a", || {
        Ok(
            run_shell(&pair, Side::B, &["config authority tenant late", "commit"])?.exit_code
                == Some(0),
        )
    })?;
    wait_for_commit_events(&pair, Side::B, 6)
}

pub(crate) fn switchover_is_reported_with_zero_outage_on_both_nodes(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, first) = Pair::launch(sandbox, router())?;
    let outage_us = |pair: &Pair, side: Side| {
        wait::until("a takeover with an outage", || {
            let takeovers = show_rows(pair, side, "ha", "failovers")?;
            Ok(
                text_at_pointer(takeovers.last().context("no takeover")?, "/outage_us")
                    .parse::<u64>()
                    .ok(),
            )
        })
    };
    pair.wait_for_ha_verdict(first, "protected")?;
    run_shell(&pair, first, &["request ha switchover"])?.expect_exit(0, &[])?;
    ensure!(outage_us(&pair, first.other())? == 0);
    wait::until_true("the peer's takeover and readiness", || {
        let ha = pair.show(first, "ha")?;
        Ok(text_at_pointer(&ha, "/peer/ready") == "true"
            && text_at_pointer(&ha, "/peer/last_takeover_unix_ms")
                .parse::<u64>()
                .is_ok())
    })?;
    run_shell(&pair, first, &["show ha"])?.expect_success("Sessions: in sync")?;
    pair.power_off(first.other())?;
    wait::until_true("an outage after the failure", || {
        Ok(outage_us(&pair, first)? > 0)
    })
}

pub(crate) fn shell_accepts_pasted_prompts_and_validate_counts_affected_sessions(
    sandbox: &Sandbox,
) -> Result<()> {
    under_load(router(), 4).run(sandbox, |pair, active, traffic| {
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
        let printed = run_shell(pair, active, &lines)?;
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
    })
}

pub(crate) fn a_configuration_near_the_size_limit_can_be_edited(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = Pair::launch(sandbox, router())?;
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
    run_shell(&pair, active, &["config authority tenant one", "commit"])?
        .expect_success("Configuration 3 is committed")?;
    Ok(())
}

pub(super) fn control_characters_of_comments_are_escaped(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = Pair::launch(sandbox, router())?;
    let text = pair.config_with_tenant("late")? + "# before\u{1b}[2J\u{9b}1m\u{7}after\n";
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
