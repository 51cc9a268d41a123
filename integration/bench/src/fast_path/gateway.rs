//! `tandem lab bench gateway`: compares the forwarding rate of VLANs, destination NAT and PPPoE with source NAT.

use anyhow::{Result, ensure};

use super::routers::{GatewayFeature, RouterVariant};
use super::{BenchContext, SESSIONS_IN_NO_ROUTER_BASELINE, TrafficProfile};
use crate::forwarding::{Family, FrameSizes};
use crate::report::{BenchCase, Report};
use crate::runner::{Benchmark, Run};

const MIN_RATE_RATIO: f64 = 0.85;
const MIN_PPPOE_RATE_RATIO: f64 = 0.8;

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
    seconds: u8,
    /// Number of rounds. Each target applies to the median.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=25))]
    rounds: u8,
}

impl Benchmark for GatewayArgs {
    fn needs_two_cores(&self) -> bool {
        true
    }

    fn measure(&self, run: &Run<'_>) -> Result<Report> {
        let context = BenchContext::new(run, self.seconds);
        let traffic = TrafficProfile {
            family: Family::Ipv4,
            frames: FrameSizes::Fixed([64]),
        };
        let routers = [
            GatewayFeature::SourceNat,
            GatewayFeature::Vlan,
            GatewayFeature::DestinationNat,
            GatewayFeature::Pppoe,
        ]
        .map(RouterVariant::Gateway);
        let [baseline, vlan, destination_nat, pppoe] =
            run.alternate(self.rounds, routers, |router| {
                let figures =
                    context.measure_router(router, SESSIONS_IN_NO_ROUTER_BASELINE, traffic)?;
                ensure!(
                    figures.is_correct() && figures.packet_counter_error.is_some(),
                    "{} gave wrong frames or counters: {figures:?}",
                    router.name()
                );
                Ok(figures.pps)
            })?;
        let name = |feature| RouterVariant::Gateway(feature).name();
        let case = |feature, rates: &[f64], target| {
            let (ours, peer) = (
                format!("{}, packets/s", name(feature)),
                name(GatewayFeature::SourceNat),
            );
            BenchCase::rates(&ours, rates, peer, &baseline, target)
        };
        let cases = [
            case(GatewayFeature::Vlan, &vlan, MIN_RATE_RATIO),
            case(
                GatewayFeature::DestinationNat,
                &destination_nat,
                MIN_RATE_RATIO,
            ),
            case(GatewayFeature::Pppoe, &pppoe, MIN_PPPOE_RATE_RATIO),
        ];
        Ok(Report::new("packets/s", cases))
    }
}
