//! Every RPC of the operator API, with invalid values and mutated bytes.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use input::Input;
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

mod generate;
#[path = "../../../raft/fuzz/src/input.rs"]
#[expect(
    dead_code,
    clippy::unwrap_used,
    reason = "the fuzz targets' own, which may fail where they stand"
)]
mod input;
mod raw;

use crate::TANDEM;

pub(crate) const CASES: &[Case] =
    &[case!(orders_that_make_no_sense_are_refused_and_change_nothing).slow()];

/// The longest that a node may be in maintenance, and that a token may be good for.
const WEEK_MS: u64 = 7 * 86_400_000;
/// What came of an order that says to do what is done already.
const OBEYED: &str = "obeyed";
/// Calls to each node.
const CALLS: usize = 3_000;
/// Bytes of which a call is made.
const NOISE: usize = 400;
/// Calls between two looks at the cluster.
const BETWEEN: usize = 500;
/// Of a message; what is larger is not read.
const LARGEST: usize = types::MAX_CONFIGURATION_BYTES + 64 * 1024;
/// Of a refusal, which ends on a terminal or in a log.
const LONGEST_REFUSAL: usize = 5_000;

fn orders_that_make_no_sense_are_refused_and_change_nothing(sandbox: &Sandbox) -> Result<()> {
    let mut pair = Pair::founded(sandbox, TANDEM)?;
    pair.second_joins()?;
    let methods = methods()?;
    let (before, written) = (Seen::look(&pair)?, written(&pair)?);
    let mut obeyed = 0;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    for (seed, side) in [(1, Side::A), (2, Side::B)] {
        let noise = sockets::bytes(seed, CALLS * NOISE);
        let channel = runtime.block_on(raw::connect(&pair.socket(side)))?;
        let mut answers = BTreeMap::new();
        for (call, noise) in (1..).zip(noise.chunks(NOISE)) {
            let asked = ask(&channel, &methods, Input(noise));
            let answer = runtime.block_on(asked)?;
            *answers.entry(answer).or_insert(0) += 1;
            if call % BETWEEN == 0 {
                let after = Seen::look(&pair)?;
                ensure!(after == before, "{after:?} was {before:?}");
            }
        }
        eprintln!("node {}: {answers:?}", side.name());
        obeyed += answers.get(OBEYED).copied().unwrap_or(0);
    }
    // What is refused is not written down either.
    let written = self::written(&pair)? - written;
    ensure!(written <= obeyed, "{written} entries for {obeyed} orders");
    for side in Side::BOTH {
        let words = pair.last_words(Member::Node(side), usize::MAX);
        ensure!(!words.contains("panicked"), "{words}");
    }
    pair.ready()?;
    pair.check_running()
}

/// Both services, as the product's own schema has them: what comes to it is tried as well.
fn methods() -> Result<Vec<MethodDescriptor>> {
    let pool = DescriptorPool::decode(proto::DESCRIPTORS)?;
    let services = pool
        .services()
        .filter(|service| service.parent_file().package_name() == "tandem.ops");
    let methods: Vec<_> = services
        .flat_map(|service| service.methods().collect::<Vec<_>>())
        .collect();
    ensure!(methods.len() > 25, "{methods:?}");
    Ok(methods)
}

/// One call; the word for its answer.
async fn ask(
    channel: &Channel,
    methods: &[MethodDescriptor],
    mut input: Input<'_>,
) -> Result<String> {
    let which = usize::from(input.byte()) % methods.len();
    let method = methods.get(which).context("there are methods")?;
    let message = generate::message(&method.input(), &mut input)?;
    if is_to_be_obeyed(method.name(), &message) {
        return Ok("not sent".to_owned());
    }
    let path = format!("/{}/{}", method.parent_service().full_name(), method.name());
    let sent = || {
        let start = message.get(..500).unwrap_or(&message);
        format!("{path} {}", start.escape_ascii())
    };
    let answer = raw::call(channel, &path, Bytes::from(message.clone())).await;
    let Err(refusal) = answer.with_context(sent)? else {
        let is_question = method.name().starts_with("Show");
        return Ok(if is_question { "answered" } else { OBEYED }.to_owned());
    };
    let told = refusal.message();
    // What is no message at all is the library's to refuse.
    let is_message = method_reads(method, &message);
    let codes: &[Code] = if message.len() > LARGEST {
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
        (1..LONGEST_REFUSAL).contains(&told.len()),
        "{told:?}: {}",
        sent()
    );
    ensure!(
        !told.contains(|letter| letter != '\n' && ops::is_unseen(letter)),
        "{told:?}: {}",
        sent()
    );
    Ok(format!("{:?}", refusal.code()))
}

fn method_reads(method: &MethodDescriptor, message: &[u8]) -> bool {
    prost_reflect::DynamicMessage::decode(method.input(), message).is_ok()
}

/// Orders that make sense by chance, which a node would rightly follow.
fn is_to_be_obeyed(method: &str, message: &[u8]) -> bool {
    match method {
        "Rotate" | "FinalizeUpgrade" => <()>::decode(message).is_ok(),
        // Mutation can produce any address.
        "Ping" => {
            proto::ops::PingRequest::decode(message).is_ok_and(|it| is_address(&it.destination))
        }
        "ServicePing" => proto::ops::ServicePingRequest::decode(message)
            .is_ok_and(|it| is_address(&it.destination)),
        "Traceroute" => proto::ops::TracerouteRequest::decode(message)
            .is_ok_and(|it| is_address(&it.destination)),
        "Drill" => DrillRequest::decode(message).is_ok(),
        "Switchover" => SwitchoverRequest::decode(message).is_ok_and(|order| !order.dry_run),
        "Maintain" => MaintenanceRequest::decode(message)
            .is_ok_and(|order| !order.end && (1..=WEEK_MS).contains(&order.time_ms)),
        "Invite" => InviteRequest::decode(message).is_ok_and(|order| {
            ["node", "witness"].contains(&&*order.kind)
                && (1..=WEEK_MS / 1_000).contains(&order.life_s)
        }),
        "Remove" => RemoveRequest::decode(message).is_ok_and(|order| is_member(&order.name)),
        "Replace" => ReplaceRequest::decode(message).is_ok_and(|order| is_member(&order.name)),
        _ => false,
    }
}

fn is_address(text: &str) -> bool {
    text.parse::<std::net::IpAddr>().is_ok()
}

fn is_member(name: &str) -> bool {
    Side::BOTH.iter().any(|side| side.name() == name)
}

/// Index of the control group's last entry.
fn written(pair: &Pair) -> Result<u64> {
    let cluster = pair.show(Side::A, "cluster")?;
    let last = cluster.pointer("/groups/0/last_log_index");
    last.and_then(Value::as_u64).context("a log")
}

/// What orders could change.
#[derive(Debug, Eq, PartialEq)]
struct Seen {
    roles: [(String, String); 2],
    agreement: ClusterStatus,
    configuration: String,
    members: Vec<String>,
    tokens: Value,
}

impl Seen {
    fn look(pair: &Pair) -> Result<Self> {
        let [a, b] = Side::BOTH.map(|side| pair.ha(side).map(|seen| (seen.role, seen.epoch)));
        let status = pair.tell(Side::A, &["cluster", "status", "--json"])?;
        let status: Value = serde_json::from_str(&status.text)?;
        Ok(Self {
            roles: [a?, b?],
            agreement: pair.settled()?,
            configuration: pair.both_run_the_same()?,
            members: pair.members(Side::A)?,
            tokens: status.get("tokens").cloned().unwrap_or_default(),
        })
    }
}
