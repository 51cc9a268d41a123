//! The fuzz target's body. The parent crate's tests also run it.

use std::collections::BTreeMap;

use config::Candidate;
use config::edit::Edit;
use objects::{Action, Facts, Kind, Outcome, Request, Site, UplinkAddress};

/// The office example.
pub const OFFICE: &str = include_str!("../../../../proto/config/examples/office.conf");

/// Executes `line`, which is `ACTION KIND NAME|FIELD=VALUE|…`, on the router `pair`, as a client of the API would.
///
/// # Panics
///
/// If the edits cannot be sent as lines, or do not apply.
pub fn execute(config: &mut Candidate, line: &str) -> Result<Outcome, String> {
    let mut parts = line.split('|');
    let mut words = parts.next().unwrap_or_default().splitn(3, ' ');
    let action = match words.next() {
        Some("add") => Action::Add,
        Some("edit") => Action::Edit,
        Some("delete") => Action::Delete,
        _ => Action::Put,
    };
    let (kind, name) = (
        Kind::named(words.next().unwrap_or_default())?,
        words.next().unwrap_or_default(),
    );
    let fields: BTreeMap<_, _> = parts
        .filter_map(|it| it.split_once('='))
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect();
    let uplink = UplinkAddress {
        uplink: "wan".to_owned(),
        address: [203, 0, 113, 1].into(),
        is_static: true,
    };
    let facts = Facts {
        committed: config.clone(),
        may_compare_passwords: true,
        may_reveal_keys: true,
        uplink_addresses: vec![uplink],
        hosts: Vec::new(),
    };
    let outcome = kind.change(
        Site::new(config.with_secrets_masked(), "pair", &facts),
        &Request {
            action,
            name,
            fields: &fields,
        },
    )?;
    let edits: Vec<_> = outcome
        .edits
        .iter()
        .filter_map(|it| Edit::read(&it.to_line_with_secret()).ok())
        .collect();
    assert_eq!(
        edits.len(),
        outcome.edits.len(),
        "{line}: an edit has no line"
    );
    assert!(
        config.apply_all(&edits).is_ok(),
        "{line}: the edits do not apply"
    );
    Ok(outcome)
}

/// Executes each line of `data` on the office example.
///
/// # Panics
///
/// If it becomes invalid.
pub fn run(data: &[u8]) {
    let mut config = config::parse(OFFICE).unwrap_or_default();
    for line in String::from_utf8_lossy(data).lines().take(8) {
        if execute(&mut config, line).is_ok() {
            let checked = config::check(&config::secrets::replace_masks_with_dummy_secrets(
                &config::render(&config),
            ));
            assert!(checked.is_ok(), "{line}: {:?}", checked.err());
        }
    }
}
