//! A pair with certificates whose wall clocks are wrong or step.

use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::release::THIRD_RELEASE;
use integration::reply::{array_field, u64_field};
use integration::sockets::{check_two_way_bulk_transfer, connect_client_to_server};
use integration::wall_clock::now_unix_s;
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::SERVER;
use serde_json::Value;

use crate::TANDEM_BINARY;

pub(crate) const CASES: &[Case] = &[
    Case::new("postdated_certificates_survive_a_reboot", |it| {
        check_future_dated_certs_work(it, TANDEM_BINARY)
    }),
    Case::new(
        "postdated_certificates_of_5876670c_survive_the_upgrade",
        |it| check_future_dated_certs_work(it, &THIRD_RELEASE.binary_path()?),
    )
    .mark_as_slow(),
    case!(sessions_fail_over_between_nodes_whose_clocks_differ_by_decades),
    case!(wall_clock_steps_do_not_move_the_commit_confirmation_deadline),
    case!(a_clock_step_does_not_end_maintenance),
    case!(metric_history_survives_a_boot_with_the_clock_years_ahead),
    case!(role_history_and_metrics_follow_the_correction_of_the_date_at_boot),
];

const SECONDS_PER_YEAR: i64 = 365 * 86_400;

/// Builds a pair, and reboots its nodes with these clock offsets. Returns the active node.
fn start_with_clock_offsets(
    sandbox: &Sandbox,
    program: &str,
    offsets_s: [i64; 2],
) -> Result<(Pair, Side)> {
    let mut pair = Pair::bootstrap_first_node(sandbox, program)?;
    pair.join_second_node()?;
    let active = reboot_with_clock_offsets(&mut pair, offsets_s)?;
    Ok((pair, active))
}

fn reboot_with_clock_offsets(pair: &mut Pair, offsets_s: [i64; 2]) -> Result<Side> {
    for (side, offset_s) in Side::BOTH.into_iter().zip(offsets_s) {
        pair.start_with_clock_offset(Member::Node(side), offset_s)?;
    }
    pair.wait_until_ready()
}

fn rotate_certificates(pair: &Pair) -> Result<()> {
    Side::BOTH.into_iter().try_for_each(|side| {
        pair.run_cli(side, &["cluster", "rotate"])?
            .expect_exit(0, &[])
    })
}

/// Checks that certificates that `program` issued while both clocks were ahead still work when the current build boots
/// at the right date.
fn check_future_dated_certs_work(sandbox: &Sandbox, program: &str) -> Result<()> {
    let (mut pair, _) = start_with_clock_offsets(sandbox, program, [SECONDS_PER_YEAR / 2; 2])?;
    rotate_certificates(&pair)?;
    pair.set_executable(TANDEM_BINARY);
    let active = reboot_with_clock_offsets(&mut pair, [0; 2])?;
    pair.wait_for_ha_verdict(active, "protected")?;
    // The replacements expire before the postdated certificates in the member list.
    rotate_certificates(&pair)?;
    let active = reboot_with_clock_offsets(&mut pair, [0; 2])?;
    let pem = fs::read(
        pair.member_dir(Member::Node(active))
            .join("identity/member.pem"),
    )?;
    for certificate in identity::Certificate::all_from_pem(&pem)? {
        ensure!(
            certificate.validity().not_after_unix_s.cast_signed()
                <= now_unix_s() + SECONDS_PER_YEAR
        );
    }
    pair.wait_for_ha_verdict(active, "protected").map(drop)
}

fn sessions_fail_over_between_nodes_whose_clocks_differ_by_decades(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, active) = start_with_clock_offsets(
        sandbox,
        TANDEM_BINARY,
        [60 - now_unix_s(), 11 * SECONDS_PER_YEAR],
    )?;
    let (mut client, mut server, _) = connect_client_to_server(&pair.network, SERVER.into())?;
    check_two_way_bulk_transfer(&mut client, &mut server)?;
    pair.wait_for_replication(1)?;
    pair.power_off(active)?;
    check_two_way_bulk_transfer(&mut client, &mut server)?;
    pair.network.restore_all_node_links(active)?;
    let active = reboot_with_clock_offsets(&mut pair, [0; 2])?;
    pair.wait_for_ha_verdict(active, "protected").map(drop)
}

fn wall_clock_steps_do_not_move_the_commit_confirmation_deadline(sandbox: &Sandbox) -> Result<()> {
    let (pair, side) = start_with_clock_offsets(sandbox, TANDEM_BINARY, [0; 2])?;
    let is_applied = || pair.running_config(side).map(|it| it.contains("tentative"));
    pair.run_cli(
        side,
        &[
            "shell",
            "config authority tenant tentative",
            "commit confirmed 15s",
        ],
    )?
    .expect_success("is committed")?;
    pair.step_clocks(&Side::BOTH, 3_600)?;
    wait::check_repeatedly_for(Duration::from_secs(2), || {
        ensure!(is_applied()?, "the step rolled the commit back");
        Ok(())
    })?;
    pair.step_clocks(&Side::BOTH, -3_600)?;
    wait::until_true("the rollback", || Ok(!is_applied()?))
}

fn a_clock_step_does_not_end_maintenance(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = start_with_clock_offsets(sandbox, TANDEM_BINARY, [0; 2])?;
    pair.run_cli(
        active.other(),
        &["request", "ha", "maintenance", "--for", "1h"],
    )?
    .expect_exit(0, &[])?;
    pair.wait_for_ha_verdict(active, "maintenance")?;
    pair.step_clocks(&Side::BOTH, SECONDS_PER_YEAR / 12)?;
    wait::check_repeatedly_for(Duration::from_secs(2), || {
        pair.wait_for_ha_verdict(active, "maintenance").map(drop)
    })
}

fn metric_history_survives_a_boot_with_the_clock_years_ahead(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, _) = start_with_clock_offsets(sandbox, TANDEM_BINARY, [0; 2])?;
    let before = wait_for_metric_samples(&pair, 1)?;
    pair.start_with_clock_offset(Member::Node(Side::A), 2 * SECONDS_PER_YEAR)?;
    wait_for_metric_samples(&pair, 1)?;
    pair.step_clocks(&[Side::A], 0)?;
    let kept = wait_for_metric_samples(&pair, before.len())?;
    ensure!(kept.first() == before.first(), "{before:?} became {kept:?}");
    wait_for_metric_samples(&pair, kept.len() + 1).map(drop)
}

fn role_history_and_metrics_follow_the_correction_of_the_date_at_boot(
    sandbox: &Sandbox,
) -> Result<()> {
    let (pair, active) = start_with_clock_offsets(sandbox, TANDEM_BINARY, [1_500, -1_500])?;
    wait_for_metric_samples(&pair, 1)?;
    pair.step_clocks(&Side::BOTH, 0)?;
    // Two samples are 5 s apart. The status messages, which tell the peer of a step, are sent every second.
    let before = metric_samples(&pair)?.len();
    wait_for_metric_samples(&pair, before + 2)?;
    pair.wait_for_ha_verdict(active, "protected")?;
    pair.run_cli(active, &["request", "ha", "switchover"])?
        .expect_exit(0, &[])?;
    let (at_unix_ms, ahead_us) = wait::until("the record of the switchover", || {
        let history = pair.show(active, "ha history")?;
        let newest = array_field(&history, "changes")
            .iter()
            .find(|it| it.get("change").is_some_and(|it| it == "took"));
        Ok(newest
            .filter(|it| it.get("name").is_some_and(|it| it == active.other().name()))
            .and_then(|it| {
                Some((
                    u64_field(it, "at_unix_ms"),
                    it.pointer("/takeover/clock_ahead_us")?.as_i64()?,
                ))
            }))
    })?;
    let off_s = (at_unix_ms / 1_000).cast_signed() - now_unix_s();
    ensure!(off_s.abs() < 120, "the takeover is off by {off_s} s");
    ensure!(
        ahead_us.abs() < 5_000_000,
        "the peer is {ahead_us} us ahead"
    );
    Ok(())
}

/// Waits until node a has `count` metric samples from the last ten minutes of its clock, and returns them.
fn wait_for_metric_samples(pair: &Pair, count: usize) -> Result<Vec<Value>> {
    wait::until("metric samples", || {
        Ok(Some(metric_samples(pair)?).filter(|it| it.len() >= count))
    })
}

fn metric_samples(pair: &Pair) -> Result<Vec<Value>> {
    let query = "stats ha node active --since 10m --points 2000 --node a";
    let reply = pair.show(Side::A, query)?;
    let series = array_field(&reply, "series").first();
    Ok(series.map_or_else(Vec::new, |it| array_field(it, "points").to_vec()))
}
