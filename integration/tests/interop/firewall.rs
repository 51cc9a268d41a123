//! Gives the same seeded rule lists to Tandem and to nftables, and compares what happens to the same packets.
//!
//! Each router has a network of its own. A list costs one commit, and its probes aim at the boundaries of its rules.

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
use integration::{Pair, PairOptions, wait};
use lab::cluster::Member;
use lab::harness::Case;
use lab::sandbox::Sandbox;
use lab::topology::{PairWitness, QuorumMode, Side};

use self::hosts::{Hosts, Outcome};
use self::probe::{Probe, Probes};
use self::random::Random;
use self::rules::{Leaf, RuleList};
use crate::TANDEM;

pub(crate) const CASES: &[Case] = &[
    Case::new("ten_rule_lists_match_nftables", |it| compare(it, 0..10)),
    Case::new("a_hundred_rule_lists_match_nftables", |it| {
        compare(it, 10..110)
    })
    .slow()
    .timeout(Duration::from_mins(20)),
];

const BASE: &str = include_str!("firewall/base.conf");
/// Tandem sends at most 100 errors at once, and needs [`REFILL`] before the next 100.
const BURST: usize = 80;
const REFILL: Duration = Duration::from_millis(100);
const BURSTS_PER_LIST: usize = 4;

fn compare(sandbox: &Sandbox, seeds: Range<u64>) -> Result<()> {
    let files = PairOptions {
        quorum_mode: QuorumMode::SingleNode,
        edit: &|name, text| if name == "site.conf" { BASE } else { text }.to_owned(),
        ..PairOptions::default()
    };
    let mut pair = Pair::prepare(sandbox, TANDEM, files)?;
    let network = PairWitness::build()?;
    let mut both = Comparison {
        linux: Hosts::attach(&network)?,
        tandem: Hosts::attach(&pair.network)?,
        probes: Probes::default(),
        sent: Vec::new(),
    };
    let linux = nftables::Router::new(&network.node(Side::A).host, sandbox.directory())?;
    pair.start(Member::Node(Side::A))?;
    wait::until_true("the node to be ready", || Ok(pair.ha(Side::A)?.ready))?;
    both.warm_up()
        .with_context(|| pair.log_tail(Member::Node(Side::A), 20))?;
    let (mut rules, mut deciding, mut conditions) = (0, 0, BTreeSet::new());
    for seed in seeds {
        let mut random = Random::new(seed);
        let list = RuleList::draw(&mut random);
        let context = || format!("seed {seed}, with these rules:\n{list}");
        linux.load(&list).with_context(context)?;
        commit(&pair, &list).with_context(context)?;
        for _ in 0..BURSTS_PER_LIST {
            let probes = both.probes.aim(&mut random, &list, BURST);
            if let Err(error) = both.exchange(probes) {
                println!("{}", pair.run_cli(Side::A, &["show", "drops"])?.text);
                return Err(error.context(context()));
            }
        }
        rules += list.rules.len();
        let hit = linux.deciding_rules()?;
        for rule in list.rules.iter().filter(|it| hit.contains(&it.number)) {
            deciding += 1;
            for it in &rule.conditions {
                conditions.extend(it.terms.iter().map(|term| (it.leaf, term.is_negated)));
            }
        }
    }
    // Catches packets that arrived late.
    both.exchange(Vec::new())?;
    println!("{deciding} of {rules} rules decided a probe");
    ensure!(2 * deciding > rules, "too few rules decided a probe");
    ensure!(
        conditions.len() == 2 * Leaf::ALL.len(),
        "each condition must decide a probe, also when negated: {conditions:?}"
    );
    both.check_variety()
}

/// On a busy machine the command may stop waiting for the outcome. Repeating a commit is harmless.
fn commit(pair: &Pair, list: &RuleList) -> Result<()> {
    let attempt = || {
        pair.commit(Side::A, &format!("{BASE}{list}"))?
            .expect_exit(0, &[])
    };
    (0..5).fold(attempt(), |outcome, _| outcome.or_else(|_| attempt()))
}

/// The hosts around both routers.
struct Comparison {
    linux: Hosts,
    tandem: Hosts,
    probes: Probes,
    /// The probes of all lists so far.
    sent: Vec<Probe>,
}

impl Comparison {
    /// Waits until both routers have resolved all their neighbours, and their host service answers.
    fn warm_up(&mut self) -> Result<()> {
        for (name, hosts) in [("Linux", &mut self.linux), ("Tandem", &mut self.tandem)] {
            let mut rounds: Vec<Vec<Probe>> = Vec::new();
            wait::until_true(&format!("{name} to reach every host"), || {
                let round = self.probes.warm_up();
                hosts.send(&round)?;
                rounds.push(round);
                std::thread::sleep(REFILL);
                hosts.receive();
                Ok(rounds.iter().any(|it| hosts.has_seen(it)))
            })?;
        }
        Ok(())
    }

    /// Sends `probes` through both routers, and waits until all outcomes so far are equal.
    ///
    /// A dropped probe causes no timeout: the markers that follow it show that the router has processed it.
    fn exchange(&mut self, probes: Vec<Probe>) -> Result<()> {
        let markers = self.probes.markers();
        for hosts in [&self.linux, &self.tandem] {
            hosts.send(&probes)?;
            hosts.send(&markers)?;
        }
        self.sent.extend(probes);
        wait::until_true("the markers", || {
            self.linux.receive();
            self.tandem.receive();
            Ok(self.linux.has_seen(&markers) && self.tandem.has_seen(&markers))
        })?;
        std::thread::sleep(REFILL);
        wait::until_true("equal outcomes", || {
            self.linux.receive();
            self.tandem.receive();
            let mut differences = String::new();
            for probe in &self.sent {
                let (linux, tandem) = (self.linux.outcomes(probe), self.tandem.outcomes(probe));
                if linux != tandem {
                    write!(differences, "\n{probe}: Linux {linux:?}, Tandem {tandem:?}")?;
                }
            }
            ensure!(differences.is_empty(), "{differences}");
            Ok(true)
        })
    }

    /// Requires that each kind of outcome is common in both families, for transit and for the router.
    fn check_variety(&self) -> Result<()> {
        for (is_v6, is_local) in [(false, false), (false, true), (true, false), (true, true)] {
            let (mut allowed, mut silent, mut resets, mut errors) = (0, 0, 0, 0);
            let fits = |it: &&Probe| it.src.ip().is_ipv6() == is_v6 && it.is_local() == is_local;
            for probe in self.sent.iter().filter(fits) {
                match self.tandem.outcomes(probe).first() {
                    None => silent += 1,
                    Some(Outcome::Delivered { .. } | Outcome::Answered) => allowed += 1,
                    Some(Outcome::Reset { .. }) => resets += 1,
                    Some(Outcome::Prohibited) => errors += 1,
                    Some(Outcome::OtherError { .. }) => {}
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
