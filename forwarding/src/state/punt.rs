//! The subscribers and rate limits of the punt path, which carries packets to local services.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use runtime::mailbox::mailbox;
use runtime::{Mailbox, MailboxSender};
use types::{Giid, Host, Instant, Name, PacketSender, Resource, SenderLimiter, SenderSlotQuotas};
use wire::IpPacket;

use crate::io::port::Offload;
use crate::model::plan::InterfacePlan;

/// The maximum number of punted frames queued for one local service. Frames beyond their sender's share are dropped as
/// `queue-full`.
const QUEUE_LEN: usize = 4_096;
const RATE_LIMIT_WARNING_INTERVAL: Duration = Duration::from_mins(1);

/// A local service to which the data plane punts packets. Each has its own rate limit for each sender.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum PuntService {
    /// BGP, for FRR.
    Bgp,
    /// OSPF, for FRR.
    Ospf,
    /// BFD, for the sessions with BGP and OSPF neighbours.
    Bfd,
    /// PIM, for FRR.
    Pim,
    /// Copies of multicast data, for FRR.
    PimData,
    /// IGMP and MLD messages, for multicast group membership.
    Membership,
    /// Multicast DNS, for the relay.
    Mdns,
    /// UDP broadcasts, for the relay.
    BroadcastRelay,
    /// Router solicitations.
    RouterDiscovery,
    /// The DHCP server or relay, which receives IPv4 UDP to port 67 with any addresses.
    DhcpServer,
    /// The DHCP client, which receives IPv4 UDP to port 68 with any addresses.
    DhcpClient,
    /// The DHCP server's address probes, which receive ARP replies.
    DhcpServerProbes,
    /// The same for the DHCP client.
    DhcpClientProbes,
    /// The client of an IPv6 uplink, which receives router advertisements and link-scoped UDP to port 546.
    Ipv6Client,
    /// TCP and UDP to a router address that match no session, for the DNS forwarder.
    Dns,
    /// Services of the node's own Linux. They receive TCP and UDP to a router address that matches no session and that
    /// the DNS forwarder ignores.
    Host,
    /// Replies on the connections that either node's process opens. It receives only packets that match its sessions.
    OutboundClient,
    /// Replies on the connections of either node's Linux, to which the firewall rules apply.
    Linux,
    /// The requests of a certificate authority that validates a name. This service is matched before `Host`.
    HttpChallenge,
    /// Replies on the connections of an address hook. It receives only packets that match one of its sessions.
    Hook,
    /// The PPPoE client, which receives discovery frames and the session frames that carry no IP packet.
    Pppoe,
}

impl PuntService {
    /// The resource under which a host that exceeds the service's limits is reported.
    pub(crate) const fn rate_limit_resource_label(self) -> Resource {
        match self {
            Self::DhcpServer => Resource::DhcpMessages,
            Self::Dns => Resource::DnsQueries,
            Self::Mdns => Resource::MdnsMessages,
            Self::Bgp
            | Self::Ospf
            | Self::Bfd
            | Self::Pim
            | Self::PimData
            | Self::BroadcastRelay
            | Self::Membership
            | Self::RouterDiscovery
            | Self::DhcpClient
            | Self::DhcpServerProbes
            | Self::DhcpClientProbes
            | Self::Ipv6Client
            | Self::Host
            | Self::Pppoe
            | Self::Hook
            | Self::Linux
            | Self::HttpChallenge
            | Self::OutboundClient => Resource::PuntedPackets,
        }
    }

    /// The service's punt rate limit for one source address: packets per second, and the burst size. See
    /// [`SenderLimiter`] for the limits of a MAC address and an interface.
    pub const fn rate_and_burst(self) -> (u32, u32) {
        match self {
            Self::Bgp | Self::OutboundClient | Self::Linux | Self::Hook => (50_000, 2_000),
            Self::Ospf | Self::Pim | Self::PimData => (10_000, 500),
            Self::Bfd => (10_000, 200),
            Self::RouterDiscovery => (100, 50),
            Self::BroadcastRelay | Self::Mdns | Self::Pppoe | Self::HttpChallenge => (200, 200),
            Self::Membership => (1_000, 1_024),
            Self::DhcpServer | Self::DhcpServerProbes | Self::DhcpClientProbes => (1_000, 500),
            Self::DhcpClient | Self::Ipv6Client => (100, 100),
            Self::Dns => (250_000, 2_000),
            Self::Host => (20_000, 500),
        }
    }
}

/// A packet and its context, from which a local service's filter decides whether to receive it.
#[derive(Clone, Copy, Debug)]
pub struct PuntCandidate<'a> {
    /// The ingress interface.
    pub interface: &'a InterfacePlan,
    /// The packet's parsed IP and transport headers.
    pub ip: &'a IpPacket,
    /// The source and destination ports; for an ICMP error, those of the quoted packet, reversed. `None` for a
    /// non-first fragment.
    pub ports: Option<(u16, u16)>,
    /// Whether the destination is a broadcast address, or a router address that this node currently serves.
    pub is_local: bool,
    /// Whether this node is active on the ingress interface, or that interface belongs to this node alone.
    pub is_node_active_on_ingress: bool,
    /// The sender's tenant.
    pub tenant: Option<&'a Name>,
}

/// A local service's decision on whether it receives a packet.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum PuntVerdict {
    /// The packet is not for this service, and continues through the pipeline.
    Ignore,
    /// The local service receives the packet.
    Accept,
    /// The local service receives the packet, under a separate rate limit for each class number.
    AcceptClass(u8),
    /// The local service receives the packet, in this rate limit class, only if a firewall rule allows it and names the
    /// router. Otherwise it is dropped as `host-service-denied`.
    AcceptIfRuleAllows(u8),
    /// The packet is dropped as `host-service-denied`.
    Deny,
}

impl From<bool> for PuntVerdict {
    fn from(accepts: bool) -> Self {
        if accepts { Self::Accept } else { Self::Ignore }
    }
}

/// A frame that the data plane passes to a local service.
#[derive(Debug)]
pub struct PuntedFrame {
    /// The ingress interface.
    pub interface: Giid,
    /// The frame, without a VLAN tag.
    pub frame: Vec<u8>,
    /// The offload that the frame still needs: `Segments` for a GSO frame. Other frames have complete checksums.
    pub offload: Offload,
    /// For a reply in a session that the service has opened, the internal address from which it did so.
    pub opened_from: Option<IpAddr>,
}

type PuntFilter = dyn Fn(&PuntCandidate<'_>) -> PuntVerdict + Send + Sync;

#[derive(Clone)]
pub(crate) struct Subscriber {
    pub(crate) filter: Arc<PuntFilter>,
    pub(crate) queue: MailboxSender<(PacketSender, PuntedFrame)>,
    shares: Arc<Mutex<SenderSlotQuotas>>,
}

impl Subscriber {
    /// Queues a frame for the service. The error names the host that has used its share of the queue, or none if the
    /// service has ended.
    pub(crate) fn try_enqueue(
        &self,
        sender: PacketSender,
        frame: PuntedFrame,
    ) -> Result<(), Option<Host>> {
        self.shares.lock().acquire(sender)?;
        self.queue.try_send((sender, frame)).map_err(|_| {
            self.shares.lock().release(sender);
            None
        })
    }
}

#[derive(Default)]
struct PuntRateLimiter {
    senders: SenderLimiter,
    next_warning_at: Instant,
}

/// The state of the punt path, which all session processors share.
#[derive(Default)]
pub struct PuntDispatcher {
    pub(crate) subscribers: ArcSwap<BTreeMap<PuntService, Subscriber>>,
    buckets: Mutex<BTreeMap<(PuntService, u8, Giid), PuntRateLimiter>>,
}

impl PuntDispatcher {
    /// Subscribes to the punted packets of `service`. The subscription receives nothing until it has a filter.
    pub fn subscribe(self: &Arc<Self>, service: PuntService) -> Subscription {
        let (queue, frames) = mailbox(QUEUE_LEN);
        Subscription {
            path: Arc::clone(self),
            service,
            queue,
            frames,
            shares: Arc::new(Mutex::new(SenderSlotQuotas::new(QUEUE_LEN))),
        }
    }

    /// Counts one packet against the rate limit of a service's class on `interface`. The error names the host that
    /// exceeds it.
    pub(crate) fn check_rate_limit(
        &self,
        (service, class): (PuntService, u8),
        interface: &InterfacePlan,
        sender: PacketSender,
        now: Instant,
    ) -> Result<(), Host> {
        let limit @ (per_second, _) = service.rate_and_burst();
        let mut buckets = self.buckets.lock();
        let bucket = buckets.entry((service, class, interface.giid)).or_default();
        let Err(host) = bucket.senders.take(sender, limit, now) else {
            return Ok(());
        };
        if now >= bucket.next_warning_at {
            bucket.next_warning_at = now + RATE_LIMIT_WARNING_INTERVAL;
            drop(buckets);
            tracing::warn!(?service, interface = %interface.name, %host, per_second, "packets for a local service exceed its rate limit");
        }
        Err(host)
    }
}

/// A subscription to the punted packets of one local service. Dropping it unsubscribes.
pub struct Subscription {
    path: Arc<PuntDispatcher>,
    service: PuntService,
    queue: MailboxSender<(PacketSender, PuntedFrame)>,
    frames: Mailbox<(PacketSender, PuntedFrame)>,
    shares: Arc<Mutex<SenderSlotQuotas>>,
}

impl Subscription {
    /// Receives every frame that the data plane has for the service.
    pub fn accept_all(&self) {
        self.set_filter(|_| PuntVerdict::Accept);
    }

    /// Replaces the service's filter. It runs on the session processors, and must not block.
    pub fn set_filter(
        &self,
        filter: impl Fn(&PuntCandidate<'_>) -> PuntVerdict + Send + Sync + 'static,
    ) {
        let subscriber = Subscriber {
            filter: Arc::new(filter),
            queue: self.queue.clone(),
            shares: Arc::clone(&self.shares),
        };
        self.path.subscribers.rcu(|subscribers| {
            let mut subscribers = BTreeMap::clone(subscribers);
            subscribers.insert(self.service, subscriber.clone());
            subscribers
        });
    }

    /// Waits for a frame. Cancel safe.
    pub async fn next(&mut self) -> PuntedFrame {
        match self.frames.next().await {
            Some(queued) => self.release_sender_quota(queued),
            // `self.queue` keeps the queue open.
            None => std::future::pending().await,
        }
    }

    /// Returns a frame if one is queued.
    pub fn try_next(&mut self) -> Option<PuntedFrame> {
        self.frames
            .try_next()
            .map(|it| self.release_sender_quota(it))
    }

    fn release_sender_quota(&self, (sender, frame): (PacketSender, PuntedFrame)) -> PuntedFrame {
        self.shares.lock().release(sender);
        frame
    }
}
