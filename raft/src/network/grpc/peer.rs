//! The connections to one member, with failover between its addresses.
//!
//! Each HA link has one address, and the last working one is tried first. A transport error closes
//! the connection, and the next request tries the other addresses. Votes and heartbeats have their
//! own connection so that snapshots cannot delay them. It starts on the second address, if any;
//! other traffic starts on the first.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use proto::raft::peering_client::PeeringClient;
use tokio::sync::Mutex;
use tonic::Status;
use tonic::transport::Channel;
use types::Instant;

use super::dial::dial;
use super::tls::Tls;
use crate::group::MAX_MESSAGE;
use crate::peers::local::Local;
use crate::plan::Member;
use crate::protocol::transport::Lane;

pub(crate) const STREAM_WINDOW: u32 = 4 << 20;
pub(crate) const CONNECTION_WINDOW: u32 = 8 << 20;
/// Requests in a row that may go unanswered before the next address is tried. One alone says that the
/// peer is busy, and a new connection would make it busier.
const MISSES: u32 = 4;

/// One other member.
#[derive(Debug)]
pub(crate) struct Peer {
    local: Arc<Local>,
    pub(super) member: Member,
    tls: Option<Tls>,
    // Held while connecting, so that those who wait share the connection, or the failure, instead of trying one after the other.
    urgent: Mutex<Connection>,
    bulk: Mutex<Connection>,
}

#[derive(Debug, Default)]
struct Connection {
    channel: Option<Channel>,
    /// Place of the address in use among the peer's.
    place: usize,
    /// Counts the connections, so that a late complaint about an old one does not end the new one.
    number: u64,
    /// With which credentials it was made.
    credentials: u64,
    /// Requests in a row that this connection has left unanswered.
    misses: Arc<AtomicU32>,
    /// When all addresses had last been tried in vain, and what the last one said.
    failure: Option<(Instant, Status)>,
}

/// A connection to send one request on.
#[derive(Clone, Debug)]
pub(crate) struct Connected {
    pub(super) client: PeeringClient<Channel>,
    pub(super) channel: Channel,
    number: u64,
    misses: Arc<AtomicU32>,
}

impl Connected {
    /// A request was answered.
    pub(super) fn praise(&self) {
        self.misses.store(0, Ordering::Relaxed);
    }
}

impl Peer {
    pub(super) fn new(local: &Arc<Local>, member: Member, tls: Option<&Tls>) -> Self {
        Self {
            local: Arc::clone(local),
            member,
            tls: tls.cloned(),
            urgent: Mutex::new(Connection {
                place: 1,
                ..Connection::default()
            }),
            bulk: Mutex::default(),
        }
    }

    /// The lane's connection, made if there is none.
    pub(crate) async fn connected(&self, lane: Lane) -> Result<Connected, Status> {
        let asked = self.local.clock.now();
        let mut connection = self.lane(lane).lock().await;
        let renewed = self.tls.as_ref().map_or(0, Tls::number);
        let channel = match &connection.channel {
            Some(channel) if connection.credentials == renewed => channel.clone(),
            // Made with credentials that have been renewed. What runs on it goes on; what begins now
            // begins on a new connection, or on the old one if there is no other.
            Some(old) => {
                let old = old.clone();
                let new = self.connect(&mut connection, renewed, asked).await;
                new.unwrap_or(old)
            }
            None => self.connect(&mut connection, renewed, asked).await?,
        };
        let client = PeeringClient::new(channel.clone())
            .max_decoding_message_size(MAX_MESSAGE)
            .max_encoding_message_size(MAX_MESSAGE);
        Ok(Connected {
            client,
            channel,
            number: connection.number,
            misses: Arc::clone(&connection.misses),
        })
    }

    /// A request on `connected` failed: the next one begins with another address, unless the peer
    /// itself has refused it or is merely slow.
    pub(crate) async fn complain(&self, lane: Lane, connected: &Connected, status: &Status) {
        let merely_slow = status.code() == tonic::Code::DeadlineExceeded
            && connected.misses.fetch_add(1, Ordering::Relaxed) + 1 < MISSES;
        if merely_slow || status.code() == tonic::Code::FailedPrecondition {
            return;
        }
        let mut connection = self.lane(lane).lock().await;
        if connection.number == connected.number && connection.channel.take().is_some() {
            connection.place += 1;
        }
    }

    fn lane(&self, lane: Lane) -> &Mutex<Connection> {
        match lane {
            Lane::Urgent => &self.urgent,
            Lane::Bulk => &self.bulk,
        }
    }

    async fn connect(
        &self,
        connection: &mut Connection,
        credentials: u64,
        asked: Instant,
    ) -> Result<Channel, Status> {
        if let Some((_, why)) = connection.failure.as_ref().filter(|(at, _)| *at > asked) {
            return Err(why.clone());
        }
        let addresses = &self.member.addresses;
        let mut last = Status::unavailable(format!("{} has no address", self.member.name));
        let dead = self.local.dead_ways.borrow().clone();
        let any_lives = addresses.iter().any(|way| !dead.contains(&way.ip()));
        for _ in 0..addresses.len() {
            let place = connection.place % addresses.len();
            let Some(address) = addresses.get(place) else {
                break;
            };
            if any_lives && dead.contains(&address.ip()) {
                connection.place = place + 1;
                continue;
            }
            match dial(&self.local, &self.member, *address, self.tls.as_ref()).await {
                Ok(channel) => {
                    connection.channel = Some(channel.clone());
                    connection.credentials = credentials;
                    connection.number += 1;
                    connection.misses = Arc::default();
                    return Ok(channel);
                }
                Err(status) => last = status,
            }
            connection.place = place + 1;
        }
        connection.failure = Some((self.local.clock.now(), last.clone()));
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
    async fn those_who_wait_for_a_connection_share_its_failure() {
        let closed = TcpSocket::new_v4().unwrap();
        closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let member = Member {
            id: NodeId(2),
            name: Name::from("b".to_owned()),
            kind: MemberKind::Node,
            addresses: vec![closed.local_addr().unwrap()],
        };
        let peer = Peer::new(&Arc::new(pair_with_witness(NodeId(1))), member, None);
        let listen_after_one_attempt = async {
            let _turn = peer.bulk.lock().await;
            closed.listen(1).unwrap()
        };
        let waiting = join_all((0..20).map(|_| peer.connected(Lane::Bulk)));
        let (first, _listener, others) =
            tokio::join!(biased; peer.connected(Lane::Bulk), listen_after_one_attempt, waiting);
        assert!(first.is_err() && others.iter().all(Result::is_err));
        assert!(
            peer.connected(Lane::Bulk).await.is_ok(),
            "who comes later tries again"
        );
    }
}
