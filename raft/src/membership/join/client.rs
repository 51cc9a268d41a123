//! The joining machine's side: exchanges a token for a certificate and the member list.

use std::net::SocketAddr;
use std::time::Duration;

use identity::{
    Certificate, Credentials, DnsLabel, MemberKey, Subject, Token, fingerprint, join_client_config,
};
use proto::raft::{JoinReply, JoinRequest, JoinedMember};
use types::{MemberKind, MembershipVersion, Name, NodeId};

use crate::network::grpc::send_join_request;
use crate::plan::{Member, TimerSettings};
use crate::protocol::transport::RpcFailure;
use crate::protocol::version;

/// The timeout of one join request, for which the receiving node commits two entries.
const JOIN_TIMEOUT: Duration = Duration::from_secs(10);
/// The number of passes over the token's addresses while no node is reachable or has a quorum.
const MAX_JOIN_TRIES_PER_ADDRESS: u32 = 3;

/// The identity, credentials and cluster settings that a machine receives when it joins.
#[derive(Debug)]
pub struct JoinResult {
    /// The cluster ID.
    pub cluster_id: String,
    /// The node ID assigned to the new member.
    pub id: NodeId,
    /// Whether the new member is a node or a witness.
    pub kind: MemberKind,
    /// The name of the router that the cluster implements.
    pub router: Name,
    /// All members, including the new one.
    pub members: Vec<Member>,
    /// The membership version of `members`.
    pub membership_version: MembershipVersion,
    /// The timer settings to write to the new member's `node.toml`.
    pub timers: TimerSettings,
    /// The new member's certificate and private key, in PEM.
    pub certificate_and_key_pem: String,
    /// The CA certificate, in PEM.
    pub ca_certificate_pem: String,
    /// The CA's private key, in PEM; `None` for a witness.
    pub ca_key_pem: Option<String>,
    /// The content of the HA heartbeat key file; `None` for a witness.
    pub heartbeat_key: Option<String>,
    /// The text of the committed configuration; `None` for a witness.
    pub configuration: Option<String>,
}

/// The reason why a machine failed to join the cluster.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// The token is bound to a different member name.
    #[error("the token is for the member {wanted}: join as {wanted}")]
    NameMismatch {
        /// The name in the token.
        wanted: DnsLabel,
    },
    /// The key or the certificate request could not be generated.
    #[error("cannot generate a key")]
    KeyGeneration(#[from] identity::KeyError),
    /// The TLS client configuration for the join request cannot be built.
    #[error("TLS cannot be set up")]
    Tls(#[source] rustls::Error),
    /// A node rejected the join request, for the given reason.
    #[error("the cluster refused: {0}")]
    Refused(String),
    /// No address in the token gave a usable reply.
    #[error(
        "no member of the cluster answered:\n{}{}",
        format_attempts(tried),
        loopback_advice(tried)
    )]
    Unreachable {
        /// Each address that was tried, with its error.
        tried: Vec<(SocketAddr, String)>,
    },
    /// The join reply is malformed, or does not match the token or the request.
    #[error("the answer cannot be used: {0}")]
    InvalidReply(String),
}

fn loopback_advice(tried: &[(SocketAddr, String)]) -> &'static str {
    if tried.iter().all(|it| it.0.ip().is_loopback()) {
        "\nThe token has only a loopback address. Move that node with 'tandem cluster set-address', and create a new token"
    } else {
        ""
    }
}

fn format_attempts(tried: &[(SocketAddr, String)]) -> String {
    let line = |(address, reason): &(SocketAddr, String)| format!("  {address}: {reason}");
    tried.iter().map(line).collect::<Vec<_>>().join("\n")
}

/// Joins the cluster with `token`, as the member `name` at `addresses`. A retry must use the same `key`, which proves
/// that the same machine is reusing the token.
pub async fn join(
    token: &Token,
    name: &DnsLabel,
    addresses: &[SocketAddr],
    key: &MemberKey,
) -> Result<JoinResult, JoinError> {
    if let Some(wanted) = token.name.clone().filter(|wanted| wanted != name) {
        return Err(JoinError::NameMismatch { wanted });
    }
    let subject = Subject {
        cluster: token.cluster.clone(),
        member: name.clone(),
    };
    let request = key.certificate_request(&subject)?;
    let join_request = JoinRequest {
        cluster_id: token.cluster.to_string(),
        protocol: version::PROTOCOL_VERSION,
        software: version::SOFTWARE_VERSION.to_owned(),
        secret: token.secret.to_bytes().into(),
        name: name.to_string(),
        addresses: addresses.iter().map(ToString::to_string).collect(),
        public_key: request.public_key.into(),
        signature: request.signature.into(),
    };
    let reply = try_all_addresses(token, &join_request).await?;
    validate_reply(token, &subject, key, reply).map_err(JoinError::InvalidReply)
}

async fn try_all_addresses(
    token: &Token,
    join_request: &JoinRequest,
) -> Result<JoinReply, JoinError> {
    let mut tried = Vec::new();
    for _ in 0..MAX_JOIN_TRIES_PER_ADDRESS {
        tried.clear();
        for address in &token.addresses {
            let client = join_client_config(token).map_err(JoinError::Tls)?;
            match send_join_request(*address, client, join_request.clone(), JOIN_TIMEOUT).await {
                Ok(reply) => return Ok(reply),
                Err(RpcFailure::Refused(reason) | RpcFailure::Invalid(reason)) => {
                    return Err(JoinError::Refused(reason));
                }
                Err(
                    RpcFailure::NotSent(reason)
                    | RpcFailure::Unauthenticated(reason)
                    | RpcFailure::TimedOut(reason)
                    | RpcFailure::Broken(reason),
                ) => tried.push((*address, reason)),
            }
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    Err(JoinError::Unreachable { tried })
}

/// Validates a join reply against the token and the key, without relying on the TLS checks of the connection.
fn validate_reply(
    token: &Token,
    subject: &Subject,
    key: &MemberKey,
    reply: JoinReply,
) -> Result<JoinResult, String> {
    if fingerprint(&reply.authority) != token.authority {
        return Err("its CA does not match the token".to_owned());
    }
    let certificate =
        |der: &[u8]| Certificate::from_der(der.to_vec()).map_err(|error| error.to_string());
    let own = certificate(&reply.certificate)?;
    if !own.is_issued_to(subject) {
        return Err("the certificate is for another name".to_owned());
    }
    let ca_certificate_pem = certificate(&reply.authority)?.to_pem();
    let certificate_and_key_pem = own.to_pem() + &key.to_pem();
    let pem = certificate_and_key_pem.as_bytes();
    Credentials::from_pem(ca_certificate_pem.as_bytes(), pem, pem)
        .map_err(|error| error.to_string())?;
    let given = |text: String| (!text.is_empty()).then_some(text);
    let version = reply.edition.parse::<MembershipVersion>();
    let members = reply.members.into_iter().map(parse_member);
    Ok(JoinResult {
        cluster_id: token.cluster.to_string(),
        id: parse_node_id(reply.id)?,
        kind: parse_member_kind(&reply.kind)?,
        router: Name::from(reply.router),
        members: members.collect::<Result<_, _>>()?,
        membership_version: version.map_err(|_| "it has no membership version")?,
        timers: TimerSettings {
            max_member_rtt_ms: reply.rtt_ms,
            election_timeout_ms: reply.election_timeout_ms,
        },
        certificate_and_key_pem,
        ca_certificate_pem,
        ca_key_pem: given(reply.authority_key),
        heartbeat_key: given(reply.heartbeat_key),
        configuration: given(reply.configuration),
    })
}

fn parse_member(from: JoinedMember) -> Result<Member, String> {
    let addresses: Result<Vec<SocketAddr>, _> =
        from.addresses.iter().map(|text| text.parse()).collect();
    Ok(Member {
        id: parse_node_id(from.id)?,
        name: Name::from(from.name),
        kind: parse_member_kind(&from.kind)?,
        addresses: addresses.map_err(|_| "an address cannot be read".to_owned())?,
    })
}

fn parse_node_id(id: u32) -> Result<NodeId, String> {
    match u8::try_from(id) {
        Ok(id) if id != 0 => Ok(NodeId(id)),
        Ok(_) | Err(_) => Err(format!("{id} is not a valid member ID")),
    }
}

fn parse_member_kind(label: &str) -> Result<MemberKind, String> {
    [MemberKind::Node, MemberKind::Witness]
        .into_iter()
        .find(|kind| kind.as_str() == label)
        .ok_or_else(|| format!("{label:?} is not a valid member kind"))
}
