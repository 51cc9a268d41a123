//! Builds services and NAT rules for the test gateway.

use std::sync::Arc;

use forwarding::Plan;
use session::policy::{
    Firewall, FirewallRule, InterfaceRules, NatRules, NextHop, Policy, PolicyInput, Route,
    RouteSet, Scope, ServiceInput, ServiceRoute, Transport, TransportEnforcement,
};
use types::{Giid, Protocol};

use super::{DMZ_HOST, SERVER, TestBench};

/// A host that no route leads to.
pub(crate) const REMOTE: &str = "198.19.0.7";

/// A public service. Without `routes` it follows the FIB.
pub(crate) fn service(prefix: &str, routes: Vec<ServiceRoute>) -> ServiceInput {
    ServiceInput {
        name: prefix.into(),
        scope: Scope::Public,
        prefixes: vec![prefix.parse().unwrap()],
        transports: Vec::new(),
        access: Vec::new(),
        source_nat: true,
        route: if routes.is_empty() {
            Route::Learned
        } else {
            Route::Hops(RouteSet {
                routes,
                source_affinity: false,
            })
        },
        enforcement: TransportEnforcement::Reset,
    }
}

/// Forwards a TCP and UDP port to port 80 of `targets`.
pub(crate) fn forward(public: &str, port: u16, targets: &[&str]) -> ServiceInput {
    let route = |target: &&str| ServiceRoute {
        target: target.parse().ok(),
        target_port: Some(80),
        ..ServiceRoute::new((*target).into())
    };
    let prefix = ipnet::IpNet::from(public.parse::<std::net::IpAddr>().unwrap());
    ServiceInput {
        transports: [Protocol::TCP, Protocol::UDP]
            .map(|protocol| Transport {
                protocol,
                ports: port..=port,
            })
            .into(),
        ..service(&prefix.to_string(), targets.iter().map(route).collect())
    }
}

/// A route through `gateway`, which is [`SERVER`] on the WAN or [`DMZ_HOST`] on the second uplink.
pub(crate) fn uplink(gateway: &str, priority: u32, weight: u16) -> ServiceRoute {
    let hop = NextHop {
        interface: Giid(if gateway == SERVER { 2 } else { 3 }),
        gateway_v4: gateway.parse().ok(),
        gateway_v6: None,
        pool: None,
    };
    ServiceRoute {
        priority,
        weight,
        next_hops: Some(vec![hop]),
        ..ServiceRoute::new(gateway.into())
    }
}

/// Makes the WAN and the DMZ uplinks.
pub(crate) fn two_uplinks() -> NatRules {
    let rules = [(2, SERVER), (3, DMZ_HOST)].map(|(giid, gateway)| {
        (
            Giid(giid),
            InterfaceRules {
                gateways: vec![gateway.parse().unwrap()],
                is_multi_wan: true,
                ..InterfaceRules::default()
            },
        )
    });
    NatRules::new(rules.into(), &[])
}

impl TestBench {
    /// An active node with four shards and these rules.
    pub(crate) fn with_rules(services: Vec<ServiceInput>, nat: NatRules) -> Self {
        let mut bench = Self::edited(4, |_| {});
        bench.commit(services, nat);
        bench
    }

    /// Replaces the policy.
    pub(crate) fn commit(&mut self, services: Vec<ServiceInput>, nat: NatRules) {
        let policy = Policy::new(PolicyInput {
            services,
            ..PolicyInput::default()
        })
        .with_nat(nat);
        self.reconfigure(Plan {
            policy: Arc::new(policy),
            ..self.topology.plan.clone()
        });
    }

    /// Replaces the firewall rules.
    pub(crate) fn commit_firewall(&mut self, rules: Vec<FirewallRule>) {
        let plan = self.topology.plan.clone();
        let policy = Policy::clone(&plan.policy).with_firewall(Firewall::new(rules));
        self.reconfigure(Plan {
            policy: Arc::new(policy),
            ..plan
        });
    }

    /// Revalidates every session of a small table.
    pub(crate) fn revalidate(&mut self) {
        for shard in &mut self.shards {
            while shard.revalidate_some(&mut self.out) {}
        }
    }
}
