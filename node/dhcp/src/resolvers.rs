//! Measures whether the upstream resolvers and the domains' servers answer, from the forwarder's traffic and from probes.
//!
//! The monitor of faults counts rounds of about a second instead of time, so a stall of the node is one round.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use config::valid::LeasedAddress;
use hickory_proto::op::Query;
use hickory_proto::rr::RecordType;
use ipnet::Ipv4Net;
use types::Instant;

use crate::dns_message::{Summary, question, root_ns_question};
use crate::plan::Plan;

/// The number of one-second checks without an answer from an upstream resolver before one is probed.
const SILENT_SECONDS_BEFORE_PROBE: u64 = 4;
const SILENT_SECONDS_BEFORE_FAULT: u64 = 8;

/// The number of server lists that the message of a fault names.
const MAX_LISTED_FAULTS: usize = 3;

/// How long a server may answer nothing after a query, before the other servers of its list are asked too.
const SILENCE_BEFORE_ASKING_OTHERS: Duration = Duration::from_millis(400);

/// Removes the resolvers of `lease` that cannot be the provider's: the leased address itself, and those in another of
/// the router's `subnets`.
pub(crate) fn remove_resolvers_of_other_subnets(lease: &mut LeasedAddress, subnets: &[Ipv4Net]) {
    let own = lease.address;
    lease.resolvers.retain(|resolver| {
        *resolver != own.addr() && !subnets.iter().any(|it| *it != own && it.contains(resolver))
    });
}

/// The resolvers of `leases` that [`remove_resolvers_of_other_subnets`] keeps, each once.
pub(crate) fn usable_resolvers(leases: Vec<LeasedAddress>, subnets: &[Ipv4Net]) -> Vec<IpAddr> {
    let (mut resolvers, mut seen) = (Vec::new(), BTreeSet::new());
    for mut lease in leases {
        remove_resolvers_of_other_subnets(&mut lease, subnets);
        let new = lease.resolvers.into_iter().filter(|it| seen.insert(*it));
        resolvers.extend(new.map(IpAddr::V4));
    }
    resolvers
}

/// Finds the servers that have stopped answering, soon enough for a client's first try to succeed at another server.
#[derive(Debug, Default)]
pub(crate) struct SilenceTimers {
    servers_with_alternative: BTreeSet<IpAddr>,
    /// When each server counts as silent, if it has been asked since its last answer.
    silent_at: BTreeMap<IpAddr, Instant>,
}

impl SilenceTimers {
    pub(crate) fn apply_plan(&mut self, plan: &Plan) {
        let of_domains = plan.dns_zones.domain_servers().map(|(_, it)| it);
        let lists = of_domains.chain([plan.resolvers.as_slice()]);
        self.servers_with_alternative =
            lists.filter(|it| it.len() > 1).flatten().copied().collect();
    }

    pub(crate) fn record_query(&mut self, server: IpAddr, now: Instant) {
        if self.servers_with_alternative.contains(&server) {
            let silent_at = now + SILENCE_BEFORE_ASKING_OTHERS;
            self.silent_at.entry(server).or_insert(silent_at);
        }
    }

    pub(crate) fn record_answer(&mut self, server: IpAddr) {
        self.silent_at.remove(&server);
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.silent_at.values().min().copied()
    }

    /// Returns a server whose timer has expired. Its next query starts the timer again.
    pub(crate) fn take_silent_server(&mut self, now: Instant) -> Option<IpAddr> {
        let mut silent = self.silent_at.extract_if(.., |_, at| now >= *at);
        silent.next().map(|(server, _)| server)
    }
}

/// The answers received from upstream DNS resolvers between two checks.
#[derive(Clone, Copy, Debug, Default)]
struct ResolverAnswers {
    resolved_by: Option<IpAddr>,
    /// A resolver that returned an error.
    refused_by: Option<IpAddr>,
    has_resolved_probe: bool,
}

/// The answers of each server since the last check. The punt filter admits only current and just removed servers.
#[derive(Debug, Default)]
pub(crate) struct AnswerLog(BTreeMap<IpAddr, ResolverAnswers>);

impl AnswerLog {
    pub(crate) fn record(&mut self, server: IpAddr, answer: &Summary) {
        let answers = self.0.entry(server).or_default();
        if answer.has_error_rcode() {
            answers.refused_by = Some(server);
        } else {
            answers.resolved_by = Some(server);
            answers.has_resolved_probe |= answer.question == Some(root_ns_question());
        }
    }

    fn combined_answers_of(&self, servers: &[IpAddr]) -> ResolverAnswers {
        let each = servers.iter().filter_map(|it| self.0.get(it));
        each.fold(ResolverAnswers::default(), |all, it| ResolverAnswers {
            resolved_by: all.resolved_by.or(it.resolved_by),
            refused_by: all.refused_by.or(it.refused_by),
            has_resolved_probe: all.has_resolved_probe || it.has_resolved_probe,
        })
    }
}

#[derive(Debug, Default)]
pub(crate) struct DnsServerMonitors {
    upstream: ResolverMonitor,
    /// One monitor for each list of servers, by the first domain that has this list.
    domains: BTreeMap<String, ResolverMonitor>,
}

impl DnsServerMonitors {
    /// Processes the `answers` since the last check, and returns the servers to probe, each with its question.
    pub(crate) fn finish_check(
        &mut self,
        plan: &Plan,
        can_reach: bool,
        answers: &AnswerLog,
    ) -> Vec<(IpAddr, Query)> {
        let mut probes = Vec::new();
        let mut advance = |monitor: &mut ResolverMonitor, servers: &[IpAddr], probe: Query| {
            let due =
                monitor.finish_check(servers, can_reach, answers.combined_answers_of(servers));
            probes.extend(due.into_iter().map(|it| (it, probe.clone())));
        };
        advance(&mut self.upstream, &plan.resolvers, root_ns_question());
        let (mut before, mut seen) = (std::mem::take(&mut self.domains), BTreeSet::new());
        for (domain, servers) in plan.dns_zones.domain_servers() {
            if seen.insert(servers) {
                let mut monitor = before.remove(domain).unwrap_or_default();
                advance(&mut monitor, servers, question(domain, RecordType::SOA));
                self.domains.insert(domain.to_owned(), monitor);
            }
        }
        probes
    }

    /// Whether a server of each list has answered since this node became able to reach them.
    pub(crate) fn upstream_and_all_domains_answered(&self) -> bool {
        self.upstream.has_any_resolver_answered()
            && self
                .domains
                .values()
                .all(ResolverMonitor::has_any_resolver_answered)
    }

    /// Why the DNS forwarder cannot resolve all names; `None` if it can.
    pub(crate) fn fault(&self) -> Option<String> {
        let domains = self.domains.iter();
        let of_domains =
            domains.filter_map(|(name, it)| Some(format!("{} (for {name})", it.fault()?)));
        let upstream = self.upstream.fault().into_iter();
        let faults: Vec<_> = upstream.chain(of_domains).take(MAX_LISTED_FAULTS).collect();
        (!faults.is_empty()).then(|| faults.join("; "))
    }
}

/// Tracks whether the upstream DNS resolvers answer, and decides when to probe them.
#[derive(Debug, Default)]
struct ResolverMonitor {
    resolvers: Vec<IpAddr>,
    unanswered_rounds: u64,
    /// The resolver that answered last. The first probe goes only to this resolver.
    last_responder: Option<IpAddr>,
    /// Whether a resolver has answered a probe query without an error. Until then an error response also counts as an
    /// answer, because a resolver that serves only private zones refuses every probe.
    resolves_probes: bool,
}

impl ResolverMonitor {
    /// Processes the `answers` since the last check, and returns the resolvers to probe. `can_reach` is false
    /// on a standby, which probes none.
    fn finish_check(
        &mut self,
        resolvers: &[IpAddr],
        can_reach: bool,
        answers: ResolverAnswers,
    ) -> Vec<IpAddr> {
        if self.resolvers != resolvers {
            *self = Self {
                resolvers: resolvers.to_vec(),
                ..Self::default()
            };
        }
        if answers.has_resolved_probe || answers.resolved_by.is_some() && self.fault().is_some() {
            self.resolves_probes = answers.has_resolved_probe;
        }
        let refused = answers.refused_by.filter(|_| !self.resolves_probes);
        let answered = answers.resolved_by.or(refused);
        let answered = answered.filter(|it| resolvers.contains(it));
        if answered.is_some() || !can_reach && !resolvers.is_empty() {
            (self.unanswered_rounds, self.last_responder) = (0, answered);
            return Vec::new();
        }
        self.unanswered_rounds += 1;
        match (self.unanswered_rounds, self.last_responder) {
            (..SILENT_SECONDS_BEFORE_PROBE, Some(_)) => Vec::new(),
            (SILENT_SECONDS_BEFORE_PROBE, Some(preferred)) => vec![preferred],
            (rounds @ SILENT_SECONDS_BEFORE_FAULT.., _) if rounds % 2 == 1 => Vec::new(),
            _ => resolvers.to_vec(),
        }
    }

    /// Whether an upstream resolver has answered since this node became able to reach the resolvers.
    const fn has_any_resolver_answered(&self) -> bool {
        self.last_responder.is_some()
    }

    /// Why the DNS forwarder cannot resolve names; `None` if it can.
    fn fault(&self) -> Option<String> {
        if self.resolvers.is_empty() {
            // The delay covers the start of the node, which applies the stored lease.
            return (self.unanswered_rounds >= SILENT_SECONDS_BEFORE_PROBE).then(|| {
                "the DNS forwarder has no resolver: no dns server is set, and no DHCP lease has named one".to_owned()
            });
        }
        (self.unanswered_rounds >= SILENT_SECONDS_BEFORE_FAULT).then(|| {
            let names: Vec<_> = self.resolvers.iter().map(ToString::to_string).collect();
            format!("no DNS resolver answers: {}", names.join(", "))
        })
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use hickory_proto::op::{MessageType, ResponseCode};

    use super::*;
    use crate::dns_message::build_query;
    use crate::zones::tests::plan_with;

    const LIVE_RESOLVER: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 53);
    const RESOLVERS: [IpAddr; 2] = [
        IpAddr::V4(Ipv4Addr::new(203, 0, 113, 54)),
        IpAddr::V4(LIVE_RESOLVER),
    ];

    fn response(question: Query, code: ResponseCode) -> Summary {
        let query = Summary::of_request(&build_query(question)).unwrap();
        Summary::read(&query.empty_response(code).unwrap(), MessageType::Response).unwrap()
    }

    /// Runs `rounds` checks of the monitor, in which one resolver answers probes with the response code `code`. Returns
    /// the number of probes.
    fn run_checks_and_count_probes(
        (monitor, log): &mut (ResolverMonitor, AnswerLog),
        rounds: u64,
        code: Option<ResponseCode>,
    ) -> usize {
        let round = |_| {
            let probed = monitor.finish_check(
                &RESOLVERS,
                true,
                std::mem::take(log).combined_answers_of(&RESOLVERS),
            );
            if let Some(code) = code.filter(|_| probed.contains(&LIVE_RESOLVER.into())) {
                log.record(LIVE_RESOLVER.into(), &response(root_ns_question(), code));
            }
            probed.len()
        };
        (0..rounds).map(round).sum()
    }

    #[test]
    fn resolver_that_stops_answering_or_starts_refusing_probes_raises_a_fault() {
        let mut it = (ResolverMonitor::default(), AnswerLog::default());
        assert_eq!(
            run_checks_and_count_probes(&mut it, 100, Some(ResponseCode::Refused)),
            21
        );
        assert!(it.0.fault().is_none());
        for failure in [None, Some(ResponseCode::Refused)] {
            run_checks_and_count_probes(&mut it, SILENT_SECONDS_BEFORE_FAULT + 1, failure);
            assert!(it.0.fault().is_some());
            run_checks_and_count_probes(&mut it, 3, Some(ResponseCode::NoError));
            assert!(it.0.fault().is_none());
        }
    }

    #[test]
    fn leased_resolvers_in_other_subnets_own_addresses_and_duplicates_are_left_out() {
        let lease = |address: &str, resolvers: &str| LeasedAddress {
            address: address.parse().unwrap(),
            resolvers: resolvers.split(' ').map(|it| it.parse().unwrap()).collect(),
            ..LeasedAddress::default()
        };
        let leases = vec![
            lease(
                "203.0.113.50/24",
                "192.0.2.53 192.0.2.1 203.0.113.50 203.0.113.10 198.51.100.10 198.18.0.1",
            ),
            lease("198.51.100.50/24", "198.18.0.1 203.0.113.50 198.18.0.2"),
        ];
        let lan = "192.0.2.1/24".parse().unwrap();
        let subnets = [lan, leases[0].address, leases[1].address];
        let expected = ["203.0.113.10", "198.18.0.1", "198.18.0.2"];
        let expected = expected.map(|it| it.parse::<IpAddr>().unwrap());
        assert_eq!(usable_resolvers(leases, &subnets), expected);
    }

    #[test]
    fn standby_sends_no_probes_and_reports_a_fault_only_without_resolvers() {
        for resolvers in [&RESOLVERS[..], &[]] {
            let mut monitor = ResolverMonitor::default();
            assert!((0..20).all(|_| {
                monitor
                    .finish_check(resolvers, false, ResolverAnswers::default())
                    .is_empty()
            }));
            assert_eq!(monitor.fault().is_some(), resolvers.is_empty());
        }
    }

    #[test]
    fn answers_of_one_list_of_servers_do_not_hide_the_failure_of_another() {
        let plan = plan_with("server 203.0.113.53; domain corp.example server 192.0.2.53");
        for (live, fault) in [
            ([203, 0, 113, 53], "192.0.2.53 (for corp.example)"),
            ([192, 0, 2, 53], "203.0.113.53"),
        ] {
            let (mut monitors, mut log) = (DnsServerMonitors::default(), AnswerLog::default());
            let answer = response(root_ns_question(), ResponseCode::NoError);
            log.record(live.into(), &answer);
            for _ in 0..SILENT_SECONDS_BEFORE_FAULT {
                let probes = monitors.finish_check(&plan, true, &log);
                assert!(probes.len() == 1 && probes[0].0 != IpAddr::from(live));
            }
            assert!(
                monitors.fault().unwrap().ends_with(fault)
                    && !monitors.upstream_and_all_domains_answered()
            );
        }
    }
}
