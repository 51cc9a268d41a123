//! Keeps the meaning of the source's denials where Tandem's rules differ from a plain first-match list.

use ipnet::IpNet;

use crate::report::ImportError;
use crate::site::condition::{Condition, Term};
use crate::site::rule::{Action, Combiner, Match, Rule};
use crate::site::{Domain, Site};

/// A destination NAT of the source.
pub(super) struct Translation {
    /// The flows before NAT.
    pub(super) public: Match,
    pub(super) server: IpNet,
    pub(super) port: Option<u16>,
}

/// The source's rules see only the translated destination, while Tandem's denials also match the public one. Makes
/// each denial that would newly match exclude the server.
pub(super) fn exempt_servers(site: &mut Site, all: &[Translation]) -> Result<(), ImportError> {
    let mut work = Combiner::default();
    for rule in site.rules.iter_mut().filter(|it| it.action.denies()) {
        let Match {
            destination,
            destination_port: ports,
            ..
        } = rule.matching.clone();
        let has_ports = !ports.has_only_exclusions();
        let has_address = !destination.has_only_exclusions()
            && (has_ports || !Condition::router().covers(&destination));
        if !has_address && !has_ports {
            continue;
        }
        work.count(all.len(), 0)?;
        for translation in all {
            let server = Term::prefix(translation.server);
            let by_port = Match {
                destination: Condition::any_of([server.clone()]),
                ..translation.public.clone()
            };
            let port = translation.port.and_then(|it| Term::port(&it.to_string()));
            let is_hit = has_address && rule.within(&translation.public).is_some()
                || has_ports && port.is_some() && rule.within(&by_port).is_some();
            let is_elsewhere = |name: &str| {
                let mut interfaces = site.interfaces.iter();
                let subnet = name.strip_prefix("subnet:");
                name == "router"
                    || interfaces.any(|it| {
                        Some(it.name.as_str()) == subnet
                            && translation.server.addr().is_ipv4()
                            && !it.is_on_link(translation.server.addr())
                    })
            };
            let exemption = if destination.may_include_except(&server, is_elsewhere) {
                let other = port.filter(|it| !ports.may_include_except(it, |_| false));
                other.map(|it| ("destination-port", it))
            } else {
                Some(("destination", server))
            };
            if let Some(exemption) = exemption.filter(|it| is_hit && !rule.exemptions.contains(it))
            {
                rule.exemptions.push(exemption);
            }
        }
    }
    Ok(())
}

/// Leaves out the denials whose flows an earlier rule allows, because Tandem refuses them.
pub(super) fn omit_shadowed_denials(site: &mut Site) {
    let (mut allowing, mut work) = (Vec::<Rule>::new(), Combiner::default());
    site.rules.retain(|rule| {
        if rule.action == Action::Allow {
            allowing.push(rule.clone());
        }
        // Beyond the limit on work, `tandem validate` names the remaining ones.
        if !rule.action.denies()
            || !rule.is_enabled
            || rule.matching.is_empty()
            || work.count(allowing.len(), 0).is_err()
        {
            return true;
        }
        let is_allowed = |family| {
            let part = Match {
                family: Some(family),
                ..rule.matching.clone()
            };
            rule.matching.family.is_some_and(|it| it != family)
                || part.is_empty()
                || allowing.iter().any(|it| it.decides_all(&part))
        };
        let is_shadowed = Domain::FAMILIES.into_iter().all(is_allowed);
        if is_shadowed {
            site.notes.dropped(
                &rule.origin,
                "it never applies, because earlier rules decide its flows",
            );
        }
        !is_shadowed
    });
}
