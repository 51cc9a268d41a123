//! The I/O of one virtual router: sockets, frames, announcements and counters.

use std::net::IpAddr;
use std::os::fd::BorrowedFd;
use std::sync::Arc;
use std::time::Duration;

use types::{Instant, Probe, VlanId};
use vrrp_machine::{
    Advert, AdvertInterval, Cause, MemberId, Priority, RouterState, StateName, VirtualRouter,
};
use wire::vrrp::ChecksumForm;
use wire::{build, probe};

use crate::announce::Announcer;
use crate::bound_member::BoundMember;
use crate::frame::{Framer, Invalid};
use crate::liveness::{Liveness, Path};
use crate::plan::MemberPlan;
use crate::socket::FramePort;
use crate::status::{MemberStatus, OlderRouter, Step};
use crate::unicast::UnicastPeers;

/// A warning about received frames at most this often.
const WARN_GAP: Duration = Duration::from_secs(10);
/// Announcements that one member sends before the thread serves the others and its timers.
const ANNOUNCEMENT_BATCH: usize = 128;

/// One member.
#[derive(Debug)]
pub(crate) struct Member {
    pub(crate) id: MemberId,
    pub(crate) plan: MemberPlan,
    checksum: ChecksumForm,
    framer: Framer,
    /// `None` while the device is gone.
    port: Option<Arc<FramePort>>,
    unicast: UnicastPeers,
    probes: Option<Arc<FramePort>>,
    pub(crate) liveness: Liveness,
    /// Receives the replies of hosts to link checks.
    pub(crate) replies: Option<Arc<FramePort>>,
    pub(crate) has_carrier: bool,
    /// The device has a carrier, and the link check has not found it dead.
    pub(crate) link_up: bool,
    pub(crate) announcer: Announcer,
    figures: Counters,
    frame: Vec<u8>,
}

/// What `show vrrp` counts.
#[derive(Debug, Default)]
struct Counters {
    adverts_sent: u64,
    send_errors: u64,
    adverts_received: u64,
    resignations_received: u64,
    invalid: [u64; Invalid::ALL.len()],
    other_addresses: u64,
    pseudo_header_checksums: u64,
    announcements_sent: u64,
    became_active: u64,
    steps: Vec<(Step, u64)>,
    resignations_sent: u64,
    heard_from: Option<IpAddr>,
    heard_at: Option<Instant>,
    older_router: Option<OlderRouter>,
    foreign_router: Option<(IpAddr, Instant)>,
    state: Option<StateName>,
    last_change: Option<Instant>,
    warned_at: Option<Instant>,
}

impl Member {
    pub(crate) fn new(id: MemberId, placed: BoundMember, checksum: ChecksumForm) -> Self {
        let BoundMember {
            plan,
            port,
            peers,
            probes,
            liveness,
            replies,
        } = placed;
        let mut unicast = UnicastPeers::default();
        unicast.follow(peers);
        let framer = framer(&plan, checksum);
        Self {
            id,
            announcer: announcer(&plan),
            framer,
            port,
            unicast,
            probes,
            liveness: Liveness {
                port: liveness,
                path: Path::default(),
            },
            replies,
            has_carrier: false,
            link_up: false,
            figures: Counters::default(),
            frame: Vec::with_capacity(2_048),
            plan,
            checksum,
        }
    }

    /// Where its adverts come from.
    pub(crate) const fn source(&self) -> IpAddr {
        self.framer.source()
    }

    pub(crate) fn device(&self) -> &str {
        &self.plan.device
    }

    /// Does as `next` says from now on; whether neighbours have to hear of it.
    pub(crate) fn follow(&mut self, next: &BoundMember) -> bool {
        let told = |plan: &MemberPlan| {
            (
                plan.found,
                plan.mac,
                plan.max_refresh,
                plan.announced.clone(),
            )
        };
        let is_news = told(&next.plan) != told(&self.plan);
        let BoundMember {
            plan,
            port,
            peers,
            probes,
            liveness,
            replies,
        } = next.clone();
        if (plan.found, plan.mac) != (self.plan.found, self.plan.mac) {
            self.liveness.path = Path::default();
        }
        self.liveness.port = liveness;
        self.probes = probes;
        self.replies = replies;
        self.unicast.follow(peers);
        self.plan = plan;
        self.port = port;
        self.framer = framer(&self.plan, self.checksum);
        if is_news {
            // That may have been the peer, which applied the new addresses first.
            self.figures.foreign_router = None;
            let counts = self.announcer.counts;
            self.announcer = announcer(&self.plan);
            self.announcer.counts = counts;
        }
        is_news
    }

    /// Where it speaks; nowhere without a device.
    pub(crate) fn port(&self) -> Option<&FramePort> {
        self.port.as_deref()
    }

    /// Takes note of whether frames can pass; whether that has changed.
    pub(crate) const fn look(&mut self, up: bool) -> bool {
        std::mem::replace(&mut self.link_up, up) != up
    }

    /// What to poll.
    pub(crate) fn readable(&self) -> Option<BorrowedFd<'_>> {
        self.port.as_deref().map(FramePort::readable)
    }

    /// What to poll for [`Member::each_probe`].
    pub(crate) fn probes(&self) -> Option<BorrowedFd<'_>> {
        self.probes.as_deref().map(FramePort::readable)
    }

    /// Shows `take` the conflict probes for its address that have come.
    pub(crate) fn each_probe(&self, buffer: &mut [u8], mut take: impl FnMut(Probe)) {
        let Some(port) = &self.probes else { return };
        port.each(buffer, |frame| {
            // The filter has only the end of an IPv6 address.
            let ours = probe::parse(frame).filter(|it| Some(it.0) == self.plan.probed());
            if let Some((_, probe)) = ours {
                take(probe);
            }
        });
    }

    /// Sends one of its own.
    pub(crate) fn probe(&mut self, probe: Probe) {
        if let (Some(device), Some(address)) = (self.plan.found, self.plan.probed()) {
            probe::write(&mut self.frame, device.mac, address, probe);
            self.send();
        }
    }

    /// The next valid advert that has arrived; invalid frames before it are counted.
    pub(crate) fn next_advert(&mut self, buffer: &mut [u8], now: Instant) -> Next {
        // Any error is consumed by asking: a device that goes down reports itself once this way.
        let received = self.port.as_ref().map(|port| port.receive(buffer));
        let Some(Ok(length)) = received else {
            return Next::Empty;
        };
        let frame = buffer.get(..length).unwrap_or(&[]);
        match self.framer.parse(frame) {
            Ok(received) if received.is_foreign => {
                let Advert {
                    source, interval, ..
                } = received.advert;
                self.figures.other_addresses += 1;
                self.figures.foreign_router = Some((source, now + interval.duration() * 4));
                self.warn(
                    now,
                    "it has our VRID but none of our addresses, and is ignored",
                );
                Next::Invalid
            }
            Ok(received) => {
                self.figures.adverts_received += 1;
                self.figures.other_addresses += u64::from(!received.same_addresses);
                let pseudo = received.checksum == ChecksumForm::PseudoHeader;
                self.figures.pseudo_header_checksums += u64::from(pseudo);
                if received.advert.priority == Priority::RELEASE {
                    self.figures.resignations_received += 1;
                } else {
                    self.figures.heard_from = Some(received.advert.source);
                    self.figures.heard_at = Some(now);
                }
                if !received.same_addresses {
                    self.warn(now, "its address list differs from ours");
                }
                Next::Advert(received.advert)
            }
            Err(reason) => {
                if let Some(count) = self.figures.invalid.get_mut(reason as usize) {
                    *count += 1;
                }
                if reason == Invalid::Version
                    && let Some((address, older)) = self.framer.version_two(frame)
                {
                    self.figures.older_router = Some(OlderRouter {
                        address,
                        priority: older.priority,
                        interval: Duration::from_secs(older.interval_s.into()),
                        heard_at: now,
                    });
                }
                // Other virtual routers on the same LAN are nobody's fault, nor is what is meant for other peers.
                if ![Invalid::Vrid, Invalid::NotGroup].contains(&reason) {
                    self.warn(now, reason.as_str());
                }
                Next::Invalid
            }
        }
    }

    fn warn(&mut self, now: Instant, what: &str) {
        if self.figures.warned_at.is_none_or(|at| now - at >= WARN_GAP) {
            self.figures.warned_at = Some(now);
            tracing::warn!(
                device = self.plan.device,
                vrid = %self.plan.vrid,
                what,
                "VRRP frame of another router"
            );
        }
    }

    pub(crate) fn advertise(&mut self, priority: Priority, interval: AdvertInterval) {
        if !self.plan.advertises || !self.framer.advert(priority, interval, &mut self.frame) {
            return;
        }
        let mut is_sent = false;
        if self.unicast.is_empty() {
            is_sent = self.send();
        } else {
            let for_all = self.frame.clone();
            for to in self.unicast.destinations().collect::<Vec<_>>() {
                let written = build::vrrp_unicast(&mut self.frame, &for_all, to, self.checksum);
                is_sent |= written.is_some() && self.send();
            }
        }
        self.figures.adverts_sent += u64::from(is_sent);
        self.figures.resignations_sent += u64::from(is_sent && priority == Priority::RELEASE);
    }

    /// Keeps track of where its unicast peers are.
    pub(crate) fn look_for_peers(&mut self, buffer: &mut [u8], now: Instant) {
        if let Some(device) = self.plan.found {
            self.unicast
                .look_for((device.mac, &self.plan.own), buffer, now);
        }
    }

    /// Sends what the schedule wants now; whether anything went out.
    pub(crate) fn announce_due(&mut self, now: Instant) -> bool {
        let mut any = false;
        for _ in 0..ANNOUNCEMENT_BATCH {
            let due = self.announcer.due(now);
            let Some(&(vlan, address)) = due.and_then(|place| self.plan.announced.get(place))
            else {
                break;
            };
            self.framer.announcement(address, &mut self.frame);
            if self.send_on(vlan) {
                self.figures.announcements_sent += 1;
                self.announcer.counts.refreshes += u64::from(self.announcer.is_refreshing());
                any = true;
            }
        }
        any
    }

    fn send(&mut self) -> bool {
        self.send_on(self.plan.found.map_or(VlanId::UNTAGGED, |it| it.vlan))
    }

    fn send_on(&mut self, vlan: VlanId) -> bool {
        let port = self.port.as_ref().filter(|_| self.link_up);
        let sent = port.is_some_and(|port| port.send_on(vlan, &self.frame).is_ok());
        self.figures.send_errors += u64::from(!sent);
        sent
    }

    /// Keeps the figures that follow from the state.
    pub(crate) fn note_state(
        &mut self,
        router: &VirtualRouter,
        cause: Option<Cause>,
        now: Instant,
    ) {
        let (to, figures) = (self.state(router), &mut self.figures);
        let from = figures.state.replace(to);
        if from != Some(to) {
            figures.last_change = Some(now);
            figures.became_active += u64::from(to == StateName::Active);
        }
        let step = Step {
            from: from.unwrap_or(StateName::Initialize),
            to,
            cause: cause.map_or("link", Cause::word),
        };
        match figures.steps.iter_mut().find(|(known, _)| *known == step) {
            Some((_, count)) => *count += 1,
            None => figures.steps.extend((step.from != to).then_some((step, 1))),
        }
    }

    const fn state(&self, router: &VirtualRouter) -> StateName {
        match router.state() {
            RouterState::Initialize if self.link_up => StateName::Initialize,
            RouterState::Initialize => StateName::Fault,
            RouterState::Backup { .. } => StateName::Backup,
            RouterState::Active { .. } => StateName::Active,
        }
    }

    pub(crate) fn status(&self, router: &VirtualRouter) -> MemberStatus {
        let (interval, active_router) = match router.state() {
            RouterState::Active { .. } => (router.plan().interval, Some(self.source())),
            RouterState::Backup { .. } => (router.active_adver_interval(), self.figures.heard_from),
            RouterState::Initialize => (router.plan().interval, None),
        };
        let figures = &self.figures;
        let invalid = Invalid::ALL.iter().zip(figures.invalid);
        MemberStatus {
            giid: self.plan.giid,
            device: self.plan.device.clone(),
            vrid: self.plan.vrid,
            family: self.plan.addresses.family(),
            state: self.state(router),
            link_up: self.link_up,
            advertises: self.plan.advertises,
            liveness: self.liveness.path.state(),
            interfaces: self.plan.interfaces.clone(),
            addresses: self.plan.addresses.virtual_addresses(),
            source: self.source(),
            priority: router.plan().priority.get(),
            interval,
            active_router: active_router.filter(|_| self.plan.advertises),
            became_active: figures.became_active,
            steps: figures.steps.clone(),
            resignations_sent: figures.resignations_sent,
            announcements: self.announcer.counts,
            adverts_sent: figures.adverts_sent,
            send_errors: figures.send_errors,
            adverts_received: figures.adverts_received,
            resignations_received: figures.resignations_received,
            invalid: invalid
                .filter(|(_, count)| *count > 0)
                .map(|(reason, count)| (*reason, count))
                .collect(),
            other_addresses: figures.other_addresses,
            pseudo_header_checksums: figures.pseudo_header_checksums,
            announcements_sent: figures.announcements_sent,
            heard_at: figures.heard_at,
            older_router: figures.older_router,
            foreign_router: figures.foreign_router,
            last_change: figures.last_change,
        }
    }
}

/// What a receive brought.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Next {
    /// For the machine.
    Advert(Advert),
    /// Counted; there may be more behind it.
    Invalid,
    /// Nothing waits.
    Empty,
}

fn announcer(plan: &MemberPlan) -> Announcer {
    Announcer::new(plan.announced.len(), plan.max_refresh).for_vlans(plan.interfaces.len())
}

fn framer(plan: &MemberPlan, checksum: ChecksumForm) -> Framer {
    let mac = plan.mac.unwrap_or_else(|| plan.device_mac());
    Framer::new(
        (plan.vrid, mac),
        plan.source(),
        plan.addresses.clone(),
        checksum,
    )
    .hearing_at(plan.own.clone())
}
