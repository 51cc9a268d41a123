//! Combines base chains, interface chains and zones into one rule list.
//!
//! Each of them is a stage that decides every flow, and a flow passes only if all stages allow it.

use super::Reader;
use super::chains::{Flattener, State};
use crate::report::ImportError;
use crate::site::Domain;
use crate::site::condition::Condition;
use crate::site::rule::{Action, Combiner, Interfaces, Match, Rule};
use crate::source::Node;

/// The global options that restrict nothing which Tandem would allow.
const KERNEL_OPTIONS: &str = "broadcast-ping|config-trap|ip-src-route|ipv6-src-route|ipv6-receive-redirects|receive-redirects|send-redirects|\
    log-martians|source-validation|ipv6-source-validation|syn-cookies|twa-hazards-protection|timeout|resolver-cache|resolver-interval|\
    directed-broadcast|flowtable|options";

#[derive(Clone, Copy, Eq, PartialEq)]
enum Hook {
    Input,
    Forward,
    Output,
}

/// The keyword by which an interface or zone names a chain.
fn chain_keyword(family: Domain) -> &'static str {
    if family == Domain::Ipv4 {
        "name"
    } else {
        "ipv6-name"
    }
}

impl Reader<'_> {
    pub(super) fn read_firewall(&mut self) -> Result<(), ImportError> {
        let accepts_replies = self.read_global_options();
        for family in Domain::FAMILIES {
            let chains = self.read_chains(family)?;
            let mut new = Flattener::new(&chains, State::New);
            let input = self.rules_of(Hook::Input, family, &mut new)?;
            let forward = self.rules_of(Hook::Forward, family, &mut new)?;
            let output = self.rules_of(Hook::Output, family, &mut new)?;
            for chain in new.unused_chains() {
                self.site
                    .notes
                    .dropped(&chain.origin, "no imported interface uses this chain");
            }
            if self.site.interfaces.iter().all(|it| !it.has_family(family)) {
                for rule in input
                    .iter()
                    .chain(&forward)
                    .filter(|it| it.origin.line.is_some() && it.action == Action::Allow)
                {
                    self.site.notes.dropped(
                        &rule.origin,
                        "its rules for an IP version that no interface has are left out",
                    );
                }
                continue;
            }
            self.add_output_rules(output)?;
            if !accepts_replies {
                self.check_replies(
                    &forward,
                    family,
                    &mut Flattener::new(&chains, State::Established),
                )?;
            }
            self.site.rules.extend(input.into_iter().chain(forward));
        }
        for rule in self
            .site
            .rules
            .iter_mut()
            .filter(|it| it.description.is_empty())
        {
            "VyOS accepts by default".clone_into(&mut rule.description);
        }
        let attached = self
            .interface_nodes
            .iter()
            .flat_map(|it| it.1.all("firewall"));
        self.site.notes.drop_unread_restrictions(attached.collect());
        Ok(())
    }

    /// Adds the rules for the router's own flows, up to the last denial.
    fn add_output_rules(&mut self, mut rules: Vec<Rule>) -> Result<(), ImportError> {
        while rules.pop_if(|it| !it.action.denies()).is_some() {}
        let mut work = Combiner::default();
        for mut rule in rules {
            // The router's services send from internal addresses.
            if !rule.matching.source.is_any() {
                rule.omit_setting("source");
            }
            rule.matching.source = Condition::router();
            work.count(self.site.own_rules.len(), 0)?;
            if rule.description.is_empty() {
                "VyOS accepts by default".clone_into(&mut rule.description);
            }
            if self
                .site
                .own_rules
                .iter()
                .all(|it| !it.decides_all(&rule.matching))
            {
                self.site.own_rules.push(rule);
            }
        }
        Ok(())
    }

    /// Returns whether the state policy accepts established connections.
    fn read_global_options(&mut self) -> bool {
        let mut accepts_replies = false;
        for options in ["firewall", "firewall global-options"]
            .iter()
            .filter_map(|it| self.root.get(it))
        {
            for option in options.all(KERNEL_OPTIONS) {
                self.site
                    .notes
                    .drop_node(option, "Tandem does not use this kernel option");
            }
            if options.value("all-ping").is_some_and(|it| it != "enable") {
                let ping = Match {
                    family: Some(Domain::Ipv4),
                    protocol: Condition::protocol("icmp").unwrap_or_default(),
                    ..Match::to_router()
                };
                self.site.rules.push(Rule::new(
                    &options.origin,
                    "all-ping disable",
                    ping,
                    Action::Drop,
                ));
            }
            accepts_replies |= options.has("state-policy established action accept");
            for path in [
                "related action accept",
                "invalid",
                "established|related log|log-level",
            ] {
                options.ignore(&format!("state-policy {path}"));
            }
        }
        accepts_replies
    }

    /// Tandem passes the replies of every allowed flow. Requires a decision if the source may drop some.
    fn check_replies(
        &mut self,
        forward: &[Rule],
        family: Domain,
        established: &mut Flattener<'_>,
    ) -> Result<(), ImportError> {
        let stages = self.stages_of(Hook::Forward, family, established)?;
        let denials: Vec<_> = forward
            .iter()
            .enumerate()
            .filter(|it| it.1.action.denies())
            .collect();
        for (position, rule) in forward
            .iter()
            .enumerate()
            .filter(|it| it.1.action == Action::Allow)
        {
            let reversed = Rule {
                matching: rule.matching.clone().reversed(),
                ..rule.clone()
            };
            let mut replies = Vec::new();
            for stage in &stages {
                replies.extend(established.combiner.restrict(&reversed, stage)?);
            }
            for reply in replies
                .into_iter()
                .filter(|it| it.is_enabled && it.action.denies())
            {
                established.combiner.count(denials.len(), 0)?;
                let requests = reply.matching.reversed();
                if !denials
                    .iter()
                    .any(|(index, it)| *index < position && it.decides_all(&requests))
                {
                    self.site.notes.require_decision(&reply.origin, "replies to allowed connections pass, although this and other rules may have dropped them");
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    fn stages_of(
        &self,
        hook: Hook,
        family: Domain,
        chains: &mut Flattener<'_>,
    ) -> Result<Vec<Vec<Rule>>, ImportError> {
        let (base, directions): (_, &[_]) = match hook {
            Hook::Input => ("input filter", &["local"]),
            Hook::Forward => ("forward filter", &["in", "out"]),
            Hook::Output => ("output filter", &[]),
        };
        let mut stages = vec![chains.base_chain(base)?];
        for direction in directions {
            stages.push(self.interface_stage(direction, family, chains)?);
        }
        stages.push(self.zone_stage(hook, family, chains)?);
        Ok(stages)
    }

    fn rules_of(
        &self,
        hook: Hook,
        family: Domain,
        chains: &mut Flattener<'_>,
    ) -> Result<Vec<Rule>, ImportError> {
        let mut all = Rule::allow_all();
        match hook {
            Hook::Input => all.matching = Match::to_router(),
            // What the router sends to itself has no egress interface, and stays allowed.
            Hook::Output => all.matching.egress = Some(self.site.interface_names(|_| true)),
            Hook::Forward => {}
        }
        all.matching.family = Some(family);
        let mut rules = vec![all];
        for stage in self.stages_of(hook, family, chains)? {
            rules = chains
                .combiner
                .continue_with(rules, Action::Allow, &stage)?;
        }
        Ok(rules)
    }

    fn interface_stage(
        &self,
        direction: &str,
        family: Domain,
        chains: &mut Flattener<'_>,
    ) -> Result<Vec<Rule>, ImportError> {
        let path = format!("{direction} {}", chain_keyword(family));
        let own = self
            .interface_nodes
            .iter()
            .filter_map(|(id, node)| Some((id.as_str(), node.get("firewall")?)));
        let central = self
            .root
            .all("firewall interface *")
            .into_iter()
            .map(|it| (it.word(), it));
        let (mut rules, mut others) = (Vec::new(), self.site.interface_names(|_| true));
        let scope_of = |names| {
            let scope = Match::between(Some(names), None);
            if direction == "out" {
                scope.reversed()
            } else {
                scope
            }
        };
        for (id, node) in own.chain(central) {
            if let Some(name) = node.value(&path) {
                let names = self.interfaces_called(id);
                others = &others - &names;
                rules.extend(chains.attached_chain(
                    &Rule::new(&node.origin, "", scope_of(names), Action::Allow),
                    name,
                )?);
                chains.combiner.count(0, rules.len())?;
            }
        }
        let matching = if rules.is_empty() {
            Match::default()
        } else {
            scope_of(others)
        };
        rules.push(Rule {
            matching,
            ..Rule::allow_all()
        });
        Ok(rules)
    }

    /// The interfaces of a zone; `None` for the local zone.
    fn members_of(&self, zone: &Node) -> Interfaces {
        let names = [zone.list("interface"), zone.list("member interface")].concat();
        (!zone.has("local-zone")).then(|| {
            names
                .iter()
                .flat_map(|it| self.interfaces_called(it))
                .collect()
        })
    }

    /// A zone filters the flows that enter it. It allows those between its own interfaces.
    fn zone_stage(
        &self,
        hook: Hook,
        family: Domain,
        chains: &mut Flattener<'_>,
    ) -> Result<Vec<Rule>, ImportError> {
        let zones = self.root.all("firewall|zone-policy zone *");
        let path = format!("firewall {}", chain_keyword(family));
        let (mut rules, mut unzoned) = (Vec::new(), self.site.interface_names(|_| true));
        for zone in zones
            .iter()
            .filter(|it| it.has("local-zone") == (hook == Hook::Input))
        {
            let egress = self.members_of(zone);
            unzoned.retain(|name| egress.as_ref().is_none_or(|it| !it.contains(name)));
            if hook == Hook::Forward {
                let within = within_zone(zone, egress.clone());
                match zone
                    .value(&format!("intra-zone-filtering {path}"))
                    .filter(|_| within.action == Action::Allow)
                {
                    Some(name) => rules.extend(chains.attached_chain(&within, name)?),
                    None => rules.push(within),
                }
            }
            for from in zone.all("from *") {
                chains.combiner.count(zones.len(), rules.len())?;
                let source = zones.iter().find(|it| {
                    it.word() == from.word() && it.has("local-zone") == (hook == Hook::Output)
                });
                if let Some((source, name)) = source.zip(from.value(&path)) {
                    let scope = Rule::new(
                        &from.origin,
                        "",
                        Match::between(self.members_of(source), egress.clone()),
                        Action::Allow,
                    );
                    rules.extend(chains.attached_chain(&scope, name)?);
                }
            }
            let rest = zone_default(zone, egress);
            if let Some(name) = zone.value(&format!("default-firewall {}", chain_keyword(family))) {
                let scope = Rule::new(&zone.origin, "", rest.matching, Action::Allow);
                rules.extend(chains.attached_chain(&scope, name)?);
            } else if hook != Hook::Output {
                rules.push(rest);
            }
        }
        if hook == Hook::Output {
            let Some(local) = zones.iter().find(|it| it.has("local-zone")) else {
                return Ok(vec![Rule::allow_all()]);
            };
            rules.push(zone_default(local, None));
        }
        let egress = (hook == Hook::Forward && !rules.is_empty()).then_some(unzoned);
        rules.push(Rule {
            matching: Match::between(None, egress),
            ..Rule::allow_all()
        });
        Ok(rules)
    }
}

fn zone_default(zone: &Node, egress: Interfaces) -> Rule {
    zone.ignore("description");
    let action = if zone.text("default-action") == "reject" {
        Action::Reject
    } else {
        Action::Drop
    };
    let mut rule = Rule::new(
        &zone.origin,
        &format!("zone {} default", zone.word()),
        Match::between(None, egress),
        action,
    );
    rule.is_logged = !zone.all("default-log|enable-default-log").is_empty();
    rule
}

fn within_zone(zone: &Node, egress: Interfaces) -> Rule {
    let action = if zone
        .value("intra-zone-filtering action")
        .is_none_or(|it| it == "accept")
    {
        Action::Allow
    } else {
        Action::Drop
    };
    Rule::new(
        &zone.origin,
        &format!("within zone {}", zone.word()),
        Match::between(egress.clone(), egress),
        action,
    )
}
