//! Every RPC of the operator API, with invalid values and mutated bytes.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use input::FuzzInput;
use integration::consensus::ClusterStatus;
use integration::{Pair, sockets};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::topology::Side;
use prost::Message as _;
use prost_reflect::{DescriptorPool, MethodDescriptor};
use proto::ops::{
    DrillRequest, InviteRequest, MaintenanceRequest, RemoveRequest, ReplaceRequest,
    SwitchoverRequest,
};
use serde_json::Value;
use tonic::Code;
use tonic::transport::Channel;

use crate::router;

mod generate;
#[path = "../../../raft/fuzz/src/input.rs"]
#[expect(
    dead_code,
    clippy::unwrap_used,
    reason = "shared with the fuzz targets, where a panic is a finding"
)]
mod input;
mod raw;

pub(crate) const CASES: &[Case] =
    &[case!(invalid_api_requests_are_refused_and_change_nothing).mark_as_slow()];

/// One week: the maximum maintenance time and the maximum token lifetime.
const WEEK_MS: u64 = 7 * 86_400_000;
/// The result label of a mutating request that succeeded because it changed nothing.
const NO_OP_SUCCESS_RESULT_LABEL: &str = "obeyed";
/// The number of calls sent to each node.
const API_CALLS_PER_NODE: usize = 3_000;
/// Random bytes from which each call is generated.
const RANDOM_BYTES_PER_CALL: usize = 400;
/// Calls between two checks of the cluster state.
const API_CALLS_PER_STATE_CHECK: usize = 500;
/// The largest request message that a node reads.
const MAX_MESSAGE_BYTES: usize = types::MAX_CONFIGURATION_BYTES + 64 * 1024;
/// Maximum length of an error message, which is shown on a terminal or logged.
const MAX_ERROR_MESSAGE_BYTES: usize = 5_000;

fn invalid_api_requests_are_refused_and_change_nothing(sandbox: &Sandbox) -> Result<()> {
    let mut pair = Pair::bootstrap(sandbox, router())?;
    pair.join_second_node()?;
    let methods = operator_api_methods()?;
    let (before, written) = (
        ApiMutableClusterState::capture(&pair)?,
        last_log_index(&pair)?,
    );
    let mut accepted = 0;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    for (seed, side) in [(1, Side::A), (2, Side::B)] {
        let noise = sockets::seeded_bytes(seed, API_CALLS_PER_NODE * RANDOM_BYTES_PER_CALL);
        let channel = runtime.block_on(raw::connect(&pair.api_socket(side)))?;
        let mut answers = BTreeMap::new();
        for (call, noise) in (1..).zip(noise.chunks(RANDOM_BYTES_PER_CALL)) {
            let asked = call_random_method(&channel, &methods, FuzzInput(noise));
            let answer = runtime.block_on(asked)?;
            *answers.entry(answer).or_insert(0) += 1;
            if call % API_CALLS_PER_STATE_CHECK == 0 {
                let after = ApiMutableClusterState::capture(&pair)?;
                ensure!(after == before, "{after:?} was {before:?}");
            }
        }
        eprintln!("node {}: {answers:?}", side.name());
        accepted += answers
            .get(NO_OP_SUCCESS_RESULT_LABEL)
            .copied()
            .unwrap_or(0);
    }
    // Refused requests must not be written to the Raft log.
    let written = self::last_log_index(&pair)? - written;
    ensure!(
        written <= accepted,
        "{written} entries for {accepted} orders"
    );
    for side in Side::BOTH {
        let log = pair.log_tail(Member::Node(side), usize::MAX);
        ensure!(!log.contains("panicked"), "{log}");
    }
    pair.wait_until_ready()?;
    pair.check_running()
}

/// All methods of the operator services, from the protobuf descriptors, so that new ones are tested too.
fn operator_api_methods() -> Result<Vec<MethodDescriptor>> {
    let pool = DescriptorPool::decode(proto::FILE_DESCRIPTOR_SET)?;
    let services = pool
        .services()
        .filter(|service| service.parent_file().package_name() == "tandem.ops");
    let methods: Vec<_> = services
        .flat_map(|service| service.methods().collect::<Vec<_>>())
        .collect();
    ensure!(methods.len() > 25, "{methods:?}");
    Ok(methods)
}

/// Calls a random API method with a generated request, validates any error reply, and returns a label for the result.
async fn call_random_method(
    channel: &Channel,
    methods: &[MethodDescriptor],
    mut input: FuzzInput<'_>,
) -> Result<String> {
    let which = usize::from(input.read_u8()) % methods.len();
    let method = methods.get(which).context("there are methods")?;
    let message = generate::random_message(&method.input(), &mut input)?;
    if is_valid_request_with_effects(method.name(), &message) {
        return Ok("not sent".to_owned());
    }
    let path = format!("/{}/{}", method.parent_service().full_name(), method.name());
    let sent = || {
        let start = message.get(..500).unwrap_or(&message);
        format!("{path} {}", start.escape_ascii())
    };
    let answer = raw::call_with_raw_bytes(channel, &path, Bytes::from(message.clone())).await;
    let Err(refusal) = answer.with_context(sent)? else {
        let is_question = method.name().starts_with("Show");
        return Ok(if is_question {
            "answered"
        } else {
            NO_OP_SUCCESS_RESULT_LABEL
        }
        .to_owned());
    };
    let error_text = refusal.message();
    // Undecodable messages are rejected by the gRPC library.
    let is_message = is_decodable(method, &message);
    let codes: &[Code] = if message.len() > MAX_MESSAGE_BYTES {
        &[Code::OutOfRange]
    } else if is_message {
        &[
            Code::InvalidArgument,
            Code::FailedPrecondition,
            Code::NotFound,
            Code::Aborted,
        ]
    } else {
        &[Code::Internal]
    };
    ensure!(codes.contains(&refusal.code()), "{refusal:?}: {}", sent());
    ensure!(
        (1..MAX_ERROR_MESSAGE_BYTES).contains(&error_text.len()),
        "{error_text:?}: {}",
        sent()
    );
    ensure!(
        !error_text.contains(|letter| letter != '\n' && ops::is_nonprinting(letter)),
        "{error_text:?}: {}",
        sent()
    );
    Ok(format!("{:?}", refusal.code()))
}

fn is_decodable(method: &MethodDescriptor, message: &[u8]) -> bool {
    prost_reflect::DynamicMessage::decode(method.input(), message).is_ok()
}

/// Whether a generated request happens to be valid and would take effect. Such requests are not sent.
fn is_valid_request_with_effects(method: &str, message: &[u8]) -> bool {
    match method {
        "Rotate" | "FinalizeUpgrade" => <()>::decode(message).is_ok(),
        // Mutation can produce any address.
        "Ping" => {
            proto::ops::PingRequest::decode(message).is_ok_and(|it| is_ip_address(&it.destination))
        }
        "ServicePing" => proto::ops::ServicePingRequest::decode(message)
            .is_ok_and(|it| is_ip_address(&it.destination)),
        "Traceroute" => proto::ops::TracerouteRequest::decode(message)
            .is_ok_and(|it| is_ip_address(&it.destination)),
        "Drill" => DrillRequest::decode(message).is_ok(),
        "Switchover" => SwitchoverRequest::decode(message).is_ok_and(|request| !request.dry_run),
        "Maintain" => MaintenanceRequest::decode(message)
            .is_ok_and(|request| !request.end && (1..=WEEK_MS).contains(&request.time_ms)),
        "Invite" => InviteRequest::decode(message).is_ok_and(|request| {
            ["node", "witness"].contains(&&*request.kind)
                && (1..=WEEK_MS / 1_000).contains(&request.life_s)
        }),
        "Remove" => RemoveRequest::decode(message).is_ok_and(|request| is_node_name(&request.name)),
        "Replace" => {
            ReplaceRequest::decode(message).is_ok_and(|request| is_node_name(&request.name))
        }
        _ => false,
    }
}

fn is_ip_address(text: &str) -> bool {
    text.parse::<std::net::IpAddr>().is_ok()
}

fn is_node_name(name: &str) -> bool {
    Side::BOTH.iter().any(|side| side.name() == name)
}

/// Index of the control group's last entry.
fn last_log_index(pair: &Pair) -> Result<u64> {
    let cluster = pair.show(Side::A, "cluster")?;
    let last = cluster.pointer("/groups/0/last_log_index");
    last.and_then(Value::as_u64).context("a log")
}

/// A snapshot of the cluster state that an API request could change.
#[derive(Debug, Eq, PartialEq)]
struct ApiMutableClusterState {
    roles: [(String, String); 2],
    cluster_status: ClusterStatus,
    configuration: String,
    members: Vec<String>,
    tokens: Value,
}

impl ApiMutableClusterState {
    fn capture(pair: &Pair) -> Result<Self> {
        let [a, b] =
            Side::BOTH.map(|side| pair.ha_status(side).map(|seen| (seen.role, seen.epoch)));
        let status = pair.run_cli(Side::A, &["cluster", "status", "--json"])?;
        let status: Value = serde_json::from_str(&status.text)?;
        Ok(Self {
            roles: [a?, b?],
            cluster_status: pair.wait_for_normal_quorum_on_both()?,
            configuration: pair.wait_for_same_config()?,
            members: pair.member_names(Side::A)?,
            tokens: status.get("tokens").cloned().unwrap_or_default(),
        })
    }
}
