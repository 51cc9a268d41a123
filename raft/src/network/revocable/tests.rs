//! Replication over a transport that keeps its request streams after a call has ended, as hyper can.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{self, BoxFuture};
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;
use proto::raft::{HelloReply, HelloRequest, Reply, Request, SnapshotChunk};
use raft_state::Incarnation;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use types::NodeId;

use crate::group::{MemberId, MemoryGroup, Types, Vote};
use crate::network::{ClientFactory, Leadership, Network, WitnessOrder};
use crate::peers::local::tests::pair_with_witness;
use crate::protocol::transport::{Replies, RpcFailure, Streaming, TrafficClass, Transport};

const TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Opening {
    Fails,
    Hangs,
    Succeeds,
}

struct Retaining {
    opening: Opening,
    requests: Mutex<Option<BoxStream<'static, Request>>>,
}

impl std::fmt::Debug for Retaining {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Retaining({:?})", self.opening)
    }
}

impl Transport for Retaining {
    fn call(
        &self,
        _: NodeId,
        _: TrafficClass,
        _: Request,
        _: Duration,
    ) -> BoxFuture<'_, Result<Reply, RpcFailure>> {
        future::pending().boxed()
    }

    fn snapshot(
        &self,
        _: NodeId,
        _: BoxStream<'static, SnapshotChunk>,
        _: Duration,
    ) -> BoxFuture<'_, Result<Reply, RpcFailure>> {
        future::pending().boxed()
    }

    fn hello(
        &self,
        _: NodeId,
        _: HelloRequest,
        _: Duration,
    ) -> BoxFuture<'_, Result<HelloReply, RpcFailure>> {
        future::pending().boxed()
    }

    fn streaming(&self) -> Option<&dyn Streaming> {
        Some(self)
    }
}

impl Streaming for Retaining {
    fn append(
        &self,
        _: NodeId,
        _: TrafficClass,
        requests: BoxStream<'static, Request>,
        _: Duration,
    ) -> BoxFuture<'_, Result<Replies, RpcFailure>> {
        *self.requests.lock() = Some(requests);
        match self.opening {
            Opening::Fails => future::err(RpcFailure::TimedOut("no headers".to_owned())).boxed(),
            Opening::Hangs => future::pending().boxed(),
            Opening::Succeeds => future::ok(stream::pending().boxed()).boxed(),
        }
    }
}

const fn member(node: u8) -> MemberId {
    MemberId {
        node: NodeId(node),
        incarnation: Incarnation(1),
    }
}

fn request() -> AppendEntriesRequest<Types<MemoryGroup>> {
    AppendEntriesRequest {
        vote: Vote::<MemoryGroup>::new_committed(1, 1),
        prev_log_id: None,
        entries: Vec::new(),
        leader_commit: None,
    }
}

fn network(transport: Arc<Retaining>) -> Network<MemoryGroup> {
    let clients = ClientFactory {
        local: Arc::new(pair_with_witness(NodeId(1))),
        peers: transport,
        id: member(1),
        generation: 1,
        witness_order: WitnessOrder::new(None),
    };
    Network {
        clients,
        leadership: Leadership::default(),
    }
}

#[tokio::test(start_paused = true)]
async fn an_abandoned_stream_takes_no_more_entries() {
    for opening in [Opening::Fails, Opening::Hangs, Opening::Succeeds] {
        let transport = Arc::new(Retaining {
            opening,
            requests: Mutex::default(),
        });
        let mut client = network(Arc::clone(&transport))
            .new_client(member(2).to_u64(), &())
            .await;
        let (log, input) = mpsc::channel(2);
        for _ in 0..2 {
            log.try_send(request()).unwrap();
        }

        let call = client.stream_append(ReceiverStream::new(input), RPCOption::new(TIMEOUT));
        let replies = tokio::time::timeout(TIMEOUT, call).await;
        let mut retained = transport.requests.lock().take().unwrap();
        if opening == Opening::Succeeds {
            assert!(retained.next().await.is_some());
        }
        drop(replies);

        assert!(log.is_closed(), "{opening:?}: the input was not dropped");
        assert_eq!(retained.next().await, None, "{opening:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_unanswered_heartbeat_fails_at_its_deadline() {
    let transport = Arc::new(Retaining {
        opening: Opening::Succeeds,
        requests: Mutex::default(),
    });
    let mut client = network(transport)
        .new_heartbeat_client(member(2).to_u64(), &())
        .await;
    let call = client.stream_append(stream::iter([request()]), RPCOption::new(TIMEOUT));
    let result = tokio::time::timeout(TIMEOUT * 2, call).await.unwrap();
    assert!(result.is_err());
}
