//! End-to-end tests of the `tandem` binary in network namespaces. They need no root and no packages.

mod actors;
mod address_sets;
mod addresses;
mod automatic_quorum;
mod backup;
mod churn;
mod command_line;
mod commit_load;
mod conditions;
mod configure;
mod detection;
mod devices;
mod drift;
mod dual_router;
mod elections;
mod fabric;
mod failover;
mod fast_detection;
mod firewall_review;
mod flows;
mod forwarding;
mod freeze;
mod garbage;
mod golden;
mod groups;
mod growth;
mod health;
mod hosts;
mod icmp_errors;
mod idle;
mod interface;
mod invalid_requests;
mod lab_binary;
mod large_configs;
mod links;
mod management;
mod members;
mod membership;
mod not_a_file;
mod operator;
mod pauses;
mod processors;
mod quiet_machine;
mod robustness;
mod routes;
mod setup;
mod split;
mod startup;
mod support;
mod svr;
mod switchover;
mod timeline;
mod tracking;
mod unconfirmed;
mod unwritable_disk;
mod upgrade;
mod vrrp_changes;
mod websocket_client;

use std::process::ExitCode;

use lab::harness::{self, Suite};

const TANDEM_BINARY: &str = env!("CARGO_BIN_EXE_tandem");

const SUITES: &[Suite] = &[
    ("actors", actors::CASES),
    ("address_sets", address_sets::CASES),
    ("addresses", addresses::CASES),
    ("backup", backup::CASES),
    ("churn", churn::CASES),
    ("command_line", command_line::CASES),
    ("conditions", conditions::CASES),
    ("configure", configure::CASES),
    ("detection", detection::CASES),
    ("devices", devices::CASES),
    ("drift", drift::CASES),
    ("dual_router", dual_router::CASES),
    ("elections", elections::CASES),
    ("fabric", fabric::CASES),
    ("failover", failover::CASES),
    ("fast_detection", fast_detection::CASES),
    ("pauses", pauses::CASES),
    ("timeline", timeline::CASES),
    ("firewall_review", firewall_review::CASES),
    ("large_configs", large_configs::CASES),
    ("flows", flows::CASES),
    ("follower", websocket_client::CASES),
    ("forwarding", forwarding::CASES),
    ("freeze", freeze::CASES),
    ("garbage", garbage::CASES),
    ("golden", golden::CASES),
    ("groups", groups::CASES),
    ("growth", growth::CASES),
    ("health", health::CASES),
    ("hosts", hosts::CASES),
    ("icmp_errors", icmp_errors::CASES),
    ("idle", idle::CASES),
    ("interface", interface::CASES),
    ("lab_binary", lab_binary::CASES),
    ("links", links::CASES),
    ("management", management::CASES),
    ("members", members::CASES),
    ("membership", membership::CASES),
    ("not_a_file", not_a_file::CASES),
    ("operator", operator::CASES),
    ("invalid_requests", invalid_requests::CASES),
    ("processors", processors::CASES),
    ("robustness", robustness::CASES),
    ("routes", routes::CASES),
    ("setup", setup::CASES),
    ("split", split::CASES),
    ("startup", startup::CASES),
    ("survivor", automatic_quorum::CASES),
    ("svr", svr::CASES),
    ("switchover", switchover::CASES),
    ("tracking", tracking::CASES),
    ("unwritable_disk", unwritable_disk::CASES),
    ("unconfirmed", unconfirmed::CASES),
    ("upgrade", upgrade::CASES),
    ("vrrp_changes", vrrp_changes::CASES),
];

/// The default router, which runs the binary under test.
fn router() -> lab::site::RouterSpec {
    integration::router_running(TANDEM_BINARY)
}

fn main() -> ExitCode {
    harness::main(SUITES)
}
