//! The reference: a Linux router, and the translation of a rule list for it.
//!
//! The translation does no arithmetic on sets. Each condition is a chain that returns for a negated value, and goes to the
//! next condition for any other one, so the kernel does all the matching.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use anyhow::{Result, bail};
use integration::reply::{list, number, string_field};
use lab::host::{Change, Host};
use lab::topology::pair_witness::{SERVER, SERVER_V6, net};

use super::addresses::Network;
use super::rules::{Action, Condition, Leaf, Rule, RuleList, Value};
use crate::gateway::run;

pub(super) struct Router<'a> {
    host: &'a Host,
    file: PathBuf,
}

impl<'a> Router<'a> {
    /// Gives `host` the addresses, routes and policy of `base.conf`.
    pub(super) fn new(host: &'a Host, directory: &Path) -> Result<Self> {
        for setting in [
            "ipv6.conf.all.disable_ipv6",
            "ipv4.icmp_ratemask",
            "ipv6.icmp.ratemask",
        ] {
            host.set_sysctl(setting, "0")?;
        }
        host.enable_forwarding()?;
        for (is_v6, gateway) in [(false, IpAddr::from(SERVER)), (true, SERVER_V6.into())] {
            for network in Network::CONNECTED {
                let address = net(
                    network.address(is_v6, 1),
                    network.subnet(is_v6).prefix_len(),
                );
                host.apply(&[Change::Address(&format!("{}0", network.name()), address)])?;
            }
            run(host, &format!("ip route add default via {gateway}"))?;
        }
        let file = directory.join("rules.nft");
        let router = Self { host, file };
        router.load(&RuleList::default())?;
        Ok(router)
    }

    pub(super) fn load(&self, rules: &RuleList) -> Result<()> {
        let mut text = include_str!("base.nft").to_owned();
        for rule in &rules.rules {
            writeln!(text, "add counter inet site rule{}", rule.number)?;
            translate(&mut text, rule, "transit")?;
            translate(&mut text, rule, "local")?;
        }
        std::fs::write(&self.file, text)?;
        run(self.host, &format!("nft -f {}", self.file.display())).map(drop)
    }

    /// The numbers of the rules that have decided a packet since they were loaded.
    pub(super) fn deciding_rules(&self) -> Result<BTreeSet<u32>> {
        let reply = serde_json::from_str(&run(self.host, "nft -j list counters")?)?;
        let counters = list(&reply, "nftables")
            .iter()
            .filter_map(|it| it.get("counter"));
        let used = counters.filter(|it| number(it, "packets") > 0);
        used.map(|it| {
            Ok(string_field(it, "name")
                .trim_start_matches("rule")
                .parse()?)
        })
        .collect()
    }
}

/// Appends the chains of `rule` for the traffic of `path`, which is `transit` or `local`.
fn translate(text: &mut String, rule: &Rule, path: &str) -> Result<()> {
    let chain = |step: usize| format!("{path}_{}_{step}", rule.number);
    let last = rule.conditions.len();
    for step in 0..=last {
        writeln!(text, "add chain inet site {}", chain(step))?;
    }
    let mut add = |chain: &str, line: &str| writeln!(text, "add rule inet site {chain} {line}");
    add(&format!("{path}_rules"), &format!("jump {}", chain(0)))?;
    for (step, Condition { leaf, terms }) in rule.conditions.iter().enumerate() {
        let (here, next) = (chain(step), format!("goto {}", chain(step + 1)));
        if leaf.is_port() {
            add(&here, "meta l4proto != { tcp, udp } return")?;
        } else if *leaf == Leaf::IcmpType {
            add(&here, "meta l4proto != { 1, 58 } return")?;
        }
        // A packet for the router has no egress interface.
        let has_field = *leaf != Leaf::Egress || path == "transit";
        for (is_negated, verdict) in [(true, "return"), (false, next.as_str())] {
            for term in terms
                .iter()
                .filter(|it| has_field && it.is_negated == is_negated)
            {
                for expression in expressions(*leaf, &term.value)? {
                    add(&here, &format!("{expression} {verdict}"))?;
                }
            }
        }
        if terms.iter().all(|it| it.is_negated) {
            add(&here, &next)?;
        }
    }
    let verdicts: &[&str] = match rule.action {
        Action::Allow => &["accept"],
        Action::Drop => &["drop"],
        Action::Reject => &[
            "meta l4proto tcp reject with tcp reset",
            "reject with icmpx type admin-prohibited",
        ],
    };
    add(&chain(last), &format!("counter name rule{}", rule.number))?;
    Ok(verdicts.iter().try_for_each(|it| add(&chain(last), it))?)
}

/// A packet has `value` if it matches one of these.
fn expressions(leaf: Leaf, value: &Value) -> Result<Vec<String>> {
    let is_source = matches!(leaf, Leaf::Ingress | Leaf::Source | Leaf::SourcePort);
    let (interface, end) = if is_source {
        ("iif", 's')
    } else {
        ("oif", 'd')
    };
    let address = |is_v6| format!("{} {end}addr", if is_v6 { "ip6" } else { "ip" });
    Ok(match value {
        Value::Tenant("staff.corp") => vec!["meta mark 1".to_owned()],
        Value::Tenant("guest") => vec!["meta mark 2".to_owned()],
        Value::Tenant("servers.corp") => vec!["meta mark 3".to_owned()],
        Value::Tenant("corp") => vec!["meta mark { 1, 3 }".to_owned()],
        Value::Tenant(other) => bail!("base.nft has no tenant {other}"),
        Value::Interface(network) => vec![format!("{interface}name {}0", network.name())],
        Value::Prefix(prefix) if prefix.prefix_len() == 0 => {
            vec![format!(
                "meta nfproto ipv{}",
                if prefix.addr().is_ipv6() { 6 } else { 4 }
            )]
        }
        Value::Prefix(prefix) => vec![format!("{} {prefix}", address(prefix.addr().is_ipv6()))],
        Value::Range(first, last) => vec![format!("{} {first}-{last}", address(first.is_ipv6()))],
        Value::Subnets(network) => [false, true]
            .map(|is_v6| format!("{} {}", address(is_v6), network.subnet(is_v6)))
            .into(),
        Value::Router => vec![format!("fib {end}addr type local")],
        Value::Ports(first, last) => {
            vec![format!("th {end}port >= {first} th {end}port <= {last}")]
        }
        Value::Protocol("icmp") => vec!["meta l4proto { 1, 58 }".to_owned()],
        Value::Protocol("icmpv6") => vec!["meta l4proto 58".to_owned()],
        Value::Protocol(name) => vec![format!("meta l4proto {name}")],
        Value::IcmpType(name) => vec![format!("icmp type {name}"), format!("icmpv6 type {name}")],
        Value::Set(_, members) => {
            let all = members.iter().map(|it| expressions(leaf, it));
            all.collect::<Result<Vec<_>>>()?.concat()
        }
    })
}
