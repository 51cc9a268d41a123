//! The subscribers and rate limits of the punt path, which carries packets to local services.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use runtime::mailbox::mailbox;
use runtime::{Mailbox, MailboxSender};
use types::{DropReason, Giid, Instant, Name, Rate, TokenBucket};
use wire::IpPacket;

use crate::io::port::Offload;
use crate::model::plan::InterfacePlan;

/// The maximum number of punted frames queued for one local service. Further ones are dropped as `queue-full`.
const QUEUE_LEN: usize = 2_048;
/// The minimum interval between warnings about the same exceeded punt rate limit.
const LOG_INTERVAL: Duration = Duration::from_mins(1);

/// A local service to which the data plane punts packets. Each has its own rate limit on each interface.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum PuntService {
    /// BGP, for FRR.
    Bgp,
    /// OSPF, for FRR.
    Ospf,
    /// BFD, for FRR.
    Bfd,
    /// PIM, for FRR.
    Pim,
    /// Copies of multicast data, for FRR.
    PimData,
    /// IGMP and MLD messages, for multicast group membership.
    Membership,
    /// Router solicitations.
    RouterDiscovery,
    /// The DHCP server or relay, which receives IPv4 UDP to port 67 with any addresses.
    DhcpServer,
    /// The DHCP client, which receives IPv4 UDP to port 68 with any addresses.
    DhcpClient,
    /// TCP and UDP to a router address that match no session, for the DNS forwarder.
    Dns,
    /// Services of the node's own Linux. They receive TCP and UDP to a router address that matches no session and that
    /// the DNS forwarder ignores.
    Host,
    /// Replies on the connections that the node itself opens. This service is matched before `Dns` and `Host`.
    OutboundClient,
}

impl PuntService {
    /// The service's punt rate limit on each interface: packets per second, and the burst size.
    pub const fn rate_and_burst(self) -> (u32, u32) {
        match self {
            Self::Bgp | Self::OutboundClient => (50_000, 2_000),
            Self::Ospf | Self::Pim | Self::PimData => (10_000, 500),
            Self::Bfd => (10_000, 200),
            Self::RouterDiscovery => (100, 50),
            Self::Membership => (1_000, 1_024),
            Self::DhcpServer => (1_000, 500),
            Self::DhcpClient => (100, 100),
            Self::Dns => (5_000, 500),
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
    pub is_active: bool,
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
    /// The local service receives the packet, in this rate limit class, only if a firewall rule allows it. Otherwise it
    /// is dropped as `host-service-denied`.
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
}

type PuntFilter = dyn Fn(&PuntCandidate<'_>) -> PuntVerdict + Send + Sync;

#[derive(Clone)]
pub(crate) struct Subscriber {
    pub(crate) filter: Arc<PuntFilter>,
    pub(crate) queue: MailboxSender<PuntedFrame>,
}

struct PuntRateLimiter {
    rate: Rate,
    tokens: TokenBucket,
    next_warning_at: Instant,
}

/// The state of the punt path, which all session processors share.
#[derive(Default)]
pub struct PuntPath {
    pub(crate) subscribers: ArcSwap<BTreeMap<PuntService, Subscriber>>,
    buckets: Mutex<BTreeMap<(PuntService, u8, Giid), PuntRateLimiter>>,
}

impl PuntPath {
    /// Subscribes to the punted packets of `service`. The subscription receives nothing until it has a filter.
    pub fn subscribe(self: &Arc<Self>, service: PuntService) -> Subscription {
        let (queue, frames) = mailbox(QUEUE_LEN);
        Subscription {
            path: Arc::clone(self),
            service,
            queue,
            frames,
        }
    }

    /// Counts one packet against the rate limit of a service's class on `interface`. Fails if the limit is exceeded.
    pub(crate) fn check_rate_limit(
        &self,
        (service, class): (PuntService, u8),
        interface: &InterfacePlan,
        now: Instant,
    ) -> Result<(), DropReason> {
        let (per_second, burst) = service.rate_and_burst();
        let mut buckets = self.buckets.lock();
        let entry = buckets.entry((service, class, interface.giid));
        let bucket = entry.or_insert_with(|| PuntRateLimiter {
            rate: Rate::per_second(per_second, burst),
            tokens: TokenBucket::default(),
            next_warning_at: now,
        });
        if bucket.tokens.take(bucket.rate, now) {
            return Ok(());
        }
        if now >= bucket.next_warning_at {
            bucket.next_warning_at = now + LOG_INTERVAL;
            drop(buckets);
            tracing::warn!(?service, interface = %interface.name, per_second, "packets for a local service exceed its rate limit");
        }
        Err(DropReason::PuntRateLimited)
    }
}

/// A subscription to the punted packets of one local service. Dropping it unsubscribes.
pub struct Subscription {
    path: Arc<PuntPath>,
    service: PuntService,
    queue: MailboxSender<PuntedFrame>,
    frames: Mailbox<PuntedFrame>,
}

impl Subscription {
    /// Replaces the service's filter. It runs on the session processors, and must not block.
    pub fn set_filter(
        &self,
        filter: impl Fn(&PuntCandidate<'_>) -> PuntVerdict + Send + Sync + 'static,
    ) {
        let subscriber = Subscriber {
            filter: Arc::new(filter),
            queue: self.queue.clone(),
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
            Some(frame) => frame,
            // `self.queue` keeps the queue open.
            None => std::future::pending().await,
        }
    }

    /// Returns a frame if one is queued.
    pub fn try_next(&mut self) -> Option<PuntedFrame> {
        self.frames.try_next()
    }
}
