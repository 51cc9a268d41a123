//! Runs the DHCP actor on a simulated network and clock.

use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Arc;

use runtime::mailbox::mailbox;
use runtime::{MailboxSender, Subsystem};
use types::MacAddr;
use wire::arp::HostAddresses;
use wire::dhcp::{MessageType, option};

use super::*;
use crate::datagram::{BROADCAST, OutgoingMessage};
use crate::server::tests::server_with_pool;
use crate::table::LeaseTable;

const LAN: Giid = Giid(1);
const CLIENT_MAC: MacAddr = MacAddr([2; 6]);
const POOL_ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 10);

pub(super) struct FakeNetwork {
    pub(super) inputs: Mailbox<Input>,
    pub(super) plan: watch::Receiver<Plan>,
    pub(super) sent: MailboxSender<Vec<u8>>,
    /// The reasons for which the actor may drop packets.
    pub(super) allowed_drop_reasons: &'static [DropReason],
}

impl crate::ClientNetwork for FakeNetwork {
    fn cluster_name(&self) -> &'static str {
        "lab"
    }
    fn uplink_health(&self, _: Giid, _: Option<Ipv4Addr>) -> crate::UplinkHealth {
        crate::UplinkHealth::Working
    }
    fn listen_for_arp(&mut self, _: bool) {}
    fn arp_replies(&mut self) -> Vec<(Giid, HostAddresses)> {
        Vec::new()
    }
}

impl Network for FakeNetwork {
    async fn next_input(&mut self) -> Input {
        self.inputs.next().await.unwrap()
    }
    fn try_next_request(&mut self) -> Option<(Giid, Vec<u8>)> {
        let Input::Frame(interface, frame) = self.inputs.try_next()? else {
            panic!("only frames may follow a frame");
        };
        Some((interface, frame))
    }
    fn rebuild_plan(&mut self, _: &[IpAddr]) -> Arc<Plan> {
        self.plan.get()
    }
    fn source_mac_if_active(&self, _: Giid) -> Option<MacAddr> {
        Some(MacAddr([4; 6]))
    }
    fn has_link(&self, _: Giid) -> bool {
        true
    }
    fn send(&self, _: Giid, frame: &[u8]) {
        self.sent.try_send(frame.to_vec()).unwrap();
    }
    fn send_via_routing_table(&self, _: &[u8]) {}
    fn send_arp_probe(&mut self, _: Giid, _: Ipv4Addr) {}
    fn take_arp_reply_senders(&mut self, _: &Plan) -> Vec<HostAddresses> {
        Vec::new()
    }
    fn count_drop(&self, reason: DropReason) {
        assert!(self.allowed_drop_reasons.contains(&reason), "{reason:?}");
    }
}

fn plan_with_server() -> Plan {
    let server = server_with_pool(10, 10);
    let mut plan = Plan::default();
    plan.servers.insert(LAN, server);
    plan.needs_lease_table = true;
    plan
}

fn request_frame() -> Input {
    let mut message = wire::dhcp::Message::new(MessageType::REQUEST, 1, CLIENT_MAC);
    message.set_option(option::REQUESTED_ADDRESS, POOL_ADDRESS.octets());
    let request = OutgoingMessage {
        src: SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, CLIENT_PORT),
        dst: BROADCAST,
        message,
    };
    Input::Frame(LAN, request.to_frame(CLIENT_MAC).unwrap())
}

#[tokio::test(start_paused = true)]
async fn dhcp_actor_is_idle_without_a_server_and_saves_a_lease_before_its_ack() {
    let (directory, clock) = (tempfile::tempdir().unwrap(), Clock::start());
    let path = directory.path().join("dhcp.leases");
    let ((input, inputs), (sent, mut frames)) = (mailbox(1), mailbox(1));
    let ((plans, plan), (_call, calls)) = (watch::channel(Plan::default()), mailbox(1));
    let store = LeaseStore::open(path.clone(), true, &plan.get(), Now::read(clock));
    let network = FakeNetwork {
        inputs,
        plan,
        sent,
        allowed_drop_reasons: &[],
    };
    let service = DhcpActor::new(network, store, calls, PublishedState::default(), clock);
    let mut subsystem = Subsystem::default();
    subsystem.spawn_actor("dhcp", clock, service);
    tokio::time::sleep(Duration::from_hours(1)).await;
    // The start, and the first write of the file.
    assert_eq!(subsystem.actors().health(clock.now())[0].events_handled, 2);

    plans.send(plan_with_server());
    for event in [Input::ConfigChanged, request_frame()] {
        assert!(input.send(event).await.is_ok());
    }
    let frame = tokio::time::timeout(Duration::from_mins(1), frames.next()).await;
    let reply = IncomingMessage::parse(&frame.unwrap().unwrap())
        .unwrap()
        .message;
    assert_eq!(
        (reply.message_type(), reply.yiaddr),
        (Some(MessageType::ACK), POOL_ADDRESS)
    );
    let saved = LeaseTable::new(crate::file::read(&path, Now::read(clock)).unwrap(), 0);
    assert_eq!(saved.get(POOL_ADDRESS).unwrap().host.mac, CLIENT_MAC);
}
