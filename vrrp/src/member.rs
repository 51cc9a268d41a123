//! The I/O of one virtual router: sockets, frames, announcements and counters.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use types::{ConflictProbe, Instant, MacAddr, VlanId};
use vrrp_machine::admission::AdvertFilter;
use vrrp_machine::{
    Advert, AdvertInterval, Family, MemberId, Priority, RouterState, StateName, TransitionCause,
    VirtualRouter,
};
use wire::vrrp::{ChecksumForm, Header};
use wire::{build, probe, sender_mark};

use crate::announce::Announcer;
use crate::bound_member::MemberWithSockets;
use crate::frame::{self, FrameCodec, Invalid};
use crate::line_probe;
use crate::liveness::{LivenessProber, ProbeResults};
use crate::plan::MemberPlan;
use crate::signer::Signer;
use crate::socket::PacketSocketPair;
use crate::status::{MemberStateChange, MemberStatus, Vrrpv2Router};
use crate::unicast::UnicastPeers;

const WARNING_INTERVAL: Duration = Duration::from_secs(10);
/// The maximum number of announcements that one member sends before the thread serves the other members and its timers.
const MAX_ANNOUNCEMENTS_PER_BATCH: usize = 128;
/// How many different advertisements are remembered, because a switch may return one after the priority has changed.
const REMEMBERED_ADVERTS: usize = 4;

#[derive(Debug)]
pub(crate) struct Member {
    pub(crate) id: MemberId,
    pub(crate) plan: MemberPlan,
    checksum: ChecksumForm,
    framer: FrameCodec,
    /// The advertisement socket; `None` while the device is missing.
    pub(crate) port: Option<Arc<PacketSocketPair>>,
    unicast: UnicastPeers,
    pub(crate) conflict_probe_socket: Option<Arc<PacketSocketPair>>,
    pub(crate) liveness_prober: LivenessProber,
    pub(crate) link_check_reply_socket: Option<Arc<PacketSocketPair>>,
    pub(crate) provider_reply_socket: Option<Arc<PacketSocketPair>>,
    /// Receives the replies to the link check on PPPoE lines; `None` before the first session.
    pub(crate) pppoe_echo_socket: Option<Arc<PacketSocketPair>>,
    pub(crate) has_carrier: bool,
    /// Whether the device has a carrier, and the link check has not found it dead.
    pub(crate) link_up: bool,
    pub(crate) announcer: Announcer,
    pub(crate) filter: AdvertFilter,
    counters: Counters,
    frame: Vec<u8>,
    /// The frames of the last advertisements sent, oldest first.
    recent_adverts: VecDeque<Vec<u8>>,
}

/// A virtual router's counters and last events, for `show vrrp`.
#[derive(Debug, Default)]
struct Counters {
    adverts_sent: u64,
    send_errors: u64,
    adverts_received: u64,
    resignations_received: u64,
    invalid: [u64; Invalid::ALL.len()],
    address_list_mismatches: u64,
    pseudo_header_checksums: u64,
    announcements_sent: u64,
    became_active: u64,
    state_changes: Vec<(MemberStateChange, u64)>,
    resignations_sent: u64,
    last_advert_source: Option<IpAddr>,
    last_advert_at: Option<Instant>,
    vrrpv2_router: Option<Vrrpv2Router>,
    foreign_router: Option<(IpAddr, Instant)>,
    /// The source MAC address of the last frame read.
    last_source_mac: Option<MacAddr>,
    last_ignored_advert: Option<(MacAddr, Instant)>,
    state: Option<StateName>,
    last_change: Option<Instant>,
    warned_at: Option<Instant>,
}

impl Member {
    pub(crate) fn new(id: MemberId, bound: MemberWithSockets, checksum: ChecksumForm) -> Self {
        let mut unicast = UnicastPeers::default();
        unicast.set_peers(bound.unicast_peer_sockets);
        Self {
            id,
            announcer: build_announcer(&bound.plan),
            framer: build_frame_codec(&bound.plan, checksum),
            port: bound.port,
            unicast,
            conflict_probe_socket: bound.conflict_probe_socket,
            liveness_prober: LivenessProber {
                socket: bound.liveness_socket,
                results: ProbeResults::default(),
            },
            link_check_reply_socket: bound.link_check_reply_socket,
            provider_reply_socket: bound.provider_reply_socket,
            pppoe_echo_socket: bound.pppoe_echo_socket,
            has_carrier: false,
            link_up: false,
            filter: AdvertFilter::default(),
            recent_adverts: VecDeque::new(),
            counters: Counters::default(),
            frame: Vec::with_capacity(2_048),
            plan: bound.plan,
            checksum,
        }
    }

    pub(crate) const fn source(&self) -> IpAddr {
        self.framer.source()
    }

    pub(crate) fn device(&self) -> &str {
        &self.plan.device
    }

    /// Applies the settings and sockets of `next` to this virtual router. Returns whether the virtual addresses must be
    /// announced again.
    pub(crate) fn reconfigure(&mut self, next: &MemberWithSockets) -> bool {
        let (old, new) = (&self.plan, &next.plan);
        let has_moved = (new.resolved_device, new.mac) != (old.resolved_device, old.mac);
        let has_changed = has_moved
            || new.max_announcement_interval != old.max_announcement_interval
            || new.provider_macs != old.provider_macs
            || new.pppoe_sessions != old.pppoe_sessions
            || new.announced_addresses != old.announced_addresses;
        if has_moved {
            self.liveness_prober.results = ProbeResults::default();
        }
        let next = next.clone();
        self.liveness_prober.socket = next.liveness_socket;
        self.conflict_probe_socket = next.conflict_probe_socket;
        self.link_check_reply_socket = next.link_check_reply_socket;
        self.provider_reply_socket = next.provider_reply_socket;
        self.pppoe_echo_socket = next.pppoe_echo_socket;
        self.unicast.set_peers(next.unicast_peer_sockets);
        self.plan = next.plan;
        self.port = next.port;
        self.framer = build_frame_codec(&self.plan, self.checksum);
        if has_changed {
            // The foreign router may have been the peer, which applied the new addresses first.
            self.counters.foreign_router = None;
            let counts = self.announcer.counts;
            self.announcer = build_announcer(&self.plan);
            self.announcer.counts = counts;
        }
        has_changed
    }

    /// The advertisement socket; `None` while the device is missing.
    pub(crate) fn port(&self) -> Option<&PacketSocketPair> {
        self.port.as_deref()
    }

    pub(crate) fn send_conflict_probe(
        &mut self,
        probe: ConflictProbe,
        signer: Option<&mut Signer>,
        now: Instant,
    ) {
        let Some(device) = self.plan.resolved_device else {
            return;
        };
        let virtual_address = self.plan.probe_address();
        let is_ipv4 = self.plan.addresses.family() == Family::V4;
        let Some(address) = virtual_address.or(is_ipv4.then_some(line_probe::ADDRESS)) else {
            return;
        };
        let mac = self.plan.probe_mac();
        match signer {
            Some(it) => it.write_probe(&mut self.frame, mac, (address, probe), now),
            None => probe::write(&mut self.frame, mac, address, probe),
        }
        if virtual_address.is_none() {
            // The provider must see only the shared MAC address.
            line_probe::wrap(&mut self.frame, self.plan.mac.unwrap_or(device.mac));
        }
        self.send_buffered_frame();
    }

    /// Records the sender of an advertisement that takes part in the election.
    pub(crate) fn record_admitted(&mut self, advert: Advert, now: Instant) {
        if advert.priority != Priority::RELEASE_ACTIVE_ROLE {
            self.counters.last_advert_source = Some(advert.source);
            self.counters.last_advert_at = Some(now);
        }
    }

    /// Records that the advertisement just read takes no part in the election.
    pub(crate) fn record_ignored(&mut self, now: Instant) {
        self.counters.last_ignored_advert = self.counters.last_source_mac.map(|mac| (mac, now));
    }

    /// Reads and validates the next VRRP frame, and updates the counters.
    pub(crate) fn next_advert(
        &mut self,
        buffer: &mut [u8],
        signer: &mut Signer,
        now: Instant,
    ) -> AdvertReadResult {
        // The read consumes any socket error, such as the one that a device reports once when it goes down.
        let received = self.port.as_ref().map(|port| port.receive(buffer));
        let Some(Ok(length)) = received else {
            return AdvertReadResult::Empty;
        };
        let frame = buffer.get(..length).unwrap_or(&[]);
        if self.recent_adverts.iter().any(|it| frame.starts_with(it)) {
            return AdvertReadResult::Invalid;
        }
        self.counters.last_source_mac = wire::ethernet::Header::parse(frame).map(|it| it.0.src);
        if let Some(copy) = signer.parse_advert(frame) {
            let header = copy.header;
            let is_new = header.vrid == self.plan.vrid
                && signer.is_new_from_peer(copy.node, copy.stamps, now);
            let interval = AdvertInterval::from_centiseconds(header.max_advertise_interval_cs);
            return interval
                .filter(|_| is_new)
                .map_or(AdvertReadResult::Invalid, |interval| {
                    AdvertReadResult::Signed(Advert {
                        priority: Priority::from_advert(header.priority),
                        interval,
                        source: copy.source,
                    })
                });
        }
        match self.framer.parse(frame) {
            Ok(received) if received.is_from_other_virtual_router => {
                let advert = received.advert;
                let until = now + advert.interval.duration() * 4;
                self.counters.address_list_mismatches += 1;
                self.counters.foreign_router = Some((advert.source, until));
                let what = "it has our VRID but none of our addresses, and is ignored";
                self.warn_rate_limited(now, what);
                AdvertReadResult::Invalid
            }
            Ok(received) => {
                self.counters.adverts_received += 1;
                self.counters.address_list_mismatches += u64::from(!received.address_list_matches);
                let pseudo = received.checksum_form == ChecksumForm::PseudoHeader;
                self.counters.pseudo_header_checksums += u64::from(pseudo);
                if received.advert.priority == Priority::RELEASE_ACTIVE_ROLE {
                    self.counters.resignations_received += 1;
                }
                if !received.address_list_matches {
                    self.warn_rate_limited(now, "its address list differs from ours");
                }
                AdvertReadResult::Unsigned(received.advert)
            }
            Err(reason) => self.on_invalid_frame(frame, reason, now),
        }
    }

    fn on_invalid_frame(
        &mut self,
        frame: &[u8],
        reason: Invalid,
        now: Instant,
    ) -> AdvertReadResult {
        if let Some(count) = self.counters.invalid.get_mut(reason as usize) {
            *count += 1;
        }
        if reason == Invalid::Version
            && let Some((address, older)) = self.framer.parse_version_two(frame)
        {
            self.counters.vrrpv2_router = Some(Vrrpv2Router {
                address,
                priority: older.priority,
                interval: Duration::from_secs(older.interval_s.into()),
                last_seen_at: now,
            });
        }
        // Other VRIDs on the same LAN, and unicast advertisements for other routers, are normal.
        if ![Invalid::Vrid, Invalid::NotGroup].contains(&reason) {
            self.warn_rate_limited(now, reason.as_str());
        }
        if reason == Invalid::Own {
            // The filter refuses it by its source, and reports the sender.
            return AdvertReadResult::Unsigned(Advert {
                priority: Priority::LOWEST,
                interval: AdvertInterval::DEFAULT,
                source: self.source(),
            });
        }
        AdvertReadResult::Invalid
    }

    fn warn_rate_limited(&mut self, now: Instant, what: &str) {
        let warned_at = self.counters.warned_at;
        if warned_at.is_none_or(|at| now - at >= WARNING_INTERVAL) {
            self.counters.warned_at = Some(now);
            tracing::warn!(
                device = self.plan.device,
                vrid = %self.plan.vrid,
                what,
                "VRRP frame of another router"
            );
        }
    }

    /// Sends an advertisement, after its signed copy if there is a `signer`.
    pub(crate) fn advertise(
        &mut self,
        priority: Priority,
        interval: AdvertInterval,
        signer: Option<&mut Signer>,
        now: Instant,
    ) {
        if !self.plan.advertises {
            return;
        }
        let header = Header {
            vrid: self.plan.vrid,
            priority: priority.get(),
            max_advertise_interval_cs: interval.centiseconds(),
        };
        let mac = self.plan.advert_mac();
        let from = (mac.unwrap_or_else(|| self.plan.device_mac()), self.source());
        if signer.is_some_and(|it| {
            it.write_advert(&mut self.frame, from, header, now)
                .is_some()
        }) {
            self.send_buffered_frame_to_routers();
        }
        if !self
            .framer
            .write_advert(priority, interval, &mut self.frame)
        {
            return;
        }
        self.remember_buffered_advert();
        let is_sent = self.send_buffered_frame_to_routers();
        self.counters.adverts_sent += u64::from(is_sent);
        self.counters.resignations_sent +=
            u64::from(is_sent && priority == Priority::RELEASE_ACTIVE_ROLE);
    }

    fn remember_buffered_advert(&mut self) {
        if self.recent_adverts.back() != Some(&self.frame) {
            if self.recent_adverts.len() == REMEMBERED_ADVERTS {
                self.recent_adverts.pop_front();
            }
            self.recent_adverts.push_back(self.frame.clone());
        }
    }

    /// Sends the buffered VRRP packet to the multicast group, or to each unicast peer.
    fn send_buffered_frame_to_routers(&mut self) -> bool {
        let mut is_sent = false;
        if self.unicast.is_empty() {
            is_sent = self.send_buffered_frame();
        } else {
            let for_all = self.frame.clone();
            for to in self.unicast.destinations().collect::<Vec<_>>() {
                let written =
                    build::unicast_vrrp_advertisement(&mut self.frame, &for_all, to, self.checksum);
                is_sent |= written.is_some() && self.send_buffered_frame();
            }
        }
        is_sent
    }

    pub(crate) fn resolve_unicast_peers(&mut self, buffer: &mut [u8], now: Instant) {
        if let Some(device) = self.plan.resolved_device {
            self.unicast
                .resolve((device.mac, &self.plan.local_addresses), buffer, now);
        }
    }

    /// Sends the announcements that are due, and returns whether any was sent.
    pub(crate) fn send_due_announcements(&mut self, now: Instant) -> bool {
        let mut any = false;
        for _ in 0..MAX_ANNOUNCEMENTS_PER_BATCH {
            let due = self.announcer.next_due_address_index(now);
            let Some(vlan) = due.and_then(|index| self.write_announcement(index)) else {
                break;
            };
            if self.send_buffered_frame_on_vlan(vlan) {
                self.counters.announcements_sent += 1;
                self.announcer.counts.periodic_refresh_frames +=
                    u64::from(self.announcer.has_finished_initial_bursts());
                any = true;
            }
        }
        any
    }

    /// Builds the announcement `index`, counted over the PPPoE sessions and then the addresses, and returns its VLAN.
    fn write_announcement(&mut self, index: usize) -> Option<VlanId> {
        let plan = &self.plan;
        if let Some(&(vlan, session)) = plan.pppoe_sessions.get(index) {
            session.write_discard_request(
                &mut self.frame,
                plan.mac.unwrap_or_else(|| plan.device_mac()),
            );
            return Some(vlan);
        }
        let &(vlan, address) = plan
            .announced_addresses
            .get(index - plan.pppoe_sessions.len())?;
        let mac = plan.virtual_mac_on(vlan);
        let mac = mac.unwrap_or_else(|| plan.device_mac());
        frame::write_announcement(mac, address, &mut self.frame);
        sender_mark::write(&mut self.frame, plan.device_mac());
        Some(vlan)
    }

    fn send_buffered_frame(&mut self) -> bool {
        let device = self.plan.resolved_device;
        self.send_buffered_frame_on_vlan(device.map_or(VlanId::UNTAGGED, |it| it.vlan))
    }

    fn send_buffered_frame_on_vlan(&mut self, vlan: VlanId) -> bool {
        let port = self.port.as_ref().filter(|_| self.link_up);
        let sent = port.is_some_and(|port| port.send_on_vlan(vlan, &self.frame).is_ok());
        self.counters.send_errors += u64::from(!sent);
        sent
    }

    pub(crate) fn record_state(
        &mut self,
        router: &VirtualRouter,
        cause: Option<TransitionCause>,
        now: Instant,
    ) {
        let (to, counters) = (self.state(router), &mut self.counters);
        let from = counters.state.replace(to);
        if from != Some(to) {
            counters.last_change = Some(now);
            counters.became_active += u64::from(to == StateName::Active);
        }
        let step = MemberStateChange {
            from: from.unwrap_or(StateName::Initialize),
            to,
            cause: cause.map_or("link", TransitionCause::label),
        };
        let changes = &mut counters.state_changes;
        match changes.iter_mut().find(|(known, _)| *known == step) {
            Some((_, count)) => *count += 1,
            None => changes.extend((step.from != to).then_some((step, 1))),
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

    pub(crate) fn status(&self, router: &VirtualRouter, now: Instant) -> MemberStatus {
        let counters = &self.counters;
        let (interval, active_router) = match router.state() {
            RouterState::Active { .. } => (router.plan().interval, Some(self.source())),
            RouterState::Backup { .. } => {
                (router.active_adver_interval(), counters.last_advert_source)
            }
            RouterState::Initialize => (router.plan().interval, None),
        };
        let invalid = Invalid::ALL.iter().zip(counters.invalid);
        MemberStatus {
            giid: self.plan.giid,
            device: self.plan.device.clone(),
            vrid: self.plan.vrid,
            family: self.plan.addresses.family(),
            state: self.state(router),
            link_up: self.link_up,
            advertises: self.plan.advertises,
            liveness_path_state: self.liveness_prober.results.state(),
            device_interfaces: self.plan.device_interfaces.clone(),
            addresses: self.plan.addresses.virtual_addresses(),
            source: self.source(),
            priority: router.plan().priority.get(),
            interval,
            active_router: active_router.filter(|_| self.plan.advertises),
            became_active_count: counters.became_active,
            state_changes: counters.state_changes.clone(),
            priority_zero_sent: counters.resignations_sent,
            announcement_counts: self.announcer.counts,
            adverts_sent: counters.adverts_sent,
            send_errors: counters.send_errors,
            adverts_received: counters.adverts_received,
            priority_zero_received: counters.resignations_received,
            invalid_frames: invalid
                .filter(|(_, count)| *count > 0)
                .map(|(reason, count)| (*reason, count))
                .collect(),
            address_list_mismatches: counters.address_list_mismatches,
            pseudo_header_checksum_adverts: counters.pseudo_header_checksums,
            announcements_sent: counters.announcements_sent,
            last_advert_at: counters.last_advert_at,
            vrrpv2_router: counters.vrrpv2_router,
            other_router_using_same_vrid: counters.foreign_router,
            last_ignored_advert: counters.last_ignored_advert,
            ignored_router: self.filter.ignored_router(now),
            state_changed_at: counters.last_change,
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum AdvertReadResult {
    /// A new copy of an advertisement, with the peer's signature.
    Signed(Advert),
    Unsigned(Advert),
    /// The frame was invalid and has been counted, or a switch has returned this node's own. More frames may be pending.
    Invalid,
    Empty,
}

fn build_announcer(plan: &MemberPlan) -> Announcer {
    Announcer::new(
        plan.pppoe_sessions.len() + plan.announced_addresses.len(),
        plan.max_announcement_interval,
    )
    .with_rate_limit_for_vlans(plan.device_interfaces.len())
}

fn build_frame_codec(plan: &MemberPlan, checksum: ChecksumForm) -> FrameCodec {
    let mac = plan.advert_mac().unwrap_or_else(|| plan.device_mac());
    let addresses = plan.addresses.clone();
    FrameCodec::new((plan.vrid, mac), plan.source(), addresses, checksum)
        .with_unicast_addresses(plan.local_addresses.clone())
}
