//! The reference router, Linux with nftables, and the translation of a rule list for it.
//!
//! The translation does no arithmetic on sets. Each condition is a chain that returns for a negated value, and goes to
//! the next condition for any other one, so the kernel does all the matching.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use anyhow::{Result, bail};
use integration::reply::{array_field, string_field, u64_field};
use lab::host::Host;
use lab::topology::pair_witness::{SERVER, SERVER_V6, ip_prefix};

use super::addresses::{FORWARDED_PORT, Network};
use super::rules::{Action, Condition, MatchField, MatchTerm, MatchValue, Rule, RuleList};
use crate::gateway::run_on_host;

pub(super) struct NftablesRouter<'a> {
    host: &'a Host,
    file: PathBuf,
}

impl<'a> NftablesRouter<'a> {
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
            for network in Network::DIRECTLY_CONNECTED {
                let address = ip_prefix(
                    network.address(is_v6, 1),
                    network.subnet(is_v6).prefix_len(),
                );
                host.add_address(&format!("{}0", network.name()), address)?;
            }
            run_on_host(host, &format!("ip route add default via {gateway}"))?;
        }
        let file = directory.join("rules.nft");
        let router = Self { host, file };
        router.load_rules(&RuleList::default())?;
        Ok(router)
    }

    pub(super) fn load_rules(&self, rules: &RuleList) -> Result<()> {
        let mut text = include_str!("base.nft").to_owned();
        for rule in &rules.rules {
            writeln!(text, "add counter inet site rule{}", rule.number)?;
            append_rule_chains(&mut text, rule, "transit", View::Translated)?;
            for view in public_views(rule) {
                append_rule_chains(&mut text, rule, "transit", view)?;
            }
            append_rule_chains(&mut text, rule, "local", View::Translated)?;
        }
        std::fs::write(&self.file, text)?;
        run_on_host(self.host, &format!("nft -f {}", self.file.display())).map(drop)
    }

    /// The numbers of the firewall rules that have matched a packet since they were loaded.
    pub(super) fn matched_rule_numbers(&self) -> Result<BTreeSet<u32>> {
        let reply = serde_json::from_str(&run_on_host(self.host, "nft -j list counters")?)?;
        let counters = array_field(&reply, "nftables")
            .iter()
            .filter_map(|it| it.get("counter"));
        let used = counters.filter(|it| u64_field(it, "packets") > 0);
        used.map(|it| {
            Ok(string_field(it, "name")
                .trim_start_matches("rule")
                .parse()?)
        })
        .collect()
    }
}

/// Which destination of a forwarded flow a rule sees.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum View {
    Translated,
    /// The public address and port.
    Public,
    /// The server's address and the public port.
    PublicPort,
}

/// The values that `rule` lists for `field`, without the negated ones.
fn listed_values(rule: &Rule, field: MatchField) -> impl Iterator<Item = &MatchValue> {
    let conditions = rule.conditions.iter().filter(move |it| it.field == field);
    let terms = conditions.flat_map(|it| &it.terms);
    terms.filter(|it| !it.is_negated).map(|it| &it.value)
}

/// The further views by which a denial matches a forwarded flow.
fn public_views(rule: &Rule) -> impl Iterator<Item = View> {
    let denies = !matches!(rule.action, Action::Allow);
    let has_port = listed_values(rule, MatchField::DestinationPort)
        .next()
        .is_some();
    let has_address = listed_values(rule, MatchField::Destination)
        .any(|it| has_port || *it != MatchValue::Router);
    let views = [(View::Public, has_address), (View::PublicPort, has_port)];
    views
        .into_iter()
        .filter(move |it| denies && it.1)
        .map(|it| it.0)
}

/// Like [`nft_expressions`], for the destination of `view`.
fn expressions_in_view(field: MatchField, value: &MatchValue, view: View) -> Result<Vec<String>> {
    if field == MatchField::DestinationPort && view != View::Translated {
        let has_port = value.expand_nested_sets().iter().any(
            |it| matches!(it, MatchValue::Ports(first, last) if (*first..=*last).contains(&FORWARDED_PORT)),
        );
        return Ok(Vec::from_iter(
            has_port.then(|| "ct status dnat".to_owned()),
        ));
    }
    let mut all = nft_expressions(field, value)?;
    if field == MatchField::Destination && view == View::Public {
        for it in &mut all {
            if it.starts_with("fib") {
                "ct status dnat".clone_into(it);
            } else if it.starts_with("ip") {
                it.insert_str(0, "ct original ");
            }
        }
    }
    Ok(all)
}

/// The family to which `terms` limit an `allow` rule: they are all negated, and their literal addresses are of it.
fn only_negated_family(terms: &[MatchTerm]) -> Option<&'static str> {
    let values = terms.iter().flat_map(|it| it.value.expand_nested_sets());
    let address = |value| {
        if let MatchValue::Prefix(prefix) = value {
            (prefix.prefix_len() > 0).then(|| prefix.addr())
        } else if let MatchValue::Range(first, _) = value {
            Some(first)
        } else {
            None
        }
    };
    let family = |it: IpAddr| if it.is_ipv4() { "ipv4" } else { "ipv6" };
    let mut families: BTreeSet<_> = values.filter_map(address).map(family).collect();
    let is_limited = families.len() == 1 && terms.iter().all(|it| it.is_negated);
    families.pop_first().filter(|_| is_limited)
}

/// Appends to `text` the nftables chains of `rule` for the traffic of `path`, which is `transit` or `local`.
fn append_rule_chains(text: &mut String, rule: &Rule, path: &str, view: View) -> Result<()> {
    let chain = |step: usize| format!("{path}_{}_{view:?}_{step}", rule.number);
    let allows = matches!(rule.action, Action::Allow);
    let last = rule.conditions.len();
    for step in 0..=last {
        writeln!(text, "add chain inet site {}", chain(step))?;
    }
    let mut add = |chain: &str, line: &str| writeln!(text, "add rule inet site {chain} {line}");
    let scope = if view == View::Translated {
        ""
    } else {
        "ct status dnat"
    };
    add(
        &format!("{path}_rules"),
        &format!("{scope} jump {}", chain(0)),
    )?;
    for (step, Condition { field, terms }) in rule.conditions.iter().enumerate() {
        let (here, next) = (chain(step), format!("goto {}", chain(step + 1)));
        if field.is_port() {
            add(&here, "meta l4proto != { tcp, udp } return")?;
        } else if *field == MatchField::IcmpType {
            add(&here, "meta l4proto != { 1, 58 } return")?;
        }
        if let Some(family) = only_negated_family(terms).filter(|_| allows) {
            add(&here, &format!("meta nfproto != {family} return"))?;
        }
        // A packet for the router has no egress interface.
        let has_field = *field != MatchField::Egress || path == "transit";
        for (is_negated, verdict) in [(true, "return"), (false, next.as_str())] {
            for term in terms
                .iter()
                .filter(|it| has_field && it.is_negated == is_negated)
            {
                let mut expressions = expressions_in_view(*field, &term.value, view)?;
                if is_negated && view != View::Translated {
                    expressions.extend(nft_expressions(*field, &term.value)?);
                }
                for expression in expressions {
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
    let names_router =
        listed_values(rule, MatchField::Destination).any(|it| *it == MatchValue::Router);
    if allows && path == "local" && !names_router {
        add(&chain(last), "jump ssh_policy")?;
    }
    Ok(verdicts.iter().try_for_each(|it| add(&chain(last), it))?)
}

/// The nftables expressions for `value` in a condition on `leaf`. A packet has the value if it matches any of them.
fn nft_expressions(leaf: MatchField, value: &MatchValue) -> Result<Vec<String>> {
    let is_source = matches!(
        leaf,
        MatchField::Ingress | MatchField::Source | MatchField::SourcePort
    );
    let (interface, end) = if is_source {
        ("iif", 's')
    } else {
        ("oif", 'd')
    };
    let address = |is_v6| format!("{} {end}addr", if is_v6 { "ip6" } else { "ip" });
    Ok(match value {
        MatchValue::Tenant("staff.corp") => vec!["meta mark 1".to_owned()],
        MatchValue::Tenant("guest") => vec!["meta mark 2".to_owned()],
        MatchValue::Tenant("servers.corp") => vec!["meta mark 3".to_owned()],
        MatchValue::Tenant("corp") => vec!["meta mark { 1, 3 }".to_owned()],
        MatchValue::Tenant(other) => bail!("base.nft has no tenant {other}"),
        MatchValue::Interface(network) => vec![format!("{interface}name {}0", network.name())],
        MatchValue::Prefix(prefix) if prefix.prefix_len() == 0 => {
            vec![format!(
                "meta nfproto ipv{}",
                if prefix.addr().is_ipv6() { 6 } else { 4 }
            )]
        }
        MatchValue::Prefix(prefix) => {
            vec![format!("{} {prefix}", address(prefix.addr().is_ipv6()))]
        }
        MatchValue::Range(first, last) => {
            vec![format!("{} {first}-{last}", address(first.is_ipv6()))]
        }
        MatchValue::Subnets(network) => [false, true]
            .map(|is_v6| format!("{} {}", address(is_v6), network.subnet(is_v6)))
            .into(),
        MatchValue::Router => vec![format!("fib {end}addr type local")],
        MatchValue::Ports(first, last) => {
            vec![format!("th {end}port >= {first} th {end}port <= {last}")]
        }
        MatchValue::Protocol("icmp") => vec!["meta l4proto { 1, 58 }".to_owned()],
        MatchValue::Protocol("icmpv6") => vec!["meta l4proto 58".to_owned()],
        MatchValue::Protocol(name) => vec![format!("meta l4proto {name}")],
        MatchValue::IcmpType(name) => {
            vec![format!("icmp type {name}"), format!("icmpv6 type {name}")]
        }
        MatchValue::Set(_, members) => {
            let all = members.iter().map(|it| nft_expressions(leaf, it));
            all.collect::<Result<Vec<_>>>()?.concat()
        }
    })
}
