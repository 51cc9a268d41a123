//! Reads a new password and checks it against the password policy.

use config::Candidate;
use config::edit::Path;
use config::schema::access::MIN_PASSWORD_LENGTH;

use crate::failure::Failure;

/// The minimum password length in the candidate configuration's password policy.
pub(crate) fn minimum_length(candidate: &Candidate) -> usize {
    let policy =
        Path::default().resolve_words(&["authority", "password-policy"].map(str::to_owned));
    let configured = policy
        .ok()
        .and_then(|it| candidate.values(&it.path, &MIN_PASSWORD_LENGTH).pop());
    let default = MIN_PASSWORD_LENGTH.default_value();
    let length = configured.as_deref().or(default);
    length.and_then(|it| it.parse().ok()).unwrap_or_default()
}

/// Prompts twice for a new password with `ask`, and checks its length against the password policy.
pub(crate) fn prompt_new_password(
    candidate: &Candidate,
    ask: fn(&str) -> std::io::Result<String>,
) -> Result<String, Failure> {
    prompt_twice(minimum_length(candidate), ask)
}

pub(crate) fn prompt_twice(
    shortest: usize,
    ask: fn(&str) -> std::io::Result<String>,
) -> Result<String, Failure> {
    let ask = |prompt| ask(prompt).map_err(Failure::command);
    let password = ask("New password: ")?;
    if password.chars().count() < shortest {
        let why = format!("the password must have at least {shortest} characters");
        return Err(Failure::command(why));
    }
    // Scripts must repeat the password too, so that a command on the next line cannot become the password.
    if ask("Retype password: ")? != password {
        return Err(Failure::command(
            "passwords do not match; in a script, put the password on each of the next two lines",
        ));
    }
    Ok(password)
}

pub(crate) fn hash(password: &str) -> Result<String, Failure> {
    access::hash_new_password(password, 0, &rand::random()).map_err(Failure::command)
}
