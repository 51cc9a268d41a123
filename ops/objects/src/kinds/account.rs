//! Users and API keys. Only the hashes of their secrets enter the configuration.

use config::Entry;
use config::schema::DESCRIPTION;
use config::schema::access::{
    ACCESS, API_KEY, API_KEY_HASH, API_KEY_SCOPE, API_KEY_USER, CAPABILITY, MIN_PASSWORD_LENGTH,
    PASSWORD_HASH, PASSWORD_POLICY, ROLE, TOTP_SECRET, USER, USER_ROLE, USER_ROLE_NAME,
};
use config::schema::directory::{DIRECTORY_GROUP, LDAP, OPENID};
use config::secrets::SECRET_MASK;

use crate::change::Change;
use crate::field::{DESCRIPTION_FIELD, NAME_FIELD};
use crate::policy::words;
use crate::site::names;
use crate::{Field, Kind, Object, Secret, Site};

/// The roles that are added for their first user, and deleted with their last.
const STANDARD_ROLES: [(&str, &[&str]); 3] = [
    ("administrator", &["config-write", "provisioning"]),
    ("operator", &["config-read", "provisioning"]),
    ("viewer", &["config-read"]),
];
const STANDARD_ROLE_DESCRIPTION: &str = "Standard role";

pub(super) static USER_KIND: Kind = Kind {
    name: "user",
    noun: "user",
    help: "A person who logs in to this router. A new password ends the user's logins.",
    key: NAME_FIELD,
    fields: &[
        Field::password("password", "Password"),
        Field::typed("roles", "Roles", &USER_ROLE_NAME)
            .list()
            .listed()
            .help("An administrator may do everything, an operator all but change the configuration, and a viewer only read.")
            .default(|_| words(["viewer"]))
            .suggest(role_names),
        Field::flag("totp", "Authenticator app").rare().listed().help("The user sets it up. Turn it off if the app is lost."),
        DESCRIPTION_FIELD,
    ],
    list: |site| access(site).all(&USER).iter().map(read_user).collect(),
    write: write_user,
    delete: delete_user,
};

pub(super) static API_KEY_KIND: Kind = Kind {
    name: "api-key",
    noun: "API key",
    help: "A credential for a program. It may do what both its scopes and its user's roles allow.",
    key: NAME_FIELD,
    fields: &[
        Field::stored("User", &API_KEY_USER)
            .required()
            .listed()
            .suggest(|site| names(&access(site).all(&USER))),
        Field::stored("Scopes", &API_KEY_SCOPE)
            .required()
            .listed()
            .help("Of config-read, config-write and provisioning.")
            .default(|_| words(["config-read"])),
        DESCRIPTION_FIELD,
    ],
    list: |site| {
        access(site)
            .all(&API_KEY)
            .iter()
            .map(|it| Object::read(it, API_KEY_KIND.fields))
            .collect()
    },
    write: |site, change| {
        let entry = access(site).child(&API_KEY, &[&change.new.name]);
        site.set_fields(&entry, API_KEY_KIND.fields, change);
        if change.old.is_none() {
            let (text, hash) = access::new_key(&rand::random());
            site.set(&entry, &API_KEY_HASH, [hash]);
            site.reveal(Secret {
                text,
                qr_rows: Vec::new(),
                extension: "",
            });
        }
        Ok(())
    },
    delete: |site, key| {
        site.delete(&access(site).child(&API_KEY, &[&key.name]));
        Ok(())
    },
};

fn access(site: &Site<'_>) -> Entry {
    site.authority().child(&ACCESS, &[])
}

fn role_names(site: &Site<'_>) -> Vec<String> {
    let all = names(&access(site).all(&ROLE))
        .into_iter()
        .chain(STANDARD_ROLES.map(|it| it.0.to_owned()));
    std::collections::BTreeSet::from_iter(all)
        .into_iter()
        .collect()
}

fn read_user(user: &Entry) -> Object {
    Object::read(user, USER_KIND.fields)
        .with("password", user.value(&PASSWORD_HASH))
        .with("roles", names(&user.all(&USER_ROLE)))
        .with("totp", [user.has(&TOTP_SECRET)])
}

fn write_user(site: &mut Site<'_>, change: &mut Change) -> Result<(), String> {
    let (new, user) = (&change.new, access(site).child(&USER, &[&change.new.name]));
    site.set_fields(&user, USER_KIND.fields, change);
    match new.one("password") {
        Some(SECRET_MASK) => {}
        Some(password) => set_password(site, &user, password)?,
        None => site.unset(&user, &PASSWORD_HASH),
    }
    if !new.is("totp") {
        site.unset(&user, &TOTP_SECRET);
    } else if change.differs("totp") {
        return Err(
            "Authenticator app: only the user can set it up, under their name on the web page"
                .to_owned(),
        );
    }
    let roles = new.all("roles");
    user.all(&USER_ROLE)
        .iter()
        .filter(|role| roles.iter().all(|it| it != role.name()))
        .for_each(|it| site.delete(it));
    for name in roles {
        let role = access(site).child(&ROLE, &[name]);
        if !role.exists() {
            let standard = STANDARD_ROLES.iter().find(|it| it.0 == name);
            let (_, capabilities) = standard.ok_or_else(|| {
                format!(
                    "Roles {name:?}: type some of {}",
                    role_names(site).join(", ")
                )
            })?;
            site.set(&role, &DESCRIPTION, [STANDARD_ROLE_DESCRIPTION]);
            site.set(&role, &CAPABILITY, *capabilities);
        }
        site.create(&user.child(&USER_ROLE, &[name]));
    }
    delete_unused_roles(site);
    Ok(())
}

fn set_password(site: &mut Site<'_>, user: &Entry, password: &str) -> Result<(), String> {
    let stored = site.facts.committed.entry(user.path());
    if site.facts.may_compare_passwords
        && stored
            .values_with_secrets(&PASSWORD_HASH)
            .any(|it| access::verify_password(password, it))
    {
        return Ok(());
    }
    let shortest = site
        .authority()
        .child(&PASSWORD_POLICY, &[])
        .value(&MIN_PASSWORD_LENGTH);
    let hash = access::hash_new_password(
        password,
        shortest.and_then(|it| it.parse().ok()).unwrap_or_default(),
        &rand::random(),
    );
    site.set(
        user,
        &PASSWORD_HASH,
        [hash.map_err(|why| format!("Password: {why}"))?],
    );
    Ok(())
}

fn delete_unused_roles(site: &mut Site<'_>) {
    let access = access(site);
    let holders = [
        access.all(&USER),
        access.below(&[&LDAP, &DIRECTORY_GROUP]),
        access.below(&[&OPENID, &DIRECTORY_GROUP]),
    ]
    .concat();
    for role in access
        .all(&ROLE)
        .iter()
        .filter(|it| it.says(&DESCRIPTION, STANDARD_ROLE_DESCRIPTION))
    {
        if !holders
            .iter()
            .any(|it| it.child(&USER_ROLE, &[role.name()]).exists())
        {
            site.delete(role);
        }
    }
}

#[expect(clippy::unnecessary_wraps, reason = "the signature of `Kind::delete`")]
fn delete_user(site: &mut Site<'_>, user: &Object) -> Result<(), String> {
    for key in access(site)
        .all(&API_KEY)
        .iter()
        .filter(|it| it.says(&API_KEY_USER, &user.name))
    {
        site.note(format!("This also deletes API key {}.", key.name()));
        site.delete(key);
    }
    site.delete(&access(site).child(&USER, &[&user.name]));
    delete_unused_roles(site);
    Ok(())
}
