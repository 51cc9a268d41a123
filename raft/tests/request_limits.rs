//! Requests that are unauthenticated, too large, too slow or too many are rejected before decoding.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use identity::{Secret, Token, join_client_config};
use proto::raft::admission_client::AdmissionClient;
use proto::raft::peering_client::PeeringClient;
use proto::raft::{JoinReply, JoinRequest, Request};
use raft::MemberKind;
use tonic::Code;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Channel;

use crate::machines::{Machine, init_cluster, join_new_machine};

/// The time limit for the server to refuse a request.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(10);

/// Starts a node, and returns it with a join token and a TLS connection without a client certificate.
async fn node_and_unauthenticated_client() -> (Machine, Token, Channel) {
    let mut node = init_cluster("west", "a");
    node.start().await;
    let token = Token::parse(&node.create_join_token(MemberKind::Node).await).unwrap();
    let channel = connect_unauthenticated(&node, &token).await;
    (node, token, channel)
}

async fn connect_unauthenticated(node: &Machine, token: &Token) -> Channel {
    let (config, name) = join_client_config(token).unwrap();
    let address = node.address;
    let connector = tower::service_fn(move |_uri| {
        let (config, name) = (Arc::clone(&config), name.clone());
        async move {
            let stream = tokio::net::TcpStream::connect(address).await?;
            let connector = tokio_rustls::TlsConnector::from(config);
            let stream = connector.connect(name, stream).await?;
            Ok::<_, std::io::Error>(hyper_util::rt::TokioIo::new(stream))
        }
    });
    tonic::transport::Endpoint::from_static("http://member")
        .connect_with_connector(connector)
        .await
        .unwrap()
}

fn join_request(token: &Token) -> JoinRequest {
    JoinRequest {
        cluster_id: token.cluster.to_string(),
        protocol: raft::test_support::PROTOCOL_VERSION,
        secret: token.secret.to_bytes().into(),
        name: "b".to_owned(),
        addresses: vec!["192.0.2.1:4000".to_owned()],
        ..JoinRequest::default()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unauthenticated_raft_streams_are_refused_before_their_first_message() {
    let (_node, _token, channel) = node_and_unauthenticated_client().await;
    let mut client = PeeringClient::new(channel);
    let snapshot = client.snapshot(futures::stream::pending());
    let refused = tokio::time::timeout(REFUSAL_TIMEOUT, snapshot).await;
    let refused = refused.unwrap().unwrap_err();
    assert_eq!(refused.code(), Code::Unauthenticated, "{refused}");
    let append = client.append(futures::stream::pending::<Request>());
    let refused = tokio::time::timeout(REFUSAL_TIMEOUT, append).await;
    let refused = refused.unwrap().unwrap_err();
    assert_eq!(refused.code(), Code::Unauthenticated, "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn oversized_or_stalled_join_request_is_refused() {
    let (node, token, channel) = node_and_unauthenticated_client().await;
    let before = node.membership().member_records();
    let mut client = AdmissionClient::new(channel.clone());
    let long = JoinRequest {
        software: "x".repeat(16 << 10),
        ..join_request(&token)
    };
    let refused = client.join(long).await.unwrap_err();
    assert_eq!(refused.code(), Code::OutOfRange, "{refused}");

    let mut raw = tonic::client::Grpc::new(channel);
    raw.ready().await.unwrap();
    let never = futures::stream::pending::<JoinRequest>();
    let silent = raw.client_streaming::<_, _, JoinReply, _>(
        tonic::Request::new(never),
        PathAndQuery::from_static("/tandem.raft.Admission/Join"),
        tonic_prost::ProstCodec::default(),
    );
    let refused = tokio::time::timeout(REFUSAL_TIMEOUT, silent).await;
    let refused = refused.unwrap().unwrap_err();
    assert_eq!(refused.code(), Code::DeadlineExceeded, "{refused}");

    assert_eq!(node.membership().member_records(), before);
    assert_eq!(node.membership().unused_tokens().len(), 1);
    join_new_machine(&token.to_text().unwrap(), "b")
        .await
        .unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn flood_of_join_requests_is_limited_and_a_valid_join_still_succeeds() {
    let (node, token, channel) = node_and_unauthenticated_client().await;
    let unknown = Token {
        secret: Secret::random().unwrap(),
        ..token.clone()
    };
    let requests = (0..100).map(|_| {
        let (mut client, request) = (
            AdmissionClient::new(channel.clone()),
            join_request(&unknown),
        );
        async move { client.join(request).await.unwrap_err().code() }
    });
    let codes: Vec<_> = futures::stream::iter(requests)
        .buffer_unordered(100)
        .collect()
        .await;
    let count = |code| codes.iter().filter(|codes| **codes == code).count();
    // Each admitted request is held for two seconds, in case its token has not been replicated yet.
    assert!(count(Code::ResourceExhausted) > 50, "{codes:?}");
    assert!(count(Code::FailedPrecondition) > 0, "{codes:?}");
    assert_eq!(
        count(Code::ResourceExhausted) + count(Code::FailedPrecondition),
        100
    );
    assert_eq!(node.membership().unused_tokens().len(), 1);
    join_new_machine(&token.to_text().unwrap(), "b")
        .await
        .unwrap();
}
