//! Builds services and NAT rules for the test gateway.

use std::sync::Arc;

use forwarding::Plan;
use session::policy::{
    DefaultAccess, Firewall, FirewallRule, InterfaceNatRules, MidFlowTcpHandling, NatRules,
    NextHop, Policy, PolicyInput, ServiceInput, ServiceRoute, ServiceRouteSet, ServiceRouting,
    Transport,
};
use types::{Giid, Protocol};

use super::{DMZ_HOST, SERVER, TestBench};

/// The address of a host outside all connected subnets, for which the default test plan has no route.
pub(crate) const UNROUTED_HOST: &str = "198.19.0.7";

/// Builds a public service for `prefix`. Without `routes` it is routed by the FIB.
pub(crate) fn public_service(prefix: &str, routes: Vec<ServiceRoute>) -> ServiceInput {
    ServiceInput {
        name: prefix.into(),
        default_access: DefaultAccess::Public,
        prefixes: vec![prefix.parse().unwrap()],
        transports: Vec::new(),
        access: Vec::new(),
        allows_source_nat: true,
        routing: if routes.is_empty() {
            ServiceRouting::Fib
        } else {
            ServiceRouting::ServiceRoutes(ServiceRouteSet {
                routes,
                keeps_host_on_one_path: false,
            })
        },
        mid_flow_tcp_handling: MidFlowTcpHandling::Reset,
    }
}

/// Builds a service that forwards TCP and UDP `port` of the address `public` to port 80 of `targets`.
pub(crate) fn port_forward_service(public: &str, port: u16, targets: &[&str]) -> ServiceInput {
    let route = |target: &&str| ServiceRoute {
        target: target.parse().ok(),
        nat_target_port: Some(80),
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
        ..public_service(&prefix.to_string(), targets.iter().map(route).collect())
    }
}

/// A route through `gateway`, which is [`SERVER`] on the WAN or [`DMZ_HOST`] on the second uplink.
pub(crate) fn uplink_route(gateway: &str, priority: u32, weight: u16) -> ServiceRoute {
    let hop = NextHop {
        interface: Giid(if gateway == SERVER { 2 } else { 3 }),
        gateway_v4: gateway.parse().ok(),
        dhcp_lease_routes: std::collections::BTreeMap::new(),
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

/// Interface rules that make both the WAN and the DMZ uplinks of a multi-WAN router.
pub(crate) fn multi_wan_rules() -> NatRules {
    let rules = [(2, SERVER), (3, DMZ_HOST)].map(|(giid, gateway)| {
        (
            Giid(giid),
            InterfaceNatRules {
                gateways: vec![gateway.parse().unwrap()],
                is_multi_wan: true,
                ..InterfaceNatRules::default()
            },
        )
    });
    NatRules::new(rules.into(), &[])
}

impl TestBench {
    /// Creates an active node with four shards, whose policy has `services` and the NAT rules `nat`.
    pub(crate) fn with_rules(services: Vec<ServiceInput>, nat: NatRules) -> Self {
        let mut bench = Self::with_edited_plan(4, |_| {});
        bench.commit_policy(services, nat);
        bench
    }

    /// Replaces the node's policy with one that has `services` and the NAT rules `nat`.
    pub(crate) fn commit_policy(&mut self, services: Vec<ServiceInput>, nat: NatRules) {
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
            while shard.revalidate_next_batch(&mut self.outbox) {}
        }
    }
}
