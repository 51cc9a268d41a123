//! Tests gRPC calls over a real Unix socket.

#![expect(clippy::unwrap_used, reason = "a failed setup should fail the test")]

mod sample;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use ops::{ApiError, BackendSlot, ServeError};
use proto::ops::operator_client::OperatorClient;
use proto::ops::{CommitConfigRequest, ShowClusterRequest, ShowHaRequest, ShowSessionsRequest};
use runtime::Subsystem;
use sample::{NOW_MS, SampleNode};
use tokio::net::UnixStream;
use tonic::Code;
use tonic::transport::{Channel, Endpoint};

const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

#[tokio::test]
async fn reply_has_node_name_router_name_and_time() {
    let site = TestNode::start(SampleNode::default()).await;

    let reply = site
        .client()
        .await
        .show_ha(ShowHaRequest {})
        .await
        .unwrap()
        .into_inner();

    assert_eq!(
        (reply.node.as_str(), reply.router.as_str()),
        ("b", "branch")
    );
    assert_eq!((reply.unix_ms, reply.sessions), (NOW_MS, 200));
    site.stop().await;
}

#[tokio::test]
async fn session_filter_is_applied_and_an_invalid_one_rejected() {
    let site = TestNode::start(SampleNode::default()).await;
    let mut client = site.client().await;

    let asked = ShowSessionsRequest {
        port: Some(40_002),
        ..ShowSessionsRequest::default()
    };
    let reply = client.show_sessions(asked).await.unwrap().into_inner();
    assert_eq!(
        (reply.total, reply.matched, reply.sessions.len()),
        (2, 1, 1)
    );

    let nonsense = ShowSessionsRequest {
        address: Some("x".to_owned()),
        ..ShowSessionsRequest::default()
    };
    let refused = client.show_sessions(nonsense).await.unwrap_err();
    assert_eq!(refused.code(), Code::InvalidArgument);
    site.stop().await;
}

#[tokio::test]
async fn stopped_subsystem_is_named_in_an_unavailable_status() {
    let broken = ApiError::NotRunning {
        subsystem: "control group",
    };
    let site = TestNode::start(SampleNode {
        cluster_query_error: Some(broken),
        ..SampleNode::default()
    })
    .await;

    let refused = site
        .client()
        .await
        .show_cluster(ShowClusterRequest {})
        .await
        .unwrap_err();

    assert_eq!(refused.code(), Code::Unavailable);
    assert_eq!(refused.message(), "the control group is not running");
    site.stop().await;
}

#[tokio::test]
async fn commit_passes_its_base_revision_and_returns_the_outcome() {
    let site = TestNode::start(SampleNode::default()).await;
    let mut client = site.client().await;
    let commit = |base| CommitConfigRequest {
        text: "config\nexit\n".to_owned(),
        base,
        ..CommitConfigRequest::default()
    };
    let reply = client.commit_config(commit(None)).await.unwrap();
    let reply = reply.into_inner();
    assert_eq!(
        (&*reply.outcome, reply.base, reply.revision),
        ("committed", 3, 4)
    );
    assert_eq!((&*reply.node, reply.unix_ms), ("b", NOW_MS));
    let reply = client.commit_config(commit(Some(1))).await.unwrap();
    let reply = reply.into_inner();
    assert_eq!((&*reply.outcome, reply.since.len()), ("stale", 2));
    // An unknown outcome has a different status code from a rejection.
    for (base, code) in [(99, Code::Unknown), (98, Code::FailedPrecondition)] {
        let refused = client.commit_config(commit(Some(base))).await;
        assert_eq!(refused.unwrap_err().code(), code);
    }
    site.stop().await;
}

#[tokio::test]
async fn oversized_configuration_is_rejected_by_the_server() {
    let site = TestNode::start(SampleNode::default()).await;
    let mut client = site.client().await;
    let commit = |bytes| CommitConfigRequest {
        text: "#".repeat(bytes),
        base: Some(3),
        ..CommitConfigRequest::default()
    };
    let largest = types::MAX_CONFIGURATION_BYTES;
    client.commit_config(commit(largest)).await.unwrap();
    let refused = client.commit_config(commit(2 * largest)).await;
    assert_eq!(refused.unwrap_err().code(), Code::OutOfRange);
    site.stop().await;
}

#[tokio::test]
async fn second_server_on_a_socket_is_rejected_and_shutdown_removes_the_socket() {
    let site = TestNode::start(SampleNode::default()).await;
    let mut second = Subsystem::default();

    let refused = ops::serve(&site.socket_path(), SampleNode::default(), &mut second)
        .await
        .unwrap_err();
    assert!(matches!(refused, ServeError::InUse { .. }), "{refused:?}");

    let path = site.socket_path();
    site.client().await.show_ha(ShowHaRequest {}).await.unwrap();
    let TestNode {
        subsystem,
        directory,
    } = site;
    subsystem.stop(SHUTDOWN_TIMEOUT).await;
    assert!(
        !path.exists(),
        "the socket stays behind after an orderly stop"
    );
    drop(directory);
}

#[tokio::test]
async fn call_during_startup_fails_with_the_reason_for_the_wait() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("tandem.sock");
    let mut subsystem = Subsystem::default();
    let slot = BackendSlot::empty(|| "it waits for b".to_owned());
    ops::serve(&path, slot.clone(), &mut subsystem)
        .await
        .unwrap();
    let site = TestNode {
        subsystem,
        directory,
    };
    let mut client = site.client().await;
    let early = client.show_ha(ShowHaRequest {}).await.unwrap_err();
    assert_eq!(
        (early.code(), early.message()),
        (Code::Unavailable, "it waits for b")
    );

    slot.install(SampleNode::default());

    client.show_ha(ShowHaRequest {}).await.unwrap();
    site.stop().await;
}

#[tokio::test]
async fn idle_connection_does_not_delay_shutdown() {
    let site = TestNode::start(SampleNode::default()).await;
    let path = site.socket_path();
    let _silent = UnixStream::connect(&path).await.unwrap();
    site.client().await.show_ha(ShowHaRequest {}).await.unwrap();
    let TestNode {
        subsystem,
        directory,
    } = site;
    let stopped =
        tokio::time::timeout(SHUTDOWN_TIMEOUT / 2, subsystem.stop(SHUTDOWN_TIMEOUT)).await;
    assert!(stopped.is_ok(), "shutdown waits for an idle connection");
    assert!(!path.exists(), "the socket stays behind");
    drop(directory);
}

struct TestNode {
    subsystem: Subsystem,
    directory: tempfile::TempDir,
}

impl TestNode {
    async fn start(node: SampleNode) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let mut subsystem = Subsystem::default();
        let path = directory.path().join("tandem.sock");
        ops::serve(&path, node, &mut subsystem).await.unwrap();
        Self {
            subsystem,
            directory,
        }
    }

    fn socket_path(&self) -> std::path::PathBuf {
        self.directory.path().join("tandem.sock")
    }

    async fn client(&self) -> OperatorClient<Channel> {
        let path = Arc::<Path>::from(self.socket_path());
        let connect = tower::service_fn(move |_| {
            let path = Arc::clone(&path);
            async move { UnixStream::connect(path).await.map(TokioIo::new) }
        });
        let channel = Endpoint::from_static("http://tandem")
            .connect_with_connector(connect)
            .await
            .unwrap();
        OperatorClient::new(channel)
    }

    async fn stop(self) {
        self.subsystem.stop(SHUTDOWN_TIMEOUT).await;
    }
}
