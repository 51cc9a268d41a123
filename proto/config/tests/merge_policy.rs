//! A merge admits no flow that neither side admits, and makes no rule that neither side wrote.
//!
//! The evaluator here reads the flat text of a configuration, and shares no code with the merge.
//! `TANDEM_MERGE_CASES` sets the number of generated cases, and `TANDEM_SEED` the first seed.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "helpers of a test may fail it"
)]

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use config::Candidate;
use config::edit::{Edit, MergeSide, Merged, Path, merge};
use ipnet::Ipv4Net;

const TENANTS: [&str; 2] = ["lan", "guest"];
const PROTOCOLS: [&str; 2] = ["tcp", "udp"];
const ACTIONS: [&str; 4] = ["allow", "allow", "drop", "reject"];
const SERVICES: [&str; 4] = ["all", "s1", "s2", "s3"];
const SETS: [&str; 2] = ["x", "y"];
const PREFIXES: [&str; 7] = [
    "192.0.2.0/32",
    "192.0.2.1/32",
    "192.0.2.2/32",
    "192.0.2.3/32",
    "192.0.2.0/31",
    "192.0.2.2/31",
    "192.0.2.0/30",
];

#[test]
fn merge_admits_no_flow_that_neither_side_admits() {
    let setting = |name, default| std::env::var(name).map_or(default, |it| it.parse().unwrap());
    let (first, cases): (u64, u64) = (
        setting("TANDEM_SEED", 0),
        setting("TANDEM_MERGE_CASES", 4_000),
    );
    let (mut combined, mut conflicting) = (0, 0);
    for seed in first..first + cases {
        let mut random = Random(seed);
        let base = random.base();
        let [ours, theirs] = [(); 2].map(|()| random.edited(&base));
        let sides = [&ours, &theirs].map(Policy::read);
        let allowed: BTreeSet<_> = sides.iter().flat_map(Policy::admitted_flows).collect();
        let results =
            [MergeSide::Ours, MergeSide::Theirs].map(|it| merge(&base, &ours, &theirs, it));
        for Merged {
            candidate,
            conflicts,
        } in &results
        {
            let case = || {
                let [base, ours, theirs, merged] = [&base, &ours, &theirs, candidate].map(flat);
                format!(
                    "seed {seed}\nbase:\n{base}ours:\n{ours}theirs:\n{theirs}merged:\n{merged}{conflicts:?}"
                )
            };
            let merged = Policy::read(candidate);
            let leak = merged.admitted_flows().find(|it| !allowed.contains(it));
            assert_eq!(leak, None, "{}", case());
            let is_written = |rule| {
                sides
                    .iter()
                    .any(|it| it.rules.values().any(|it| it == rule))
            };
            assert!(
                merged.rules.values().all(is_written),
                "a mixed rule in {}",
                case()
            );
        }
        let [one, other] = &results;
        if one.conflicts.is_empty() {
            assert_eq!(one.candidate, other.candidate, "seed {seed}");
            combined += u64::from(one.candidate != ours && one.candidate != theirs);
        } else {
            conflicting += 1;
        }
    }
    // A merge that always conflicts would have the property too.
    assert!(
        combined * 10 >= cases && conflicting * 10 >= cases,
        "{combined} combined, {conflicting} conflicting"
    );
}

#[test]
fn new_rules_with_the_same_number_stay_two_rules() {
    for action in ["allow", "reject"] {
        let rule = |number, host| {
            let settings = [
                format!("source 192.0.2.{host}"),
                format!("destination 198.51.100.{host}"),
                format!("action {action}"),
            ];
            settings
                .map(|it| format!("firewall rule {number} {it}"))
                .join(";")
        };
        let merged = merge_edits("name a", &rule(1000, 1), &rule(1000, 2), MergeSide::Ours);
        assert_eq!(merged.conflicts, []);
        assert_eq!(
            merged.candidate,
            edited(
                &Candidate::default(),
                &format!("name a;{};{}", rule(1000, 2), rule(1001, 1))
            )
        );
    }
}

#[test]
fn edits_that_would_mix_or_combine_conflict_and_the_winner_keeps_its_policy() {
    let base = "address-set x address 192.0.2.1;firewall rule 10 source 192.0.2.0/25;firewall rule 10 action drop;\
        firewall rule 20 source 192.0.2.0/24;firewall rule 20 action drop;\
        firewall rule 30 destination 198.51.100.1;firewall rule 30 action allow";
    let moved = "move firewall rule 30 to 5";
    let retarget = |host| {
        format!(
            "delete firewall rule 30 destination;firewall rule 30 destination 198.51.100.{host}"
        )
    };
    for (one, other) in [
        (moved, "delete firewall rule 30"),
        (moved, "firewall rule 30 protocol tcp"),
        (
            &format!("{moved};firewall rule 5 protocol udp"),
            "delete firewall rule 30",
        ),
        (&retarget(2), &retarget(3)),
        ("delete firewall rule 10", "delete firewall rule 20"),
        (
            "address-set x address 192.0.2.2",
            "firewall rule 5 source x;firewall rule 5 action allow",
        ),
    ] {
        for (ours, theirs) in [(one, other), (other, one)] {
            for (winner, edits) in [(MergeSide::Ours, ours), (MergeSide::Theirs, theirs)] {
                let merged = merge_edits(base, ours, theirs, winner);
                assert_ne!(merged.conflicts, [], "{ours} | {theirs}");
                assert_eq!(
                    merged.candidate,
                    edited(&Candidate::default(), &format!("{base};{edits}")),
                    "{ours} | {theirs}"
                );
            }
        }
    }
}

#[test]
fn independent_edits_merge() {
    let base = "firewall rule 10 source 192.0.2.1;firewall rule 10 action drop;firewall rule 20 source 192.0.2.2;\
        firewall rule 20 action drop;router r";
    let forward = |name| {
        format!("service {name} scope public;router r service-route {name} service-name {name}")
    };
    for (ours, theirs) in [
        ("delete firewall rule 10", "firewall rule 20 protocol tcp"),
        (
            "firewall rule 5 action drop",
            "delete firewall rule 20;tenant t member n address 192.0.2.0/24",
        ),
        (
            "router r dns server 198.51.100.53",
            "delete firewall rule 20",
        ),
        (&forward("a"), &forward("b")),
    ] {
        let merged = merge_edits(base, ours, theirs, MergeSide::Ours);
        assert_eq!(merged.conflicts, [], "{ours} | {theirs}");
        assert_eq!(
            merged.candidate,
            edited(&Candidate::default(), &format!("{base};{theirs};{ours}"))
        );
    }
}

#[test]
fn new_drop_rule_of_the_loser_survives_a_conflict() {
    let base = "firewall rule 10 action allow";
    let theirs = "firewall rule 10 protocol udp;firewall rule 5 source 192.0.2.1;firewall rule 5 action drop";
    let merged = merge_edits(
        base,
        "firewall rule 10 protocol tcp",
        theirs,
        MergeSide::Ours,
    );
    let expected = format!(
        "{base};firewall rule 10 protocol tcp;firewall rule 5 source 192.0.2.1;firewall rule 5 action drop"
    );
    assert_eq!(
        (merged.candidate, merged.conflicts.len()),
        (edited(&Candidate::default(), &expected), 1)
    );
}

fn merge_edits(base: &str, ours: &str, theirs: &str, winner: MergeSide) -> Merged {
    let base = edited(&Candidate::default(), base);
    merge(&base, &edited(&base, ours), &edited(&base, theirs), winner)
}

/// Reads an edit line whose path lacks `authority`.
fn read_edit(line: &str) -> Edit {
    let (verb, path) = line
        .split_once(' ')
        .filter(|it| matches!(it.0, "delete" | "move"))
        .unwrap_or(("", line));
    Edit::read(&format!("{verb} authority {path}")).unwrap()
}

/// Applies `lines`, which semicolons separate.
pub(crate) fn edited(base: &Candidate, lines: &str) -> Candidate {
    let mut result = base.clone();
    let edits: Vec<_> = lines.split(';').map(read_edit).collect();
    result.apply_all(&edits).unwrap();
    result
}

fn flat(config: &Candidate) -> String {
    config.render_flat_at(&Path::default(), "config").unwrap()
}

/// A `SplitMix64` generator of policies and edits.
struct Random(u64);

impl Random {
    fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ self.0 >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        usize::try_from(mixed >> 40).unwrap() % limit
    }

    fn pick<'a>(&mut self, choices: &[&'a str]) -> &'a str {
        choices[self.below(choices.len())]
    }

    fn number(&mut self) -> usize {
        [10, 11, 20, 30, 40, 50][self.below(6)]
    }

    fn condition(&mut self) -> String {
        let leaf = self.pick(&["source", "destination"]);
        match self.below(8) {
            0 => format!("protocol {}", self.pick(&PROTOCOLS)),
            1 => format!("tenant {}", self.pick(&TENANTS)),
            2 => format!("{leaf} !{}", self.pick(&PREFIXES)),
            3 | 4 => format!("{leaf} {}", self.pick(&SETS)),
            _ => format!("{leaf} {}", self.pick(&PREFIXES)),
        }
    }

    fn new_rule(&mut self, policy: &Policy) -> Vec<String> {
        let number = self.number();
        let mut settings = vec![format!("action {}", self.pick(&ACTIONS))];
        settings.extend((0..self.below(3)).map(|_| self.condition()));
        settings.retain(|_| !policy.rules.contains_key(&number));
        settings
            .iter()
            .map(|it| format!("firewall rule {number} {it}"))
            .collect()
    }

    fn access_entry(&mut self, service: &str) -> String {
        let (tenant, permission) = (self.pick(&TENANTS), self.pick(&["allow", "deny"]));
        format!("service {service} access-policy {tenant} permission {permission}")
    }

    fn new_service(&mut self, name: &str, prefix: &str) -> Vec<String> {
        vec![
            format!("service {name} address {prefix}"),
            self.access_entry(name),
            format!("router r service-route {name} service-name {name}"),
        ]
    }

    fn rule_change(&mut self, policy: &Policy) -> Vec<String> {
        let index = self.below(policy.rules.len().max(1));
        let Some((number, settings)) = policy.rules.iter().nth(index) else {
            return Vec::new();
        };
        let rule = format!("firewall rule {number}");
        let conditions: Vec<_> = settings.iter().filter(|it| it.0 != "action").collect();
        let condition = conditions.get(self.below(conditions.len().max(1)));
        vec![match (self.below(6), condition) {
            (0, _) => format!("delete {rule}"),
            (1, _) => format!("move {rule} to {}", self.number()),
            (2, _) => format!("{rule} action {}", self.pick(&ACTIONS)),
            (3, Some((leaf, value))) => format!("delete {rule} {leaf} {value}"),
            (4, _) => format!("{rule} enabled {}", self.pick(&["true", "false"])),
            _ => format!("{rule} {}", self.condition()),
        }]
    }

    fn edit(&mut self, policy: &Policy) -> Vec<String> {
        let (service, set, prefix) = (self.pick(&SERVICES), self.pick(&SETS), self.pick(&PREFIXES));
        let line = match self.below(20) {
            0..6 => return self.new_rule(policy),
            6..12 => return self.rule_change(policy),
            12 => format!("address-set {set} address {prefix}"),
            13 => format!("delete address-set {set} address {prefix}"),
            _ if !policy.services.contains_key(service) => {
                return self.new_service(service, prefix);
            }
            14 => self.access_entry(service),
            15 => format!(
                "delete service {service} access-policy {}",
                self.pick(&TENANTS)
            ),
            16 => format!("service {service} address {prefix}"),
            17 => format!(
                "service {service} scope {}",
                self.pick(&["public", "private"])
            ),
            18 => format!(
                "service {service} enabled {}",
                self.pick(&["true", "false"])
            ),
            _ => {
                let route = format!("delete router r service-route {service}");
                return vec![format!("delete service {service}"), route];
            }
        };
        vec![line]
    }

    fn base(&mut self) -> Candidate {
        let mut config = Candidate::default();
        apply_possible(&mut config, &self.new_service("all", "192.0.2.0/24"));
        for set in SETS {
            apply_possible(
                &mut config,
                &[format!(
                    "address-set {set} address {}",
                    self.pick(&PREFIXES)
                )],
            );
        }
        for _ in 0..self.below(10) {
            let lines = self.edit(&Policy::read(&config));
            apply_possible(&mut config, &lines);
        }
        config
    }

    fn edited(&mut self, base: &Candidate) -> Candidate {
        let mut config = base.clone();
        for _ in 0..[1, 1, 1, 2, 3][self.below(5)] {
            let lines = self.edit(&Policy::read(&config));
            apply_possible(&mut config, &lines);
        }
        config
    }
}

/// Skips the edits that delete something absent or move a rule to a used number.
fn apply_possible(config: &mut Candidate, lines: &[String]) {
    for line in lines {
        let _impossible = config.apply(&read_edit(line));
    }
}

/// Pairs of a keyword and its value.
type Settings = BTreeSet<(String, String)>;
/// A tenant, a source, a destination and a protocol.
type Flow = (&'static str, Ipv4Addr, Ipv4Addr, &'static str);

#[derive(Default)]
struct Policy {
    rules: BTreeMap<usize, Settings>,
    sets: BTreeMap<String, Vec<Ipv4Net>>,
    services: BTreeMap<String, Settings>,
    routed: BTreeSet<String>,
}

fn values<'a>(settings: &'a Settings, keyword: &'a str) -> impl Iterator<Item = &'a str> + Clone {
    settings
        .iter()
        .filter(move |it| it.0 == keyword)
        .map(|it| it.1.as_str())
}

fn has(settings: &Settings, keyword: &str, value: &str) -> bool {
    values(settings, keyword).any(|it| it == value)
}

fn prefix(text: &str) -> Ipv4Net {
    text.parse()
        .unwrap_or_else(|_| text.parse::<Ipv4Addr>().unwrap().into())
}

impl Policy {
    fn read(config: &Candidate) -> Self {
        let mut policy = Self::default();
        for line in flat(config).lines() {
            let words: Vec<_> = line.split(' ').skip(2).collect();
            let (settings, keyword, value) = match words[..] {
                ["firewall", "rule", number, keyword, value] => (
                    policy.rules.entry(number.parse().unwrap()).or_default(),
                    keyword,
                    value,
                ),
                ["service", name, keyword, value]
                | ["service", name, "access-policy", keyword, _, value] => (
                    policy.services.entry(name.to_owned()).or_default(),
                    keyword,
                    value,
                ),
                ["address-set", name, "address", value] => {
                    policy
                        .sets
                        .entry(name.to_owned())
                        .or_default()
                        .push(prefix(value));
                    continue;
                }
                [.., "service-name", name] => {
                    policy.routed.insert(name.to_owned());
                    continue;
                }
                _ => continue,
            };
            settings.insert((keyword.to_owned(), value.to_owned()));
        }
        policy
    }

    fn admitted_flows(&self) -> impl Iterator<Item = Flow> {
        let host = |index: u8| Ipv4Addr::new(192, 0, 2, index % 4);
        let flow = move |it: u8| {
            (
                TENANTS[usize::from(it % 2)],
                host(it >> 1),
                host(it >> 3),
                PROTOCOLS[usize::from(it >> 5)],
            )
        };
        (0..64).map(flow).filter(|it| self.admits(*it))
    }

    /// The longest prefix selects a service, which needs a route. The first matching rule decides, or else the service.
    fn admits(&self, flow: Flow) -> bool {
        let (tenant, _, destination, _) = flow;
        let length = |service: &Settings| {
            let prefixes = values(service, "address").map(prefix);
            prefixes
                .filter(|it| it.contains(&destination))
                .map(|it| it.prefix_len())
                .max()
        };
        let enabled = self
            .services
            .iter()
            .filter(|it| !has(it.1, "enabled", "false"));
        let best = enabled
            .filter_map(|(name, service)| Some((length(service)?, name, service)))
            .max();
        let Some((_, _, service)) = best.filter(|it| self.routed.contains(it.1)) else {
            return false;
        };
        match self.rules.values().find(|it| self.matches(it, flow)) {
            Some(rule) => has(rule, "action", "allow"),
            None => values(service, tenant)
                .next()
                .map_or_else(|| has(service, "scope", "public"), |it| it == "allow"),
        }
    }

    fn matches(&self, rule: &Settings, (tenant, source, destination, protocol): Flow) -> bool {
        let contains = |value: &str, address: Ipv4Addr| {
            if SETS.contains(&value) {
                self.sets
                    .get(value)
                    .into_iter()
                    .flatten()
                    .any(|it| it.contains(&address))
            } else {
                prefix(value).contains(&address)
            }
        };
        let holds = |keyword: &str, is_met: &dyn Fn(&str) -> bool| {
            let mut wanted = values(rule, keyword)
                .filter(|it| !it.starts_with('!'))
                .peekable();
            (wanted.peek().is_none() || wanted.any(is_met))
                && !values(rule, keyword)
                    .filter_map(|it| it.strip_prefix('!'))
                    .any(is_met)
        };
        !has(rule, "enabled", "false")
            && holds("tenant", &|it| it == tenant)
            && holds("protocol", &|it| it == protocol)
            && holds("source", &|it| contains(it, source))
            && holds("destination", &|it| contains(it, destination))
    }
}
