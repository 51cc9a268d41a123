//! Schema of users, roles and API keys.

use types::access::Capability;

use super::authority::NAME;
use super::{Branch, DESCRIPTION, Item, Kind, Leaf};
use crate::keyword::keywords;

/// A permission that a role grants.
pub static CAPABILITY: Leaf = Leaf::new(
    "capability",
    Kind::Choice(keywords::<Capability>),
    "A permission in addition to reading state; repeat the line for several.",
)
.with_at_least_one_value();

/// Key of a `resource` entry: a configuration path.
pub static WRITABLE_SUBTREE_PATH: Leaf = Leaf::new(
    "id",
    Kind::Path,
    "A path of the configuration with slashes between its words, such as /authority/tenant, and all below it.",
);

/// A configuration subtree to which a role's write access is limited.
pub static WRITABLE_CONFIG_SUBTREE: Branch = Branch::list(
    "resource",
    &[&WRITABLE_SUBTREE_PATH],
    &[Item::Leaf(&DESCRIPTION)],
    "A part of the configuration that config-write is confined to; without any, it holds for the whole.",
);

/// A named set of permissions.
pub static ROLE: Branch = Branch::list(
    "role",
    &[&NAME],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&CAPABILITY),
        Item::Branch(&WRITABLE_CONFIG_SUBTREE),
    ],
    "A named set of permissions.",
);

/// Key of a user's `role` entry: the role name.
pub static USER_ROLE_NAME: Leaf =
    Leaf::new("name", Kind::Reference("role"), "The name of the role.");

/// A role assigned to a user.
pub static USER_ROLE: Branch = Branch::list(
    "role",
    &[&USER_ROLE_NAME],
    &[Item::Leaf(&DESCRIPTION)],
    "A role that the user has; without any, the user may only read state.",
);

/// The Unix account that authenticates as this user.
pub static UID: Leaf = Leaf::new(
    "uid",
    Kind::number(0, 4_294_967_294),
    "The Unix account on the nodes that authenticates as this user without a password.",
);

/// The Argon2id hash of a user's password.
pub static PASSWORD_HASH: Leaf = Leaf::new(
    "password-hash",
    Kind::Hash("$argon2id$"),
    "Made by 'set password USER' in the shell.",
);

/// An operator account.
pub static USER: Branch = Branch::list(
    "user",
    &[&NAME],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&UID),
        Item::Leaf(&PASSWORD_HASH),
        Item::Branch(&USER_ROLE),
    ],
    "An operator. Once a user exists, only configured users, root and the account that runs the node have access.",
);

/// A permission of an API key.
pub static API_KEY_SCOPE: Leaf = Leaf::new(
    "scope",
    Kind::Choice(keywords::<Capability>),
    "A permission of the key; repeat the line for several.",
)
.with_at_least_one_value();

/// The user on whose behalf an API key acts.
pub static API_KEY_USER: Leaf = Leaf::new(
    "user",
    Kind::Reference("user"),
    "The user for whom it acts: it may do what both its scopes and the user's roles allow.",
)
.required();

/// The SHA-256 hash of an API key.
pub static API_KEY_HASH: Leaf = Leaf::new(
    "key-hash",
    Kind::Hash("sha256:"),
    "Made by 'create api-key NAME' in the shell, which shows the key once.",
)
.required();

/// An API key, with which programs authenticate.
pub static API_KEY: Branch = Branch::list(
    "api-key",
    &[&NAME],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&API_KEY_USER),
        Item::Leaf(&API_KEY_SCOPE),
        Item::Leaf(&API_KEY_HASH),
    ],
    "A credential for programs.",
);

/// The `access-management` container: roles, users and API keys.
pub static ACCESS: Branch = Branch::container(
    "access-management",
    &[
        Item::Branch(&ROLE),
        Item::Branch(&USER),
        Item::Branch(&API_KEY),
    ],
    "Access control.",
);

/// The number of consecutive wrong passwords that locks a user out.
pub static LOCKOUT_ATTEMPTS: Leaf = Leaf::new(
    "deny",
    Kind::number(1, 65_535),
    "Consecutive wrong passwords after which a node locks the user out.",
)
.default("6");

/// How long a user stays locked out.
pub static LOCKOUT_DURATION: Leaf = Leaf::new(
    "unlock-time",
    Kind::number(1, 86_400),
    "Duration of the lockout.",
)
.default_with_unit("1800", "s");

/// The minimum password length.
pub static MIN_PASSWORD_LENGTH: Leaf = Leaf::new(
    "minimum-length",
    Kind::number(8, 1_024),
    "Minimum length that 'set password' accepts.",
)
.default("9");

/// Password length and lockout rules.
pub static PASSWORD_POLICY: Branch = Branch::container(
    "password-policy",
    &[
        Item::Leaf(&LOCKOUT_ATTEMPTS),
        Item::Leaf(&LOCKOUT_DURATION),
        Item::Leaf(&MIN_PASSWORD_LENGTH),
    ],
    "Password length and lockout rules.",
);
