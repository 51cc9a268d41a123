//! A pair with certificates whose wall clocks are wrong or step.

use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::release::SECOND;
use integration::sockets::{tcp_pair, transfer_bulk};
use integration::wall_clock::unix_s;
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::SERVER;
use serde_json::Value;

use crate::TANDEM;

pub(crate) const CASES: &[Case] = &[
    Case::new("postdated_certificates_survive_a_reboot", |it| {
        postdated(it, TANDEM)
    }),
    Case::new(
        "postdated_certificates_of_dae33d6f_survive_the_upgrade",
        |it| postdated(it, &SECOND.program()?),
    )
    .slow(),
    case!(sessions_fail_over_between_1970_and_the_future),
    case!(clock_steps_do_not_move_the_confirmation_deadline),
    case!(a_clock_step_does_not_end_maintenance),
    case!(metric_history_survives_a_boot_in_the_future),
];

const YEAR_S: i64 = 365 * 86_400;

/// Builds a pair, and reboots its nodes with these clock offsets. Returns the active node.
fn start(sandbox: &Sandbox, program: &str, offsets_s: [i64; 2]) -> Result<(Pair, Side)> {
    let mut pair = Pair::bootstrapped(sandbox, program)?;
    pair.join_second_node()?;
    let active = reboot(&mut pair, offsets_s)?;
    Ok((pair, active))
}

fn reboot(pair: &mut Pair, offsets_s: [i64; 2]) -> Result<Side> {
    for (side, offset_s) in Side::BOTH.into_iter().zip(offsets_s) {
        pair.boot_with_offset(Member::Node(side), offset_s)?;
    }
    pair.wait_until_ready()
}

fn rotate(pair: &Pair) -> Result<()> {
    Side::BOTH.into_iter().try_for_each(|side| {
        pair.run_cli(side, &["cluster", "rotate"])?
            .expect_exit(0, &[])
    })
}

/// `program` issues certificates while both clocks are ahead, and the current build boots at the right date.
fn postdated(sandbox: &Sandbox, program: &str) -> Result<()> {
    let (mut pair, _) = start(sandbox, program, [YEAR_S / 2; 2])?;
    rotate(&pair)?;
    pair.use_program(TANDEM);
    let active = reboot(&mut pair, [0; 2])?;
    pair.wait_for_verdict(active, "protected")?;
    // The replacements expire before the postdated certificates in the member list.
    rotate(&pair)?;
    let active = reboot(&mut pair, [0; 2])?;
    let pem = fs::read(pair.home(Member::Node(active)).join("identity/member.pem"))?;
    for certificate in identity::Certificate::all_from_pem(&pem)? {
        ensure!(certificate.validity().until.cast_signed() <= unix_s() + YEAR_S);
    }
    pair.wait_for_verdict(active, "protected").map(drop)
}

fn sessions_fail_over_between_1970_and_the_future(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = start(sandbox, TANDEM, [60 - unix_s(), 11 * YEAR_S])?;
    let (mut client, mut server, _) = tcp_pair(&pair.network, SERVER.into())?;
    transfer_bulk(&mut client, &mut server)?;
    pair.wait_for_replication(1)?;
    pair.fail(active)?;
    transfer_bulk(&mut client, &mut server)?;
    pair.network.plug_in(active)?;
    let active = reboot(&mut pair, [0; 2])?;
    pair.wait_for_verdict(active, "protected").map(drop)
}

fn clock_steps_do_not_move_the_confirmation_deadline(sandbox: &Sandbox) -> Result<()> {
    let (pair, side) = start(sandbox, TANDEM, [0; 2])?;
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
    wait::throughout(Duration::from_secs(2), || {
        ensure!(is_applied()?, "the step rolled the commit back");
        Ok(())
    })?;
    pair.step_clocks(&Side::BOTH, -3_600)?;
    wait::until_true("the rollback", || Ok(!is_applied()?))
}

fn a_clock_step_does_not_end_maintenance(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = start(sandbox, TANDEM, [0; 2])?;
    pair.run_cli(
        active.other(),
        &["request", "ha", "maintenance", "--for", "1h"],
    )?
    .expect_exit(0, &[])?;
    pair.wait_for_verdict(active, "maintenance")?;
    pair.step_clocks(&Side::BOTH, YEAR_S / 12)?;
    wait::throughout(Duration::from_secs(2), || {
        pair.wait_for_verdict(active, "maintenance").map(drop)
    })
}

fn metric_history_survives_a_boot_in_the_future(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, _) = start(sandbox, TANDEM, [0; 2])?;
    let before = samples(&pair, 1)?;
    pair.boot_with_offset(Member::Node(Side::A), 2 * YEAR_S)?;
    samples(&pair, 1)?;
    pair.step_clocks(&[Side::A], 0)?;
    let kept = samples(&pair, before.len())?;
    ensure!(kept.first() == before.first(), "{before:?} became {kept:?}");
    samples(&pair, kept.len() + 1).map(drop)
}

/// Waits until node a has `count` samples from the last ten minutes of its clock.
fn samples(pair: &Pair, count: usize) -> Result<Vec<Value>> {
    wait::until("metric samples", || {
        let series = pair.list(
            Side::A,
            "stats ha node active --since 10m --points 2000 --node a",
            "series",
        )?;
        let points = series.first().and_then(|it| it.get("points")?.as_array());
        Ok(points.filter(|it| it.len() >= count).cloned())
    })
}
