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

/// Frames that may wait for one subscriber. Further ones are dropped as `queue-full`.
const QUEUE_LEN: usize = 2_048;
/// The shortest time between two log messages about one exceeded limit.
const LOG_INTERVAL: Duration = Duration::from_mins(1);

/// A local service. Each has its own rate limit on each interface.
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
    /// IGMP and MLD.
    Membership,
    /// Router solicitations.
    RouterDiscovery,
    /// IPv4 UDP to port 67, whatever its addresses.
    DhcpServer,
    /// IPv4 UDP to port 68, whatever its addresses.
    DhcpClient,
    /// TCP and UDP to a router address that match no session, for the DNS forwarder.
    Dns,
    /// The same packets if the DNS forwarder ignores them, for the node's Linux.
    Host,
    /// Replies on the connections that the node itself opens. They are offered before the other two.
    Client,
}

impl PuntService {
    /// Packets per second, and the burst size.
    pub const fn limit(self) -> (u32, u32) {
        match self {
            Self::Bgp | Self::Client => (50_000, 2_000),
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

/// A packet that a subscriber's filter is asked about.
#[derive(Clone, Copy, Debug)]
pub struct PuntCandidate<'a> {
    /// The ingress interface.
    pub interface: &'a InterfacePlan,
    /// The packet.
    pub ip: &'a IpPacket,
    /// Source and destination port; of an ICMP error, those of the quoted packet, reversed. A later fragment has none.
    pub ports: Option<(u16, u16)>,
    /// Whether the destination is a broadcast address, or a router address that this node answers now.
    pub is_local: bool,
    /// Whether the interface is unshared, or this node is active on it.
    pub is_active: bool,
    /// The sender's tenant.
    pub tenant: Option<&'a Name>,
}

/// The result of a subscriber's filter.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum PuntVerdict {
    /// The packet continues through the pipeline.
    Ignore,
    /// The subscriber receives the packet.
    Accept,
    /// The same, with a separate rate limit for each class number.
    AcceptClass(u8),
    /// The same, but only if a firewall rule allows the packet. Otherwise it is dropped as `host-service-denied`.
    Restricted(u8),
    /// The packet is dropped as `host-service-denied`.
    Deny,
}

impl From<bool> for PuntVerdict {
    fn from(accepts: bool) -> Self {
        if accepts { Self::Accept } else { Self::Ignore }
    }
}

/// A frame for a subscriber.
#[derive(Debug)]
pub struct Punted {
    /// The ingress interface.
    pub interface: Giid,
    /// The frame, without a VLAN tag.
    pub frame: Vec<u8>,
    /// `Segments` for a GSO frame. Other frames have complete checksums.
    pub offload: Offload,
}

type Filter = dyn Fn(&PuntCandidate<'_>) -> PuntVerdict + Send + Sync;

#[derive(Clone)]
pub(crate) struct Subscriber {
    pub(crate) filter: Arc<Filter>,
    pub(crate) queue: MailboxSender<Punted>,
}

struct Bucket {
    rate: Rate,
    tokens: TokenBucket,
    next_log: Instant,
}

/// The state of the punt path, which all session processors share.
#[derive(Default)]
pub struct PuntPath {
    pub(crate) subscribers: ArcSwap<BTreeMap<PuntService, Subscriber>>,
    buckets: Mutex<BTreeMap<(PuntService, u8, Giid), Bucket>>,
}

impl PuntPath {
    /// Creates a subscription, which receives nothing until it has a filter.
    pub fn subscribe(self: &Arc<Self>, service: PuntService) -> Subscription {
        let (queue, frames) = mailbox(QUEUE_LEN);
        Subscription {
            path: Arc::clone(self),
            service,
            queue,
            frames,
        }
    }

    /// Charges one packet to the limit of a service's class on `interface`.
    pub(crate) fn charge(
        &self,
        (service, class): (PuntService, u8),
        interface: &InterfacePlan,
        now: Instant,
    ) -> Result<(), DropReason> {
        let (per_second, burst) = service.limit();
        let mut buckets = self.buckets.lock();
        let bucket = buckets
            .entry((service, class, interface.giid))
            .or_insert_with(|| Bucket {
                rate: Rate::per_second(per_second, burst),
                tokens: TokenBucket::default(),
                next_log: now,
            });
        if bucket.tokens.take(bucket.rate, now) {
            return Ok(());
        }
        if now >= bucket.next_log {
            bucket.next_log = now + LOG_INTERVAL;
            drop(buckets);
            tracing::warn!(?service, interface = %interface.name, per_second, "packets for a local service exceed its rate limit");
        }
        Err(DropReason::PuntRateLimited)
    }
}

/// Receives the packets of one service until it is dropped.
pub struct Subscription {
    path: Arc<PuntPath>,
    service: PuntService,
    queue: MailboxSender<Punted>,
    frames: Mailbox<Punted>,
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
    pub async fn next(&mut self) -> Punted {
        match self.frames.next().await {
            Some(frame) => frame,
            // `self.queue` keeps the queue open.
            None => std::future::pending().await,
        }
    }

    /// Returns a frame if one is queued.
    pub fn try_next(&mut self) -> Option<Punted> {
        self.frames.try_next()
    }
}
