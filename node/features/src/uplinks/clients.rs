//! The running clients of one uplink. The IPv6 client runs on top of the PPPoE client, if there is one.

use std::time::Duration;

use types::{DropReason, Instant};

use super::plan::UplinkPlan;
use super::records::StoredState;
use super::reports::{ClientReport, ClientReports};

/// How long a PPPoE uplink keeps a lost address if no other path could carry its traffic.
const SOLE_UPLINK_ADDRESS_HOLD_TIME: Duration = Duration::from_secs(30);
/// How long any other PPPoE uplink keeps a lost address. It delays the move to another path.
const ADDRESS_HOLD_TIME: Duration = Duration::from_secs(4);

/// What the clients have asked for since the actor last took it.
#[derive(Default)]
pub(super) struct Output {
    pub(super) frames: Vec<Vec<u8>>,
    pub(super) drops: Vec<DropReason>,
    pub(super) has_state_changed: bool,
}

/// The settings of an IPv6 client, and the ID of the PPPoE session that carries its packets.
type Ipv6Binding = (ipv6_client::Settings, Option<u16>);

pub(super) struct UplinkClients {
    plan: UplinkPlan,
    pppoe: Option<pppoe::Client>,
    ipv6: Option<(ipv6_client::Client, Ipv6Binding)>,
    output: Output,
}

impl UplinkClients {
    /// Creates the clients of `plan`, which continue from `stored`.
    pub(super) fn new(plan: UplinkPlan, stored: StoredState, now: Instant) -> Self {
        let resume = |settings| pppoe::Client::new(settings, stored.pppoe, rand::random(), now);
        let mut clients = Self {
            pppoe: plan.pppoe.clone().map(resume),
            ipv6: None,
            plan,
            output: Output::default(),
        };
        clients.start_ipv6(stored.ipv6, now);
        clients
    }

    pub(super) const fn plan(&self) -> &UplinkPlan {
        &self.plan
    }

    /// Applies `plan`. A client whose settings are unchanged is not disturbed.
    pub(super) fn set_plan(&mut self, plan: UplinkPlan, now: Instant) {
        let old = std::mem::replace(&mut self.plan, plan);
        if (&old.pppoe, &old.attachment) != (&self.plan.pppoe, &self.plan.attachment) {
            let stored = self.pppoe_session();
            let both = old.pppoe.as_ref().zip(self.plan.pppoe.as_ref());
            let needs_new_session =
                stored.is_some() && both.is_some_and(|(old, new)| old.password != new.password);
            let resume = |settings| pppoe::Client::new(settings, stored, rand::random(), now);
            self.pppoe = self.plan.pppoe.clone().map(resume);
            self.output.has_state_changed = true;
            if needs_new_session {
                self.handle_pppoe(pppoe::Event::Reconnect, now);
            }
        }
        self.restart_ipv6_if_changed(now);
    }

    /// How long to keep the addresses of `stored`, if the PPPoE client has just lost one. Connections survive if the
    /// provider assigns the same address in that time. A silent line is given up at once if there is another path.
    pub(super) fn address_hold_time(&self, stored: &StoredState) -> Option<Duration> {
        let (client, old) = (self.pppoe.as_ref()?, stored.pppoe.as_ref()?);
        let is_silent = matches!(client.last_error(), Some(pppoe::Error::EchoTimeout));
        let is_held =
            client
                .checkpoint()
                .map_or(!(is_silent && self.plan.has_alternative), |new| {
                    old.ipv4.is_some() && new.ipv4.is_none()
                        || old.ipv6.is_some() && new.ipv6.is_none()
                });
        is_held.then_some(if self.plan.has_alternative {
            ADDRESS_HOLD_TIME
        } else {
            SOLE_UPLINK_ADDRESS_HOLD_TIME
        })
    }

    pub(super) fn pppoe_round_trip(&self) -> Option<Duration> {
        self.pppoe.as_ref()?.round_trip()
    }

    fn pppoe_session(&self) -> Option<pppoe::Checkpoint> {
        self.pppoe.as_ref()?.checkpoint()
    }

    fn ipv6_checkpoint(&self, now: Instant) -> Option<ipv6_client::Checkpoint> {
        self.ipv6.as_ref().map(|(client, _)| client.checkpoint(now))
    }

    /// The binding that the IPv6 client should have. A PPPoE session counts once the data plane uses it.
    fn wanted_ipv6_binding(&self) -> Option<Ipv6Binding> {
        let mut settings = self.plan.ipv6.clone()?;
        let Some((id, addresses)) = self
            .pppoe_session()
            .and_then(|it| Some((it.session_id, it.ipv6?)))
        else {
            return Some((settings, None));
        };
        (settings.link_local, settings.ppp_peer) = (addresses.local, Some(addresses.peer));
        Some((
            settings,
            self.plan.installed_session_id.filter(|it| *it == id),
        ))
    }

    fn start_ipv6(&mut self, stored: Option<ipv6_client::Checkpoint>, now: Instant) {
        self.ipv6 = self.wanted_ipv6_binding().map(|binding| {
            let client = ipv6_client::Client::new(binding.0.clone(), stored, rand::random(), now);
            (client, binding)
        });
    }

    /// Restarts the IPv6 client from its lease after a change of settings or of session.
    fn restart_ipv6_if_changed(&mut self, now: Instant) {
        if self.ipv6.as_ref().map(|(_, it)| it) != self.wanted_ipv6_binding().as_ref() {
            let old_session = self.ipv6_session_id();
            self.start_ipv6(self.ipv6_checkpoint(now), now);
            self.output.has_state_changed = true;
            // A provider routes the prefix into a new session only after the client has asked for it there, and may
            // ignore a Rebind.
            if self
                .ipv6_session_id()
                .is_some_and(|it| Some(it) != old_session)
            {
                self.handle_ipv6(ipv6_client::Event::Reconnect, now);
            }
        }
    }

    fn ipv6_session_id(&self) -> Option<u16> {
        self.ipv6.as_ref().and_then(|(_, (_, id))| *id)
    }

    fn can_send_ipv6(&self) -> bool {
        self.plan.pppoe.is_none() || self.ipv6_session_id().is_some()
    }

    pub(super) fn handle_pppoe(&mut self, event: pppoe::Event<'_>, now: Instant) {
        let Some(client) = &mut self.pppoe else {
            return;
        };
        for action in client.handle(event, now) {
            match action {
                pppoe::Action::Send(frame) => self.output.frames.push(frame),
                pppoe::Action::Drop(reason) => self.output.drops.push(reason),
                pppoe::Action::Store => self.output.has_state_changed = true,
            }
        }
        if self.output.has_state_changed {
            self.restart_ipv6_if_changed(now);
        }
    }

    pub(super) fn handle_ipv6(&mut self, event: ipv6_client::Event<'_>, now: Instant) {
        let can_send = self.can_send_ipv6();
        let Some((client, _)) = &mut self.ipv6 else {
            return;
        };
        for action in client.handle(event, now) {
            match action {
                ipv6_client::Action::Send(frame) => {
                    self.output.frames.extend(can_send.then_some(frame));
                }
                ipv6_client::Action::Drop(reason) => self.output.drops.push(reason),
                ipv6_client::Action::Store => self.output.has_state_changed = true,
            }
        }
    }

    pub(super) fn reconnect(&mut self, now: Instant) {
        if self.pppoe.is_some() {
            self.handle_pppoe(pppoe::Event::Reconnect, now);
        } else {
            self.handle_ipv6(ipv6_client::Event::Reconnect, now);
        }
    }

    fn pppoe_deadline(&self) -> Option<Instant> {
        self.pppoe.as_ref()?.next_deadline()
    }

    fn ipv6_deadline(&self) -> Option<Instant> {
        self.ipv6.as_ref()?.0.next_deadline()
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.pppoe_deadline()
            .into_iter()
            .chain(self.ipv6_deadline())
            .min()
    }

    pub(super) fn run_due_timers(&mut self, now: Instant) {
        if self.pppoe_deadline().is_some_and(|at| at <= now) {
            self.handle_pppoe(pppoe::Event::Timer, now);
        }
        if self.ipv6_deadline().is_some_and(|at| at <= now) {
            self.handle_ipv6(ipv6_client::Event::Timer, now);
        }
    }

    pub(super) fn take_output(&mut self) -> Output {
        std::mem::take(&mut self.output)
    }

    /// Writes the clients' checkpoints into `state`.
    pub(super) fn store(&self, state: &mut StoredState, now: Instant) {
        state.pppoe = self.pppoe_session();
        state.ipv6 = self.ipv6_checkpoint(now);
        if let Some(ipv4) = state.pppoe.as_ref().and_then(|it| it.ipv4.as_ref()) {
            state.last_pppoe_resolvers.clone_from(&ipv4.resolvers);
        }
    }

    pub(super) fn reports(&self) -> ClientReports {
        let pppoe = self.pppoe.as_ref().map(|client| ClientReport {
            state: client.state().to_string(),
            is_up: client.checkpoint().is_some(),
            is_confirmed: client.state() == pppoe::State::Connected,
            last_error: client.last_error().map(ToString::to_string),
        });
        let ipv6 = self.ipv6.as_ref().map(|(client, _)| {
            if !self.can_send_ipv6() {
                return ClientReport {
                    state: "waiting for PPPoE".to_owned(),
                    is_up: false,
                    is_confirmed: false,
                    last_error: pppoe.as_ref().and_then(|it| it.last_error.clone()),
                };
            }
            ClientReport {
                state: client.state().to_string(),
                is_up: client.is_up(),
                is_confirmed: matches!(
                    client.state(),
                    ipv6_client::State::Bound | ipv6_client::State::Renewing
                ),
                last_error: client.last_error().map(ToString::to_string),
            }
        });
        ClientReports { pppoe, ipv6 }
    }
}
