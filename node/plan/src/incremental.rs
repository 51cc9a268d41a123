//! Recompiles the parts of the data-plane plan that a changed lease or fetched address-set affects.
//!
//! | Part | Compiled again after a commit, and after a change of |
//! | --- | --- |
//! | Interfaces, FIB, services, the interfaces' NAT, private networks and clients | A lease |
//! | Peers | The address or gateway of an adjacency |
//! | Firewall and NAT rules | An address or subnet of the router, or the members of a set. While a list is missing, also a resolver. |
//! | Outer links of tunnels | Anything |

use std::sync::Arc;

use forwarding::Plan;
use routing::UnresolvedRoute;

use crate::firewall::{FetchedAddresses, RuleInputs};
use crate::forwarding::{DataPlaneProcessSettings, PlanInputs, UnchangedParts};
use crate::redundancy::GroupAssignment;
use crate::{NotConfigured, Operational, find_router_and_node};

/// Compiles the successive data-plane plans of one node.
pub struct IncrementalCompiler {
    process: DataPlaneProcessSettings,
    /// The redundancy groups with which the node has started.
    groups: GroupAssignment,
    router: String,
    node: String,
    last: Option<Compiled>,
}

struct Compiled {
    config: Arc<Operational>,
    rule_inputs: Arc<RuleInputs>,
    plan: Plan,
}

impl IncrementalCompiler {
    pub fn new(
        process: DataPlaneProcessSettings,
        groups: &GroupAssignment,
        router: &str,
        node: &str,
    ) -> Self {
        Self {
            process,
            groups: groups.clone(),
            router: router.to_owned(),
            node: node.to_owned(),
            last: None,
        }
    }

    /// Returns the plan for `config` and `fetched`. If it has a new FIB, also returns the unresolved static routes.
    pub fn compile(
        &mut self,
        config: &Arc<Operational>,
        fetched: &FetchedAddresses,
    ) -> Result<(Plan, Vec<UnresolvedRoute>), NotConfigured> {
        let (router, node) = find_router_and_node(config, &self.router, &self.node)?;
        let inputs = PlanInputs {
            process: self.process,
            grouping: &self.groups.with_updated_config(router, node),
            committed: config.committed(),
            router,
            node,
            fetched,
        };
        let rule_inputs = inputs.rule_inputs();
        let is_same_commit = |it: &Compiled| Arc::ptr_eq(it.config.committed(), config.committed());
        let last = self.last.take().filter(is_same_commit);
        let mut unchanged = UnchangedParts::default();
        if let Some(last) = &last
            && let Some(before) = last.config.router(&self.router)
        {
            unchanged = UnchangedParts {
                network: (before == router).then_some(&last.plan),
                peers: (before.adjacencies == router.adjacencies).then_some(&last.plan.svr_peers),
                rules: (last.rule_inputs == rule_inputs).then_some(&*last.plan.policy),
            };
        }
        let (plan, unresolved) = inputs.compile_except(unchanged, &rule_inputs);
        self.last = Some(Compiled {
            config: Arc::clone(config),
            rule_inputs,
            plan: plan.clone(),
        });
        Ok((plan, unresolved))
    }
}

#[cfg(test)]
mod tests {
    use config::valid::{LeasedAddress, UplinkLeases};
    use session::policy::RangeSet;

    use super::*;
    use crate::fetched::{host_name_key, url_key};
    use crate::test_support::{interface, lease_in, two_uplinks};

    const URL: &str = "http://lists.example/a";
    const SITE: &str = "\
address-set listed url http://lists.example/a
firewall rule 10 destination listed
firewall rule 10 action drop
firewall rule 20 source subnet:two
firewall rule 20 destination router
firewall rule 20 action drop
R nat-rule 5 source listed
R nat-rule 5 action no-nat
R tunnel cloud ipsec remote-address vpn.example
R tunnel cloud ipsec pre-shared-key a-key-for-the-tests-of-plans
R tunnel cloud remote-network 198.19.8.0/24
security sites name sites
R private-key WITPkIMd7wsmxdBhAyesnaPj0nUxEIIjfw9mnBYuD0k=
R peer hub public-key pa6DZm35C/2QhwzjrjnRWrFd1BPs+4KBpqz+Bd6T40A=
DEVICE one network-interface one inter-router-security sites
DEVICE one network-interface one adjacency 198.18.200.9 hub
";

    struct Inputs {
        committed: Arc<config::Valid>,
        one: LeasedAddress,
        two: LeasedAddress,
        fetched: FetchedAddresses,
    }

    impl Inputs {
        fn fetch(&mut self, key: types::Name, prefix: &str) {
            let prefix: ipnet::IpNet = prefix.parse().unwrap();
            let addresses = RangeSet::of_prefixes([prefix]);
            self.fetched.insert(key, Arc::new(addresses));
        }

        fn compile_with(&self, compiler: &mut IncrementalCompiler) -> Plan {
            let giid = |name| interface(&self.committed, name).giid;
            let leases = UplinkLeases::of_dhcp([
                (giid("one"), self.one.clone()),
                (giid("two"), self.two.clone()),
            ]);
            let config = Operational::new(Arc::clone(&self.committed), "pair", &leases);
            compiler
                .compile(&Arc::new(config), &self.fetched)
                .unwrap()
                .0
        }
    }

    fn new_compiler() -> IncrementalCompiler {
        let process = DataPlaneProcessSettings::FOR_OFFLINE_ANALYSIS;
        IncrementalCompiler::new(process, &GroupAssignment::default(), "pair", "a")
    }

    /// The names of the parts that `new` does not share with `old`.
    fn recompiled_parts(old: &Plan, new: &Plan) -> String {
        let [old_service, new_service] = [old, new].map(|it| it.policy.services().next().unwrap());
        let shared = [
            ("fib", Arc::ptr_eq(&old.fib, &new.fib)),
            (
                "private",
                Arc::ptr_eq(&old.site_networks, &new.site_networks),
            ),
            ("services", std::ptr::eq(old_service, new_service)),
            ("peers", Arc::ptr_eq(&old.svr_peers, &new.svr_peers)),
            (
                "rules",
                std::ptr::eq(old.policy.firewall(), new.policy.firewall()),
            ),
        ];
        let recompiled = shared.iter().filter(|(_, is_shared)| !is_shared);
        recompiled
            .map(|(name, _)| *name)
            .collect::<Vec<_>>()
            .join(" ")
    }

    #[test]
    fn change_recompiles_only_the_parts_that_depend_on_it_and_gives_the_plan_of_a_full_compilation()
    {
        type Change = fn(&mut Inputs);
        let steps: [(Change, &str); 11] = [
            (|_| {}, ""),
            // The resolvers are exempt from a rule whose list is missing.
            (|it| it.two.resolvers.clear(), "fib private services rules"),
            (|it| it.fetch(url_key(URL), "198.18.1.0/24"), "rules"),
            (|it| it.fetch(url_key(URL), "198.18.2.0/24"), "rules"),
            (
                |it| it.fetch(host_name_key("vpn.example"), "198.18.3.1/32"),
                "",
            ),
            (|it| it.one.resolvers.clear(), "fib private services"),
            (|it| it.two.gateway = None, "fib private services"),
            (|it| it.one.gateway = None, "fib private services peers"),
            (
                |it| it.two = lease_in("198.18.4"),
                "fib private services rules",
            ),
            (
                |it| it.one = lease_in("198.18.5"),
                "fib private services peers rules",
            ),
            (
                |it| it.committed = Arc::new(two_uplinks(SITE)),
                "fib private services peers rules",
            ),
        ];
        let mut inputs = Inputs {
            committed: Arc::new(two_uplinks(SITE)),
            one: lease_in("203.0.113"),
            two: lease_in("198.51.100"),
            fetched: FetchedAddresses::new(),
        };
        let mut compiler = new_compiler();
        let mut old = inputs.compile_with(&mut compiler);
        for (step, (change, expected)) in steps.into_iter().enumerate() {
            change(&mut inputs);
            let new = inputs.compile_with(&mut compiler);
            assert_eq!(recompiled_parts(&old, &new), expected, "step {step}");
            let full = inputs.compile_with(&mut new_compiler());
            assert_eq!(format!("{new:?}"), format!("{full:?}"), "step {step}");
            old = new;
        }
    }
}
