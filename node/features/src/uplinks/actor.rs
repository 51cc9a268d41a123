//! The actor that starts and stops the clients with the active role, and publishes their state.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use config::Valid;
use config::valid::{Router, UplinkLeases};
use context::NodeContext;
use context::inputs::WatchedInputs;
use forwarding::{PuntHandle, PuntService, PuntedFrame, Subscription};
use runtime::actor::{Actor, Event};
use runtime::{Mailbox, watch};
use tokio::sync::oneshot;
use types::{DropReason, Giid, Hop, Instant};

use super::clients::UplinkClients;
use super::dial_hold::DialHold;
use super::plan::{self, Attachment, UplinkPlan};
use super::records::{Record, Records};
use super::reports::{ClientReport, UplinkStatus};
use super::{Snapshots, UpcomingConfig};
use crate::routing::RoutingSnapshot;

const LINK_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The interval at which an IPv6 client verifies its lease while its uplink fails.
const LEASE_VERIFICATION_INTERVAL: Duration = Duration::from_secs(10);
/// Clients that were closed for a configuration start again after this time, if that configuration is not applied.
const CLOSED_CLIENT_RESTART_DELAY: Duration = Duration::from_secs(5);

pub(super) enum Command {
    /// Reconnects an uplink. The reply says whether this node runs its clients.
    Reconnect(Giid, oneshot::Sender<bool>),
    MergePeerRecords(Records),
}

pub(super) enum Message {
    /// The running configuration, a device or a role has changed.
    InputChanged,
    PppoeFrame(PuntedFrame),
    Ipv6Frame(PuntedFrame),
    Command(Command),
    UpcomingConfig(UpcomingConfig),
}

/// An uplink on which this node is active.
struct ActiveUplink {
    clients: UplinkClients,
    dial_hold: DialHold,
    had_link: bool,
    /// The number of IP packets that PPPoE had received at the last check.
    pppoe_packets: Option<u64>,
    next_verification_at: Instant,
    restart_at: Option<Instant>,
}

pub(super) struct UplinksActor {
    ctx: NodeContext,
    routing: watch::Receiver<RoutingSnapshot>,
    punt: PuntHandle,
    inputs: WatchedInputs,
    pppoe_frames: Subscription,
    ipv6_frames: Subscription,
    commands: Mailbox<Command>,
    upcoming_configs: Mailbox<UpcomingConfig>,
    plans: BTreeMap<Giid, UplinkPlan>,
    active: BTreeMap<Giid, ActiveUplink>,
    /// One record for each PPPoE or IPv6 uplink of the router, including those that only the peer has.
    records: Records,
    snapshots: Snapshots,
    next_link_check_at: Instant,
}

impl Actor for UplinksActor {
    type Message = Message;

    async fn receive(&mut self) -> Option<Message> {
        // Cancel safe: a message is taken only when its branch wins.
        Some(tokio::select! {
            _ = self.inputs.changed() => Message::InputChanged,
            frame = self.pppoe_frames.next() => Message::PppoeFrame(frame),
            frame = self.ipv6_frames.next() => Message::Ipv6Frame(frame),
            Some(command) = self.commands.next() => Message::Command(command),
            Some(config) = self.upcoming_configs.next() => Message::UpcomingConfig(config),
        })
    }

    fn deadline(&self) -> Option<Instant> {
        let timers = self.active.values().flat_map(|it| {
            let link_check = Some(self.next_link_check_at);
            [
                it.clients.next_deadline(),
                it.dial_hold.next_deadline(),
                link_check,
            ]
        });
        timers.flatten().min()
    }

    async fn handle(&mut self, event: Event<Message>, now: Instant) {
        if matches!(event, Event::Message(Message::InputChanged)) {
            self.read_config();
        }
        self.start_and_stop_clients(now);
        if let Event::Message(message) = event {
            self.handle_message(message, now);
        }
        if now >= self.next_link_check_at {
            self.next_link_check_at = self.ctx.clock.next_tick(LINK_CHECK_INTERVAL);
            self.check_links(now);
        }
        self.run_clients(now);
        if self.snapshots.records.send_if_changed(self.records.clone()) {
            self.publish();
        }
        let round_trips = self
            .active
            .iter()
            .filter_map(|(giid, it)| Some((*giid, it.clients.pppoe_round_trip()?)));
        self.snapshots
            .pppoe_round_trips
            .send_if_changed(round_trips.collect());
    }
}

impl UplinksActor {
    pub(super) fn new(
        ctx: NodeContext,
        routing: watch::Receiver<RoutingSnapshot>,
        records: Records,
        snapshots: Snapshots,
        commands: Mailbox<Command>,
        upcoming_configs: Mailbox<UpcomingConfig>,
    ) -> Self {
        let punt = ctx.data_plane.punt();
        let mut actor = Self {
            inputs: WatchedInputs::default()
                .with(ctx.running_config.clone())
                .with(ctx.roles.subscribe_to_changes())
                .with(punt.topology_changes()),
            pppoe_frames: punt.subscribe_to_local_packets(PuntService::Pppoe),
            ipv6_frames: punt.subscribe_to_local_packets(PuntService::Ipv6Client),
            plans: BTreeMap::new(),
            active: BTreeMap::new(),
            next_link_check_at: Instant::START,
            ctx,
            routing,
            punt,
            commands,
            upcoming_configs,
            records,
            snapshots,
        };
        actor.pppoe_frames.accept_all();
        actor.ipv6_frames.set_filter(|packet| {
            (packet.is_node_active_on_ingress && packet.interface.is_ipv6_client).into()
        });
        actor.read_config();
        actor
    }

    fn read_config(&mut self) {
        let (running, site) = (self.ctx.running_config.get(), &self.ctx.identity);
        let (Ok((router, committed)), Ok((_, leased))) = (
            site.find_router_and_node(running.valid.committed()),
            site.find_router_and_node(&running.valid),
        ) else {
            return;
        };
        self.plans = plan::compile(
            self.ctx.bootstrap.cluster_name.as_str(),
            router,
            (committed, leased),
            &self.punt.topology(),
        );
        let uplinks = router.all_interfaces().filter(|it| plan::has_client(it));
        let uplinks: BTreeSet<_> = uplinks.map(|it| it.giid).collect();
        let record_of = |giid| (giid, self.records.remove(&giid).unwrap_or_default());
        self.records = uplinks.into_iter().map(record_of).collect();
        self.publish();
    }

    /// Runs clients exactly on the uplinks on which this node is active. A stopped client sends nothing, so the
    /// provider keeps the session and the lease for the other node.
    fn start_and_stop_clients(&mut self, now: Instant) {
        let mut running = std::mem::take(&mut self.active);
        for (giid, record) in &mut self.records {
            let plan = self.plans.get(giid).filter(|_| self.punt.is_active(*giid));
            record.is_active = plan.is_some();
            let Some(plan) = plan else { continue };
            let needs_restart = |it: &ActiveUplink| {
                it.restart_at
                    .is_some_and(|at| at <= now || it.clients.plan() != plan)
            };
            let kept = running.remove(giid).filter(|it| !needs_restart(it));
            let mut uplink = kept.unwrap_or_else(|| ActiveUplink {
                clients: UplinkClients::new(plan.clone(), record.state_at(now), now),
                dial_hold: DialHold::default(),
                had_link: true,
                pppoe_packets: None,
                next_verification_at: now + LEASE_VERIFICATION_INTERVAL,
                restart_at: None,
            });
            if uplink.clients.plan() != plan {
                uplink.clients.set_plan(plan.clone(), now);
            }
            self.active.insert(*giid, uplink);
        }
    }

    fn handle_message(&mut self, message: Message, now: Instant) {
        match message {
            Message::InputChanged => {}
            Message::PppoeFrame(punted) => match self.active.get_mut(&punted.interface) {
                Some(it) => {
                    it.dial_hold.on_received(&punted.frame, now);
                    it.clients
                        .handle_pppoe(pppoe::Event::Frame(&punted.frame), now);
                }
                None => self.punt.count_drop(DropReason::Standby),
            },
            Message::Ipv6Frame(punted) => match self.active.get_mut(&punted.interface) {
                Some(it) => it
                    .clients
                    .handle_ipv6(ipv6_client::Event::Frame(&punted.frame), now),
                None => self.punt.count_drop(DropReason::Standby),
            },
            Message::Command(Command::Reconnect(giid, reply)) => {
                let uplink = self.active.get_mut(&giid);
                let _caller_is_gone = reply.send(uplink.is_some());
                if let Some(uplink) = uplink {
                    uplink.clients.reconnect(now);
                }
            }
            Message::Command(Command::MergePeerRecords(records)) => {
                for (giid, theirs) in records {
                    let ours = self.records.get_mut(&giid);
                    if ours.is_some_and(|it| it.merge(theirs, self.ctx.identity.id, now)) {
                        self.active.remove(&giid);
                    }
                }
                self.start_and_stop_clients(now);
            }
            Message::UpcomingConfig(upcoming) => {
                let has_closed_any = self.close_clients_missing_from(&upcoming.config, now);
                self.run_clients(now);
                let _reconciler_is_gone = upcoming.has_sent_frames.send(has_closed_any);
            }
        }
    }

    /// Releases the leases and ends the sessions that `next` removes, while the data plane can still send for them.
    /// Returns whether there was one.
    fn close_clients_missing_from(&mut self, next: &Valid, now: Instant) -> bool {
        let Ok((_, node)) = self.ctx.identity.find_router_and_node(next) else {
            return false;
        };
        let mut has_closed_any = false;
        for (giid, uplink) in &mut self.active {
            let next = plan::client_interfaces(node).find(|(_, it)| it.giid == *giid);
            let plan = uplink.clients.plan();
            let ends_ipv6 =
                plan.ipv6.is_some() && next.is_none_or(|(_, it)| it.ipv6_client.is_none());
            let ends_pppoe = plan.pppoe.is_some()
                && next.is_none_or(|(device, it)| {
                    it.pppoe.is_none() || Attachment::of(device, it) != plan.attachment
                });
            if ends_ipv6 {
                uplink.clients.handle_ipv6(ipv6_client::Event::Close, now);
            }
            if ends_pppoe {
                uplink.clients.handle_pppoe(pppoe::Event::Close, now);
            }
            if ends_ipv6 || ends_pppoe {
                uplink.restart_at = Some(now + CLOSED_CLIENT_RESTART_DELAY);
                has_closed_any = true;
            }
        }
        has_closed_any
    }

    /// Tells the PPPoE clients of received packets. Makes the clients verify their state when a link returns, and while
    /// an uplink fails in IPv6, because the provider may have withdrawn the prefix.
    fn check_links(&mut self, now: Instant) {
        let leases = self.snapshots.leases.get();
        for (&interface, uplink) in &mut self.active {
            if uplink.clients.plan().pppoe.is_some() {
                let count = self
                    .ctx
                    .data_plane
                    .interfaces()
                    .received_pppoe_packets(interface);
                if uplink
                    .pppoe_packets
                    .replace(count)
                    .is_some_and(|old| old < count)
                {
                    uplink.clients.handle_pppoe(pppoe::Event::Traffic, now);
                }
            }
            let has_link = self.ctx.has_link(interface);
            let has_returned = !std::mem::replace(&mut uplink.had_link, has_link) && has_link;
            if has_returned {
                uplink.clients.handle_pppoe(pppoe::Event::LinkUp, now);
            }
            let router = leases.ipv6.get(&interface).and_then(|it| it.router);
            let hop = router.map(|it| Hop {
                interface,
                neighbor: it.into(),
            });
            let is_failing =
                |it| self.routing.get().uplink_health(it) != ::dhcp::UplinkHealth::Working;
            if has_returned || now >= uplink.next_verification_at && hop.is_some_and(is_failing) {
                uplink.next_verification_at = now + LEASE_VERIFICATION_INTERVAL;
                uplink.clients.handle_ipv6(ipv6_client::Event::LinkUp, now);
            }
        }
    }

    /// Runs the timers that are due, sends the clients' frames and records their state.
    fn run_clients(&mut self, now: Instant) {
        let is_established = self.ctx.roles.is_established();
        for (giid, uplink) in &mut self.active {
            let clients = &mut uplink.clients;
            clients.run_due_timers(now);
            let output = clients.take_output();
            for frame in uplink.dial_hold.release(output.frames, is_established, now) {
                self.punt.send_frame(*giid, &frame);
            }
            for reason in output.drops {
                self.punt.count_drop(reason);
            }
            let record = self.records.entry(*giid).or_default();
            record.update_address_hold(clients.address_hold_time(&record.state), now);
            let reports = clients.reports();
            // A stored checkpoint is also outdated if its client has been removed.
            let has_removed_client = record.state.pppoe.is_some() && reports.pppoe.is_none()
                || record.state.ipv6.is_some() && reports.ipv6.is_none();
            if output.has_state_changed || has_removed_client {
                clients.store(&mut record.state, now);
                record.state.version = record
                    .state
                    .version
                    .next(self.ctx.identity.id, reports.is_confirmed());
                record.stored_at = now;
            }
            log_change(
                &self.punt,
                *giid,
                "PPPoE",
                record.reports.pppoe.as_ref(),
                reports.pppoe.as_ref(),
            );
            log_change(
                &self.punt,
                *giid,
                "IPv6",
                record.reports.ipv6.as_ref(),
                reports.ipv6.as_ref(),
            );
            record.reports = reports;
        }
    }

    /// Publishes the snapshots that derive from the records and the configuration.
    fn publish(&self) {
        let running = self.ctx.running_config.get();
        let router = running.valid.router(&self.ctx.identity.router);
        let (mut leases, mut statuses) = (UplinkLeases::default(), BTreeMap::new());
        for interface in router.into_iter().flat_map(Router::all_interfaces) {
            let Some(record) = self.records.get(&interface.giid) else {
                continue;
            };
            record.add_leases(interface, &mut leases);
            let status = UplinkStatus {
                is_active: record.is_active,
                reports: record.reports.clone(),
                pppoe_session: record.state.pppoe.clone(),
                duid: interface
                    .ipv6_client
                    .as_ref()
                    .map(|it| plan::duid(self.ctx.bootstrap.cluster_name.as_str(), it)),
            };
            statuses.insert(interface.giid, status);
        }
        let lifetimes_of =
            |(giid, record): (&Giid, &Record)| Some((*giid, record.prefix_lifetimes()?));
        let lifetimes = self.records.iter().filter_map(lifetimes_of).collect();
        self.snapshots.lifetimes.send_if_changed(lifetimes);
        self.snapshots.leases.send_if_changed(leases);
        self.snapshots.statuses.send_if_changed(statuses);
    }
}

/// Logs a client that has come up, gone down or has a new error.
fn log_change(
    punt: &PuntHandle,
    giid: Giid,
    client: &str,
    old: Option<&ClientReport>,
    new: Option<&ClientReport>,
) {
    let differs = |new: &&ClientReport| {
        old.is_none_or(|old| (old.is_up, &old.last_error) != (new.is_up, &new.last_error))
    };
    if let Some(ClientReport {
        state, last_error, ..
    }) = new.filter(differs)
    {
        let topology = punt.topology();
        let interface = topology.by_giid(giid).map(|it| it.plan.name.as_str());
        tracing::info!(
            interface,
            client,
            state,
            error = last_error.as_deref(),
            "uplink state changed"
        );
    }
}
