//! Whether a network reaches the Internet, by the site's services or by its rules.

use config::Entry;
use config::schema::authority::{ACCESS_POLICY, ALLOW_OR_DENY, SERVICE_DEFAULT_ACCESS};
use config::schema::firewall::{
    DESTINATION, EGRESS_INTERFACE, INGRESS_INTERFACE, RULE_ACTION, SOURCE, TENANT,
};
use config::schema::interface::INTERFACE_TENANT;

use crate::Site;
use crate::policy::{Exit, denies, has_only_conditions, is_enabled, matches_name, words};
use crate::topology::{ALL_IPV4, parse_prefix, subnets_of};

/// The parts of the policy that decide for the Internet as a whole.
pub(super) struct InternetPolicy {
    rules: Vec<Entry>,
    services: Vec<Entry>,
}

impl InternetPolicy {
    pub(super) fn of(site: &Site<'_>) -> Self {
        let (mut rules, uplinks) = (site.rules(), site.uplink_names());
        rules.retain(|rule| {
            let mut destinations = rule
                .values_with_secrets(&DESTINATION)
                .filter(|it| !it.starts_with('!'))
                .peekable();
            (destinations.peek().is_none() || destinations.any(|it| it == ALL_IPV4))
                && has_only_conditions(
                    rule,
                    &[
                        "ingress-interface",
                        "egress-interface",
                        "tenant",
                        "source",
                        "destination",
                    ],
                )
                && is_enabled(rule)
                && uplinks
                    .iter()
                    .any(|it| matches_name(rule, &EGRESS_INTERFACE, it))
        });
        Self {
            rules,
            services: site.internet_services(),
        }
    }

    pub(super) fn admits(&self, network: &Entry) -> bool {
        let (tenant, subnets) = (
            network.value(&INTERFACE_TENANT).unwrap_or_default(),
            subnets_of(network),
        );
        let covers = |source: &str| {
            source.strip_prefix("subnet:") == Some(network.name())
                || parse_prefix(source)
                    .zip(subnets.first())
                    .is_some_and(|(it, own)| it.contains(own))
        };
        let deciding = self.rules.iter().find(|rule| {
            let mut sources = rule
                .values_with_secrets(&SOURCE)
                .filter(|it| !it.starts_with('!'))
                .peekable();
            matches_name(rule, &INGRESS_INTERFACE, network.name())
                && matches_name(rule, &TENANT, &tenant)
                && (sources.peek().is_none() || sources.any(covers))
        });
        let names_it = |source: &str| {
            covers(source) || format!("{tenant}.").starts_with(&format!("{source}."))
        };
        let service_admits = |service: &Entry| {
            let mut entries = service.all(&ACCESS_POLICY);
            entries.retain(|it| names_it(it.name()));
            entries.iter().all(|it| it.says(&ALLOW_OR_DENY, "allow"))
                && (deciding.is_some()
                    || !entries.is_empty()
                    || service.says(&SERVICE_DEFAULT_ACCESS, "public"))
        };
        !deciding.is_some_and(denies)
            && (self.services.iter().any(service_admits)
                || self.services.is_empty() && deciding.is_some())
    }
}

/// Gives `network` access to the Internet, or takes it away. Its tenant's entries in the services come first, and a rule is
/// added only where they do not decide.
pub(super) fn set_access(
    site: &mut Site<'_>,
    network: &Entry,
    is_wanted: bool,
) -> Result<(), String> {
    let (name, uplinks) = (network.name(), site.uplink_names());
    let [allowing, refusing] = [
        format!("Internet access of {name}"),
        format!("No Internet access for {name}"),
    ];
    site.set_rule(if is_wanted { &refusing } else { &allowing }, None);
    if let Some(tenant) = network
        .value(&INTERFACE_TENANT)
        .filter(|it| site.has_only_interfaces(it, 1))
    {
        for service in site.internet_services() {
            let entry = service.child(&ACCESS_POLICY, &[&tenant]);
            if is_wanted && service.says(&SERVICE_DEFAULT_ACCESS, "private") {
                site.create(&entry);
                site.set(&entry, &ALLOW_OR_DENY, ["allow"]);
            } else if is_wanted != entry.says(&ALLOW_OR_DENY, "allow") {
                site.delete(&entry);
            }
        }
    }
    site.set_translation(
        &allowing,
        name,
        &if is_wanted {
            words([ALL_IPV4])
        } else {
            Vec::new()
        },
    );
    if InternetPolicy::of(site).admits(network) == is_wanted {
        return Ok(());
    }
    if uplinks.is_empty() {
        return Err("Internet access: the router has no uplink; add one first".to_owned());
    }
    let (ingress, egress) = (words([name]), (&EGRESS_INTERFACE, uplinks.clone()));
    if is_wanted {
        site.set_rule(
            &allowing,
            site.allowance((&ingress, Exit::Via(&uplinks)), true, vec![egress]),
        );
    } else {
        site.set_rule(
            &refusing,
            Some((
                0,
                vec![
                    (&INGRESS_INTERFACE, ingress),
                    egress,
                    (&RULE_ACTION, words(["reject"])),
                ],
            )),
        );
    }
    if InternetPolicy::of(site).admits(network) != is_wanted {
        return Err(format!(
            "Internet access: a firewall rule or a service refuses it to {name}; change that first"
        ));
    }
    Ok(())
}
