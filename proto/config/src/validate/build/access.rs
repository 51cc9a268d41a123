//! Users, roles and keys.

use super::authority::build_all;
use crate::candidate::Block;
use crate::problem::Problem;
use crate::schema::access::{
    ACCESS, API_KEY, CAPABILITY, DENY, KEY_HASH, KEY_USER, PASSWORD_HASH, PASSWORD_POLICY,
    RESOURCE, RESOURCE_ID, ROLE, SCOPE, UID, UNLOCK_TIME, USER, USER_ROLE,
};
use crate::schema::authority::NAME;
use crate::valid::{Access, ApiKey, PasswordPolicy, Role, Secret, User};

pub(super) fn access(authority: &Block) -> Result<Access, Problem> {
    let block = authority.within(&ACCESS);
    let policy = authority.within(&PASSWORD_POLICY);
    let user = |user: &Block| {
        let is_had = |role: &&Block| user.blocks(&USER_ROLE).any(|had| had.key() == role.key());
        Ok(User {
            name: user.get(&NAME)?,
            uid: user.find(&UID)?,
            password_hash: user.find(&PASSWORD_HASH)?.map(Secret),
            roles: build_all(block.blocks(&ROLE).filter(is_had), role)?,
        })
    };
    Ok(Access {
        users: block.map_blocks(&USER, user)?,
        api_keys: block.map_blocks(&API_KEY, api_key)?,
        password_policy: PasswordPolicy {
            max_failures: policy.get(&DENY)?,
            unlock_time: policy.seconds(&UNLOCK_TIME)?,
        },
    })
}

fn role(block: &Block) -> Result<Role, Problem> {
    Ok(Role {
        capabilities: block.all(&CAPABILITY)?,
        resources: block.get_each(&RESOURCE, &RESOURCE_ID)?,
    })
}

fn api_key(block: &Block) -> Result<ApiKey, Problem> {
    Ok(ApiKey {
        name: block.get(&NAME)?,
        user: block.get(&KEY_USER)?,
        scopes: block.all(&SCOPE)?,
        hash: Secret(block.get(&KEY_HASH)?),
    })
}
