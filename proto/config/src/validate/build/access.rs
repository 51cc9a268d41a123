//! Users, roles and keys.

use super::authority::try_map_to_vec;
use crate::candidate::Block;
use crate::problem::Problem;
use crate::schema::access::{
    ACCESS, API_KEY, API_KEY_HASH, API_KEY_SCOPE, API_KEY_USER, CAPABILITY, LOCKOUT_ATTEMPTS,
    LOCKOUT_DURATION, PASSWORD_HASH, PASSWORD_POLICY, ROLE, UID, USER, USER_ROLE,
    WRITABLE_CONFIG_SUBTREE, WRITABLE_SUBTREE_PATH,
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
            roles: try_map_to_vec(block.blocks(&ROLE).filter(is_had), build_role)?,
        })
    };
    Ok(Access {
        users: block.map_blocks(&USER, user)?,
        api_keys: block.map_blocks(&API_KEY, build_api_key)?,
        password_policy: PasswordPolicy {
            max_failed_logins: policy.get(&LOCKOUT_ATTEMPTS)?,
            lockout_duration: policy.get_seconds(&LOCKOUT_DURATION)?,
        },
    })
}

fn build_role(block: &Block) -> Result<Role, Problem> {
    Ok(Role {
        capabilities: block.get_all(&CAPABILITY)?,
        writable_config_paths: block
            .value_in_each_entry(&WRITABLE_CONFIG_SUBTREE, &WRITABLE_SUBTREE_PATH)?,
    })
}

fn build_api_key(block: &Block) -> Result<ApiKey, Problem> {
    Ok(ApiKey {
        name: block.get(&NAME)?,
        user: block.get(&API_KEY_USER)?,
        scopes: block.get_all(&API_KEY_SCOPE)?,
        hash: Secret(block.get(&API_KEY_HASH)?),
    })
}
