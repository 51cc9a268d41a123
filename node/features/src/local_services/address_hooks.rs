//! Runs the address hooks of `node.toml` on the active node, one at a time, until each has succeeded with the newest
//! addresses. They have a thread of their own, so that they cannot delay the role hooks.

use anyhow::{Context as _, Result};
use config::bootstrap::{Hook, HookNetwork};
use config::valid::NetworkInterface;
use context::inputs::WatchedInputs;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use plan::network_interfaces;
use runtime::actor::{Actor, Event};
use runtime::{Subsystem, watch};
use types::{Epoch, Instant};

use super::hook_network::RouterNetwork;
use super::hook_process::execute_hook;
use super::hook_schedule::HookSchedule;
use super::inputs::{LocalServicesContext, LocalServicesStatus};
use crate::routing::RoutingSnapshot;
use crate::routing::default_paths::{IpFamily, delegated_prefix, public_address};

type Environment = Vec<(&'static str, String)>;

pub(super) fn start(
    context: LocalServicesContext,
    routing: watch::Receiver<RoutingSnapshot>,
    hooks: Vec<Hook>,
    status: watch::Sender<LocalServicesStatus>,
    subsystem: &mut Subsystem,
) -> Result<()> {
    let (actors, clock) = (subsystem.actors(), context.clock);
    let hooks = (1..)
        .zip(hooks)
        .map(|(number, hook): (u32, _)| AddressHook {
            alarm_subject: format!("address hook {number}"),
            hook,
            schedule: HookSchedule::default(),
        });
    let runner = AddressHookRunner {
        inputs: (context.config_and_topology_changes())
            .with(context.roles.subscribe_to_changes())
            .with(routing.clone()),
        context,
        routing,
        status,
        hooks: hooks.collect(),
        current_run: None,
        epochs_and_conflicts: Vec::new(),
        was_peer_reachable: false,
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let run =
        move |shutdown| runtime.block_on(actors.run("address hooks", clock, runner, shutdown));
    let spawned = subsystem.spawn_thread("address-hooks", run);
    spawned.context("cannot start the thread for address hooks")?;
    Ok(())
}

struct AddressHook {
    alarm_subject: String,
    hook: Hook,
    schedule: HookSchedule<Environment>,
}

impl AddressHook {
    fn publish_error(&self, status: &watch::Sender<LocalServicesStatus>, error: Option<String>) {
        if status.get().hook_errors.get(&self.alarm_subject) != error.as_ref() {
            status.send_modify(|it| {
                it.hook_errors.remove(&self.alarm_subject);
                it.hook_errors
                    .extend(error.map(|error| (self.alarm_subject.clone(), error)));
            });
        }
    }
}

enum AddressHookMessage {
    InputChanged,
    RunFinished(Result<()>),
}

struct AddressHookRunner {
    context: LocalServicesContext,
    routing: watch::Receiver<RoutingSnapshot>,
    inputs: WatchedInputs,
    status: watch::Sender<LocalServicesStatus>,
    hooks: Vec<AddressHook>,
    /// The index of the running hook, and its run. Dropping the run kills the hook.
    current_run: Option<(usize, BoxFuture<'static, Result<()>>)>,
    /// For each redundancy group, this node's epoch and the end of the last dual-active conflict that it won.
    epochs_and_conflicts: Vec<(Option<Epoch>, Option<Instant>)>,
    was_peer_reachable: bool,
}

impl Actor for AddressHookRunner {
    type Message = AddressHookMessage;

    async fn receive(&mut self) -> Option<AddressHookMessage> {
        let Some((_, run)) = &mut self.current_run else {
            self.inputs.changed().await;
            return Some(AddressHookMessage::InputChanged);
        };
        // Cancel safe: the run stays in `self`.
        tokio::select! {
            result = run => Some(AddressHookMessage::RunFinished(result)),
            _ = self.inputs.changed() => Some(AddressHookMessage::InputChanged),
        }
    }

    fn deadline(&self) -> Option<Instant> {
        self.next_run().map(|(at, _)| at)
    }

    async fn handle(&mut self, event: Event<AddressHookMessage>, now: Instant) {
        if let Event::Message(AddressHookMessage::RunFinished(result)) = event {
            self.finish_run(result, now);
        }
        self.repeat_if_peer_may_have_run_hooks(now);
        self.update_values(now);
        if let Some((_, index)) = self.next_run().filter(|(at, _)| *at <= now) {
            self.current_run = self.start_run(index).map(|run| (index, run));
        }
    }
}

impl AddressHookRunner {
    /// The time and index of the hook that is due first; `None` while one runs.
    fn next_run(&self) -> Option<(Instant, usize)> {
        let hooks = self.hooks.iter().enumerate();
        let due = hooks.filter_map(|(index, it)| Some((it.schedule.due_at()?, index)));
        due.min().filter(|_| self.current_run.is_none())
    }

    /// Repeats all hooks after a takeover or a dual-active conflict. They are also repeated when the peer becomes
    /// reachable, because it may have stepped down before this node could notice a conflict.
    fn repeat_if_peer_may_have_run_hooks(&mut self, now: Instant) {
        let roles = &self.context.roles;
        let groups = roles.iter().map(|it| {
            (
                it.epoch_gate.active_epoch(),
                it.vrrp_handle.status().dual_active_ended_at,
            )
        });
        let (groups, is_peer_reachable) = (groups.collect::<Vec<_>>(), roles.is_peer_reachable());
        if groups != self.epochs_and_conflicts || is_peer_reachable && !self.was_peer_reachable {
            for hook in &mut self.hooks {
                hook.schedule.repeat(now);
            }
        }
        (self.epochs_and_conflicts, self.was_peer_reachable) = (groups, is_peer_reachable);
    }

    fn update_values(&mut self, now: Instant) {
        let (context, routing) = (&self.context, self.routing.get());
        let running = context.running.get();
        let Ok((_, node)) = context.site.find_router_and_node(&running.valid) else {
            return;
        };
        let in_use =
            IpFamily::BOTH.map(|it| routing.uplink_in_use(running.valid.authority(), node, it));
        for (index, entry) in self.hooks.iter_mut().enumerate() {
            let name = entry.hook.uplink.as_ref();
            let [ipv4, ipv6] = name.map_or(in_use, |name| {
                [network_interfaces(node).find(|it| it.name == *name); 2]
            });
            let unknown = name.filter(|_| ipv4.is_none());
            if unknown.is_none() && is_active_for_uplink(context, ipv4.or(ipv6)) {
                entry
                    .schedule
                    .set_values(hook_environment(&context.site.node, ipv4, ipv6), now);
            } else {
                entry.schedule = HookSchedule::default();
                drop(self.current_run.take_if(|(running, _)| *running == index));
                let error =
                    unknown.map(|it| format!("a hook in node.toml names the unknown uplink {it}"));
                entry.publish_error(&self.status, error);
            }
        }
    }

    fn start_run(&mut self, index: usize) -> Option<BoxFuture<'static, Result<()>>> {
        let entry = self.hooks.get_mut(index)?;
        let (hook, environment) = (entry.hook.clone(), entry.schedule.start_run()?);
        tracing::info!(program = %hook.program.display(), ?environment, "running address hook");
        let network = self.router_network();
        let run = async move {
            match hook.network {
                HookNetwork::Router => network?.execute_hook(&hook, &environment).await,
                HookNetwork::Host => execute_hook(&hook, &environment, None).await,
            }
        };
        Some(run.boxed())
    }

    fn finish_run(&mut self, result: Result<()>, now: Instant) {
        let finished = self.current_run.take();
        let Some(entry) = finished.and_then(|(index, _)| self.hooks.get_mut(index)) else {
            return;
        };
        let program = entry.hook.program.display();
        let error = result
            .err()
            .map(|it| format!("address hook {program} failed and will run again: {it:#}"));
        if let Some(error) = &error {
            tracing::error!("{error}");
            entry.schedule.record_failure(now);
        }
        entry.publish_error(&self.status, error);
    }

    fn router_network(&self) -> Result<RouterNetwork> {
        let (running, routing) = (self.context.running.get(), self.routing.get());
        let (router, node) = self.context.site.find_router_and_node(&running.valid)?;
        let [ipv4, ipv6] =
            IpFamily::BOTH.map(|it| routing.uplink_in_use(running.valid.authority(), node, it));
        // The C library asks only the first three resolvers, and those of a failed uplink do not answer.
        let mut resolvers = router.upstream_dns_servers.clone();
        resolvers.sort_by_key(|resolver| {
            ipv4.or(ipv6)
                .is_none_or(|it| !it.dns_servers_from_dhcp.contains(resolver))
        });
        Ok(RouterNetwork {
            punt: self.context.punt.clone(),
            resolvers,
            has_ipv6: ipv6.is_some(),
        })
    }
}

/// Whether this node is active for the redundancy group of `uplink`. An unshared uplink follows the first group.
fn is_active_for_uplink(context: &LocalServicesContext, uplink: Option<&NetworkInterface>) -> bool {
    let topology = context.punt.topology();
    let interface = uplink.and_then(|it| topology.by_giid(it.giid));
    match interface.filter(|it| it.plan.shared) {
        Some(shared) => context.punt.is_active(shared.plan.giid),
        None => context.roles.is_active_for_first_group(),
    }
}

/// The variables for the uplinks of the two families; `None` if they have neither an address nor a prefix.
fn hook_environment(
    node: &str,
    ipv4: Option<&NetworkInterface>,
    ipv6: Option<&NetworkInterface>,
) -> Option<Environment> {
    // An uplink keeps its IPv6 lease while its line is down, but nobody can reach those addresses.
    let ipv6 = ipv6.filter(|it| {
        it.ipv6_lease
            .as_ref()
            .is_none_or(|lease| lease.router.is_some())
    });
    let ipv4_address = ipv4.and_then(|it| public_address(it, IpFamily::V4));
    let ipv6_address = ipv6.and_then(|it| public_address(it, IpFamily::V6));
    let prefix = ipv6.and_then(delegated_prefix);
    (ipv4_address.is_some() || ipv6_address.is_some() || prefix.is_some()).then(|| {
        vec![
            ("TANDEM_EVENT", "address".to_owned()),
            ("TANDEM_NODE", node.to_owned()),
            (
                "TANDEM_UPLINK",
                text_or_empty(ipv4.or(ipv6).map(|it| &it.name)),
            ),
            ("TANDEM_IPV4_ADDRESS", text_or_empty(ipv4_address)),
            ("TANDEM_IPV6_UPLINK", text_or_empty(ipv6.map(|it| &it.name))),
            ("TANDEM_IPV6_ADDRESS", text_or_empty(ipv6_address)),
            ("TANDEM_IPV6_PREFIX", text_or_empty(prefix)),
        ]
    })
}

fn text_or_empty(value: Option<impl ToString>) -> String {
    value.map_or_default(|it| it.to_string())
}
