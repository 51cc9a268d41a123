//! Validates users, roles and keys: references exist, and each Unix account maps to one user.

use std::collections::BTreeSet;

use crate::candidate::Block;
use crate::edit::Path;
use crate::findings::Findings;
use crate::schema::access::{
    ACCESS, API_KEY, API_KEY_USER, ROLE, UID, USER, USER_ROLE, USER_ROLE_NAME,
    WRITABLE_CONFIG_SUBTREE, WRITABLE_SUBTREE_PATH,
};
use crate::schema::directory::{
    BIND_DN, BIND_PASSWORD, DIRECTORY_GROUP, ISSUER, LDAP, LDAP_SERVER, OPENID,
};

/// A login token names each of its user's groups, and has to fit in a request's header.
const MAX_DIRECTORY_GROUPS: usize = 64;

pub(super) fn check_access(authority: &Block, findings: &mut Findings) {
    let Some(access) = authority.block(&ACCESS) else {
        return;
    };
    let names = |branch| {
        let entries = access.blocks(branch);
        entries.map(Block::key).collect::<BTreeSet<_>>()
    };
    let (roles, users) = (names(&ROLE), names(&USER));
    let directories = [&LDAP, &OPENID]
        .into_iter()
        .filter_map(|it| access.block(it));
    let groups = directories
        .clone()
        .flat_map(|it| it.blocks(&DIRECTORY_GROUP));
    let assigned = access
        .blocks(&USER)
        .chain(groups)
        .flat_map(|it| it.blocks(&USER_ROLE));
    for role in assigned.filter(|it| !roles.contains(it.key())) {
        findings.error(role.unknown_reference(&USER_ROLE_NAME, "role", roles.iter().copied()));
    }
    directories.for_each(|it| check_directory(it, findings));
    let mut accounts = BTreeSet::new();
    for user in access.blocks(&USER) {
        let uid = user.get_if_valid::<u32>(&UID);
        if uid.is_some_and(|uid| !accounts.insert(uid)) {
            let reason = "another user has this uid";
            findings.error(user.leaf_problem(&UID, reason, "give it to one of them"));
        }
    }
    for key in access.blocks(&API_KEY) {
        let mut owners = key.leaf_values(&API_KEY_USER);
        if owners.any(|user| !users.contains(user.text.as_str())) {
            findings.error(key.unknown_reference(&API_KEY_USER, "user", users.iter().copied()));
        }
    }
    for resource in access
        .blocks(&ROLE)
        .flat_map(|role| role.blocks(&WRITABLE_CONFIG_SUBTREE))
    {
        let segments = resource.key().split('/').skip(1);
        let words: Vec<_> = segments.map(str::to_owned).collect();
        let is_path = Path::default()
            .resolve_words(&words)
            .is_ok_and(|reach| reach.tokens_used == words.len());
        if !is_path {
            let next_step = "type one such as /authority/tenant or /authority/router/west";
            findings.error(resource.leaf_problem(
                &WRITABLE_SUBTREE_PATH,
                "it is not a configuration path",
                next_step,
            ));
        }
    }
}

fn check_directory(directory: &Block, findings: &mut Findings) {
    if directory
        .value_texts(&ISSUER)
        .any(|it| !it.starts_with("https://") || crate::schema::Kind::Url.check(it).is_err())
    {
        findings.error(directory.leaf_problem(
            &ISSUER,
            "it is not a URL with TLS",
            "type an https URL",
        ));
    }
    if directory
        .value_texts(&LDAP_SERVER)
        .any(|it| it.contains(':'))
    {
        findings.error(
            directory.block_problem("a server is named by its IPv6 address", "type its DNS name"),
        );
    }
    if directory.has(&BIND_DN) != directory.has(&BIND_PASSWORD) {
        findings.error(directory.block_problem(
            "bind-dn and bind-password belong together",
            "set both, or neither",
        ));
    }
    match directory.blocks(&DIRECTORY_GROUP).count() {
        0 => findings.add_warning(
            directory.block_problem("it has no group, so nobody can log in", "add a group"),
        ),
        1..=MAX_DIRECTORY_GROUPS => {}
        _ => {
            let reason = format!("it has more than {MAX_DIRECTORY_GROUPS} groups");
            findings.error(directory.block_problem(reason, "use one group for each role"));
        }
    }
}
