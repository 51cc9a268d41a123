//! A member's memory stays bounded under 10,000 hostile messages: its baseline plus a few messages in progress.
//!
//! Most messages announce the maximum length and send nothing more; some have that length. A node
//! and a witness are each tested in a separate process.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test may fail where it stands"
)]

mod child;
#[path = "memory/mirror.rs"]
#[expect(dead_code, reason = "this test only builds requests")]
mod mirror;
mod support;

use std::net::{SocketAddr, TcpListener};
use std::time::Duration;

use child::{MemberProcess, is_healthy_with_all_voters, three_member_startup_config};
use proto::raft::peering_client::PeeringClient;
use proto::raft::{Header, Kind, SnapshotChunk};
use raft::Cluster;
use runtime::{Clock, Subsystem};
use support::{eventually, put_session};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use types::NodeId;

/// The number of concurrent connections to the tested member, which is below its limit per source address.
const CONCURRENT_CONNECTIONS: usize = 8;
/// Minimum number of hostile messages to send, of all kinds together.
const MIN_HOSTILE_MESSAGES_TO_SEND: usize = 10_000;
/// The time limit for one connection attempt, during which the server must free the slots of closed connections.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);
/// Allowed growth of virtual memory, in MiB, for thread heaps and a stack. Allocating the announced message lengths
/// would exceed it.
const MAX_VIRTUAL_MEMORY_GROWTH_MIB: u64 = 512;

/// The hostile traffic to send to a node or witness, and the memory growth allowed for it.
struct MemoryTestCase {
    member_id: NodeId,
    /// The largest message that the member accepts, in bytes.
    max_message_bytes: usize,
    /// The number of full-size messages to send, one after another.
    full_size_messages: usize,
    /// The number of concurrent streams that the member accepts per connection.
    streams_per_connection: u32,
    /// Allowed growth of resident memory, in MiB.
    max_growth_mib: u64,
}

fn main() {
    child::test_main("hostile_messages_leave_the_memory_as_it_was", || async {
        for case in [
            MemoryTestCase {
                member_id: NodeId(3),
                max_message_bytes: 512 << 10,
                full_size_messages: 200,
                streams_per_connection: 32,
                max_growth_mib: 16,
            },
            MemoryTestCase {
                member_id: NodeId(2),
                max_message_bytes: 64 << 20,
                full_size_messages: 4,
                streams_per_connection: 200,
                max_growth_mib: 384,
            },
        ] {
            assert_memory_stays_bounded(&case).await;
        }
    });
}

async fn assert_memory_stays_bounded(case: &MemoryTestCase) {
    let directory = tempfile::tempdir().unwrap();
    let listeners = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let addresses = [0, 1, 2].map(|place| listeners[place].local_addr().unwrap());
    let mut running = Vec::new();
    let mut process = None;
    for (id, listener) in (1..).map(NodeId).zip(listeners) {
        if id == case.member_id {
            drop(listener);
            process = Some(MemberProcess::start(id, addresses, directory.path()));
            continue;
        }
        let plan = three_member_startup_config(id, addresses, listener, directory.path());
        let mut subsystem = Subsystem::default();
        let cluster = raft::start_raft_groups(plan, Clock::start(), &mut subsystem)
            .await
            .unwrap();
        running.push((subsystem, cluster));
    }
    let process = process.unwrap();
    let cluster = &running[0].1;
    eventually("everybody votes", || is_healthy_with_all_voters(cluster)).await;
    let target = addresses[usize::from(case.member_id.0) - 1];
    let mib = |key| process.proc_status_kib(key) / 1_024;
    let (rss, size) = (mib("VmRSS:"), mib("VmSize:"));
    let announced = send_grpc_lengths_without_bodies(target, case).await;
    let sent =
        send_max_size_messages(target, case, &state_group_header(cluster, case.member_id)).await;
    let (peak, largest) = (mib("VmHWM:"), mib("VmPeak:"));
    println!(
        "member {}: {announced} lengths of {} KiB told, {sent} messages of that size; {rss} MiB before, {peak} at \
         most; addresses {size} MiB before, {largest} at most",
        case.member_id,
        case.max_message_bytes >> 10
    );
    assert!(announced + sent >= MIN_HOSTILE_MESSAGES_TO_SEND);
    assert!(peak < rss + case.max_growth_mib, "{peak} MiB");
    assert!(
        largest < size + MAX_VIRTUAL_MEMORY_GROWTH_MIB + case.max_growth_mib,
        "{largest} MiB"
    );
    // The member still votes and accepts valid requests.
    cluster
        .state
        .queue_for_replication(vec![put_session(1, 1)], vec![])
        .unwrap();
    eventually("the cluster still commits", || {
        cluster.state.queued_change_count() == 0 && is_healthy_with_all_voters(cluster)
    })
    .await;
}

/// Builds a valid RPC header for the state group, from node 1 to `to`.
fn state_group_header(cluster: &Cluster, to: NodeId) -> Header {
    let status = cluster.state.status();
    let raft_member_id = |id| {
        let incarnation = status.member(id).unwrap().incarnation.unwrap();
        u64::from(id.0) << 32 | u64::from(incarnation.0)
    };
    Header {
        cluster_id: "three".to_owned(),
        group: 2,
        target: raft_member_id(to),
        source: raft_member_id(NodeId(1)),
        generation: cluster
            .control
            .state()
            .state_generation()
            .unwrap()
            .to_wire(),
        protocol: raft::test_support::PROTOCOL_VERSION,
    }
}

/// Sends gRPC length prefixes without message bodies, on as many concurrent streams as allowed. Returns how many it
/// sent.
async fn send_grpc_lengths_without_bodies(target: SocketAddr, case: &MemoryTestCase) -> usize {
    let mut announced = 0;
    while announced < MIN_HOSTILE_MESSAGES_TO_SEND {
        let mut connections = Vec::new();
        for _ in 0..CONCURRENT_CONNECTIONS {
            let connected =
                tokio::time::timeout(CONNECT_TIMEOUT, connect_and_send_prefixes(target, case));
            connections.push(connected.await.unwrap());
            announced += usize::try_from(case.streams_per_connection).unwrap();
        }
    }
    announced
}

/// Opens a connection, sends the length prefix of a maximum-size message on every stream, and waits until the server
/// has read them.
async fn connect_and_send_prefixes(target: SocketAddr, case: &MemoryTestCase) -> TcpStream {
    let mut bytes = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
    bytes.extend(http2_frame(4, 0, 0, &[]));
    for stream in 0..case.streams_per_connection {
        let path = match stream % 3 {
            0 => "Call",
            1 => "Append",
            _ => "Snapshot",
        };
        bytes.extend(http2_frame(1, 4, 2 * stream + 1, &grpc_header_block(path)));
        let length = u32::try_from(case.max_message_bytes).unwrap().to_be_bytes();
        // Send one byte of the body, for which the server should allocate only one byte.
        let data = [&[0], &length[..], &[8]].concat();
        bytes.extend(http2_frame(0, 0, 2 * stream + 1, &data));
    }
    // A ping is answered when everything before it has been read.
    bytes.extend(http2_frame(6, 0, 0, &[7; 8]));
    let pong = http2_frame(6, 1, 0, &[7; 8]);
    // The server may refuse this connection until earlier ones are closed.
    loop {
        let mut connection = TcpStream::connect(target).await.unwrap();
        let mut read = Vec::new();
        if connection.write_all(&bytes).await.is_err() {
            continue;
        }
        while let Ok(1..) = connection.read_buf(&mut read).await {
            if read.windows(pong.len()).any(|bytes| bytes == pong) {
                return connection;
            }
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Encodes an HTTP/2 frame.
fn http2_frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
    let head = [&length[1..], &[kind, flags], &stream.to_be_bytes()[..]].concat();
    [&head, payload].concat()
}

/// The HPACK header block of a gRPC call, with literal values that are not indexed (RFC 7541 §6.2.2).
fn grpc_header_block(method: &str) -> Vec<u8> {
    let text = |text: &str| [&[u8::try_from(text.len()).unwrap()], text.as_bytes()].concat();
    let path = format!("/tandem.raft.Peering/{method}");
    [
        // POST, http, then :path, :authority, content-type and te.
        vec![0x83, 0x86, 0x04],
        text(&path),
        vec![0x01],
        text("member"),
        vec![0x0f, 0x10],
        text("application/grpc"),
        vec![0x00],
        text("te"),
        text("trailers"),
    ]
    .concat()
}

/// Sends invalid messages of nearly the maximum size, and asserts that each is refused. Returns how many it sent.
async fn send_max_size_messages(
    target: SocketAddr,
    case: &MemoryTestCase,
    header: &Header,
) -> usize {
    let channel = tonic::transport::Endpoint::from_shared(format!("http://{target}"))
        .unwrap()
        .timeout(Duration::from_mins(1))
        .connect()
        .await
        .unwrap();
    let mut client = PeeringClient::new(channel);
    let payload_len = case.max_message_bytes - 200;
    for number in 0..case.full_size_messages {
        // The payload claims a huge number of entries. It is sent in either encoding, with and without a checksum.
        let mut payload = vec![1; payload_len];
        payload[20..28].fill(0xff);
        let form = u32::from(number % 4 == 3);
        let mut request = mirror::request_with_encoding(header, Kind::Append, form, payload);
        if number % 2 != 0 {
            request.digest = None;
        }
        let refused = match number % 3 {
            0 => client.call(request).await.map(drop),
            1 => {
                let stream = futures::stream::iter([request]);
                let replies = client.append(stream).await;
                let first = replies.unwrap().into_inner().message().await;
                first.map(drop)
            }
            _ => {
                let first = SnapshotChunk {
                    header: Some(header.clone()),
                    description: request.payload,
                    total_bytes: Some(u64::MAX),
                    ..SnapshotChunk::default()
                };
                let stream = futures::stream::iter([first]);
                client.snapshot(stream).await.map(drop)
            }
        };
        let refused = refused.unwrap_err();
        assert_eq!(refused.code(), tonic::Code::InvalidArgument, "{refused}");
    }
    case.full_size_messages
}
