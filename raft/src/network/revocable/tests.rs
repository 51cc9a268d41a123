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

use crate::group::{InMemoryStateGroup, MemberId, TypeConfig, Vote};
use crate::network::{ClientFactory, GroupNetworkFactory, LeadershipWatcher, WitnessSendGate};
use crate::peers::local::tests::pair_with_witness;
use crate::protocol::transport::{
    ReplyStream, RpcFailure, StreamingTransport, TrafficClass, Transport,
};

const RPC_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum StreamOpenBehavior {
    Fails,
    Hangs,
    Succeeds,
}

struct StreamRetainingTransport {
    opening: StreamOpenBehavior,
    requests: Mutex<Option<BoxStream<'static, Request>>>,
}

impl std::fmt::Debug for StreamRetainingTransport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Retaining({:?})", self.opening)
    }
}

impl Transport for StreamRetainingTransport {
    fn call(
        &self,
        _: NodeId,
        _: TrafficClass,
        _: Request,
        _: Duration,
    ) -> BoxFuture<'_, Result<Reply, RpcFailure>> {
        future::pending().boxed()
    }

    fn send_snapshot(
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

    fn as_streaming_transport(&self) -> Option<&dyn StreamingTransport> {
        Some(self)
    }
}

impl StreamingTransport for StreamRetainingTransport {
    fn open_append_stream(
        &self,
        _: NodeId,
        _: TrafficClass,
        requests: BoxStream<'static, Request>,
        _: Duration,
    ) -> BoxFuture<'_, Result<ReplyStream, RpcFailure>> {
        *self.requests.lock() = Some(requests);
        match self.opening {
            StreamOpenBehavior::Fails => {
                future::err(RpcFailure::TimedOut("no headers".to_owned())).boxed()
            }
            StreamOpenBehavior::Hangs => future::pending().boxed(),
            StreamOpenBehavior::Succeeds => future::ok(stream::pending().boxed()).boxed(),
        }
    }
}

const fn member_id(node: u8) -> MemberId {
    MemberId {
        node: NodeId(node),
        incarnation: Incarnation(1),
    }
}

fn empty_append_request() -> AppendEntriesRequest<TypeConfig<InMemoryStateGroup>> {
    AppendEntriesRequest {
        vote: Vote::<InMemoryStateGroup>::new_committed(1, 1),
        prev_log_id: None,
        entries: Vec::new(),
        leader_commit: None,
    }
}

fn network_with_transport(
    transport: Arc<StreamRetainingTransport>,
) -> GroupNetworkFactory<InMemoryStateGroup> {
    let client_factory = ClientFactory {
        local: Arc::new(pair_with_witness(NodeId(1))),
        transport,
        local_id: member_id(1),
        log_generation: 1,
        witness_send_gate: WitnessSendGate::new(None),
    };
    GroupNetworkFactory {
        client_factory,
        leadership: LeadershipWatcher::default(),
    }
}

#[tokio::test(start_paused = true)]
async fn abandoned_replication_stream_reads_no_more_log_entries() {
    for opening in [
        StreamOpenBehavior::Fails,
        StreamOpenBehavior::Hangs,
        StreamOpenBehavior::Succeeds,
    ] {
        let transport = Arc::new(StreamRetainingTransport {
            opening,
            requests: Mutex::default(),
        });
        let mut client = network_with_transport(Arc::clone(&transport))
            .new_client(member_id(2).to_u64(), &())
            .await;
        let (log, input) = mpsc::channel(2);
        for _ in 0..2 {
            log.try_send(empty_append_request()).unwrap();
        }

        let call = client.stream_append(ReceiverStream::new(input), RPCOption::new(RPC_TIMEOUT));
        let replies = tokio::time::timeout(RPC_TIMEOUT, call).await;
        let mut retained = transport.requests.lock().take().unwrap();
        if opening == StreamOpenBehavior::Succeeds {
            assert!(retained.next().await.is_some());
        }
        drop(replies);

        assert!(log.is_closed(), "{opening:?}: the input was not dropped");
        assert_eq!(retained.next().await, None, "{opening:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_unanswered_heartbeat_fails_at_its_deadline() {
    let transport = Arc::new(StreamRetainingTransport {
        opening: StreamOpenBehavior::Succeeds,
        requests: Mutex::default(),
    });
    let mut client = network_with_transport(transport)
        .new_heartbeat_client(member_id(2).to_u64(), &())
        .await;
    let call = client.stream_append(
        stream::iter([empty_append_request()]),
        RPCOption::new(RPC_TIMEOUT),
    );
    let result = tokio::time::timeout(RPC_TIMEOUT * 2, call).await.unwrap();
    assert!(result.is_err());
}
