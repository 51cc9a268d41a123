//! Tests of the servers' limits and of clearing leases, with the DHCP actor on a simulated network and clock.

use std::net::{Ipv4Addr, SocketAddrV4};

use config::valid::{DhcpAssignment, DhcpClientIdentity, DhcpOptions, DhcpServer};
use runtime::mailbox::mailbox;
use runtime::{MailboxSender, Subsystem};
use types::{MacAddr, Resource};
use wire::dhcp::{Message, MessageType, option};

use super::tests::FakeNetwork;
use super::*;
use crate::datagram::{BROADCAST, OutgoingMessage};
use crate::server::tests::{server_with_pool, subnet_ip};
use crate::status::Counters;

const LAN: Giid = Giid(1);
const GUEST_LAN: Giid = Giid(2);

fn mac(number: u16) -> MacAddr {
    let [high, low] = number.to_be_bytes();
    MacAddr([2, 0, 0, 0, high, low])
}

fn message(kind: MessageType, client: u16, last: u8) -> Message {
    let mut message = Message::new(kind, 1, mac(client));
    message.set_option(option::REQUESTED_ADDRESS, subnet_ip(last).octets());
    message
}

fn frame(sender: u16, message: Message) -> Vec<u8> {
    let request = OutgoingMessage {
        src: SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, CLIENT_PORT),
        dst: BROADCAST,
        message,
    };
    request.to_frame(mac(sender)).unwrap()
}

/// A single node with `server` on the LAN, and another server for guests.
struct ServerFixture {
    inputs: MailboxSender<Input>,
    calls: MailboxSender<ActorRequest>,
    sent: Mailbox<Vec<u8>>,
    outputs: PublishedState,
    _resources: (Subsystem, tempfile::TempDir),
}

impl ServerFixture {
    fn start(server: DhcpServer) -> Self {
        let mut guests = server_with_pool(0, 0);
        guests.address = "198.18.0.1/16".parse().unwrap();
        guests.pools[0].range = [198, 18, 1, 0].into()..=[198, 18, 9, 0].into();
        let mut plan = Plan::default();
        plan.servers.extend([(LAN, server), (GUEST_LAN, guests)]);
        plan.needs_lease_table = true;
        let (directory, clock) = (tempfile::tempdir().unwrap(), Clock::start());
        let path = directory.path().join("dhcp.leases");
        let store = LeaseStore::open(path, true, &plan, Now::read(clock));
        let ((inputs, queued), (sender, sent)) = (mailbox(8_192), mailbox(8_192));
        let network = FakeNetwork {
            inputs: queued,
            plan: watch::channel(plan).1,
            sent: sender,
            allowed_drop_reasons: &[
                DropReason::Malformed,
                DropReason::PuntRateLimited,
                DropReason::QueueFull,
            ],
        };
        let ((calls, queue), outputs) = (mailbox(1), PublishedState::default());
        let mut subsystem = Subsystem::default();
        let actor = DhcpActor::new(network, store, queue, outputs.clone(), clock);
        subsystem.spawn_actor("dhcp", clock, actor);
        Self {
            inputs,
            calls,
            sent,
            outputs,
            _resources: (subsystem, directory),
        }
    }

    fn inject(&self, interface: Giid, frame: Vec<u8>) {
        assert!(self.inputs.try_send(Input::Frame(interface, frame)).is_ok());
    }

    /// Lets the actor finish its work, and returns the replies.
    async fn replies(&mut self) -> Vec<Message> {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let frames = std::iter::from_fn(|| self.sent.try_next());
        frames
            .map(|it| IncomingMessage::parse(&it).unwrap().message)
            .collect()
    }

    /// Whether the client's request for an address, in a frame from `sender`, is acknowledged.
    async fn request_is_acked(&mut self, sender: u16, client: u16, last: u8) -> bool {
        let request = message(MessageType::REQUEST, client, last);
        self.inject(LAN, frame(sender, request));
        let replies = self.replies().await;
        replies.iter().any(|it| it.yiaddr == subnet_ip(last))
    }

    async fn leased_last_octets(&mut self) -> Vec<u8> {
        self.replies().await;
        let (reply, result) = oneshot::channel();
        assert!(
            self.calls
                .send(ActorRequest::ListGranted(reply))
                .await
                .is_ok()
        );
        let leases = result.await.unwrap();
        leases.iter().map(|it| it.address.octets()[3]).collect()
    }

    async fn clear(&self, selector: LeaseSelector, interface: Option<Giid>) -> u64 {
        let (reply, result) = oneshot::channel();
        let call = ActorRequest::ClearLeases(selector, interface, reply);
        assert!(self.calls.send(call).await.is_ok());
        result.await.unwrap().count
    }

    fn counters(&self, interface: Giid) -> Counters {
        self.outputs.status.get().counters[&interface]
    }
}

#[tokio::test(start_paused = true)]
async fn client_that_requests_each_address_in_turn_holds_only_the_last() {
    let mut site = ServerFixture::start(server_with_pool(10, 29));
    for last in 10..30 {
        assert!(site.request_is_acked(1, 1, last).await);
    }
    assert_eq!(site.leased_last_octets().await, [29]);
}

#[tokio::test(start_paused = true)]
async fn sender_with_forged_client_addresses_gets_half_of_the_pool() {
    let mut site = ServerFixture::start(server_with_pool(10, 29));
    for last in 10..30 {
        site.inject(
            LAN,
            frame(1, message(MessageType::REQUEST, last.into(), last)),
        );
    }
    let leased = site.leased_last_octets().await;
    assert_eq!(leased.len(), 10);
    assert_eq!(
        site.outputs
            .host_limit_violations
            .total_hits(Resource::DhcpLeases),
        10
    );
    assert!(
        site.request_is_acked(1, leased[0].into(), leased[0]).await,
        "a renewal"
    );
    let free = (10..30).find(|it| !leased.contains(it)).unwrap();
    assert!(site.request_is_acked(2, 2, free).await);
    assert_eq!(site.clear(LeaseSelector::Mac(mac(1)), None).await, 10);
    assert_eq!(site.leased_last_octets().await, [free]);
}

#[tokio::test(start_paused = true)]
async fn configured_lease_limit_counts_all_clients_behind_one_source_mac() {
    let mut server = server_with_pool(10, 29);
    server.max_leases_per_host = Some(1);
    let mut site = ServerFixture::start(server);
    assert!(site.request_is_acked(1, 1, 10).await && site.request_is_acked(1, 1, 11).await);
    assert!(!site.request_is_acked(1, 2, 12).await);
}

#[tokio::test(start_paused = true)]
async fn only_the_last_three_addresses_declined_by_one_sender_stay_unavailable() {
    let mut site = ServerFixture::start(server_with_pool(10, 19));
    for last in 10..20 {
        assert!(site.request_is_acked(1, 1, last).await);
        site.inject(LAN, frame(1, message(MessageType::DECLINE, 1, last)));
    }
    assert_eq!(site.leased_last_octets().await, [17, 18, 19]);
}

#[tokio::test(start_paused = true)]
async fn flood_of_one_sender_is_limited_and_forged_senders_delay_no_other_interface() {
    let mut site = ServerFixture::start(server_with_pool(10, 19));
    for _ in 0..1_000 {
        site.inject(LAN, frame(1, message(MessageType::REQUEST, 1, 99)));
    }
    assert!(site.request_is_acked(2, 2, 10).await);
    assert_eq!(site.counters(LAN).naks, 100);
    assert_eq!(
        site.outputs
            .host_limit_violations
            .total_hits(Resource::DhcpMessages),
        900
    );

    for sender in 1_000..4_000 {
        site.inject(
            GUEST_LAN,
            frame(sender, message(MessageType::REQUEST, sender, 99)),
        );
    }
    site.inject(LAN, frame(2, message(MessageType::DISCOVER, 2, 10)));
    let replies = site.replies().await;
    let position = replies.iter().position(|it| it.chaddr == mac(2)).unwrap();
    assert!(position < 20 && replies.len() > 1_024, "{position}");
    assert!(site.counters(GUEST_LAN).messages_ignored_by_limits > 1_900);
}

#[tokio::test(start_paused = true)]
async fn malformed_and_foreign_releases_end_no_lease() {
    let mut site = ServerFixture::start(server_with_pool(10, 19));
    assert!(site.request_is_acked(1, 1, 10).await);
    let release = message(MessageType::RELEASE, 1, 10);
    let intact = frame(1, release.clone());
    for length in 0..intact.len() {
        site.inject(LAN, intact[..length].to_vec());
    }
    let options: [(u8, &[u8]); 4] = [(53, &[]), (54, &[198, 18]), (50, &[192]), (61, &[1; 256])];
    for (code, value) in options {
        let mut malformed = release.clone();
        malformed.set_option(code, value);
        site.inject(LAN, frame(1, malformed));
    }
    site.inject(LAN, frame(2, release));
    assert_eq!(site.leased_last_octets().await, [10]);
    let counters = site.counters(LAN);
    assert_eq!(
        (counters.malformed, counters.ignored_messages),
        (intact.len() as u64 + 4, 1)
    );
    site.inject(LAN, intact);
    assert!(site.leased_last_octets().await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn clearing_ends_only_the_selected_leases_and_frees_their_addresses() {
    let mut server = server_with_pool(10, 19);
    let assignment = DhcpAssignment {
        host: DhcpClientIdentity::Mac(mac(3)),
        host_name: None,
        options: DhcpOptions::default(),
    };
    server.static_assignments.insert(subnet_ip(5), assignment);
    let mut site = ServerFixture::start(server);
    assert!(site.request_is_acked(1, 1, 10).await && site.request_is_acked(2, 2, 11).await);
    assert!(site.request_is_acked(3, 3, 5).await);
    assert_eq!(site.clear(LeaseSelector::All, Some(GUEST_LAN)).await, 0);
    assert_eq!(
        site.clear(LeaseSelector::Address(subnet_ip(10)), None)
            .await,
        1
    );
    assert!(site.request_is_acked(4, 4, 10).await);
    assert_eq!(site.leased_last_octets().await, [5, 10, 11]);
    assert_eq!(site.clear(LeaseSelector::All, Some(LAN)).await, 3);
    assert!(site.leased_last_octets().await.is_empty());
}
