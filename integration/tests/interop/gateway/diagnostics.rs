//! Capture, ping, traceroute, `clear arp` and the support bundle.

mod access;
mod capture;
mod probes;

use anyhow::Result;
use integration::Pair;
use lab::harness::{Case, case};
use lab::topology::Side;

use self::access::rest_calls_follow_roles_and_the_bundle_has_no_secret;
use self::capture::{
    a_capture_has_drop_reasons_and_keeps_its_limits, tshark_reads_every_packet_of_a_tc_flow,
    tshark_reads_every_packet_of_an_xdp_flow,
};
use self::probes::probes_work_on_both_nodes_and_without_a_quorum;

pub(crate) const CASES: &[Case] = &[
    case!(tshark_reads_every_packet_of_a_tc_flow).exclusive(),
    case!(tshark_reads_every_packet_of_an_xdp_flow).exclusive(),
    case!(a_capture_has_drop_reasons_and_keeps_its_limits),
    case!(probes_work_on_both_nodes_and_without_a_quorum).exclusive(),
    case!(rest_calls_follow_roles_and_the_bundle_has_no_secret),
];

/// Denies the LAN access to 203.0.113.66.
const DENY: [&str; 2] = [
    "service blocked address 203.0.113.66/32",
    "service blocked access-policy lan permission deny",
];

/// Runs `tandem LINE`, and checks its exit status and output.
fn expect(pair: &Pair, side: Side, line: &str, exit: i32, words: &[&str]) -> Result<()> {
    let printed = pair.run_cli(side, &line.split(' ').collect::<Vec<_>>())?;
    eprintln!("$ tandem {line}\n{}", printed.text);
    printed.expect_exit(exit, words)
}
