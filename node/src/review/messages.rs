//! The texts of the review's errors and warnings.

use config::valid::{Assertion, Reaches};
use config::{Problem, Severity};
use forwarding::analysis::{Counterexample, Finding, Target, Vocabulary};

/// The senders that a lockout warning names.
const NAMED: usize = 4;

fn warning(path: &str, reason: impl Into<String>, next_step: impl Into<String>) -> Problem {
    Problem {
        severity: Severity::Warning,
        at: None,
        path: format!("authority {path}"),
        value: None,
        reason: reason.into(),
        next_step: next_step.into(),
    }
}

fn of_assertion(
    assertion: &Assertion,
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

pub(super) fn broken(
    assertion: &Assertion,
    example: &Counterexample,
    vocabulary: &Vocabulary,
) -> Problem {
    let cause = match (example.rule, &example.service) {
        (Some(rule), _) => format!("firewall rule {rule}"),
        (None, Some(service)) => format!("service {service}"),
        (None, None) if example.target == Target::Router => "the router's access policy".to_owned(),
        (None, None) => "the default, because no service or rule matches".to_owned(),
    };
    let flow = vocabulary.flow(example);
    let reason = match assertion.reaches {
        Reaches::Never => format!("it is broken: {flow} is allowed by {cause}"),
        Reaches::Always if example.is_deliverable => {
            format!("it is broken: {flow} is refused by {cause}")
        }
        Reaches::Always if example.target == Target::Router => {
            format!("it is broken: the router has no service for {flow}")
        }
        Reaches::Always => format!("it is broken: {flow} has no usable route"),
    };
    let next_step = "correct the policy, or change the assertion";
    of_assertion(assertion, Severity::Error, reason, next_step)
}

pub(super) fn unchecked(assertion: &Assertion) -> Problem {
    let reason = "the policy is too large to check it".to_owned();
    let next_step = "combine rules with sets, or delete the assertion";
    of_assertion(assertion, Severity::Error, reason, next_step)
}

pub(super) fn vacuous(assertion: &Assertion) -> Problem {
    let reason = "no flow that can arrive meets its conditions".to_owned();
    let next_step = "check them; the router's own addresses count only with 'destination router'";
    of_assertion(assertion, Severity::Warning, reason, next_step)
}

pub(super) fn too_large() -> Problem {
    warning(
        "firewall",
        "the policy is too large to analyse completely, so changes of access or warnings may be missing",
        "check important flows with 'tandem trace'",
    )
}

pub(super) fn lockout(service: &str, senders: &[String]) -> Problem {
    let named: Vec<_> = senders.iter().take(NAMED).cloned().collect();
    let mut who = named.join(", ");
    if senders.len() > NAMED {
        who += " and others";
    }
    warning(
        "firewall",
        format!("this change locks {who} out of {service}"),
        "if you manage the router from there, use 'commit confirmed'",
    )
}

#[expect(clippy::too_many_lines, reason = "one text for each finding")]
pub(super) fn finding(finding: &Finding) -> Problem {
    let rule = |number| format!("firewall rule {number}");
    let service = |name| format!("service {name}");
    match finding {
        Finding::ShadowedRule { rule: number, by } => warning(
            &rule(number),
            format!("it can never match, because earlier rules such as {by} decide all its flows"),
            "give it a lower number, or delete it",
        ),
        Finding::UnmatchedRule(number) => warning(
            &rule(number),
            "it can never match, because no flow that can arrive meets all its conditions",
            "check its interfaces, address families and ICMP types, and that it names the destination after NAT",
        ),
        Finding::UndeliverableRule(number) => warning(
            &rule(number),
            "it allows nothing, because the flows that reach it have no route, or the router does not offer that service there",
            "check the earlier rules, and add the route or the host-service",
        ),
        Finding::MissesForward {
            rule: number,
            target,
        } => warning(
            &rule(number),
            "it does not stop a port forward, because rules see the destination after NAT",
            format!(
                "name destination {} and destination-port {}",
                target.ip, target.port
            ),
        ),
        Finding::ShadowedEntry {
            service: name,
            entry,
            by,
        } => warning(
            &service(name),
            format!("its access-policy '{entry}' can never match, because '{by}' takes precedence"),
            "any prefix outranks a tenant: write tenant@prefix, or use a firewall rule",
        ),
        Finding::LiftedDenial {
            service: name,
            wider,
            entry,
        } => warning(
            &service(name),
            format!(
                "it lifts '{entry}' of service {wider}, because only the narrowest service decides"
            ),
            "move the denial to a firewall rule, which applies to all services",
        ),
        Finding::NoRoute(name) => warning(
            &service(name),
            "none of its destinations has a usable route, so its traffic is dropped",
            "give its service-route a next-hop, or add a static-route",
        ),
        Finding::RoutedToUplink(name) => warning(
            &service(name),
            "its destinations are in an inner network but its route leads to an uplink, so its traffic is dropped",
            "set use-learned-routes true on its service-route, in place of the next-hop",
        ),
        Finding::JoinsTenants {
            service: name,
            from,
            to,
        } => warning(
            &service(name),
            format!(
                "it covers all destinations and follows the FIB, so tenant {from} reaches the network of tenant {to}"
            ),
            "give its service-route a next-hop, or add a narrower service for the inner networks",
        ),
    }
}
