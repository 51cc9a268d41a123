//! A member's memory stays bounded under 10,000 hostile messages: its baseline plus a few messages
//! in progress.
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

use child::{Process, is_healthy_with_all_voters, plan};
use proto::raft::peering_client::PeeringClient;
use proto::raft::{Header, Kind, SnapshotChunk};
use raft::Cluster;
use runtime::{Clock, Subsystem};
use support::{eventually, put_session};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use types::NodeId;

/// Number of concurrent connections, which is below the limit per source address.
const CONNECTIONS: usize = 8;
/// Minimum number of hostile messages to send, of all kinds together.
const MESSAGES: usize = 10_000;
/// Time limit for the server to free the slots of closed connections.
const DEADLINE: Duration = Duration::from_secs(20);
/// Allowed growth of virtual memory, in MiB, for thread heaps and a stack. Allocating the announced message lengths
/// would exceed it.
const MAX_VIRTUAL_GROWTH_MIB: u64 = 512;

/// The load and the memory limit for one kind of member.
struct Case {
    member_id: NodeId,
    /// The largest message that the member accepts, in bytes.
    max_message_bytes: usize,
    /// The number of full-size messages to send, one after another.
    full_messages: usize,
    /// The number of concurrent streams that the member accepts per connection.
    streams: u32,
    /// Allowed growth of resident memory, in MiB.
    max_growth_mib: u64,
}

fn main() {
    child::test_main("hostile_messages_leave_the_memory_as_it_was", || async {
        for case in [
            Case {
                member_id: NodeId(3),
                max_message_bytes: 512 << 10,
                full_messages: 200,
                streams: 32,
                max_growth_mib: 16,
            },
            Case {
                member_id: NodeId(2),
                max_message_bytes: 64 << 20,
                full_messages: 4,
                streams: 200,
                max_growth_mib: 384,
            },
        ] {
            hostile_messages_leave_the_memory_as_it_was(&case).await;
        }
    });
}

async fn hostile_messages_leave_the_memory_as_it_was(case: &Case) {
    let directory = tempfile::tempdir().unwrap();
    let listeners = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let addresses = [0, 1, 2].map(|place| listeners[place].local_addr().unwrap());
    let mut running = Vec::new();
    let mut process = None;
    for (id, listener) in (1..).map(NodeId).zip(listeners) {
        if id == case.member_id {
            drop(listener);
            process = Some(Process::start(id, addresses, directory.path()));
            continue;
        }
        let plan = plan(id, addresses, listener, directory.path());
        let mut subsystem = Subsystem::default();
        let cluster = raft::start(plan, Clock::start(), &mut subsystem)
            .await
            .unwrap();
        running.push((subsystem, cluster));
    }
    let process = process.unwrap();
    let cluster = &running[0].1;
    eventually("everybody votes", || is_healthy_with_all_voters(cluster)).await;
    let target = addresses[usize::from(case.member_id.0) - 1];
    let mib = |key| process.status_kib(key) / 1_024;
    let (rss, size) = (mib("VmRSS:"), mib("VmSize:"));
    let announced = announce_lengths(target, case).await;
    let sent = send_full_messages(target, case, &header(cluster, case.member_id)).await;
    let (peak, largest) = (mib("VmHWM:"), mib("VmPeak:"));
    println!(
        "member {}: {announced} lengths of {} KiB told, {sent} messages of that size; {rss} MiB before, {peak} at \
         most; addresses {size} MiB before, {largest} at most",
        case.member_id,
        case.max_message_bytes >> 10
    );
    assert!(announced + sent >= MESSAGES);
    assert!(peak < rss + case.max_growth_mib, "{peak} MiB");
    assert!(
        largest < size + MAX_VIRTUAL_GROWTH_MIB + case.max_growth_mib,
        "{largest} MiB"
    );
    // The member still votes and accepts valid requests.
    cluster
        .state
        .publish(vec![put_session(1, 1)], vec![])
        .unwrap();
    eventually("the cluster still commits", || {
        cluster.state.pending() == 0 && is_healthy_with_all_voters(cluster)
    })
    .await;
}

/// A valid state group header from node 1 to `to`.
fn header(cluster: &Cluster, to: NodeId) -> Header {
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
        protocol: raft::test_support::PROTOCOL,
    }
}

/// Sends message lengths without the messages, on as many concurrent streams as allowed. Returns how many it sent.
async fn announce_lengths(target: SocketAddr, case: &Case) -> usize {
    let mut announced = 0;
    while announced < MESSAGES {
        let mut connections = Vec::new();
        for _ in 0..CONNECTIONS {
            let connected = tokio::time::timeout(DEADLINE, connect_and_announce(target, case));
            connections.push(connected.await.unwrap());
            announced += usize::try_from(case.streams).unwrap();
        }
    }
    announced
}

/// Opens a connection, announces a maximum-size message on every stream, and waits until the server has read that.
async fn connect_and_announce(target: SocketAddr, case: &Case) -> TcpStream {
    let mut bytes = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
    bytes.extend(frame(4, 0, 0, &[]));
    for stream in 0..case.streams {
        let path = match stream % 3 {
            0 => "Call",
            1 => "Append",
            _ => "Snapshot",
        };
        bytes.extend(frame(1, 4, 2 * stream + 1, &headers(path)));
        let length = u32::try_from(case.max_message_bytes).unwrap().to_be_bytes();
        // Send one byte of the body, for which the server should allocate only one byte.
        let data = [&[0], &length[..], &[8]].concat();
        bytes.extend(frame(0, 0, 2 * stream + 1, &data));
    }
    // A ping is answered when everything before it has been read.
    bytes.extend(frame(6, 0, 0, &[7; 8]));
    let pong = frame(6, 1, 0, &[7; 8]);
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
fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
    let head = [&length[1..], &[kind, flags], &stream.to_be_bytes()[..]].concat();
    [&head, payload].concat()
}

/// The HPACK header block of a gRPC call, with literal values that are not indexed (RFC 7541 §6.2.2).
fn headers(method: &str) -> Vec<u8> {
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
async fn send_full_messages(target: SocketAddr, case: &Case, header: &Header) -> usize {
    let channel = tonic::transport::Endpoint::from_shared(format!("http://{target}"))
        .unwrap()
        .timeout(Duration::from_mins(1))
        .connect()
        .await
        .unwrap();
    let mut client = PeeringClient::new(channel);
    let payload_len = case.max_message_bytes - 200;
    for number in 0..case.full_messages {
        // The payload claims a huge number of entries. It is sent in either encoding, with and without a checksum.
        let mut payload = vec![1; payload_len];
        payload[20..28].fill(0xff);
        let form = u32::from(number % 4 == 3);
        let mut request = mirror::checksummed_request_in_form(header, Kind::Append, form, payload);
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
    case.full_messages
}
