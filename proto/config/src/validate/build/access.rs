//! Users, roles and keys.

use super::authority::build_all;
use crate::candidate::Block;
use crate::problem::Problem;
use crate::schema::access::{
    ACCESS, API_KEY, API_KEY_SCOPE, CAPABILITY, KEY_HASH, KEY_USER, LOCKOUT_ATTEMPTS,
    PASSWORD_HASH, PASSWORD_POLICY, RESOURCE, RESOURCE_ID, ROLE, UID, UNLOCK_TIME, USER, USER_ROLE,
};
use crate::schema::authority::NAME;
use crate::valid::{Access, ApiKey, PasswordPolicy, Role, Secret, User};

pub(super) fn build_access(authority: &Block) -> Result<Access, Problem> {
    let block = authority.child_or_self(&ACCESS);
    let policy = authority.child_or_self(&PASSWORD_POLICY);
    let user = |user: &Block| {
        let is_had = |role: &&Block| user.blocks(&USER_ROLE).any(|had| had.key() == role.key());
        Ok(User {
            name: user.get(&NAME)?,
            uid: user.find(&UID)?,
            password_hash: user.find(&PASSWORD_HASH)?.map(Secret),
            roles: build_all(block.blocks(&ROLE).filter(is_had), build_role)?,
        })
    };
    Ok(Access {
        users: block.map_blocks(&USER, user)?,
        api_keys: block.map_blocks(&API_KEY, build_api_key)?,
        password_policy: PasswordPolicy {
            max_failures: policy.get(&LOCKOUT_ATTEMPTS)?,
            unlock_time: policy.get_seconds(&UNLOCK_TIME)?,
        },
    })
}

fn build_role(block: &Block) -> Result<Role, Problem> {
    Ok(Role {
        capabilities: block.get_all(&CAPABILITY)?,
        resources: block.get_each(&RESOURCE, &RESOURCE_ID)?,
    })
}

fn build_api_key(block: &Block) -> Result<ApiKey, Problem> {
    Ok(ApiKey {
        name: block.get(&NAME)?,
        user: block.get(&KEY_USER)?,
        scopes: block.get_all(&API_KEY_SCOPE)?,
        hash: Secret(block.get(&KEY_HASH)?),
    })
}
