//! Validates users, roles and keys: references exist, and each Unix account maps to one user.

use std::collections::BTreeSet;

use crate::candidate::Block;
use crate::edit::Path;
use crate::findings::Findings;
use crate::schema::access::{
    ACCESS, API_KEY, KEY_USER, RESOURCE, RESOURCE_ID, ROLE, UID, USER, USER_ROLE, USER_ROLE_NAME,
};

pub(super) fn check(authority: &Block, findings: &mut Findings) {
    let Some(access) = authority.block(&ACCESS) else {
        return;
    };
    let names = |branch| {
        access
            .blocks(branch)
            .map(Block::key)
            .collect::<BTreeSet<_>>()
    };
    let (roles, users) = (names(&ROLE), names(&USER));
    let mut accounts = BTreeSet::new();
    for user in access.blocks(&USER) {
        for role in user
            .blocks(&USER_ROLE)
            .filter(|it| !roles.contains(it.key()))
        {
            findings.error(role.unknown_reference(&USER_ROLE_NAME, "role", roles.iter().copied()));
        }
        if user
            .peek::<u32>(&UID)
            .is_some_and(|uid| !accounts.insert(uid))
        {
            findings.error(user.leaf_problem(
                &UID,
                "another user has this uid",
                "give it to one of them",
            ));
        }
    }
    for key in access.blocks(&API_KEY) {
        if key
            .words(&KEY_USER)
            .any(|user| !users.contains(user.text.as_str()))
        {
            findings.error(key.unknown_reference(&KEY_USER, "user", users.iter().copied()));
        }
    }
    for resource in access.blocks(&ROLE).flat_map(|role| role.blocks(&RESOURCE)) {
        let words: Vec<_> = resource
            .key()
            .split('/')
            .skip(1)
            .map(str::to_owned)
            .collect();
        let is_path = Path::default()
            .follow(&words)
            .is_ok_and(|reach| reach.used == words.len());
        if !is_path {
            let next_step = "type one such as /authority/tenant or /authority/router/west";
            findings.error(resource.leaf_problem(
                &RESOURCE_ID,
                "it is not a configuration path",
                next_step,
            ));
        }
    }
}
