//! `tandem lab bench multicast`: compares the outage of a multicast and a unicast stream in the same node failures.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::Args;
use lab::topology::pair_witness::{CLIENT, PairNetwork, SERVER};
use lab::traffic::stream::{Receiver, Sender};
use lab::traffic::unix_nanos;
use runtime::Clock;
use serde_json::json;

use crate::pair::{DEFAULT_ADVERT_INTERVAL_MS, RouterPair, SessionCounts};
use crate::report::{BenchCase, Report};
use crate::runner::{Benchmark, Run};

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
    rounds: u8,
}

impl Benchmark for MulticastArgs {
    fn measure(&self, run: &Run<'_>) -> Result<Report> {
        let [multicast, unicast] = measure_outages(self.rounds, run)?;
        let name = "median multicast outage";
        let case = BenchCase::times(
            name,
            &multicast,
            "unicast",
            &unicast,
            MAX_OUTAGE_RATIO_TO_UNICAST,
        );
        let details = json!({ "multicast": multicast, "unicast": unicast });
        Ok(Report::new("ms", [case.details(details)]))
    }
}

/// Fails the active node `rounds` times, and returns the outages of the multicast and of the unicast stream, in
/// milliseconds.
fn measure_outages(rounds: u8, run: &Run<'_>) -> Result<[Vec<f64>; 2]> {
    let router = run.router(DEFAULT_ADVERT_INTERVAL_MS);
    let mut pair = run.start_site(router.more_config(MULTICAST_CONFIG))?;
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
        let active = pair.wait_for_standby(SessionCounts::udp(1))?;
        wait_until_all_receive(&receivers, run.clock)?;
        let before = unix_nanos();
        pair.kill_router(active)?;
        wait_until_all_receive(&receivers, run.clock)?;
        for (outages, receiver) in outages.iter_mut().zip(&receivers) {
            outages.push(receiver.longest_outage_since(before).as_secs_f64() * 1e3);
        }
        pair.restart(active)?;
    }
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
