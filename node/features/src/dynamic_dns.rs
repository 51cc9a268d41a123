//! Keeps DNS names pointed at the router's public addresses.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use alarms::AlarmKind;
use anyhow::Result;
use config::valid::{self, Authority, Node};
use context::format::millis;
use context::inputs::WatchedInputs;
use context::shared_state::{Shared, SharedState};
use context::{Alarm, Feature, Setup};
use ops::{ApiError, CallContext, Handler};
use plan::network_interfaces;
use proto::ops::{RemoteServersReply, ShowDynamicDnsRequest};
use runtime::watch;

use crate::jobs::{self, Job, JobSource, Records, Success, digest};
use crate::outbound::Outbound;
use crate::routing::RoutingSnapshot;
use crate::routing::default_paths::{IpFamily, public_address};

/// Providers delete a name after a month without an update, and regard frequent ones as abuse.
const REFRESH_INTERVAL: Duration = Duration::from_hours(25 * 24);

#[derive(Clone)]
pub struct DynamicDns {
    network: Outbound,
    routing: watch::Receiver<RoutingSnapshot>,
    records: SharedState<Self>,
}

impl Shared for DynamicDns {
    type Value = Records;

    const CALL_NUMBER: u8 = 24;
    const FILE: &'static str = "dynamic-dns.json";
    const ACTOR_NAME: &'static str = "dynamic DNS replication";
    const METRIC_LABEL: &'static str = "dynamic-dns";
}

impl Feature for DynamicDns {
    fn alarms(&self) -> Vec<Alarm> {
        self.failure_alarms()
    }
}

impl DynamicDns {
    pub(crate) fn start(
        setup: &mut Setup<'_>,
        network: Outbound,
        routing: watch::Receiver<RoutingSnapshot>,
    ) -> Self {
        let inputs = WatchedInputs::default().with(routing.clone());
        let records = SharedState::start(setup);
        let feature = Self {
            network,
            routing,
            records,
        };
        jobs::start(setup, &feature, inputs);
        feature
    }

    fn addresses(
        &self,
        entry: &valid::DynamicDns,
        authority: &Authority,
        node: &Node,
    ) -> Vec<IpAddr> {
        let address = |family| {
            let uplink = match &entry.uplink {
                Some(name) => network_interfaces(node).find(|it| it.name == *name),
                None => self.routing.get().uplink_in_use(authority, node, family),
            }?;
            // An uplink keeps its IPv6 lease while its line is down.
            let is_usable = || {
                entry.publishes_ipv6
                    && uplink
                        .ipv6_lease
                        .as_ref()
                        .is_none_or(|it| it.router.is_some())
            };
            public_address(uplink, family).filter(|it| it.is_ipv4() || is_usable())
        };
        IpFamily::BOTH.into_iter().filter_map(address).collect()
    }
}

impl JobSource for DynamicDns {
    const RUNNER_NAME: &'static str = "dynamic DNS";
    const ALARM: AlarmKind = AlarmKind::DynamicDnsFailed;
    const TIME_LIMIT: Duration = Duration::from_secs(20);

    fn jobs(&self) -> BTreeMap<String, Job> {
        let context = &self.network.node;
        let valid = context.valid_config();
        let Ok((router, node)) = context.identity.find_router_and_node(&valid) else {
            return BTreeMap::new();
        };
        // While both nodes were active, the other one may have published its own addresses.
        let conflict = context
            .roles
            .first_group_status()
            .and_then(|it| it.dual_active_ended_at);
        let job = |entry: &valid::DynamicDns| {
            let addresses = self.addresses(entry, valid.authority(), node);
            let secrets = (
                entry.nsupdate.as_ref().map(|it| &it.secret.0),
                entry.dyndns2.as_ref().map(|it| &it.password.0),
            );
            let job = Job {
                goal: (!addresses.is_empty())
                    .then(|| digest((entry, secrets, &addresses, conflict))),
                settings: digest((entry, secrets)),
                run: Box::pin(publish(self.network.clone(), entry.clone(), addresses)),
            };
            (entry.name.clone(), job)
        };
        router.dynamic_dns.iter().map(job).collect()
    }

    fn records(&self) -> &SharedState<Self> {
        &self.records
    }
}

async fn publish(
    network: Outbound,
    entry: valid::DynamicDns,
    addresses: Vec<IpAddr>,
) -> Result<Success> {
    let unix_ms = network.node.clock.unix_millis();
    if let Some(server) = &entry.nsupdate {
        let records = (addresses.as_slice(), entry.publishes_ipv6);
        remote::dns_update::set_addresses(
            &network,
            server,
            (&entry.name, unix_ms / 1_000),
            records,
        )
        .await?;
    } else if let Some(provider) = &entry.dyndns2 {
        remote::dyndns2::update(&network, provider, &entry.name, &addresses).await?;
    }
    let addresses: Vec<_> = addresses.iter().map(IpAddr::to_string).collect();
    Ok(Success {
        detail: addresses.join(", "),
        repeat_unix_ms: Some(unix_ms + millis(REFRESH_INTERVAL)),
    })
}

impl Handler<ShowDynamicDnsRequest> for DynamicDns {
    async fn handle(
        &self,
        _: ShowDynamicDnsRequest,
        _: &CallContext,
    ) -> Result<RemoteServersReply, ApiError> {
        let servers = self.rows();
        let note = servers
            .is_empty()
            .then(|| "There is no 'system dynamic-dns' entry.".to_owned());
        Ok(RemoteServersReply {
            servers,
            notes: Vec::from_iter(note),
            ..RemoteServersReply::default()
        })
    }
}
