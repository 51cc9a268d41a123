//! Reads passwords without echo and generates API keys. Only their hashes enter the configuration.

use std::io::{self, IsTerminal as _};

use config::edit::{Edit, Path, PathError};
use config::schema::Leaf;
use config::schema::access::{KEY_HASH, MINIMUM_LENGTH, PASSWORD_HASH};
use crossterm::event::{KeyCode, KeyModifiers};

use super::terminal::{Raw, key};
use super::{LineError, Outcome, Shell, cannot, said};

impl Shell {
    pub(super) async fn set_password(&mut self, user: String) -> Outcome {
        let path = within(&["access-management", "user", &user])?;
        let typed = self
            .draft()
            .await?
            .candidate
            .values(&within(&["password-policy"])?, &MINIMUM_LENGTH)
            .pop();
        let shortest = typed
            .as_deref()
            .or(MINIMUM_LENGTH.default_value())
            .and_then(|it| it.parse().ok())
            .unwrap_or_default();
        let password = ask("New password: ").map_err(cannot)?;
        if password.chars().count() < shortest {
            return Err(cannot(format!(
                "the password must have at least {shortest} characters"
            )));
        }
        // In a script too: else a line that was meant as a command would become a password.
        if ask("Retype password: ").map_err(cannot)? != password {
            return Err(cannot(
                "passwords do not match; in a script, put the password on each of the next two lines",
            ));
        }
        let hash = access::hash_password(&password, &rand::random())
            .ok_or_else(|| cannot("the password is too long"))?;
        self.keep(
            path,
            &PASSWORD_HASH,
            hash,
            format!("The password of {user} is in the candidate.\n"),
        )
        .await
    }

    pub(super) async fn create_key(&mut self, name: String) -> Outcome {
        let path = within(&["access-management", "api-key", &name])?;
        let (key, hash) = access::new_key(&rand::random());
        let text = format!(
            "{key}\nSave this key: it cannot be shown again. Set its user and scope, then commit:\n  {path}\n"
        );
        self.keep(path, &KEY_HASH, hash, text).await
    }

    async fn keep(
        &mut self,
        path: Path,
        leaf: &'static Leaf,
        hash: String,
        text: String,
    ) -> Outcome {
        self.apply(&Edit::Set(path, leaf, hash)).await?;
        said(text)
    }
}

/// The block at these words below the authority; the name among them is the third word of the line.
fn within(words: &[&str]) -> Result<Path, LineError> {
    let words: Vec<_> = ["authority"]
        .iter()
        .chain(words)
        .map(ToString::to_string)
        .collect();
    let reach = Path::default().follow(&words);
    Ok(reach
        .map_err(|misread| PathError { word: 2, ..misread })?
        .path)
}

/// A line that is not shown while it is typed; from a script, its next line.
#[expect(clippy::wildcard_enum_match_arm, reason = "a keyboard has many keys")]
pub(super) fn ask(question: &str) -> io::Result<String> {
    if !io::stdin().is_terminal() {
        return io::stdin()
            .lines()
            .next()
            .unwrap_or_else(|| Err(io::Error::other("expected a password on the next line")));
    }
    let (raw, mut typed) = (Raw::begin()?, String::new());
    eprint!("{question}");
    let ended = loop {
        let key = key()?;
        match key.code {
            KeyCode::Enter => break Ok(typed),
            KeyCode::Char(_) if key.modifiers.contains(KeyModifiers::CONTROL) => {
                break Err(io::Error::other("no password was typed"));
            }
            KeyCode::Char(letter) => typed.push(letter),
            KeyCode::Backspace => drop(typed.pop()),
            _ => {}
        }
    };
    drop(raw);
    eprintln!();
    ended
}
