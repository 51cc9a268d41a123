//! The texts of the review's errors and warnings.

use std::collections::BTreeSet;

use config::valid::{AssertionExpectation, ReachabilityAssertion};
use config::{Problem, Severity};
use types::Name;

use crate::analysis::{Counterexample, DeliveryTarget, FlowFormatter, PolicyFinding};

const MAX_SENDERS_IN_WARNING: usize = 4;

pub(super) fn unusable_certificate(router: &config::valid::Router) -> Option<Problem> {
    let reason = plan::management::own_certificate(&router.api)?.err()?;
    let path = format!("router {} system api own-certificate", router.name);
    Some(Problem {
        severity: Severity::Error,
        ..warning(
            &path,
            format!("a server cannot use it: {reason}"),
            "set the private key that belongs to the certificate",
        )
    })
}

pub(super) fn warning(
    path: &str,
    reason: impl Into<String>,
    next_step: impl Into<String>,
) -> Problem {
    Problem {
        severity: Severity::Warning,
        at: None,
        path: format!("authority {path}"),
        value: None,
        reason: reason.into(),
        suggested_fix: next_step.into(),
    }
}

fn assertion_problem(
    assertion: &ReachabilityAssertion,
    severity: Severity,
    reason: String,
    next_step: &str,
) -> Problem {
    let path = format!("firewall assertion {}", assertion.name);
    Problem {
        severity,
        ..warning(&path, reason, next_step)
    }
}

pub(super) fn violated_assertion_problem(
    assertion: &ReachabilityAssertion,
    example: &Counterexample,
    formatter: &FlowFormatter,
) -> Problem {
    let cause = match (example.firewall_rule_number, &example.service) {
        (Some(rule), _) => format!("firewall rule {rule}"),
        (None, Some(service)) => format!("service {service}"),
        (None, None) if example.target.is_router() => "the router's access policy".to_owned(),
        (None, None) => "the default, because no service or rule matches".to_owned(),
    };
    let flow = formatter.describe_flow(example);
    let reason = match assertion.expectation {
        AssertionExpectation::Never => format!("it is broken: {flow} is allowed by {cause}"),
        AssertionExpectation::Always
            if matches!(example.target, DeliveryTarget::Redirected(..)) =>
        {
            format!("it is broken: a nat-rule takes {flow}")
        }
        AssertionExpectation::Always if example.is_deliverable_if_allowed => {
            format!("it is broken: {flow} is refused by {cause}")
        }
        AssertionExpectation::Always if example.target == DeliveryTarget::Router => {
            format!("it is broken: the router has no service for {flow}")
        }
        AssertionExpectation::Always => format!("it is broken: {flow} has no usable route"),
    };
    let next_step = "correct the policy, or change the assertion";
    assertion_problem(assertion, Severity::Error, reason, next_step)
}

pub(super) fn unchecked_assertion_problem(assertion: &ReachabilityAssertion) -> Problem {
    let reason = "the policy is too large to check it".to_owned();
    let next_step = "combine rules with sets, or delete the assertion";
    assertion_problem(assertion, Severity::Error, reason, next_step)
}

pub(super) fn vacuous_assertion_problem(assertion: &ReachabilityAssertion) -> Problem {
    let reason = "no flow that can arrive meets its conditions".to_owned();
    let next_step = "check them; the router's own addresses count only with 'destination router'";
    assertion_problem(assertion, Severity::Warning, reason, next_step)
}

pub(super) fn policy_too_large_problem() -> Problem {
    warning(
        "firewall",
        "the policy is too large to analyse completely, so changes of access or warnings may be missing",
        "check important flows with 'tandem trace'",
    )
}

fn abbreviated_senders(senders: &[String]) -> String {
    let named: Vec<_> = senders
        .iter()
        .take(MAX_SENDERS_IN_WARNING)
        .cloned()
        .collect();
    let mut who = named.join(", ");
    if senders.len() > MAX_SENDERS_IN_WARNING {
        who += " and others";
    }
    who
}

/// Formats interfaces, each with whether IPv4 or IPv6 is meant, as in `lan (IPv4), guest (IPv6)`.
fn interfaces_with_families(interfaces: &BTreeSet<(Name, bool)>) -> String {
    let label = |(name, is_ipv4): &(Name, bool)| {
        let has_both = interfaces.contains(&(name.clone(), !is_ipv4));
        match (has_both, is_ipv4) {
            (true, _) => name.to_string(),
            (false, true) => format!("{name} (IPv4)"),
            (false, false) => format!("{name} (IPv6)"),
        }
    };
    let mut labels: Vec<_> = interfaces.iter().map(label).collect();
    labels.dedup();
    abbreviated_senders(&labels)
}

pub(super) fn lockout_warning(service: &str, senders: &[String]) -> Problem {
    let who = abbreviated_senders(senders);
    warning(
        "firewall",
        format!("this change locks {who} out of {service}"),
        "if you manage the router from there, use 'commit confirmed'",
    )
}

#[expect(clippy::too_many_lines, reason = "one text for each finding")]
pub(super) fn finding_problem(finding: &PolicyFinding, router: &Name) -> Problem {
    let rule = |number| format!("firewall rule {number}");
    let service = |name| format!("service {name}");
    match finding {
        PolicyFinding::LiftedRule {
            rule: number,
            lifted_by,
        } => Problem {
            severity: Severity::Error,
            ..warning(
                &rule(number),
                format!("it has no effect, because the earlier rule {lifted_by} allows its flows"),
                format!(
                    "to enforce it, type 'move firewall rule {number} to NUMBER' with a number below {lifted_by}; to keep \
                     the flows allowed, 'delete firewall rule {number}'"
                ),
            )
        },
        PolicyFinding::IdleRateLimit(number) => warning(
            &rule(number),
            "it limits nothing, because no service or later rule allows its flows",
            "for a port forward, name the server and its port, not the public ones; a rate-limit admits nothing itself",
        ),
        PolicyFinding::ShadowedRule {
            rule: number,
            shadowed_by,
        } => warning(
            &rule(number),
            format!(
                "it can never match, because earlier rules such as {shadowed_by} decide all its flows"
            ),
            "give it a lower number, or delete it",
        ),
        PolicyFinding::UnmatchedRule(number) => warning(
            &rule(number),
            "it can never match, because no flow that can arrive meets all its conditions",
            "check its interfaces against the routes, its address families and ICMP types, and that an allow rule names the destination after NAT",
        ),
        PolicyFinding::UndeliverableRule(number) => warning(
            &rule(number),
            "it allows nothing, because the flows that reach it have no route, or the router does not offer that service there",
            "check the earlier rules, and add the route or the host-service; for a port forward, name the server and its port",
        ),
        PolicyFinding::UnallowedDestinationNat(number) => warning(
            &format!("router {router} nat-rule {number}"),
            "all flows that it translates are dropped",
            "add a firewall rule that allows its to-address and port",
        ),
        PolicyFinding::UnservedRedirect {
            rule: number,
            port,
            ingresses,
        } => warning(
            &format!("router {router} nat-rule {number}"),
            format!(
                "the router offers no service at port {port} on {}, so the redirected flows are dropped",
                interfaces_with_families(ingresses)
            ),
            "set dns-forwarder or add a host-service on that interface, or narrow or delete the rule",
        ),
        PolicyFinding::ShadowedEntry {
            service: name,
            entry,
            shadowed_by,
        } => warning(
            &service(name),
            format!(
                "its access-policy '{entry}' can never match, because '{shadowed_by}' takes precedence"
            ),
            "an exception to a denial repeats its tenant and lies within its prefix, as in tenant@prefix",
        ),
        PolicyFinding::NoRoute(name) => warning(
            &service(name),
            "none of its destinations has a usable route, so its traffic is dropped",
            "give its service-route a next-hop, or add a static-route",
        ),
        PolicyFinding::RoutedToUplink(name) => warning(
            &service(name),
            "its destinations are in an inner network but its route leads to an uplink, so its traffic is dropped",
            "set use-learned-routes true on its service-route, in place of the next-hop",
        ),
        PolicyFinding::EncryptedToWan(name) => warning(
            &service(name),
            format!(
                "its destinations are private, and router {router} has only routes that would send it to the WAN in the clear, so its traffic is dropped"
            ),
            "route it to a peer or into the site; if it is meant for the Internet, give its service-route a next-hop",
        ),
    }
}
