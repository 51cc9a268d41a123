//! A DNS name: a record of the DNS forwarder.

use config::Entry;
use config::schema::dns::{CNAME_TARGET, DNS, DNS_NAME, DNS_RECORD, RECORD_ADDRESS};

use crate::change::Change;
use crate::field::{DESCRIPTION_FIELD, parse_leaf};
use crate::{Field, Kind, Object, Site};

pub(super) static KIND: Kind = Kind {
    name: "dns-name",
    noun: "DNS name",
    help: "A name that every network with the DNS forwarder resolves.",
    key: Field::parsed("name", "Name", |it| {
        parse_leaf(&DNS_NAME, it).map(|it| canonical(&it))
    })
    .required()
    .listed(),
    fields: &[
        Field::stored("Address", &RECORD_ADDRESS)
            .listed()
            .help("IPv4 or IPv6 addresses."),
        Field::stored("Alias of", &CNAME_TARGET)
            .listed()
            .help("Another local name, in place of an address."),
        DESCRIPTION_FIELD,
    ],
    list: |site| {
        records(site)
            .iter()
            .map(|it| Object {
                name: canonical(it.name()),
                ..Object::read(it, KIND.fields)
            })
            .collect()
    },
    write,
    delete: |site, object| {
        site.delete(&record(site, &object.name));
        Ok(())
    },
};

fn canonical(name: &str) -> String {
    name.trim_end_matches('.').to_ascii_lowercase()
}

fn records(site: &Site<'_>) -> Vec<Entry> {
    site.router().child(&DNS, &[]).all(&DNS_RECORD)
}

fn record(site: &Site<'_>, name: &str) -> Entry {
    let known = records(site)
        .into_iter()
        .find(|it| canonical(it.name()) == name);
    known.unwrap_or_else(|| site.router().child(&DNS, &[]).child(&DNS_RECORD, &[name]))
}

fn write(site: &mut Site<'_>, change: &mut Change) -> Result<(), String> {
    let entry = record(site, &change.new.name);
    site.set_fields(&entry, KIND.fields, change);
    if site.reread(&entry).has_only(&["description"]) {
        return Err("Address (address) is missing".to_owned());
    }
    if !site.has_dns_forwarder() {
        site.note("No network resolves this name until you turn on its DNS forwarder.".to_owned());
    }
    Ok(())
}
