//! A running data plane with wait helpers for tests.

use std::time::Duration;

use forwarding::{Event, Handle, start_on};
use runtime::{Clock, Mailbox, Subsystem};
use types::{
    DropReason, EpochGate, Giid, MacAddr, NeighborRecord, NodeId, SessionChange, SessionId,
    SessionRecord,
};

use super::fake_devices::FakeDevices;
use crate::support::frames::Build;
use crate::support::{
    CLIENT, CLIENT_MAC, EXTERNAL, LAN_VIRTUAL, SERVER, SERVER_MAC, WAN_VIRTUAL, from_client,
    from_server, plan, source_port,
};

/// A running data plane.
pub(crate) struct Node {
    pub(crate) devices: FakeDevices,
    pub(crate) handle: Handle,
    pub(crate) gate: EpochGate,
    pub(crate) clock: Clock,
    pub(crate) events: Mailbox<Event>,
    subsystem: Subsystem,
}

impl Node {
    pub(crate) fn start(node: NodeId, workers: usize) -> Self {
        Self::start_on(FakeDevices::new(), node, workers)
    }

    pub(crate) fn start_on(devices: FakeDevices, node: NodeId, workers: usize) -> Self {
        let gate = EpochGate::closed();
        let clock = Clock::start();
        let (outlet, events) = runtime::mailbox::mailbox(1024);
        let mut subsystem = Subsystem::default();
        let handle = start_on(
            Box::new(devices.clone()),
            plan(node, workers),
            gate.clone().into(),
            clock,
            outlet,
            &mut subsystem,
        )
        .unwrap();
        handle
            .nat_ports()
            .grant(EXTERNAL.parse().unwrap(), &[u16::from(node.0)]);
        Self {
            devices,
            handle,
            gate,
            clock,
            events,
            subsystem,
        }
    }

    pub(crate) async fn know_everybody(&self) {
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
        self.until("neighbours are known", || {
            self.handle.status().neighbors().len() == 2
        })
        .await;
    }

    /// Waits for a condition, five seconds at most.
    pub(crate) async fn until(&self, what: &str, mut condition: impl FnMut() -> bool) {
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
        self.next_frame_while(device, || ()).await
    }

    /// What leaves by `there` when `frame` comes in by `here`. On a machine that is busy with other things a frame may wait
    /// for too long between two processors, and is dropped; then it is sent again, as its sender would.
    pub(crate) async fn passed_on(&self, here: &str, frame: Vec<u8>, there: &str) -> Vec<u8> {
        self.next_frame_while(there, self.send(here, frame)).await
    }

    /// The same for a frame that is to be the first one dropped for `reason`.
    pub(crate) async fn lost(&self, here: &str, frame: Vec<u8>, reason: DropReason) {
        let mut again_if_late = self.send(here, frame);
        self.until("the loss is counted", || {
            again_if_late();
            self.dropped_for(reason) == 1
        })
        .await;
    }

    /// Gives what sends it again if it was too late.
    fn send(&self, here: &str, frame: Vec<u8>) -> impl FnMut() {
        let wire = self.devices.wire(here);
        let mut known = self.dropped_for(DropReason::QueueTimeout);
        assert!(wire.send(frame.clone()));
        move || {
            let late = self.dropped_for(DropReason::QueueTimeout);
            if late > std::mem::replace(&mut known, late) {
                assert!(wire.send(frame.clone()));
            }
        }
    }

    pub(crate) fn dropped_for(&self, reason: DropReason) -> u64 {
        let drops = self.handle.status().drops().into_iter();
        drops
            .filter(|it| it.reason == reason)
            .map(|it| it.count)
            .sum()
    }

    async fn next_frame_while(&self, device: &str, mut waits: impl FnMut()) -> Vec<u8> {
        let mut frames = Vec::new();
        let wire = self.devices.wire(device);
        self.until("a frame", || {
            waits();
            frames = wire.take();
            // IGMP and MLD reports.
            frames.retain(|frame| {
                !matches!(
                    (frame[12], frame[20], frame[23]),
                    (0x08, _, 2) | (0x86, 0, _)
                )
            });
            frames.retain(|frame| match still_there(frame) {
                Some(answer) => !wire.send(answer),
                None => true,
            });
            !frames.is_empty()
        })
        .await;
        assert_eq!(frames.len(), 1, "{frames:02x?}");
        frames.remove(0)
    }

    /// Waits until the data plane has reported these sessions as established.
    pub(crate) async fn established(&mut self, count: usize) -> Vec<SessionRecord> {
        let deadline = self.clock.now() + Duration::from_secs(5);
        let mut records = std::collections::BTreeMap::new();
        while records.len() < count {
            assert!(self.clock.now() < deadline, "{records:?}");
            if let Some(Event::Sessions(changes)) = self.events.try_next() {
                for change in changes {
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

    pub(crate) async fn sessions(&self) -> Vec<SessionId> {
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

/// A known neighbour's answer, if `frame` asks whether it is still there (RFC 1122 §2.3.2.1).
fn still_there(frame: &[u8]) -> Option<Vec<u8>> {
    let is_asked = frame[12..14] == [8, 6] && frame[20..22] == [0, 1];
    if !is_asked || frame[..6] == MacAddr::BROADCAST.0 {
        return None;
    }
    let (neighbor, asker) = (&frame[..6], &frame[22..32]);
    let link = [&frame[6..12], neighbor, &frame[12..20], &[0, 2]].concat();
    Some([&link[..], neighbor, &frame[38..42], asker].concat())
}

/// A question and its answer through the node; the external port.
pub(crate) async fn talk(node: &Node, client_port: u16) -> u16 {
    let question = from_client(SERVER).udp(client_port, 53, b"question");
    let left = node.passed_on("fake-lan", question, "fake-wan").await;
    let external = source_port(&left);
    let expected = Build::new(WAN_VIRTUAL, SERVER_MAC, EXTERNAL, SERVER).ttl(63);
    assert_eq!(left, expected.udp(external, 53, b"question"));

    let answer = from_server().udp(53, external, b"answer");
    let expected = Build::new(LAN_VIRTUAL, CLIENT_MAC, SERVER, CLIENT).ttl(63);
    assert_eq!(
        node.passed_on("fake-wan", answer, "fake-lan").await,
        expected.udp(53, client_port, b"answer")
    );
    external
}
