//! An address set, and the two rules that block it.

use config::Entry;
use config::schema::DESCRIPTION;
use config::schema::firewall::{
    ADDRESS_SET, ADDRESS_SET_HOST_NAME, ADDRESS_SET_MEMBER, ADDRESS_SET_REFRESH_INTERVAL,
    ADDRESS_SET_URL, DESTINATION, EGRESS_INTERFACE, INGRESS_INTERFACE, RULE_ACTION, SOURCE,
};

use crate::change::Change;
use crate::field::{DESCRIPTION_FIELD, NAME_FIELD, parse_leaf};
use crate::policy::{denies, is_enabled, words};
use crate::references::Gone;
use crate::{Field, Kind, Object, Site};

pub(super) static KIND: Kind = Kind {
    name: "address-set",
    noun: "address set",
    help: "Addresses that rules can name. Until a URL or host name has been fetched, a blocked set blocks every new connection.",
    key: NAME_FIELD,
    fields: &[
        Field::parsed("addresses", "Addresses", parse_member).lines().listed().help("Addresses, prefixes, ranges or host names. Comments start with # or a semicolon."),
        Field::stored("URL", &ADDRESS_SET_URL).listed().help("A list that the router downloads."),
        Field::choice("blocked", "Blocked", &["no", "on-uplinks", "everywhere"])
            .listed()
            .help("Blocks connections to and from the set, including port forwards. Public lists often include private networks.")
            .default(|_| words(["no"])),
        Field::stored("Download interval (s)", &ADDRESS_SET_REFRESH_INTERVAL).rare(),
        DESCRIPTION_FIELD,
    ],
    list,
    write,
    delete: |site, set| {
        site.delete(&site.authority().child(&ADDRESS_SET, &[&set.name]));
        site.forget(Gone::Set(&set.name))
    },
};

fn is_host_name(text: &str) -> bool {
    text.trim_end_matches('.')
        .rsplit_once('.')
        .is_some_and(|it| it.1.starts_with(char::is_alphabetic))
}

fn parse_member(text: &str) -> Result<String, String> {
    parse_leaf(
        if is_host_name(text) {
            &ADDRESS_SET_HOST_NAME
        } else {
            &ADDRESS_SET_MEMBER
        },
        text,
    )
}

fn list(site: &Site<'_>) -> Vec<Object> {
    let rules = site
        .rules()
        .into_iter()
        .filter(|it| denies(it) && is_enabled(it));
    let rules: std::collections::HashMap<_, _> = rules
        .filter_map(|it| Some((it.value(&DESCRIPTION)?, it)))
        .collect();
    let read = |set: &Entry| {
        let blocked = match rules.get(&format!("Block from {}", set.name())) {
            Some(rule) if rule.has(&INGRESS_INTERFACE) => "on-uplinks",
            Some(_) => "everywhere",
            None => "no",
        };
        let members = [
            set.values(&ADDRESS_SET_MEMBER),
            set.values(&ADDRESS_SET_HOST_NAME),
        ]
        .concat();
        Object::read(set, KIND.fields)
            .with("addresses", members)
            .with("blocked", [blocked])
    };
    site.authority()
        .all(&ADDRESS_SET)
        .iter()
        .map(read)
        .collect()
}

fn write(site: &mut Site<'_>, change: &mut Change) -> Result<(), String> {
    let (new, name) = (&change.new, change.new.name.as_str());
    if new.one("addresses").is_none() && new.one("url").is_none() {
        return Err("give Addresses or a URL".to_owned());
    }
    let set = site.authority().child(&ADDRESS_SET, &[name]);
    site.set_fields(&set, KIND.fields, change);
    let (host_names, members): (Vec<_>, Vec<_>) =
        new.all("addresses").iter().partition(|it| is_host_name(it));
    site.set(&set, &ADDRESS_SET_MEMBER, members);
    site.set(&set, &ADDRESS_SET_HOST_NAME, host_names);
    if !change.differs("blocked") {
        return Ok(());
    }
    let blocked = new.one("blocked").filter(|it| *it != "no");
    let uplinks = if blocked == Some("on-uplinks") {
        site.uplink_names()
    } else {
        Vec::new()
    };
    for (direction, interface, address, action) in [
        ("to", &EGRESS_INTERFACE, &DESTINATION, "reject"),
        ("from", &INGRESS_INTERFACE, &SOURCE, "drop"),
    ] {
        let settings = vec![
            (interface, uplinks.clone()),
            (address, words([name])),
            (&RULE_ACTION, words([action])),
        ];
        site.set_rule(
            &format!("Block {direction} {name}"),
            blocked.map(|_| (0, settings)),
        );
    }
    Ok(())
}
