//! Joining with tokens and authentication by certificate, on loopback with TLS.

use std::error::Error as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use identity::{Certificate, DnsLabel, MemberKey, Secret, Token, join_client_config};
use raft::{JoinError, MemberKind};
use raft_state::ControlOutcome;
use types::{Fingerprint, NodeId, Revision};

use crate::machines::{
    A, B, HEARTBEAT_KEY, Machine, W, init_cluster, init_cluster_in_the_past, join_new_machine,
    make_leader, pair_with_witness, send_join_request,
};
use crate::support::{eventually, put_session, set_config_command};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_grows_from_one_node_to_two_and_a_witness() {
    let [mut a, b, w] = pair_with_witness().await;
    assert!(!w.file_path("ca-key.pem").exists(), "a witness cannot sign");
    let outcome = b
        .cluster()
        .control
        .propose(set_config_command(0, "one"))
        .await;
    let revision = Revision(1);
    assert_eq!(outcome, Ok(ControlOutcome::ConfigSet { revision }));
    a.cluster()
        .state
        .queue_for_replication(vec![put_session(7, 1)], vec![])
        .unwrap();
    eventually("the session on B", || {
        b.cluster().state.state().session_count() == 1
    })
    .await;
    eventually("everybody's version", || {
        let members = w.cluster().control.status().members;
        members
            .iter()
            .all(|member| member.software_version.is_some())
    })
    .await;

    // The first node's `node.toml` still lists only itself; the committed member list takes precedence.
    a.stop().await;
    a.start().await;
    for machine in [&a, &b, &w] {
        machine.wait_for_voters(&[A, B, W]).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn used_revoked_expired_and_unknown_tokens_are_refused() {
    let mut a = init_cluster("west", "a");
    a.start().await;
    let used = a.create_join_token(MemberKind::Node).await;
    join_new_machine(&used, "b").await.unwrap();
    let refused = async |token: &str, name| {
        join_new_machine(token, name)
            .await
            .err()
            .unwrap()
            .to_string()
    };
    let again = refused(&used, "c").await;
    assert!(again.contains("used already, by b"), "{again}");

    let revoked = a.create_join_token(MemberKind::Witness).await;
    let [open] = a.membership().unused_tokens().try_into().unwrap();
    let gone = a
        .membership()
        .revoke_tokens(std::slice::from_ref(&open.id))
        .await;
    assert_eq!(gone.unwrap(), std::slice::from_ref(&open));
    let revoked = refused(&revoked, "w").await;
    assert!(revoked.contains("does not know this token"), "{revoked}");
    let again = a.membership().revoke_tokens(&[open.id]).await.unwrap_err();
    assert!(again.to_string().contains("no open token"), "{again}");

    let expired = a
        .membership()
        .create_join_token(MemberKind::Witness, Duration::ZERO)
        .await;
    let expired = refused(&expired.unwrap().token, "w").await;
    assert!(expired.contains("expired"), "{expired}");

    let third = refused(&a.create_join_token(MemberKind::Node).await, "c").await;
    assert!(third.contains("2 members of kind node"), "{third}");
    let namesake = refused(&a.create_join_token(MemberKind::Witness).await, "a").await;
    assert!(namesake.contains("has the name a already"), "{namesake}");

    let mut unknown = Token::parse(&a.create_join_token(MemberKind::Witness).await).unwrap();
    unknown.secret = Secret::random().unwrap();
    let unknown = refused(&unknown.to_text().unwrap(), "w").await;
    assert!(unknown.contains("does not know this token"), "{unknown}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn joining_node_trusts_only_the_cluster_in_its_token() {
    let (mut a, mut other) = (init_cluster("west", "a"), init_cluster("west", "a"));
    a.start().await;
    other.start().await;
    let token = Token::parse(&a.create_join_token(MemberKind::Node).await).unwrap();
    let address = "127.0.0.1:9".parse().unwrap();
    let refused = async |token: &Token| {
        let refused = send_join_request(token, "b", address).await.unwrap_err();
        assert!(
            matches!(refused, JoinError::Unreachable { .. }),
            "{refused}"
        );
        refused.to_string()
    };
    let wrong_fingerprint = Token {
        authority: Fingerprint([7; 32]),
        ..token.clone()
    };
    let reason = refused(&wrong_fingerprint).await;
    assert!(reason.contains("not from the CA in the token"), "{reason}");
    // That cluster has the same names but a different CA.
    let astray = Token {
        addresses: vec![other.address],
        ..token.clone()
    };
    let reason = refused(&astray).await;
    assert!(reason.contains("not from the CA in the token"), "{reason}");
    let wrong_cluster = Token {
        cluster: DnsLabel::new("east").unwrap(),
        ..token.clone()
    };
    let reason = refused(&wrong_cluster).await;
    assert!(reason.contains("not valid for name"), "{reason}");
    let nobody = Token {
        addresses: vec![address],
        ..token.clone()
    };
    let reason = refused(&nobody).await;
    assert!(reason.contains("127.0.0.1:9"), "{reason}");
    // The failed attempts did not consume the token.
    assert!(send_join_request(&token, "b", address).await.is_ok());
}

/// A witness can join under either leader, although the early member lists in the log it replays may not include that
/// leader.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_witness_joins_under_either_leader() {
    let fourth = NodeId(4);
    for leader in [A, B] {
        let mut machines = pair_with_witness().await;
        make_leader(&mut machines, leader).await;
        let [a, b, gone] = machines;
        let inviter = if leader == A { &b } else { &a };
        inviter
            .membership()
            .remove_member("w", "uid 0")
            .await
            .unwrap();
        let mut w = join_new_machine(&inviter.create_join_token(MemberKind::Witness).await, "w")
            .await
            .unwrap();
        assert_eq!(w.id, fourth);
        let name = if leader == A { "b" } else { "a" };
        let by = format!("uid 0 on {name}");
        assert_eq!(gone.wait_for_removal().await.removed_by, Some(by));
        w.start().await;
        for machine in [&a, &b, &w] {
            machine.wait_for_voters(&[A, B, fourth]).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificate_renewal_does_not_interrupt_commits() {
    let machines = pair_with_witness().await;
    let [a, b, w] = &machines;
    let stop = Arc::new(AtomicBool::new(false));
    let committed = Arc::new(AtomicU64::new(0));
    let load = {
        let (stop, committed) = (Arc::clone(&stop), Arc::clone(&committed));
        let (control, state) = (b.cluster().control.clone(), a.cluster().state.clone());
        async move {
            while !stop.load(Ordering::Relaxed) {
                let base = committed.load(Ordering::Relaxed);
                state
                    .queue_for_replication(vec![put_session(base.into(), 1)], vec![])
                    .unwrap();
                // Every proposal must succeed, so an interruption would fail the test.
                let outcome = control.propose(set_config_command(base, "load")).await;
                let revision = Revision(base + 1);
                assert_eq!(outcome, Ok(ControlOutcome::ConfigSet { revision }));
                committed.store(base + 1, Ordering::Relaxed);
            }
        }
    };
    let terms = || [a, b].map(|machine| machine.cluster().control.status().term);
    let before = terms();
    let renewing = async {
        for round in 1..=2 {
            for machine in [a, b, w] {
                let old = machine.membership().certificate();
                machine.membership().renew_certificate().await.unwrap();
                let new = machine.membership().certificate();
                assert_ne!(old.fingerprint(), new.fingerprint());
                let kept = std::fs::read(machine.file_path("member.pem")).unwrap();
                assert_eq!(Certificate::all_from_pem(&kept).unwrap(), [new]);
                let goal = committed.load(Ordering::Relaxed) + 5;
                eventually("traffic under the new certificate", || {
                    committed.load(Ordering::Relaxed) >= goal
                })
                .await;
                let shown = a.membership().member_records();
                let record = shown.iter().find(|record| record.id == machine.id).unwrap();
                assert_eq!(record.certificates.len(), round + 1);
            }
        }
        stop.store(true, Ordering::Relaxed);
    };
    tokio::join!(load, renewing);
    assert_eq!(terms(), before, "renewal caused no election");
    let published = usize::try_from(committed.load(Ordering::Relaxed)).unwrap();
    eventually("every session on B", || {
        b.cluster().state.state().session_count() >= published
    })
    .await;

    // The renewed certificates also work after a restart, when they are read from disk.
    let [mut a, mut b, w] = machines;
    for machine in [&mut a, &mut b] {
        machine.stop().await;
        machine.start().await;
    }
    for machine in [&a, &b, &w] {
        machine.wait_for_voters(&[A, B, W]).await;
    }
}

/// A member renews its certificate automatically once two thirds of the lifetime have passed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificate_is_renewed_automatically_when_due() {
    const SECONDS_PER_DAY: u64 = 24 * 3_600;
    let own = |machine: &Machine| {
        let file = std::fs::read(machine.file_path("member.pem")).unwrap();
        Certificate::all_from_pem(&file).unwrap()
    };
    for (days, is_due) in [(240, false), (250, true)] {
        let mut machine =
            init_cluster_in_the_past("west", "a", Duration::from_secs(days * SECONDS_PER_DAY));
        let before = own(&machine);
        machine.start().await;
        machine.wait_for_voters(&[A]).await;
        if is_due {
            // The new certificate is written to disk before it is used.
            let is_new = || before != [machine.membership().certificate()];
            eventually("a new certificate", is_new).await;
        } else {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        let now = [machine.membership().certificate()];
        assert_eq!(own(&machine), now);
        assert_eq!(now[..] != before[..], is_due);
        machine.stop().await;
    }
}

/// After a refused join or a lost reply, the joining machine can retry with the same token.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refused_join_does_not_consume_the_token() {
    let mut a = init_cluster("west", "a");
    a.start().await;
    let token = Token::parse(&a.create_join_token(MemberKind::Witness).await).unwrap();
    let address = "127.0.0.1:9".parse().unwrap();
    let key = MemberKey::generate().unwrap();
    let try_join = async |name: &str, address: &str, key| {
        let name = DnsLabel::new(name).unwrap();
        let addresses = [address.parse().unwrap()];
        let joined = raft::join(&token, &name, &addresses, key).await;
        joined.map_err(|error| error.to_string())
    };
    let refused = try_join("nobody", "127.0.0.1:9", &key).await.unwrap_err();
    assert!(refused.contains("there is no node nobody"), "{refused}");
    let refused = try_join("w", "0.0.0.0:9", &key).await.unwrap_err();
    assert!(refused.contains("is a wildcard address"), "{refused}");
    assert_eq!(a.membership().member_records().len(), 1);
    assert_eq!(a.membership().unused_tokens().len(), 1);

    let first = try_join("w", "127.0.0.1:9", &key).await.unwrap();
    assert_eq!(first.members.last().unwrap().addresses, [address]);
    let again = try_join("w", "127.0.0.1:9", &key).await.unwrap();
    assert_eq!((first.id, &first.members), (again.id, &again.members));
    let stolen = MemberKey::generate().unwrap();
    let refused = try_join("w", "127.0.0.1:9", &stolen).await.unwrap_err();
    assert!(refused.contains("used already, by w"), "{refused}");
}

/// A node's join is refused if the heartbeat key is unavailable, because the node could not run but would count as a
/// voter.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_join_is_refused_unless_the_heartbeat_key_can_be_provided() {
    let mut a = init_cluster("west", "a");
    let key = a.file_path("heartbeat.key");
    a.start().await;
    let token = Token::parse(&a.create_join_token(MemberKind::Node).await).unwrap();
    let address = "127.0.0.1:9".parse().unwrap();
    let refused = async || {
        let error = send_join_request(&token, "b", address).await.unwrap_err();
        error.to_string()
    };
    std::fs::write(&key, "\n").unwrap();
    let empty = refused().await;
    assert!(empty.contains("heartbeat.key on a is empty"), "{empty}");
    std::fs::remove_file(&key).unwrap();
    let missing = refused().await;
    assert!(
        missing.contains("heartbeat.key on a cannot be read") && missing.contains("still valid"),
        "{missing}"
    );
    assert_eq!(a.membership().member_records().len(), 1);

    std::fs::write(&key, HEARTBEAT_KEY).unwrap();
    let joining_key = MemberKey::generate().unwrap();
    let join_for_key = async || {
        let name = DnsLabel::new("b").unwrap();
        let joined = raft::join(&token, &name, &[address], &joining_key).await;
        joined.unwrap().heartbeat_key.unwrap()
    };
    let given = join_for_key().await;
    assert_eq!(join_for_key().await, given, "a retry gets the same key");
    // The key is rotated, because a former member may still have the old one.
    assert_ne!(given, HEARTBEAT_KEY);
    assert_eq!(std::fs::read_to_string(&key).unwrap(), given);
    a.membership().wait_for_heartbeat_key_rotation().await;
}

/// A member that could not save a new certificate does not request one. Each new certificate displaces an older one
/// from the member list, so repeated requests would eventually displace the one in use.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn renewal_requests_no_certificate_if_it_could_not_be_saved() {
    let [a, b, _w] = pair_with_witness().await;
    let known = || {
        let records = a.membership().member_records();
        let record = records.into_iter().find(|record| record.id == b.id);
        record.map(|record| record.certificates)
    };
    let before = known();
    let in_the_way = b.file_path("member.pem.new");
    std::fs::create_dir(&in_the_way).unwrap();
    for _ in 0..6 {
        let refused = b.membership().renew_certificate().await.unwrap_err();
        let refused = refused.source().unwrap().to_string();
        assert!(
            refused.contains("member.pem.new") && refused.contains("the old one stays in use"),
            "{refused}"
        );
    }
    assert_eq!(known(), before);

    std::fs::remove_dir(&in_the_way).unwrap();
    b.membership().renew_certificate().await.unwrap();
    assert_ne!(known(), before);
}

/// A member can rejoin although its stored member list has only certificates that its peers have since replaced.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_rejoins_after_its_peers_renewed_certificates_while_it_was_offline() {
    let [a, mut b, w] = pair_with_witness().await;
    b.stop().await;
    for machine in [&a, &w] {
        machine.membership().renew_certificate().await.unwrap();
    }
    b.start().await;
    for machine in [&a, &b, &w] {
        machine.wait_for_voters(&[A, B, W]).await;
    }
}

/// Join is the only RPC that is allowed without a client certificate.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unauthenticated_client_may_only_request_to_join() {
    use proto::raft::peering_client::PeeringClient;
    use proto::raft::{Header, HelloRequest, Request};

    let mut a = init_cluster("west", "a");
    a.start().await;
    let token = Token::parse(&a.create_join_token(MemberKind::Node).await).unwrap();
    let (config, name) = join_client_config(&token).unwrap();
    let address = a.address;
    let connector = tower::service_fn(move |_uri| {
        let (config, name) = (Arc::clone(&config), name.clone());
        async move {
            let stream = tokio::net::TcpStream::connect(address).await?;
            let connector = tokio_rustls::TlsConnector::from(config);
            let stream = connector.connect(name, stream).await?;
            Ok::<_, std::io::Error>(hyper_util::rt::TokioIo::new(stream))
        }
    });
    let channel = tonic::transport::Endpoint::from_static("http://member")
        .connect_with_connector(connector)
        .await
        .unwrap();
    let mut client = PeeringClient::new(channel);
    let hello = HelloRequest {
        cluster_id: "west".to_owned(),
        node: 1,
        source: 1,
        protocol: raft::test_support::PROTOCOL_VERSION,
        ..HelloRequest::default()
    };
    let refused = client.hello(hello).await.unwrap_err();
    assert_eq!(refused.code(), tonic::Code::Unauthenticated, "{refused}");
    let header = Header {
        cluster_id: "west".to_owned(),
        group: 1,
        target: 0,
        source: 1 << 32,
        generation: 0,
        protocol: raft::test_support::PROTOCOL_VERSION,
    };
    let call = Request {
        header: Some(header),
        ..Request::default()
    };
    let refused = client.call(call).await.unwrap_err();
    assert_eq!(refused.code(), tonic::Code::Unauthenticated, "{refused}");
}
