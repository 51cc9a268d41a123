//! A firewall rule, which takes a number by its position.

use config::Entry;
use config::schema::firewall::{
    ADDRESS_SET, DESTINATION, DESTINATION_PORT, EGRESS_INTERFACE, ICMP_TYPE, INGRESS_INTERFACE,
    PORT_SET, PROTOCOL, RATE_LIMIT, RATE_LIMIT_SCOPE, RULE_ACTION, RULE_DSCP, RULE_ENABLED,
    RULE_LOG, RULE_NUMBER, RULE_PRIORITY, RULE_SERVICE, SOURCE, SOURCE_PORT, TENANT,
};
use config::schema::host::HOST;

use crate::change::{Action, Change};
use crate::field::parse_leaf;
use crate::policy::{ROUTER, has_only_conditions, is_generated, number_of, words};
use crate::site::names;
use crate::topology::{parse_prefix, subnets_of};
use crate::{Field, Kind, Object, Site};

pub(super) static KIND: Kind = Kind {
    name: "rule",
    noun: "rule",
    help: "The first rule that matches a flow decides. An empty field matches everything. Addresses and ports take lists, ranges and sets, and a leading ! excludes a value.",
    key: Field::typed("number", "Number", &RULE_NUMBER).rare().listed().help("By default the position chooses one."),
    fields: &[
        Field::stored("Action", &RULE_ACTION).required().listed().default(|_| words(["allow"])),
        Field::parsed("position", "Position", parse_position)
            .transient()
            .help("first, last, up, down, before NUMBER, after NUMBER or a new number. A new rule goes last if it allows, and otherwise first.")
            .suggest(|_| words(["first", "last"])),
        Field::stored("From network", &INGRESS_INTERFACE).listed().suggest(interfaces),
        Field::stored("From address", &SOURCE).listed().suggest(address_names),
        Field::stored("To network", &EGRESS_INTERFACE).listed().suggest(interfaces),
        Field::stored("To address", &DESTINATION).listed().suggest(address_names),
        Field::stored("Protocol", &PROTOCOL).listed().suggest(|_| words(["tcp", "udp", "tcp, udp", "icmp", "gre", "esp"])),
        Field::stored("Port", &DESTINATION_PORT).listed().suggest(|site| names(&site.authority().all(&PORT_SET))),
        Field::stored("Description", &config::schema::DESCRIPTION).listed(),
        Field::stored("Enabled", &RULE_ENABLED),
        Field::stored("Schedule", &config::schema::firewall::RULE_SCHEDULE).rare().suggest(|site| names(&site.authority().all(&config::schema::schedule::SCHEDULE))),
        Field::stored("Tenant", &TENANT).rare(),
        Field::stored("Service or port forward", &RULE_SERVICE).rare(),
        Field::stored("Source port", &SOURCE_PORT).rare(),
        Field::stored("ICMP type", &ICMP_TYPE).rare(),
        Field::stored("Log", &RULE_LOG).rare(),
        Field::stored("Rate limit", &RATE_LIMIT).rare().help("New sessions per second. Such a rule allows nothing itself."),
        Field::stored("Rate limit per", &RATE_LIMIT_SCOPE).rare(),
        Field::stored("Priority", &RULE_PRIORITY).rare().help("On a shaped uplink."),
        Field::stored("DSCP", &RULE_DSCP).rare(),
    ],
    list: |site| site.rules().iter().map(read).collect(),
    write,
    delete: |site, object| {
        site.delete(&site.rule(&object.name));
        Ok(())
    },
};

fn read(rule: &Entry) -> Object {
    Object {
        is_generated: is_generated(rule),
        ..Object::read(rule, KIND.fields)
    }
}

fn allows_everything(rule: &Entry) -> bool {
    rule.exists() && rule.says(&RULE_ACTION, "allow") && has_only_conditions(rule, &[])
}

fn interfaces(site: &Site<'_>) -> Vec<String> {
    let uplinks = Some(site.uplink_names())
        .filter(|it| it.len() > 1)
        .map(|it| it.join(", "));
    site.interface_names().into_iter().chain(uplinks).collect()
}

fn address_names(site: &Site<'_>) -> Vec<String> {
    [
        words([ROUTER]),
        names(&site.authority().all(&ADDRESS_SET)),
        names(&site.authority().all(&HOST)),
    ]
    .concat()
}

fn parse_position(text: &str) -> Result<String, String> {
    let text = text.to_ascii_lowercase();
    let parsed = match text.split_whitespace().collect::<Vec<_>>().as_slice() {
        [word @ ("first" | "last" | "up" | "down")] => Some((*word).to_owned()),
        [word @ ("before" | "after"), number] => parse_leaf(&RULE_NUMBER, number)
            .ok()
            .map(|it| format!("{word} {it}")),
        [number] => parse_leaf(&RULE_NUMBER, number).ok(),
        _ => None,
    };
    parsed.ok_or_else(|| {
        "type first, last, up, down, before NUMBER, after NUMBER, or a number from 1 to 999999"
            .to_owned()
    })
}

/// Returns the entry of a rule at `position`, to which the existing rule `own` is moved.
fn place(site: &mut Site<'_>, position: &str, own: Option<&Entry>) -> Result<Entry, String> {
    let mut others = site.rules();
    others.retain(|it| Some(it.name()) != own.map(Entry::name));
    let (word, number) = position.split_once(' ').unwrap_or(("", position));
    let index = match (
        word,
        number,
        others.binary_search_by_key(&number.parse().unwrap_or(0), number_of),
    ) {
        (_, "up" | "down", _) => {
            let own = own
                .map(number_of)
                .ok_or("Position: only an existing rule moves up or down")?;
            let index = others.partition_point(|it| number_of(it) < own);
            if number == "up" {
                index.saturating_sub(1)
            } else {
                index + 1
            }
        }
        (_, "first", _) => 0,
        (_, "last", _) => Site::last_position(&others),
        ("after", _, Ok(index)) => index + 1,
        (_, _, Ok(index)) => index,
        ("", _, Err(_)) if let Some(own) = own => return Ok(site.rename(own, &[number])),
        ("", _, Err(_)) => return Ok(site.rule(number)),
        (_, _, Err(_)) => return Err(format!("Position: there is no other rule {number}")),
    };
    Ok(site.place_rule(index, own))
}

fn write(site: &mut Site<'_>, change: &mut Change) -> Result<(), String> {
    let (own, allows) = (
        site.rule(&change.new.name),
        change.new.one("action") == Some("allow"),
    );
    let allowed_everything = allows_everything(&own);
    let rule = match change.new.one("position") {
        Some(_) if change.action == Action::Put => {
            return Err(
                "Position would differ for each repetition: use the rule's number".to_owned(),
            );
        }
        Some(_) if change.old.is_none() && !change.new.name.is_empty() => {
            return Err("give a Number or a Position, but not both".to_owned());
        }
        Some(position) => place(site, position, own.exists().then_some(&own))?,
        None if change.new.name.is_empty() => {
            place(site, if allows { "last" } else { "first" }, None)?
        }
        None => own,
    };
    rule.name().clone_into(&mut change.new.name);
    // Without an ingress interface, a host of another network could match by forging its address.
    if change.old.is_none() && allows && !change.given.contains(INGRESS_INTERFACE.name) {
        let sources: Option<Vec<_>> = change
            .new
            .all(SOURCE.name)
            .iter()
            .map(|it| parse_prefix(it))
            .collect();
        let sources = sources.filter(|it| !it.is_empty());
        let has_all = |network: &Entry| {
            sources.as_ref().is_some_and(|all| {
                all.iter()
                    .all(|it| subnets_of(network).iter().any(|subnet| subnet.contains(it)))
            })
        };
        let network = site.networks().into_iter().find(|it| has_all(&it.entry));
        change.new = std::mem::take(&mut change.new).with(
            INGRESS_INTERFACE.name,
            network.as_ref().map(crate::topology::Interface::name),
        );
    }
    site.set_fields(&rule, KIND.fields, change);
    if allows_everything(&site.reread(&rule)) && !allowed_everything {
        return Err("a rule without conditions would allow all traffic, also from the Internet: give it a network or an address".to_owned());
    }
    Ok(())
}
