//! Credentials in a change: who gains and loses one, and which ones a rollback must not revive.

use std::collections::{BTreeMap, BTreeSet};

use jiff::tz::TimeZone;

use super::{Edit, Path};
use crate::candidate::{Block, Candidate};
use crate::schema::{
    Branch, Item, Kind, Leaf, access, bgp, directory, ospf, peer, peer_keys, remote_access, router,
    snmp, tunnel,
};
use crate::valid::Moment;

/// The lists whose entries log in to the router or connect to it.
static ACCOUNTS: [&Branch; 7] = [
    &remote_access::VPN_USER,
    &access::BACKUP_RECIPIENT,
    &access::USER,
    &directory::DIRECTORY_GROUP,
    &access::API_KEY,
    &snmp::SNMP_USER,
    &tunnel::WIREGUARD_PEER,
];
/// The blocks that decide what accounts may do, or who has one.
static GRANTORS: [&Branch; 3] = [&access::ROLE, &directory::LDAP, &directory::OPENID];
/// The keys that a link shares with its other end.
static LINK_KEYS: [&Leaf; 7] = [
    &tunnel::WIREGUARD_PRIVATE_KEY,
    &tunnel::IPSEC_PRE_SHARED_KEY,
    &router::PRIVATE_KEY,
    &peer_keys::PEER_PUBLIC_KEY,
    &bgp::PASSWORD,
    &ospf::PASSWORD,
    &ospf::KEY_VALUE,
];

fn is_credential(leaf: &Leaf) -> bool {
    leaf.kind.is_secret()
        || matches!(leaf.kind, Kind::PublicKey)
        || core::ptr::eq(leaf, &raw const access::UID)
}

fn credentials_of(block: &Block) -> impl Iterator<Item = &'static Leaf> {
    block.branch.leaves().filter(|it| is_credential(it))
}

/// The blocks that have a credential or grant rights, each with its path.
fn holders(config: &Candidate) -> Vec<(Path, &Block)> {
    fn collect<'a>(block: &'a Block, path: &dyn Fn() -> Path, found: &mut Vec<(Path, &'a Block)>) {
        if block.branch.is_one_of(&ACCOUNTS)
            || block.branch.is_one_of(&GRANTORS)
            || credentials_of(block).any(|it| block.has(it))
        {
            found.push((path(), block));
        }
        for child in block.children() {
            collect(child, &|| path().child(child), found);
        }
    }
    let mut found = Vec::new();
    collect(&config.config, &Path::default, &mut found);
    found
}

/// The name of the block at `path` in a sentence.
fn label(path: &Path) -> String {
    let words: Vec<_> = path.words().collect();
    match words.as_slice() {
        [_, "access-management", "api-key", name] => format!("API key {name}"),
        [_, "access-management", rest @ ..] => rest.join(" "),
        [.., "tunnel", tunnel, "wireguard", "peer", name] => format!("VPN peer {name} of {tunnel}"),
        [.., "tunnel", tunnel, _, "user", name] => format!("VPN user {name} of {tunnel}"),
        [.., "snmp", "user", name] => format!("SNMP user {name}"),
        words => words.get(1..).unwrap_or_default().join(" "),
    }
}

/// One sentence for each user, role, API key, VPN peer and other holder of a credential that differs between `old` and
/// `new`. No sentence contains a secret.
pub fn credential_changes(old: &Candidate, new: &Candidate) -> Vec<String> {
    let all = holders(old).into_iter().chain(holders(new));
    let paths: BTreeMap<_, _> = all.map(|(path, _)| (path.to_string(), path)).collect();
    let describe = |path: &Path| {
        let (before, after) = (old.find(path).ok(), new.find(path).ok());
        let branch = path.branch();
        let is_account = branch.is_one_of(&ACCOUNTS);
        let is_listed_user = branch.is_one_of(&[&remote_access::VPN_USER]);
        let server = new
            .find(&scope(path))
            .ok()
            .filter(|_| is_listed_user && after.is_none());
        if server.is_some_and(|it| it.is_true(&remote_access::ADMIT_UNLISTED_USERS)) {
            return Some(format!(
                "{} gains the access of an unlisted user",
                label(path)
            ));
        }
        if is_account && before.is_some() != after.is_some() {
            let verb = if after.is_some() { "gains" } else { "loses" };
            return Some(format!("{} {verb} access", label(path)));
        }
        let is_role = branch.is_one_of(&GRANTORS);
        let changed = branch.items.iter().filter(|item| match **item {
            Item::Leaf(leaf) => {
                let grants = (is_account || is_role) && leaf.name != "description";
                let values = |it: Option<&Block>| {
                    it.map_or_default(|it| {
                        it.value_texts(leaf).map(str::to_owned).collect::<Vec<_>>()
                    })
                };
                (grants || is_credential(leaf)) && values(before) != values(after)
            }
            Item::Branch(list) => {
                (is_account || is_role)
                    && old.list_entry_keys(path, list) != new.list_entry_keys(path, list)
            }
        });
        let changed: Vec<_> = changed.map(Item::name).collect();
        (!changed.is_empty()).then(|| format!("{} changes: {}", label(path), changed.join(", ")))
    };
    paths.values().filter_map(describe).collect()
}

/// The configuration that a rollback commits.
#[derive(Clone, Debug)]
pub struct Rollback {
    /// The earlier configuration, without the credentials that were revoked since.
    pub candidate: Candidate,
    /// One sentence for each difference from the earlier configuration.
    pub kept: Vec<String>,
}

/// Returns to `target` without reviving a credential that the `later` revisions, newest first, have deleted, disabled or
/// replaced.
///
/// A tunnel or link that was deleted as a whole returns with its last keys. `restores_links` also returns the VPN users of
/// such a tunnel, and the replaced keys of links to other routers: an unconfirmed change of those may be what has cut the
/// operator off.
pub fn roll_back(
    target: &Candidate,
    mut later: impl Iterator<Item = Candidate>,
    restores_links: bool,
) -> Rollback {
    let mut rollback = Rollback {
        candidate: target.clone(),
        kept: Vec::new(),
    };
    let mut pending = holders(target);
    pending.retain(|(_, block)| !(restores_links && is_link(block)));
    while !pending.is_empty()
        && let Some(newer) = later.next()
    {
        let valid = holders(&newer).into_iter().map(|it| it.1);
        let valid: BTreeSet<_> = valid.flat_map(credential_values).collect();
        pending.retain(|(path, block)| {
            let returns_with_link = is_link(block)
                || restores_links
                    && block
                        .branch
                        .is_one_of(&[&tunnel::WIREGUARD_PEER, &remote_access::VPN_USER]);
            let is_decided = !returns_with_link || newer.has_block_at(&scope(path));
            if is_decided {
                rollback.keep_revocations(path, block, &newer, &valid);
            }
            !is_decided
        });
    }
    rollback.delete_keys_without_user();
    rollback
}

/// Whether `block` has the keys of a link to another router, and not those of a person or a program.
fn is_link(block: &Block) -> bool {
    let is_login = block.branch.is_one_of(&ACCOUNTS) || block.branch.is_one_of(&[&snmp::SNMP]);
    !is_login || block.has(&tunnel::ENDPOINT)
}

fn credential_values(block: &Block) -> impl Iterator<Item = &str> {
    credentials_of(block).flat_map(|leaf| block.value_texts(leaf))
}

/// The block that a revision must have in order to revoke the keys of the link at `path`.
fn scope(path: &Path) -> Path {
    let (branch, depth) = (path.branch(), path.steps().len());
    if branch.is_one_of(&[
        &tunnel::WIREGUARD_PEER,
        &remote_access::VPN_USER,
        &peer::PRE_SHARED_KEY,
        &ospf::MESSAGE_DIGEST_KEY,
    ]) {
        path.prefix(depth.saturating_sub(1))
    } else {
        path.clone()
    }
}

impl Rollback {
    /// Carries over what `newer` has revoked of `old`, the block at `path`. `valid` has all credentials of `newer`.
    fn keep_revocations(
        &mut self,
        path: &Path,
        old: &Block,
        newer: &Candidate,
        valid: &BTreeSet<&str>,
    ) {
        let (branch, name) = (old.branch, label(path));
        let new = newer.find(path).ok();
        // The credential of a renamed entry is still valid.
        let mut values = credential_values(old).peekable();
        let is_renamed =
            new.is_none() && values.peek().is_some() && values.all(|it| valid.contains(it));
        if is_renamed {
            return;
        }
        if branch.is_one_of(&[&peer::PRE_SHARED_KEY, &ospf::MESSAGE_DIGEST_KEY]) {
            if new.is_none_or(|new| credential_values(old).ne(credential_values(new))) {
                self.keep_key_list(path, newer);
            }
            return;
        }
        let is_account = branch.is_one_of(&ACCOUNTS);
        if is_account && new.is_none() {
            let _exists = self.candidate.apply(&Edit::Delete(path.clone()));
            self.kept.push(format!("{name} stays deleted"));
            return;
        }
        for leaf in credentials_of(old) {
            let admits = is_account || branch.is_one_of(&[&snmp::SNMP]);
            let current: Vec<_> = new
                .into_iter()
                .flat_map(|it| it.value_texts(leaf))
                .collect();
            let is_link_key = LINK_KEYS.iter().any(|it| core::ptr::eq(*it, leaf));
            // A second factor revokes the login by password alone.
            let is_new_factor =
                matches!(leaf.kind, Kind::TotpSecret) && !old.has(leaf) && !current.is_empty();
            let is_revoked =
                is_new_factor || old.value_texts(leaf).any(|it| !current.contains(&it));
            if is_revoked && (admits || is_link_key && !current.is_empty()) {
                self.copy_leaf(path, leaf, new);
                self.kept.push(match current.as_slice() {
                    [] => format!("{name} stays without its {}", leaf.name),
                    _ => format!("{name} keeps its current {}", leaf.name),
                });
            }
        }
        let enabled = &tunnel::WIREGUARD_PEER_ENABLED;
        let is_disabled = |it: &Block| it.value_texts(enabled).any(|it| it == "false");
        if new.is_some_and(is_disabled) && !is_disabled(old) {
            self.copy_leaf(path, enabled, new);
            self.kept.push(format!("{name} stays disabled"));
        }

        if new
            .and_then(expiry_of)
            .is_some_and(|new| expiry_of(old).is_none_or(|old| new < old))
        {
            self.copy_leaf(path, &tunnel::EXPIRES, new);
            self.kept.push(format!("{name} keeps its expiry"));
        }
        if let Some(new) = new.filter(|it| it.has(&remote_access::SERVER_KEY)) {
            self.keep_server_revocations(path, old, new);
        }
    }

    /// Carries over the revocation lists of a VPN server, and the users that were added only to refuse them.
    fn keep_server_revocations(&mut self, path: &Path, old: &Block, new: &Block) {
        let (name, lists) = (label(path), &remote_access::REVOCATION_LIST);
        if new.has(lists)
            && old.has(&remote_access::USER_AUTHORITY)
            && old.value_texts(lists).ne(new.value_texts(lists))
        {
            self.copy_leaf(path, lists, Some(new));
            self.kept
                .push(format!("{name} keeps its current {}", lists.name));
        }
        let is_refusal = |user: &&Block| {
            old.is_true(&remote_access::ADMIT_UNLISTED_USERS)
                && !user.is_true(&tunnel::WIREGUARD_PEER_ENABLED)
                && old.named_entry(user.branch, user.key()).is_none()
        };
        for user in new.blocks(&remote_access::VPN_USER).filter(is_refusal) {
            let path = path.child(user);
            self.copy_leaf(&path, &tunnel::WIREGUARD_PEER_ENABLED, Some(user));
            self.kept.push(format!("{} stays disabled", label(&path)));
        }
    }

    fn copy_leaf(&mut self, path: &Path, leaf: &'static Leaf, from: Option<&Block>) {
        let block = self.candidate.find_or_create(path.steps());
        block.remove_leaf_values(leaf, |_| true);
        for value in from.into_iter().flat_map(|it| it.leaf_values(leaf)) {
            block.add_value(leaf, value.clone());
        }
    }

    /// Takes the list of the key at `path` from `newer`, where a rotation has replaced that key.
    fn keep_key_list(&mut self, path: &Path, newer: &Candidate) {
        let (list, parent) = (path.branch(), scope(path));
        let has_keys = |it: &&Block| it.block(list).is_some();
        let Some(current) = newer.find(&parent).ok().filter(has_keys) else {
            return;
        };
        let block = self.candidate.find_or_create(parent.steps());
        block.remove_children(list);
        for key in current.blocks(list) {
            block.insert_child(key.clone());
        }
        if list.is_one_of(&[&peer::PRE_SHARED_KEY]) {
            self.copy_leaf(&parent, &peer::SIGNING_KEY_ID, Some(current));
        }
        let sentence = format!("{} keeps its current keys", label(&parent));
        if !self.kept.contains(&sentence) {
            self.kept.push(sentence);
        }
    }

    fn delete_keys_without_user(&mut self) {
        let all = holders(&self.candidate);
        let users = all
            .iter()
            .filter(|it| it.1.branch.is_one_of(&[&access::USER]));
        let users: BTreeSet<_> = users.map(|it| it.1.key()).collect();
        let lacks_user = |key: &Block| {
            key.value_texts(&access::API_KEY_USER)
                .any(|it| !users.contains(it))
        };
        let orphans: Vec<_> = all
            .iter()
            .filter(|it| lacks_user(it.1))
            .map(|it| it.0.clone())
            .collect();
        for path in orphans {
            self.kept
                .push(format!("{} is deleted with its user", label(&path)));
            let _exists = self.candidate.apply(&Edit::Delete(path));
        }
    }
}

/// The time from which `user` is refused.
fn expiry_of(user: &Block) -> Option<jiff::Timestamp> {
    Some(
        user.get_if_valid::<Moment>(&tunnel::EXPIRES)?
            .in_zone(&TimeZone::UTC),
    )
}
