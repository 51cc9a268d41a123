//! `tandem lab bench multicast`: compares the outage of a multicast and a unicast stream in the same node failures.

use std::net::{Ipv4Addr, SocketAddr};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::Args;
use lab::failure::OutputFormat;
use lab::progress::Progress;
use lab::sandbox::{self, Sandbox};
use lab::topology::pair_witness::{CLIENT, PairNetwork, SERVER};
use lab::traffic::stream::{Receiver, Sender};
use lab::traffic::unix_nanos;
use runtime::Clock;
use serde_json::json;

use crate::pair::{RouterPair, SessionCounts, default_vrrp_site_options, start_tandem};
use crate::report::{self, BenchCase, median};

const MULTICAST_GROUP: Ipv4Addr = Ipv4Addr::new(233, 252, 0, 1);
const STREAM_PORT: u16 = 5004;
const PACKET_INTERVAL: Duration = Duration::from_micros(500);
const MAX_OUTAGE_RATIO_TO_UNICAST: f64 = 1.5;
const MULTICAST_CONFIG: &str = "
config authority service tv address 233.252.0.0/24
config authority service tv access-policy lan permission allow
config authority service tv multicast-sender-policy 203.0.113.0/24 permission allow
config authority router pair routing default-instance igmp interface a lan upstream false
config authority router pair routing default-instance igmp interface a wan upstream true
";

/// Options of `tandem lab bench multicast`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Exit status:
  0 the median multicast outage is at most 1.5 times the unicast outage
  1 it is longer, or the lab failed

Examples:
  tandem lab bench multicast
  tandem lab bench multicast --rounds 9 --json")]
pub(crate) struct MulticastArgs {
    /// Number of node failures.
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u8).range(1..=20))]
    pub(crate) rounds: u8,
    /// Print the results as one JSON object on the last line.
    #[arg(long)]
    pub(crate) json: bool,
}

pub(crate) fn run(args: &MulticastArgs) -> ExitCode {
    sandbox::run_sandboxed(OutputFormat::from_json_flag(args.json), |sandbox| {
        let [multicast, unicast] = measure_outages(args.rounds, sandbox)?;
        let [ours, peer] = [&multicast, &unicast].map(|it| median(it).unwrap_or_default());
        let target = format!(
            "{ours:.1} ms against {peer:.1} ms for unicast (target {MAX_OUTAGE_RATIO_TO_UNICAST} x)"
        );
        let case = BenchCase {
            details: json!({ "multicast": multicast, "unicast": unicast }),
            ..report::absolute_target_case(
                "median multicast outage",
                ours,
                Some(("unicast", peer)),
                (&target, ours <= peer * MAX_OUTAGE_RATIO_TO_UNICAST),
            )
        };
        Ok(report::print_verdicts_and_json(
            "multicast",
            "ms",
            &[case],
            args.json,
        ))
    })
}

/// Fails the active node `rounds` times, and returns the outages of the multicast and of the unicast stream, in
/// milliseconds.
fn measure_outages(rounds: u8, sandbox: &Sandbox) -> Result<[Vec<f64>; 2]> {
    let clock = Clock::start();
    let progress = Progress::new(clock);
    let mut testbed = start_tandem(
        PairNetwork::build()?,
        sandbox,
        default_vrrp_site_options(),
        MULTICAST_CONFIG,
        clock,
    )?;
    let pair: &mut dyn RouterPair = &mut testbed;
    pair.wait_until_ready(SessionCounts::default(), &progress)?;
    let PairNetwork { client, server, .. } = pair.network();
    let [group, unicast] = [MULTICAST_GROUP, SERVER].map(|ip| SocketAddr::from((ip, STREAM_PORT)));
    let receivers = [
        Receiver::start(client, "lan0", group, None)?,
        Receiver::start(server, "wan0", unicast, None)?,
    ];
    let _senders = [
        Sender::start(server, SERVER.into(), group, PACKET_INTERVAL)?,
        Sender::start(client, CLIENT.into(), unicast, PACKET_INTERVAL)?,
    ];
    let mut outages = [Vec::new(), Vec::new()];
    for _ in 0..rounds {
        let active = pair.wait_until_ready(
            SessionCounts {
                tcp_connections: 0,
                idle_udp_sessions: 1,
            },
            &progress,
        )?;
        wait_until_all_receive(&receivers, clock)?;
        let before = unix_nanos();
        pair.kill_router(active)?;
        wait_until_all_receive(&receivers, clock)?;
        for (outages, receiver) in outages.iter_mut().zip(&receivers) {
            outages.push(receiver.longest_outage_since(before).as_secs_f64() * 1e3);
        }
        pair.restart(active)?;
    }
    progress.clear_spinner();
    Ok(outages)
}

fn wait_until_all_receive(receivers: &[Receiver], clock: Clock) -> Result<()> {
    let (since, deadline) = (unix_nanos(), clock.now() + Duration::from_secs(20));
    while receivers
        .iter()
        .any(|it| it.datagrams_received_since(since) < 2000)
    {
        ensure!(
            clock.now() < deadline,
            "a stream did not arrive within 20 s"
        );
        std::thread::sleep(Duration::from_millis(100));
    }
    Ok(())
}
