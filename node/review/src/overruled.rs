//! Lists, for `tandem validate`, the access that a file seems to grant and that one of its restrictions refuses.

use config::valid::{DefaultAccess, RuleAction};
use config::{Problem, Valid};
use plan::negation::SetFamilies;
use plan::policy::default_access;

use super::messages::warning;
use super::sites::AddressPlaceholders;
use super::{MAX_LISTED_ITEMS, push_if_absent, sites};
use crate::analysis::{Counterexample, FlowFormatter, PolicyAnalyzer, Restriction};

/// Warns of each rule, entry or scope that admits less than it seems to, and says what would admit the rest.
pub fn overruled_access(valid: &Valid) -> Vec<Problem> {
    let mut all = narrowed_settings(valid);
    for router in valid.routers() {
        let placeholders = AddressPlaceholders::new([valid].into_iter(), router.name.as_str());
        let router = &*placeholders.with_placeholder_leases(router);
        for node in sites::nodes_to_analyze(router) {
            let site = placeholders.analysis_input(valid, router, node);
            let formatter = placeholders.formatter(&[&site]);
            let mut analysis = PolicyAnalyzer::new(&[&site]);
            let reach = analysis.analyze(&site);
            let found = analysis.overruled_flows(&reach, MAX_LISTED_ITEMS);
            for (restriction, example) in found.iter().filter(|_| !analysis.is_work_limit_reached())
            {
                push_if_absent(&mut all, describe(restriction, example, &formatter));
            }
        }
    }
    all
}

fn narrowed_settings(valid: &Valid) -> Vec<Problem> {
    let (authority, mut all) = (valid.authority(), Vec::new());
    let open = authority.services.iter();
    for service in open.filter(|it| it.default_access != DefaultAccess::Private) {
        let is_narrowed =
            |it| default_access(service, it) == session::policy::DefaultAccess::Private;
        if is_narrowed(&service.access_policies) || is_narrowed(&service.multicast_senders) {
            all.push(warning(
                &format!("service {}", service.name),
                "it admits only the sources that its access-policy allows, although its scope is not private",
                "write 'scope private', or delete the allowed sources to admit others too",
            ));
        }
    }
    let families = SetFamilies::new(&authority.firewall);
    let rules = authority.firewall.rules.iter();
    let rules = rules
        .filter(|it| it.action == RuleAction::Allow && it.max_new_sessions_per_second.is_none());
    for rule in rules {
        let conditions = &rule.conditions;
        for (leaf, terms) in [
            ("source", &conditions.sources),
            ("destination", &conditions.destinations),
        ] {
            if let Some(family) = families.unnamed_family(terms) {
                all.push(warning(
                    &format!("firewall rule {}", rule.number),
                    format!("it admits nothing in {family}, because its negated {leaf} names only the other family"),
                    format!("to admit that family too, add '{leaf} 0.0.0.0/0' and '{leaf} ::/0'"),
                ));
            }
        }
    }
    all.truncate(MAX_LISTED_ITEMS);
    all
}

fn describe(
    restriction: &Restriction,
    example: &Counterexample,
    formatter: &FlowFormatter,
) -> Problem {
    let flow = formatter.describe_flow(example);
    let rule = |number: &u32| format!("firewall rule {number}");
    let service = example.service.as_ref().map(|it| format!("service {it}"));
    let service = service.unwrap_or_else(|| "host-service".to_owned());
    let by_rule = example.firewall_rule_number.as_ref().map(rule);
    let subject = by_rule.unwrap_or_else(|| service.clone());
    let refused = |cause: &str| format!("it does not admit {flow}, because {cause}");
    match restriction {
        Restriction::Service(name, entry) => warning(
            &subject,
            refused(&format!("'{entry}' of service {name} holds")),
            format!(
                "to admit it, change the access-policy of service {name}, or write an allow rule that names the denied \
                 tenant or source, and the destination and destination-port"
            ),
        ),
        Restriction::HostService => warning(
            &subject,
            refused("the access-policy of the host-service holds"),
            "to admit it, add the sender to that access-policy",
        ),
        Restriction::Entry { allow, deny } => warning(
            &service,
            refused(&format!("'{allow}' is no exception to '{deny}'")),
            "to admit it, write the allowed source as TENANT@PREFIX, with the denied tenant",
        ),
        Restriction::RateLimit(number) => warning(
            &rule(number),
            refused("a rule with a rate-limit only limits flows that are otherwise allowed"),
            "if it should pass, allow its sender in the access-policy of its service, or else by a later rule without rate-limit",
        ),
        Restriction::PublicDestination(number) => warning(
            &rule(number),
            format!("it also refuses {flow}, because it names the public address or port"),
            "to exempt the server, exclude it: 'destination !ADDRESS' or 'destination-port !PORT'",
        ),
        Restriction::InnerNetwork => warning(
            &service,
            refused("a default service does not deliver to inner networks"),
            "to admit it, add a service or an allow rule for that network",
        ),
    }
}
