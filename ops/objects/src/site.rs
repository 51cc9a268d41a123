//! A configuration that is being edited, with the record of its edits.

use std::collections::HashSet;
use std::net::IpAddr;

use config::edit::{Edit, MoveTarget, Path};
use config::schema::access::ACCESS;
use config::schema::authority::AUTHORITY;
use config::schema::dns::DNS;
use config::schema::firewall::FIREWALL;
use config::schema::router::ROUTER;
use config::schema::routing::ROUTING;
use config::schema::shaping::SHAPING;
use config::schema::{Branch, Leaf};
use config::{Candidate, Entry};
use qrcode::{EcLevel, QrCode};
use types::MacAddr;

use crate::change::Change;
use crate::{Field, Object, Outcome};

/// The blocks that go with their last setting.
static CONTAINERS: [&Branch; 5] = [&ACCESS, &DNS, &FIREWALL, &ROUTING, &SHAPING];

/// What a running node knows besides the candidate.
#[derive(Default)]
pub struct Facts {
    /// The candidate's base revision, which has the secrets that the candidate hides.
    pub committed: Candidate,
    /// Whether a password may be compared with the stored one. That tells the caller whether a guess is right.
    pub may_compare_passwords: bool,
    /// Whether a profile may contain a key of the committed configuration.
    pub may_reveal_keys: bool,
    /// The uplinks' current addresses, the preferred one first.
    pub uplink_addresses: Vec<UplinkAddress>,
    /// The addresses that hosts have leased or are using.
    pub hosts: Vec<(IpAddr, MacAddr)>,
}

/// The current address of an uplink.
pub struct UplinkAddress {
    /// The name of the network-interface.
    pub uplink: String,
    /// Its address.
    pub address: IpAddr,
    /// Whether the address is configured, and not leased.
    pub is_static: bool,
}

/// A credential of which the configuration keeps no copy.
#[derive(Debug)]
pub struct Secret {
    /// An API key, or the configuration of a VPN user's device.
    pub text: String,
    /// Its QR code, as [`qr_rows`] returns it.
    pub qr_rows: Vec<String>,
    /// The extension of a file for it; empty for an API key.
    pub extension: &'static str,
}

/// The QR code of `text`: one string per row, with 1 for a dark module and 0 for a light one. Empty for a long text.
pub fn qr_rows(text: &str) -> Vec<String> {
    let Ok(code) = QrCode::with_error_correction_level(text, EcLevel::L) else {
        return Vec::new();
    };
    let modules = code.to_colors();
    modules
        .chunks(code.width())
        .map(|row| row.iter().map(|it| it.select('1', '0')).collect())
        .collect()
}

/// One router of a candidate configuration.
pub struct Site<'a> {
    config: Candidate,
    router: &'a str,
    pub(crate) facts: &'a Facts,
    outcome: Outcome,
    /// Why an edit could not be applied.
    failure: Option<String>,
}

impl<'a> Site<'a> {
    /// Starts to edit `router` in `config`.
    pub fn new(config: Candidate, router: &'a str, facts: &'a Facts) -> Self {
        Self {
            config,
            router,
            facts,
            outcome: Outcome::default(),
            failure: None,
        }
    }

    /// The configuration with the edits so far.
    pub const fn config(&self) -> &Candidate {
        &self.config
    }

    pub(crate) fn finish(self, object: Object) -> Result<Outcome, String> {
        self.failure.map_or(
            Ok(Outcome {
                object,
                ..self.outcome
            }),
            Err,
        )
    }

    pub(crate) fn authority(&self) -> Entry {
        self.config.entry(&Path::default()).child(&AUTHORITY, &[])
    }

    pub(crate) fn router(&self) -> Entry {
        self.authority().child(&ROUTER, &[self.router])
    }

    /// The present state of `entry`.
    pub(crate) fn reread(&self, entry: &Entry) -> Entry {
        self.config.entry(entry.path())
    }

    pub(crate) fn parent_of(&self, entry: &Entry) -> Entry {
        self.config.entry(
            &entry
                .path()
                .prefix(entry.path().steps().len().saturating_sub(1)),
        )
    }

    pub(crate) fn note(&mut self, sentence: String) {
        self.outcome.notes.push(sentence);
    }

    pub(crate) fn reveal(&mut self, secret: Secret) {
        self.outcome.secret = Some(secret);
    }

    fn apply(&mut self, edit: Edit) {
        match self.config.apply(&edit) {
            Ok(()) => self.outcome.edits.push(edit),
            Err(error) => self.failure = Some(error.to_string()),
        }
    }

    pub(crate) fn create(&mut self, entry: &Entry) {
        if !self.reread(entry).exists() {
            self.apply(Edit::Create(entry.path().clone()));
        }
    }

    /// Gives `leaf` exactly `values`, or unsets it for its default. The values that it already has keep their order.
    pub(crate) fn set(
        &mut self,
        entry: &Entry,
        leaf: &'static Leaf,
        values: impl IntoIterator<Item = impl ToString>,
    ) {
        let (current, path) = (self.reread(entry), entry.path());
        let mut values: Vec<_> = values.into_iter().map(|it| it.to_string()).collect();
        let old: HashSet<_> = current.values_with_secrets(leaf).collect();
        values.retain(|it| old.contains(it.as_str()) || Some(it.as_str()) != leaf.default_value());
        let wanted: HashSet<_> = values.iter().map(String::as_str).collect();
        if old.is_disjoint(&wanted) && !old.is_empty() && (leaf.is_list() || wanted.is_empty()) {
            self.apply(Edit::Unset(path.clone(), leaf, None));
        } else if leaf.is_list() {
            for gone in current
                .values_with_secrets(leaf)
                .filter(|it| !wanted.contains(it))
            {
                self.apply(Edit::Unset(path.clone(), leaf, Some(gone.to_owned())));
            }
        }
        for value in values.iter().filter(|it| !old.contains(it.as_str())) {
            self.apply(Edit::Set(path.clone(), leaf, value.clone()));
        }
        if values.is_empty() {
            self.delete_if_empty_container(entry);
        }
    }

    pub(crate) fn unset(&mut self, entry: &Entry, leaf: &'static Leaf) {
        self.set(entry, leaf, None::<&str>);
    }

    /// Creates `entry`, and writes the changed `fields` that are its leaves.
    pub(crate) fn set_fields(&mut self, entry: &Entry, fields: &[Field], change: &Change) {
        let is_new = !self.reread(entry).exists();
        for field in fields.iter().filter(|it| is_new || change.differs(it.name)) {
            if let Some(leaf) = field.stored_leaf() {
                self.set(entry, leaf, change.new.all(field.name));
            }
        }
        self.create(entry);
    }

    pub(crate) fn delete(&mut self, entry: &Entry) {
        if self.reread(entry).exists() {
            self.apply(Edit::Delete(entry.path().clone()));
            self.delete_if_empty_container(&self.parent_of(entry));
        }
    }

    fn delete_if_empty_container(&mut self, entry: &Entry) {
        if CONTAINERS.iter().any(|it| entry.is(it)) && self.reread(entry).has_only(&[]) {
            self.delete(entry);
        }
    }

    /// Gives `entry` other `keys`, and returns it under them. It keeps its comments and its place.
    pub(crate) fn rename(&mut self, entry: &Entry, keys: &[&str]) -> Entry {
        if entry.keys() != keys {
            let target = MoveTarget::To(keys.iter().map(|it| (*it).to_owned()).collect());
            self.apply(Edit::Move(entry.path().clone(), target));
        }
        self.parent_of(entry).child(entry.path().branch(), keys)
    }

    pub(crate) fn move_to_front(&mut self, entry: &Entry) {
        self.apply(Edit::Move(entry.path().clone(), MoveTarget::First));
    }
}

/// The names of `entries`.
pub(crate) fn names(entries: &[Entry]) -> Vec<String> {
    entries.iter().map(|it| it.name().to_owned()).collect()
}
