//! The connections to one member, with failover between its addresses.
//!
//! Each HA link has one address, and the last working one is tried first. A transport error closes the connection, and
//! the next request tries the other addresses. Votes and heartbeats have their own connection so that snapshots cannot
//! delay them. It starts on the second address, if any; other traffic starts on the first.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use proto::raft::peering_client::PeeringClient;
use tokio::sync::Mutex;
use tonic::Status;
use types::Instant;

use super::channel::{Channel, placeholder_origin_uri};
use super::dial::dial;
use super::tls::TlsContext;
use crate::group::MAX_MESSAGE_BYTES;
use crate::peers::local::LocalState;
use crate::plan::Member;
use crate::protocol::transport::TrafficClass;

pub(crate) const STREAM_WINDOW_BYTES: u32 = 4 << 20;
pub(crate) const CONNECTION_WINDOW_BYTES: u32 = 8 << 20;
/// The number of consecutive timeouts after which the next address is tried. A single timeout suggests a busy peer,
/// which a reconnect would load further.
const RPC_TIMEOUTS_BEFORE_RECONNECT: u32 = 4;

/// The gRPC connections to one other member, one per traffic class.
#[derive(Debug)]
pub(crate) struct MemberConnections {
    local: Arc<LocalState>,
    pub(super) member: Member,
    tls: Option<TlsContext>,
    // Locked while connecting, so that waiting callers share the resulting connection or error instead of each dialling
    // in turn.
    urgent: Mutex<Connection>,
    bulk: Mutex<Connection>,
}

#[derive(Debug, Default)]
struct Connection {
    channel: Option<Channel>,
    address_index: usize,
    /// The connection's serial number, incremented on each reconnect so that a late failure of an old connection does
    /// not close its successor.
    serial: u64,
    /// The renewal count of the TLS credentials with which the connection was opened.
    credentials_version: u64,
    consecutive_timeouts: Arc<AtomicU32>,
    /// The time at which all addresses last failed, and the last error.
    last_connect_failure: Option<(Instant, Status)>,
}

/// A handle to an established connection, for sending one request.
#[derive(Clone, Debug)]
pub(crate) struct ConnectionHandle {
    pub(super) client: PeeringClient<Channel>,
    pub(super) channel: Channel,
    serial: u64,
    consecutive_timeouts: Arc<AtomicU32>,
}

impl ConnectionHandle {
    /// Resets the count of consecutive timeouts after a reply.
    pub(super) fn record_success(&self) {
        self.consecutive_timeouts.store(0, Ordering::Relaxed);
    }
}

impl MemberConnections {
    pub(super) fn new(local: &Arc<LocalState>, member: Member, tls: Option<&TlsContext>) -> Self {
        Self {
            local: Arc::clone(local),
            member,
            tls: tls.cloned(),
            urgent: Mutex::new(Connection {
                address_index: 1,
                ..Connection::default()
            }),
            bulk: Mutex::default(),
        }
    }

    /// Returns the connection for the traffic class `class`, and connects if necessary.
    pub(crate) async fn get_or_connect(
        &self,
        class: TrafficClass,
    ) -> Result<ConnectionHandle, Status> {
        let requested_at = self.local.clock.now();
        let mut connection = self.connection(class).lock().await;
        connection.channel.take_if(|channel| channel.is_closed());
        let renewed = self
            .tls
            .as_ref()
            .map_or(0, TlsContext::certificate_renewal_count);
        let channel = match &connection.channel {
            Some(channel) if connection.credentials_version == renewed => channel.clone(),
            // The credentials were renewed since this connection was opened. Running requests stay on it. New requests
            // use a new connection, or the old one if connecting fails.
            Some(old) => {
                let old = old.clone();
                let new = self.connect(&mut connection, renewed, requested_at).await;
                new.unwrap_or(old)
            }
            None => self.connect(&mut connection, renewed, requested_at).await?,
        };
        let client = PeeringClient::with_origin(channel.clone(), placeholder_origin_uri())
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES);
        Ok(ConnectionHandle {
            client,
            channel,
            serial: connection.serial,
            consecutive_timeouts: Arc::clone(&connection.consecutive_timeouts),
        })
    }

    /// Records a failed request. Closes the connection, so that the next request uses the next address, unless the peer
    /// rejected the request or has timed out only a few times.
    pub(crate) async fn record_failure(
        &self,
        class: TrafficClass,
        connected: &ConnectionHandle,
        status: &Status,
    ) {
        let timeouts = &connected.consecutive_timeouts;
        let merely_slow = status.code() == tonic::Code::DeadlineExceeded
            && timeouts.fetch_add(1, Ordering::Relaxed) + 1 < RPC_TIMEOUTS_BEFORE_RECONNECT;
        if merely_slow || status.code() == tonic::Code::FailedPrecondition {
            return;
        }
        let mut connection = self.connection(class).lock().await;
        if connection.serial == connected.serial && connection.channel.take().is_some() {
            connection.address_index += 1;
        }
    }

    fn connection(&self, class: TrafficClass) -> &Mutex<Connection> {
        match class {
            TrafficClass::Urgent => &self.urgent,
            TrafficClass::Bulk => &self.bulk,
        }
    }

    async fn connect(
        &self,
        connection: &mut Connection,
        credentials_version: u64,
        requested_at: Instant,
    ) -> Result<Channel, Status> {
        if let Some((at, why)) = &connection.last_connect_failure
            && *at > requested_at
        {
            return Err(why.clone());
        }
        let addresses = &self.member.addresses;
        let mut last = Status::unavailable(format!("{} has no address", self.member.name));
        let dead = self.local.unreachable_addresses.cloned();
        let any_reachable = addresses.iter().any(|it| !dead.contains(&it.ip()));
        for _ in 0..addresses.len() {
            let address_index = connection.address_index % addresses.len();
            let Some(address) = addresses.get(address_index) else {
                break;
            };
            if any_reachable && dead.contains(&address.ip()) {
                connection.address_index = address_index + 1;
                continue;
            }
            match dial(&self.local, &self.member, *address, self.tls.as_ref()).await {
                Ok(channel) => {
                    connection.channel = Some(channel.clone());
                    connection.credentials_version = credentials_version;
                    connection.serial += 1;
                    connection.consecutive_timeouts = Arc::default();
                    return Ok(channel);
                }
                Err(status) => last = status,
            }
            connection.address_index = address_index + 1;
        }
        connection.last_connect_failure = Some((self.local.clock.now(), last.clone()));
        Err(last)
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;
    use tokio::net::TcpSocket;
    use types::{Name, NodeId};

    use super::*;
    use crate::peers::local::tests::pair_with_witness;
    use crate::plan::MemberKind;

    #[tokio::test]
    async fn concurrent_callers_share_one_failed_connection_attempt() {
        let closed = TcpSocket::new_v4().unwrap();
        closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let member = Member {
            id: NodeId(2),
            name: Name::from("b".to_owned()),
            kind: MemberKind::Node,
            addresses: vec![closed.local_addr().unwrap()],
        };
        let peer = MemberConnections::new(&Arc::new(pair_with_witness(NodeId(1))), member, None);
        let listen_after_one_attempt = async {
            let _guard = peer.bulk.lock().await;
            closed.listen(1).unwrap()
        };
        let waiting = join_all((0..20).map(|_| peer.get_or_connect(TrafficClass::Bulk)));
        let (first, _listener, others) = tokio::join!(biased; peer.get_or_connect(TrafficClass::Bulk), listen_after_one_attempt, waiting);
        assert!(first.is_err() && others.iter().all(Result::is_err));
        assert!(
            peer.get_or_connect(TrafficClass::Bulk).await.is_ok(),
            "a later caller connects again"
        );
    }
}
