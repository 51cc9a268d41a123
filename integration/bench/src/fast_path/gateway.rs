//! `tandem lab bench gateway`: compares the forwarding rate of VLANs, destination NAT and PPPoE with source NAT.

use std::process::ExitCode;

use anyhow::{Result, ensure};
use lab::failure::OutputFormat;
use lab::progress::Progress;
use lab::sandbox::{self, Sandbox};
use runtime::Clock;

use super::routers::{GatewayFeature, RouterVariant};
use super::{BenchContext, SESSIONS_IN_NO_ROUTER_BASELINE, TrafficProfile};
use crate::forwarding::{Family, FrameSizes, require_two_cpu_cores};
use crate::report::{print_verdicts_and_json, ratio_to_baseline_case};

const MIN_RATE_RATIO_TO_SOURCE_NAT: f64 = 0.85;
const MIN_PPPOE_RATE_RATIO_TO_SOURCE_NAT: f64 = 0.8;

/// Options of `tandem lab bench gateway`.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Exit status:
  0 every target was met   1 a target was missed, or the lab failed

Needs root and two cores.

Examples:
  tandem lab bench gateway
  tandem lab bench gateway --rounds 5 --json")]
pub(crate) struct GatewayArgs {
    /// Duration of each measurement.
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u8).range(1..=60))]
    pub(crate) seconds: u8,
    /// Number of rounds. Each target applies to the median.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=25))]
    pub(crate) rounds: u8,
    /// Print the results as one JSON object on the last line.
    #[arg(long)]
    pub(crate) json: bool,
}

/// Runs the benchmark. The process must not have started a thread.
pub(crate) fn run(args: &GatewayArgs) -> ExitCode {
    sandbox::run_sandboxed(OutputFormat::from_json_flag(args.json), |sandbox| {
        run_benchmark(args, sandbox)
    })
}

fn run_benchmark(args: &GatewayArgs, sandbox: &Sandbox) -> Result<bool> {
    require_two_cpu_cores()?;
    let clock = Clock::start();
    let progress = Progress::new(clock);
    let measurement = BenchContext {
        sandbox,
        clock,
        seconds: args.seconds.into(),
    };
    let traffic = TrafficProfile {
        family: Family::Ipv4,
        frames: FrameSizes::Fixed([64]),
    };
    let mut series = [
        GatewayFeature::SourceNat,
        GatewayFeature::Vlan,
        GatewayFeature::DestinationNat,
        GatewayFeature::Pppoe,
    ]
    .map(|it| (RouterVariant::Gateway(it), Vec::new()));
    for round in 1..=args.rounds {
        for (router, rates) in &mut series {
            progress.print_step(&format!("round {round}: {}", router.name()));
            let figures =
                measurement.measure_router(*router, SESSIONS_IN_NO_ROUTER_BASELINE, traffic)?;
            ensure!(
                figures.frames_checked > 0
                    && figures.frames_wrong == 0
                    && figures.packet_counter_error == Some(0),
                "{} gave wrong frames or counters: {figures:?}",
                router.name()
            );
            rates.push(figures.pps);
        }
    }
    progress.clear_spinner();
    let [(baseline, baseline_rates), others @ ..] = series;
    let cases = others.map(|(router, rates)| {
        ratio_to_baseline_case(
            &format!("{}, packets/s", router.name()),
            &rates,
            (baseline.name(), &baseline_rates),
            if router == RouterVariant::Gateway(GatewayFeature::Pppoe) {
                MIN_PPPOE_RATE_RATIO_TO_SOURCE_NAT
            } else {
                MIN_RATE_RATIO_TO_SOURCE_NAT
            },
        )
    });
    Ok(print_verdicts_and_json(
        "gateway",
        "packets/s",
        &cases,
        args.json,
    ))
}
