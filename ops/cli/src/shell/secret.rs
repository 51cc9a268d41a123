//! Reads passwords without echo and generates API keys. Only their hashes enter the configuration.

use std::io::{self, IsTerminal as _};

use config::edit::{Edit, Path, PathError};
use config::schema::access::{API_KEY_HASH, API_KEY_SCOPE, API_KEY_USER, PASSWORD_HASH};
use crossterm::event::{KeyCode, KeyModifiers};

use proto::ops::{ChangeAccountRequest, ShowAccountRequest};
use types::access::Credentials;

use super::terminal::{RawModeGuard, read_key};
use super::{LineError, LineResult, Shell, success_message};
use crate::client::{self, Client};
use crate::password;

impl Shell {
    pub(super) async fn set_password(&mut self, user: String) -> LineResult {
        let path = access_management_entry_path("user", &user)?;
        if self.is_own_limited_account(&user).await {
            return self.change_own_password(user).await;
        }
        let candidate = &self.draft().await?.candidate;
        let hash = password::hash(&password::prompt_new_password(candidate, read_hidden_line)?)?;
        self.apply(&Edit::Set(path, &PASSWORD_HASH, hash)).await?;
        success_message(format!("The password of {user} is in the candidate.\n"))
    }

    async fn is_own_limited_account(&self, user: &str) -> bool {
        let account = async {
            Client::connect(&self.socket, None)
                .await?
                .call(ShowAccountRequest {})
                .await
        };
        account
            .await
            .is_ok_and(|it| it.user == user && it.method == "socket" && !it.is_administrator)
    }

    /// Commits at once, because the user may be unable to commit a candidate.
    async fn change_own_password(&self, user: String) -> LineResult {
        let password = password::prompt_twice(1, read_hidden_line)?;
        let request = ChangeAccountRequest {
            new_password: Some(password.clone()),
            ..ChangeAccountRequest::default()
        };
        Client::connect(&self.socket, None)
            .await?
            .call(request)
            .await?;
        if matches!(client::current_credentials(), Credentials::Password(..)) {
            client::set_login_credentials(user, password);
        }
        success_message("Your password has changed. It needs no commit.\n")
    }

    pub(super) async fn create_api_key(&mut self, name: String) -> LineResult {
        let path = access_management_entry_path("api-key", &name)?;
        let (key, hash) = access::new_key(&rand::random());
        let candidate = &self.draft().await?.candidate;
        let missing = [&API_KEY_USER, &API_KEY_SCOPE]
            .into_iter()
            .filter(|leaf| candidate.values(&path, leaf).is_empty());
        let missing: Vec<_> = missing.map(|leaf| leaf.name).collect();
        let next = if missing.is_empty() {
            "Commit to activate it.".to_owned()
        } else {
            format!("Set its {}, then commit:\n  {path}", missing.join(" and "))
        };
        let text = format!("{key}\nSave this key: it cannot be shown again. {next}\n");
        self.apply(&Edit::Set(path, &API_KEY_HASH, hash)).await?;
        success_message(text)
    }
}

/// The path of an entry in `access-management`. An error points to the third word of the line, which is the name.
fn access_management_entry_path(list: &str, name: &str) -> Result<Path, LineError> {
    let words = ["authority", "access-management", list, name].map(str::to_owned);
    let at_name = |it| PathError {
        token_index: 2,
        ..it
    };
    Ok(Path::default().resolve_words(&words).map_err(at_name)?.path)
}

/// Prompts for a line without echo. If standard input is not a terminal, reads its next line.
#[expect(clippy::wildcard_enum_match_arm, reason = "all other keys are ignored")]
pub(crate) fn read_hidden_line(prompt: &str) -> io::Result<String> {
    if !io::stdin().is_terminal() {
        let missing = || Err(io::Error::other("expected a password on the next line"));
        return io::stdin().lines().next().unwrap_or_else(missing);
    }
    let (raw, mut typed) = (RawModeGuard::enable()?, String::new());
    eprint!("{prompt}");
    let ended = loop {
        let key = read_key()?;
        match key.code {
            KeyCode::Enter => break Ok(typed),
            KeyCode::Char(_) if key.modifiers.contains(KeyModifiers::CONTROL) => {
                break Err(io::Error::other("no password was typed"));
            }
            KeyCode::Char(c) => typed.push(c),
            KeyCode::Backspace => drop(typed.pop()),
            _ => {}
        }
    };
    drop(raw);
    eprintln!();
    ended
}
