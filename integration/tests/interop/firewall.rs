//! Gives the same seeded rule lists to Tandem and to nftables, and compares what happens to the same packets.
//!
//! Each router has its own network. Each list takes one commit, and its probes target the boundaries of its rules.

mod addresses;
mod hosts;
mod nftables;
mod probe;
mod random;
mod rules;

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::ops::Range;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::harness::Case;
use lab::sandbox::Sandbox;
use lab::topology::{PairNetwork, QuorumMode, Side};

use self::hosts::{ProbeHosts, ProbeOutcome};
use self::probe::{Probe, ProbeGenerator};
use self::random::Random;
use self::rules::{MatchField, RuleList};
use crate::router;

pub(crate) const CASES: &[Case] = &[
    Case::new("ten_rule_lists_match_nftables", |it| {
        compare_with_nftables(it, 0..10)
    }),
    Case::new("a_hundred_rule_lists_match_nftables", |it| {
        compare_with_nftables(it, 10..110)
    })
    .mark_as_slow()
    .with_timeout(Duration::from_mins(20)),
];

const BASE_CONFIG: &str = include_str!("firewall/base.conf");
/// The number of probes sent at once. It stays below the burst of 100 ICMP errors that Tandem's rate limiter allows.
const PROBES_PER_BURST: usize = 80;
const RATE_LIMIT_REFILL_TIME: Duration = Duration::from_millis(100);
const PROBE_BURSTS_PER_RULE_LIST: usize = 4;

fn compare_with_nftables(sandbox: &Sandbox, seeds: Range<u64>) -> Result<()> {
    let spec = router().quorum(QuorumMode::SingleNode).config(BASE_CONFIG);
    let mut pair = Pair::build(sandbox, spec)?;
    let network = PairNetwork::build()?;
    let mut both = FirewallComparison {
        linux: ProbeHosts::attach(&network)?,
        tandem: ProbeHosts::attach(&pair.network)?,
        probes: ProbeGenerator::default(),
        sent_probes: Vec::new(),
    };
    let linux = nftables::NftablesRouter::new(&network.node(Side::A).host, sandbox.directory())?;
    pair.start(Member::Node(Side::A))?;
    wait::until_true("the node to be ready", || {
        Ok(pair.ha_status(Side::A)?.ready_to_be_active)
    })?;
    both.wait_until_neighbors_resolved()
        .with_context(|| pair.log_tail(Member::Node(Side::A), 20))?;
    let (mut rules, mut deciding, mut conditions) = (0, 0, BTreeSet::new());
    for seed in seeds {
        let mut random = Random::new(seed);
        let mut list = RuleList::generate(&mut random);
        commit_rule_list(&pair, &mut list).with_context(|| format!("seed {seed}:\n{list}"))?;
        let context = || format!("seed {seed}, with these rules:\n{list}");
        linux.load_rules(&list).with_context(context)?;
        for _ in 0..PROBE_BURSTS_PER_RULE_LIST {
            let probes =
                both.probes
                    .probes_near_rule_boundaries(&mut random, &list, PROBES_PER_BURST);
            if let Err(error) = both.send_and_compare(probes) {
                println!("{}", pair.run_cli(Side::A, &["show", "drops"])?.text);
                return Err(error.context(context()));
            }
        }
        rules += list.rules.len();
        let hit = linux.matched_rule_numbers()?;
        for rule in list.rules.iter().filter(|it| hit.contains(&it.number)) {
            deciding += 1;
            for it in &rule.conditions {
                conditions.extend(it.terms.iter().map(|term| (it.field, term.is_negated)));
            }
        }
    }
    // Catches packets that arrived late.
    both.send_and_compare(Vec::new())?;
    println!("{deciding} of {rules} rules decided a probe");
    ensure!(2 * deciding > rules, "too few rules decided a probe");
    ensure!(
        conditions.len() == 2 * MatchField::ALL.len(),
        "each condition must decide a probe, also when negated: {conditions:?}"
    );
    both.check_every_outcome_occurred()
}

/// Commits the firewall rule `list`, less the denials that are refused for having no effect. Also retries, because on a
/// busy machine the command may stop waiting for the outcome.
fn commit_rule_list(pair: &Pair, list: &mut RuleList) -> Result<()> {
    let mut attempt = || {
        let printed = pair.commit(Side::A, &format!("{BASE_CONFIG}{list}"))?;
        let errors = printed.text.split("error").skip(1);
        for error in errors.filter(|it| it.contains("it has no effect")) {
            let rest = error.split_once("firewall rule ").map(|it| it.1);
            let number = rest.and_then(|it| it.split([':', ' ', '\n']).next()?.parse::<u32>().ok());
            list.rules.retain(|it| Some(it.number) != number);
        }
        printed.expect_exit(0, &[])
    };
    let first = attempt();
    (0..5).fold(first, |outcome, _| outcome.or_else(|_| attempt()))
}

/// The state of a comparison between Linux and Tandem: the hosts around each router and the probes sent through both.
struct FirewallComparison {
    linux: ProbeHosts,
    tandem: ProbeHosts,
    probes: ProbeGenerator,
    /// All probes sent so far, for every rule list.
    sent_probes: Vec<Probe>,
}

impl FirewallComparison {
    /// Waits until both routers have resolved all their neighbours, and their host service answers.
    fn wait_until_neighbors_resolved(&mut self) -> Result<()> {
        for (name, hosts) in [("Linux", &mut self.linux), ("Tandem", &mut self.tandem)] {
            let mut rounds: Vec<Vec<Probe>> = Vec::new();
            wait::until_true(&format!("{name} to reach every host"), || {
                let round = self.probes.warm_up_probes();
                hosts.send(&round)?;
                rounds.push(round);
                std::thread::sleep(RATE_LIMIT_REFILL_TIME);
                hosts.collect_outcomes();
                Ok(rounds.iter().any(|it| hosts.all_delivered_or_answered(it)))
            })?;
        }
        Ok(())
    }

    /// Sends `probes` through both routers, and waits until all outcomes so far are equal.
    ///
    /// A dropped probe causes no timeout: always-allowed marker probes follow it and show that the router has processed
    /// it.
    fn send_and_compare(&mut self, probes: Vec<Probe>) -> Result<()> {
        let markers = self.probes.always_allowed_probes();
        for hosts in [&self.linux, &self.tandem] {
            hosts.send(&probes)?;
            hosts.send(&markers)?;
        }
        self.sent_probes.extend(probes);
        wait::until_true("the markers", || {
            self.linux.collect_outcomes();
            self.tandem.collect_outcomes();
            Ok(self.linux.all_delivered_or_answered(&markers)
                && self.tandem.all_delivered_or_answered(&markers))
        })?;
        std::thread::sleep(RATE_LIMIT_REFILL_TIME);
        wait::until_true("equal outcomes", || {
            self.linux.collect_outcomes();
            self.tandem.collect_outcomes();
            let mut differences = String::new();
            for probe in &self.sent_probes {
                let (linux, tandem) = (self.linux.outcomes(probe), self.tandem.outcomes(probe));
                if linux != tandem {
                    write!(differences, "\n{probe}: Linux {linux:?}, Tandem {tandem:?}")?;
                }
            }
            ensure!(differences.is_empty(), "{differences}");
            Ok(true)
        })
    }

    /// Checks that the probes produced each kind of outcome at least five times, per address family, for transit and
    /// for local traffic.
    fn check_every_outcome_occurred(&self) -> Result<()> {
        for (is_v6, is_local) in [(false, false), (false, true), (true, false), (true, true)] {
            let (mut allowed, mut silent, mut resets, mut errors) = (0, 0, 0, 0);
            let fits = |it: &&Probe| it.src.ip().is_ipv6() == is_v6 && it.is_local() == is_local;
            for probe in self.sent_probes.iter().filter(fits) {
                match self.tandem.outcomes(probe).first() {
                    None => silent += 1,
                    Some(ProbeOutcome::Delivered { .. } | ProbeOutcome::Answered) => allowed += 1,
                    Some(ProbeOutcome::Reset { .. }) => resets += 1,
                    Some(ProbeOutcome::Prohibited) => errors += 1,
                    Some(ProbeOutcome::OtherError { .. }) => {}
                }
            }
            let summary = format!(
                "IPv6 {is_v6}, to the router {is_local}: {allowed} allowed, {silent} silent, \
                 {resets} reset, {errors} prohibited"
            );
            println!("{summary}");
            let least = allowed.min(silent).min(resets).min(errors);
            ensure!(least >= 5, "{summary}");
        }
        Ok(())
    }
}
