//! A running data plane with wait helpers for tests.

use std::time::Duration;

use forwarding::{Event, Handle, Plan, start_on_devices};
use runtime::{Clock, Mailbox, Subsystem};
use types::{
    DropReason, EpochGate, Giid, MacAddr, NeighborRecord, NodeId, SessionChange, SessionId,
    SessionRecord,
};

use super::fake_devices::FakeDevices;
use crate::support::frames::FrameBuilder;
use crate::support::{
    CLIENT, CLIENT_MAC, LAN_VIRTUAL_MAC, SERVER, SERVER_MAC, SOURCE_NAT_IP, WAN_VIRTUAL_MAC,
    frame_from_client, frame_from_server, plan, source_port,
};

/// A data plane that runs on fake devices, with its epoch fence and event mailbox.
pub(crate) struct Node {
    pub(crate) devices: FakeDevices,
    pub(crate) handle: Handle,
    pub(crate) epoch_fence: EpochGate,
    pub(crate) clock: Clock,
    pub(crate) events: Mailbox<Event>,
    pub(crate) subsystem: Subsystem,
}

impl Node {
    pub(crate) fn start(node: NodeId, workers: usize) -> Self {
        Self::start_on_devices(FakeDevices::new(), node, workers)
    }

    pub(crate) fn start_on_devices(devices: FakeDevices, node: NodeId, workers: usize) -> Self {
        Self::start_with_plan(devices, plan(node, workers))
    }

    pub(crate) fn start_with_plan(devices: FakeDevices, plan: Plan) -> Self {
        let node = plan.node;
        let epoch_fence = EpochGate::new_closed();
        let clock = Clock::start();
        let (outlet, events) = runtime::mailbox::mailbox(1024);
        let mut subsystem = Subsystem::default();
        let handle = start_on_devices(
            Box::new(devices.clone()),
            plan,
            epoch_fence.clone().into(),
            clock,
            outlet,
            &mut subsystem,
        )
        .unwrap();
        handle
            .nat_ports()
            .grant_port_blocks(SOURCE_NAT_IP.parse().unwrap(), &[u16::from(node.0)]);
        Self {
            devices,
            handle,
            epoch_fence,
            clock,
            events,
            subsystem,
        }
    }

    pub(crate) async fn install_test_neighbors(&self) {
        let record = |giid, ip: &str, mac| NeighborRecord {
            interface: Giid(giid),
            ip: ip.parse().unwrap(),
            mac,
        };
        let records = vec![record(1, CLIENT, CLIENT_MAC), record(2, SERVER, SERVER_MAC)];
        self.handle
            .replication()
            .install_neighbors(records)
            .await
            .unwrap();
        self.wait_until("neighbours are known", || {
            self.handle.status().neighbors().len() == 2
        })
        .await;
    }

    /// Waits up to five seconds for `condition`, and panics otherwise.
    pub(crate) async fn wait_until(&self, what: &str, mut condition: impl FnMut() -> bool) {
        let deadline = self.clock.now() + Duration::from_secs(5);
        while !condition() {
            let dropped = || {
                let drops = self.handle.status().drops().into_iter();
                drops.filter(|drop| drop.count > 0).collect::<Vec<_>>()
            };
            assert!(
                self.clock.now() < deadline,
                "{what}: not within 5 s; dropped: {:?}",
                dropped()
            );
            tokio::task::yield_now().await;
        }
    }

    /// Waits for the next frame that leaves by `device`.
    pub(crate) async fn next_frame(&self, device: &str) -> Vec<u8> {
        self.poll_for_frame(device, || ()).await
    }

    /// Sends `frame` into device `ingress`, and returns the next frame that leaves by device `egress`. On a busy
    /// machine the frame may time out in the queue between two processors; it is then sent again.
    pub(crate) async fn forward(&self, ingress: &str, frame: Vec<u8>, egress: &str) -> Vec<u8> {
        self.poll_for_frame(egress, self.send_with_retry(ingress, frame))
            .await
    }

    /// Sends `frame` into device `ingress`, and waits until it is counted as the first drop for `reason`.
    pub(crate) async fn expect_drop(&self, ingress: &str, frame: Vec<u8>, reason: DropReason) {
        let mut resend_if_late = self.send_with_retry(ingress, frame);
        self.wait_until("the loss is counted", || {
            resend_if_late();
            self.drop_count(reason) == 1
        })
        .await;
    }

    /// Sends `frame`, and returns a closure that sends it again if it has timed out in a queue.
    fn send_with_retry(&self, ingress: &str, frame: Vec<u8>) -> impl FnMut() {
        let wire = self.devices.wire(ingress);
        let mut known = self.drop_count(DropReason::QueueTimeout);
        assert!(wire.send_to_port(frame.clone()));
        move || {
            let late = self.drop_count(DropReason::QueueTimeout);
            if late > std::mem::replace(&mut known, late) {
                assert!(wire.send_to_port(frame.clone()));
            }
        }
    }

    pub(crate) fn drop_count(&self, reason: DropReason) -> u64 {
        let drops = self.handle.status().drops().into_iter();
        drops
            .filter(|it| it.reason == reason)
            .map(|it| it.count)
            .sum()
    }

    async fn poll_for_frame(&self, device: &str, mut on_poll: impl FnMut()) -> Vec<u8> {
        let mut frames = Vec::new();
        let wire = self.devices.wire(device);
        self.wait_until("a frame", || {
            on_poll();
            frames = wire.take_frames_sent_by_port();
            // Ignore IGMP and MLD reports.
            frames.retain(|frame| {
                !matches!(
                    (frame[12], frame[20], frame[23]),
                    (0x08, _, 2) | (0x86, 0, _)
                )
            });
            frames.retain(|frame| match reply_to_unicast_arp_request(frame) {
                Some(answer) => !wire.send_to_port(answer),
                None => true,
            });
            !frames.is_empty()
        })
        .await;
        assert_eq!(frames.len(), 1, "{frames:02x?}");
        frames.remove(0)
    }

    /// Waits until the data plane has reported `count` sessions as established, and returns their records.
    pub(crate) async fn wait_for_established(&mut self, count: usize) -> Vec<SessionRecord> {
        let deadline = self.clock.now() + Duration::from_secs(5);
        let mut records = std::collections::BTreeMap::new();
        while records.len() < count {
            assert!(self.clock.now() < deadline, "{records:?}");
            if let Some(Event::Sessions(changes)) = self.events.try_next() {
                for change in changes.unpack() {
                    if let SessionChange::Put(record) = change
                        && record.established
                    {
                        records.insert(record.id, record);
                    }
                }
            }
            tokio::task::yield_now().await;
        }
        records.into_values().collect()
    }

    pub(crate) async fn session_ids(&self) -> Vec<SessionId> {
        let mut sessions = Vec::new();
        let listed = self
            .handle
            .sessions()
            .list(|it| sessions.push(it.record.id));
        listed.await.unwrap();
        sessions
    }

    pub(crate) async fn stop(self) {
        self.subsystem.stop(Duration::from_secs(5)).await;
    }
}

/// The neighbour's ARP reply, if `frame` is a unicast ARP poll (RFC 1122 §2.3.2.1).
fn reply_to_unicast_arp_request(frame: &[u8]) -> Option<Vec<u8>> {
    let is_request = frame[12..14] == [8, 6] && frame[20..22] == [0, 1];
    if !is_request || frame[..6] == MacAddr::BROADCAST.0 {
        return None;
    }
    let (neighbor, requester) = (&frame[..6], &frame[22..32]);
    let link = [&frame[6..12], neighbor, &frame[12..20], &[0, 2]].concat();
    Some([&link[..], neighbor, &frame[38..42], requester].concat())
}

/// Forwards a UDP request and its reply through the node, and returns the external NAT port.
pub(crate) async fn exchange_udp_returning_nat_port(node: &Node, client_port: u16) -> u16 {
    let request = frame_from_client(SERVER).udp(client_port, 53, b"question");
    let left = node.forward("fake-lan", request, "fake-wan").await;
    let external = source_port(&left);
    let expected = FrameBuilder::new(WAN_VIRTUAL_MAC, SERVER_MAC, SOURCE_NAT_IP, SERVER).ttl(63);
    assert_eq!(left, expected.udp(external, 53, b"question"));

    let answer = frame_from_server().udp(53, external, b"answer");
    let expected = FrameBuilder::new(LAN_VIRTUAL_MAC, CLIENT_MAC, SERVER, CLIENT).ttl(63);
    assert_eq!(
        node.forward("fake-wan", answer, "fake-lan").await,
        expected.udp(53, client_port, b"answer")
    );
    external
}
