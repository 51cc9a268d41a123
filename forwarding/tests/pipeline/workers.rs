//! Tests of the whole data plane, with real threads and queues but in-memory devices.

mod fake_devices;
mod node;
mod pppoe;

use forwarding::{Event, InterfaceRole, SessionTraffic};
use session::SessionMismatch;
use types::{
    DIGEST_SHARD_COUNT, DropReason, Epoch, Giid, Instant, MacAddr, NodeId, SessionChange,
    SessionId, SessionRecord, SessionTableDigest, ShardSet,
};

use crate::support::frames::{FrameBuilder, arp_frame};
use crate::support::{
    CLIENT, CLIENT_MAC, EPOCH, LAN_GATEWAY_IP, LAN_VIRTUAL_MAC, SERVER, SERVER_MAC, SOURCE_NAT_IP,
    WAN_VIRTUAL_MAC, frame_from_client, frame_from_server, plan,
};
use fake_devices::FakeDevices;
use node::{Node, exchange_udp_returning_nat_port};

#[tokio::test]
async fn sessions_are_forwarded_with_any_number_of_workers() {
    for workers in [1, 3] {
        let node = Node::start(NodeId(1), workers);
        node.install_test_neighbors().await;
        node.epoch_fence.open(EPOCH);
        for client_port in 20_000..20_020 {
            exchange_udp_returning_nat_port(&node, client_port).await;
        }
        let sessions = node.session_ids().await;
        assert_eq!(sessions.len(), 20);
        let volumes = node.handle.sessions().traffic(&sessions).await.unwrap();
        assert_eq!(volumes.len(), 20, "whichever worker has them");
        let once = |(_, it): &(SessionId, SessionTraffic)| {
            (it.forward.packets, it.reverse.packets) == (1, 1)
        };
        assert!(volumes.iter().all(once), "{volumes:?}");
        let processors = node.handle.status().worker_statuses();
        assert_eq!(processors.len(), workers);
        assert_eq!(processors[0].thread_name, "SessionProc-00");
        assert_eq!(node.handle.status().counters().sessions_opened, 20);
        assert!(node.handle.status().counters().forwarded >= 40);
        node.stop().await;
    }
}

#[tokio::test]
async fn replicated_session_is_forwarded_by_the_peer_after_a_takeover() {
    let mut first = Node::start(NodeId(1), 2);
    first.install_test_neighbors().await;
    first.epoch_fence.open(EPOCH);
    let external = exchange_udp_returning_nat_port(&first, 40_000).await;
    let records = first.wait_for_established(1).await;
    assert_eq!(records[0].translated_source().unwrap().port, external);

    let mut second = Node::start(NodeId(2), 3);
    second.install_test_neighbors().await;
    let changes = records.into_iter().map(SessionChange::Put);
    second
        .handle
        .replication()
        .install_session_changes(changes, Instant::START)
        .await
        .unwrap();
    second
        .wait_until("the session is programmed", || {
            second.handle.status().counters().sessions == 1
        })
        .await;
    for timed in [1, 0] {
        let report = second
            .handle
            .replication()
            .request_session_table_digest()
            .await
            .unwrap()
            .wait()
            .await;
        assert_eq!(
            report.unwrap().commit_to_install_delays.len(),
            timed,
            "each lag is reported once"
        );
    }

    let epoch = Epoch(0x202);
    second.epoch_fence.open(epoch);
    let answer = frame_from_server().udp(53, external, b"late answer");
    assert!(second.devices.wire("fake-wan").send_to_port(answer));
    let expected = FrameBuilder::new(LAN_VIRTUAL_MAC, CLIENT_MAC, SERVER, CLIENT).ttl(63);
    assert_eq!(
        second.next_frame("fake-lan").await,
        expected.udp(53, 40_000, b"late answer")
    );
    let reported = second.events.next().await;
    assert!(
        matches!(reported, Some(Event::FirstPacket { epoch: of, .. }) if of == epoch),
        "{reported:?}"
    );
    first.stop().await;
    second.stop().await;
}

#[tokio::test]
async fn own_committed_changes_reach_the_workers_only_after_the_epoch_has_ended() {
    let mut node = Node::start(NodeId(1), 2);
    node.install_test_neighbors().await;
    node.epoch_fence.open(EPOCH);
    exchange_udp_returning_nat_port(&node, 40_000).await;
    let record = node.wait_for_established(1).await.remove(0);
    let removal = raft_state::PackedChanges::from(vec![SessionChange::Remove {
        id: record.id,
        epoch: EPOCH,
        version: record.version + 1,
    }]);
    let replication = node.handle.replication();
    let commit_and_count_commands = async || {
        let changes: Vec<_> = removal.iter().collect();
        let installed = replication.install_committed_changes(&changes, Instant::START);
        installed.await.unwrap();
        let asked = replication.request_session_table_digest().await.unwrap();
        asked.wait().await.unwrap().commit_to_install_delays.len()
    };
    assert_eq!(commit_and_count_commands().await, 0);
    let counters = node.handle.status().counters();
    assert_eq!(counters.replicated_changes_received, 1);
    assert_eq!(node.session_ids().await, [record.id]);

    node.epoch_fence.close();
    assert_eq!(commit_and_count_commands().await, 2);
    node.stop().await;
}

#[tokio::test]
async fn unknown_neighbor_is_resolved_by_arp_and_the_queued_packet_is_sent() {
    let node = Node::start(NodeId(1), 1);
    node.epoch_fence.open(EPOCH);
    let request = frame_from_client(SERVER).udp(40_000, 53, b"question");
    assert!(node.devices.wire("fake-lan").send_to_port(request));
    // The interface has no utility address, so the active node sends the ARP request from the virtual address.
    let asked = node.next_frame("fake-wan").await;
    let mut expected = arp_frame(
        1,
        MacAddr::BROADCAST,
        (WAN_VIRTUAL_MAC, SOURCE_NAT_IP),
        (MacAddr::ZERO, SERVER),
    );
    wire::sender_mark::write(&mut expected, crate::support::WAN_DEVICE_MAC);
    assert_eq!(asked, expected);

    let reply = arp_frame(
        2,
        WAN_VIRTUAL_MAC,
        (SERVER_MAC, SERVER),
        (WAN_VIRTUAL_MAC, SOURCE_NAT_IP),
    );
    assert!(node.devices.wire("fake-wan").send_to_port(reply));
    let left = node.next_frame("fake-wan").await;
    assert_eq!(&left[..6], &SERVER_MAC.0);
    assert_eq!(&left[42..], b"question");
    node.stop().await;
}

#[tokio::test]
async fn new_plan_is_applied_without_losing_sessions() {
    let node = Node::start(NodeId(1), 2);
    node.install_test_neighbors().await;
    node.epoch_fence.open(EPOCH);
    exchange_udp_returning_nat_port(&node, 40_000).await;

    let mut without_dmz = plan(NodeId(1), 2);
    without_dmz.interfaces.pop();
    without_dmz.interfaces.reverse();
    node.handle.config().apply(without_dmz).await.unwrap();
    let names: Vec<_> = node
        .handle
        .interfaces()
        .list()
        .iter()
        .map(|status| status.name.to_string())
        .collect();
    assert_eq!(names, ["wan", "lan"]);
    exchange_udp_returning_nat_port(&node, 40_000).await;
    assert_eq!(
        node.handle.status().counters().sessions_opened,
        1,
        "the session went on"
    );

    let mut absent = plan(NodeId(1), 2);
    absent.interfaces[0].device = "gone".to_owned();
    let error = node.handle.config().apply(absent).await.unwrap_err();
    assert_eq!(
        error.to_string(),
        "network-interface 'lan' would be out of service: there is no network device 'gone'"
    );
    exchange_udp_returning_nat_port(&node, 40_001).await;
    node.stop().await;
}

#[tokio::test]
async fn devices_of_a_tunnel_may_come_and_go_without_failing_a_commit() {
    use crate::tunnel_uplinks::{INNER, add_tunnel, wireguard};

    let mut plan = plan(NodeId(1), 1);
    add_tunnel(&mut plan, wireguard(&[]), None);
    let node = Node::start_with_plan(FakeDevices::new(), plan.clone());
    let (handle, config) = (&node.handle, node.handle.config());
    assert_eq!(
        handle.interfaces().list().len(),
        4,
        "the outer link is hidden"
    );
    assert_eq!(
        handle.tunnel_source_address(INNER, SERVER.parse().unwrap()),
        crate::support::SOURCE_NAT_IP.parse().ok()
    );
    assert!(!config.refresh_devices().await.unwrap());
    for (device, ifindex, are_open) in [
        ("fake-inner", 8, false),
        ("fake-outer", 9, true),
        ("fake-outer", 10, true),
    ] {
        node.devices.set_ifindex(device, ifindex);
        assert!(handle.awaits_tunnel_devices());
        assert!(config.refresh_devices().await.unwrap());
        assert_eq!(handle.are_tunnel_ports_open(INNER), are_open);
    }
    node.devices.set_ifindex("fake-inner", 0);
    config.apply(plan).await.unwrap();
    assert!(!handle.are_tunnel_ports_open(INNER));
    assert_eq!(out_of_service_reasons(&node), [""; 0]);
    node.stop().await;
}

#[tokio::test]
async fn topology_watch_fires_only_for_a_new_configuration_or_a_device_change() {
    let node = Node::start(NodeId(1), 1);
    let (config, mut changes) = (node.handle.config(), node.handle.topology_changes());
    assert!(!config.refresh_devices().await.unwrap());
    assert_eq!(changes.has_changed(), Ok(false));
    node.devices.set_mtu("fake-wan", 600);
    assert!(config.refresh_devices().await.unwrap());
    assert_eq!(changes.has_changed(), Ok(true));
    changes.mark_unchanged();
    config.apply(plan(NodeId(1), 1)).await.unwrap();
    assert_eq!(changes.has_changed(), Ok(true));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn interface_follows_its_device_being_created_removed_and_recreated() {
    let devices = FakeDevices::new();
    devices.set_ifindex("fake-wan", 0);
    let node = Node::start_on_devices(devices, NodeId(1), 2);
    node.install_test_neighbors().await;
    node.epoch_fence.open(EPOCH);
    let missing = ["wan: there is no network device 'fake-wan'"];
    assert_eq!(out_of_service_reasons(&node), missing);
    assert!(
        !node.handle.config().refresh_devices().await.unwrap(),
        "nothing new"
    );
    let request = frame_from_client(SERVER).udp(40_000, 53, b"question");
    node.expect_drop("fake-lan", request, DropReason::EgressDown)
        .await;

    node.devices.set_ifindex("fake-wan", 7);
    assert!(node.handle.config().refresh_devices().await.unwrap());
    assert_eq!(out_of_service_reasons(&node), [""; 0]);
    exchange_udp_returning_nat_port(&node, 40_000).await;
    // The device is recreated between two polls.
    node.devices.set_ifindex("fake-wan", 8);
    assert!(node.handle.config().refresh_devices().await.unwrap());
    assert_eq!(node.handle.interfaces().devices()[&Giid(2)].ifindex, 8);
    exchange_udp_returning_nat_port(&node, 40_000).await;
    assert_eq!(
        node.handle.status().counters().sessions_opened,
        1,
        "the session went on"
    );

    node.devices.set_mtu("fake-wan", 600);
    assert!(node.handle.config().refresh_devices().await.unwrap());
    let large = frame_from_client(SERVER)
        .dont_fragment()
        .udp(40_000, 53, &[7; 700]);
    let icmp_error = node.forward("fake-lan", large, "fake-lan").await;
    assert_eq!(
        icmp_error[34..36],
        [3, 4],
        "fragmentation needed: {icmp_error:02x?}"
    );
    assert_eq!(node.drop_count(DropReason::TooBig), 1);
    node.devices.set_mtu("fake-wan", 1_500);
    assert!(node.handle.config().refresh_devices().await.unwrap());

    // A kernel address does not stop an interface in service, but keeps a recreated device out of service.
    node.devices.set_kernel_has_router_address("fake-wan", true);
    let config = node.handle.config();
    config.apply(plan(NodeId(1), 2)).await.unwrap();
    exchange_udp_returning_nat_port(&node, 40_000).await;
    node.devices.set_ifindex("fake-wan", 9);
    assert!(node.handle.config().refresh_devices().await.unwrap());
    let reason = &out_of_service_reasons(&node)[0];
    assert!(reason.starts_with("wan: router address") && reason.contains("in the kernel"));
    assert!(!config.refresh_devices().await.unwrap(), "nothing new");
    node.devices
        .set_kernel_has_router_address("fake-wan", false);
    assert!(node.handle.config().refresh_devices().await.unwrap());
    exchange_udp_returning_nat_port(&node, 40_000).await;

    node.devices.set_ifindex("fake-wan", 0);
    assert!(node.handle.config().refresh_devices().await.unwrap());
    assert_eq!(out_of_service_reasons(&node), missing);
    assert!(!node.handle.interfaces().devices().contains_key(&Giid(2)));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn refused_socket_keeps_only_its_own_device_out_of_service() {
    let devices = FakeDevices::new();
    devices.set_ifindex("fake-lan", 0);
    devices.set_ifindex("fake-wan", 0);
    let node = Node::start_on_devices(devices, NodeId(1), 2);
    let config = node.handle.config();
    node.devices.set_refuses_sockets("fake-lan", true);
    node.devices.set_ifindex("fake-lan", 6);
    node.devices.set_ifindex("fake-wan", 7);
    assert!(config.refresh_devices().await.unwrap());
    let refused = ["lan: cannot open a packet socket on network device 'fake-lan': refused"];
    assert_eq!(out_of_service_reasons(&node), refused);

    // The error makes the caller slow its retries. A commit does not wait for the device.
    config.refresh_devices().await.unwrap_err();
    config.apply(plan(NodeId(1), 2)).await.unwrap();
    assert_eq!(out_of_service_reasons(&node), refused);

    // A device in service stays so, although the neighbour task cannot reopen its socket.
    node.devices.set_refuses_sockets("fake-lan", false);
    node.devices.set_refuses_sockets("fake-wan", true);
    config.refresh_devices().await.unwrap_err();
    assert_eq!(out_of_service_reasons(&node), refused);

    node.devices.set_refuses_sockets("fake-wan", false);
    assert!(config.refresh_devices().await.unwrap());
    node.install_test_neighbors().await;
    node.epoch_fence.open(EPOCH);
    exchange_udp_returning_nat_port(&node, 40_000).await;
    node.stop().await;
}

fn out_of_service_reasons(node: &Node) -> Vec<String> {
    let interfaces = node.handle.interfaces().list().into_iter();
    let without = interfaces.filter(|status| status.receive_backend == "none");
    without
        .map(|status| format!("{}: {}", status.name, status.af_xdp_fallback_reason))
        .collect()
}

/// Checks that forwarding continues while the number of session processors changes, and that no session is opened
/// twice.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changing_the_number_of_session_processors_under_traffic_loses_no_session() {
    let mut node = Node::start(NodeId(1), 2);
    node.install_test_neighbors().await;
    node.epoch_fence.open(EPOCH);
    let ports = 20_000..20_100;
    let mut external = Vec::new();
    for port in ports.clone() {
        external.push(exchange_udp_returning_nat_port(&node, port).await);
    }
    let records = node.wait_for_established(100).await;
    let committed: SessionTableDigest = records.iter().collect();
    for workers in [5, 1, 3] {
        let handle = node.handle.clone();
        #[expect(
            clippy::disallowed_methods,
            reason = "the change runs while this test sends traffic"
        )]
        let change =
            tokio::spawn(async move { handle.config().apply(plan(NodeId(1), workers)).await });
        let mut rounds = 0;
        while rounds < 2 || !change.is_finished() {
            for (port, external) in ports.clone().zip(&external) {
                assert_eq!(
                    exchange_udp_returning_nat_port(&node, port).await,
                    *external,
                    "{workers} workers"
                );
            }
            rounds += 1;
        }
        change.await.unwrap().unwrap();
        let processors = node.handle.status().worker_statuses();
        assert_eq!(processors.len(), workers);
        assert!(processors.iter().all(|processor| processor.sessions > 0));
        assert_eq!(
            node.handle.status().counters().sessions_opened,
            100,
            "{workers} workers"
        );
        assert_eq!(node.session_ids().await.len(), 100);
        let asked = node
            .handle
            .replication()
            .request_session_table_digest()
            .await
            .unwrap();
        assert_eq!(asked.wait().await.unwrap().digest, committed);
    }
    let refused = node.handle.config().apply(plan(NodeId(1), 0)).await;
    assert_eq!(
        refused.unwrap_err().to_string(),
        "the plan has no session processor"
    );
    node.stop().await;
}

#[tokio::test]
async fn status_reports_interfaces_drops_and_routes() {
    let node = Node::start(NodeId(1), 1);
    node.install_test_neighbors().await;
    let dropped = frame_from_client(SERVER).udp(40_000, 53, b"question");
    let length = dropped.len() as u64;
    assert!(node.devices.wire("fake-lan").send_to_port(dropped));
    node.wait_until("the drop is counted", || {
        node.handle.status().counters().dropped == 1
    })
    .await;
    let standby = node
        .handle
        .status()
        .drops()
        .into_iter()
        .find(|drop| drop.count > 0)
        .unwrap();
    assert_eq!(standby.reason, types::DropReason::Standby);

    node.epoch_fence.open(EPOCH);
    assert!(
        node.devices
            .wire("fake-lan")
            .send_to_port(frame_from_client(LAN_GATEWAY_IP).echo(true, 1, b"x"))
    );
    node.next_frame("fake-lan").await;
    node.wait_until("the answer is counted", || {
        node.handle.interfaces().list()[0].traffic.tx_packets == 1
    })
    .await;
    let interfaces = node.handle.interfaces().list();
    let lan = &interfaces[0];
    assert_eq!(lan.role, InterfaceRole::Active);
    assert_eq!(interfaces[2].role, InterfaceRole::Unshared);
    assert_eq!(lan.virtual_mac, Some(LAN_VIRTUAL_MAC));
    assert_eq!((lan.traffic.rx_packets, lan.traffic.rx_drops), (2, 1));
    assert!(lan.traffic.rx_bytes > length);
    assert_eq!(
        node.handle
            .routes()
            .configured_and_dynamic_fibs()
            .map(|fib| fib.len()),
        [5, 0]
    );
    let accepted = node.devices.wire("fake-lan").accepted_macs();
    assert!(accepted.contains(&LAN_VIRTUAL_MAC), "{accepted:?}");
    node.stop().await;
}

/// The session digest, the listing and repairs each cover all workers.
#[tokio::test]
async fn session_digest_listing_and_repair_cover_all_workers() {
    let mut first = Node::start(NodeId(1), 2);
    first.install_test_neighbors().await;
    first.epoch_fence.open(EPOCH);
    for client_port in 20_000..20_008 {
        exchange_udp_returning_nat_port(&first, client_port).await;
    }
    let records = first.wait_for_established(8).await;
    let committed: SessionTableDigest = records.iter().collect();

    let second = Node::start(NodeId(2), 3);
    let replication = second.handle.replication();
    let digest = async || {
        let asked = replication.request_session_table_digest().await.unwrap();
        asked.wait().await.unwrap().digest
    };
    let changes = records.iter().cloned().map(SessionChange::Put).collect();
    let install = |changes: Vec<_>| replication.install_session_changes(changes, Instant::START);
    install(changes).await.unwrap();
    assert_eq!(
        digest().await,
        committed,
        "the digest request is queued after the install"
    );

    // Repair one session that is no longer committed, one with an outdated version, and one that is missing.
    let rank = SessionRecord::epoch_and_version;
    let newer = SessionRecord {
        version: records[1].version + 1,
        ..records[1].clone()
    };
    let missing = SessionChange::Remove {
        id: records[2].id,
        epoch: EPOCH,
        version: u32::MAX,
    };
    install(vec![missing]).await.unwrap();
    let all: ShardSet = (0..DIGEST_SHARD_COUNT).collect();
    let listed = replication.list_sessions(&all).await.unwrap();
    assert_eq!(listed.len(), 7);
    let second_rank = rank(&records[1]);
    assert!(listed.iter().any(|it| it.epoch_and_version == second_rank));

    let repair = |record: &SessionRecord, local_version, committed: Option<&SessionRecord>| {
        SessionMismatch {
            id: record.id,
            local_version,
            committed_record: committed.cloned(),
        }
    };
    let repairs = vec![
        repair(&records[0], Some(rank(&records[0])), None),
        repair(&records[1], Some(rank(&records[1])), Some(&newer)),
        repair(&records[2], None, Some(&records[2])),
        // This repair is outdated, because the session is present.
        repair(&records[3], None, Some(&records[3])),
    ];
    let counts = second.handle.replication().repair(repairs).await.unwrap();
    assert_eq!(counts.local_only_sessions_removed, 1);
    assert_eq!(counts.sessions_installed, 2);
    let expected: SessionTableDigest = records[2..].iter().chain([&newer]).collect();
    assert_eq!(digest().await, expected);
    first.stop().await;
    second.stop().await;
}
