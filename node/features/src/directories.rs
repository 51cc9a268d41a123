//! Asks the LDAP servers or the OpenID provider about a login.

use std::sync::Arc;

use context::{Feature, Setup};
use directory::{DirectoryError, Member, ldap, openid};
use tokio::sync::Semaphore;

use crate::outbound::Outbound;

/// Requests without a login cause these, so further ones are refused.
const MAX_OPEN_QUESTIONS: usize = 8;

pub enum Question {
    /// A name and a password.
    Ldap(String, String),
    /// The redirect URI.
    StartOpenId(String),
    /// The code, the verifier and the redirect URI.
    FinishOpenId([String; 3]),
}

pub enum Answer {
    Member(Member),
    /// The URL of the login page, the state and the verifier.
    Started([String; 3]),
}

#[derive(Clone)]
pub struct Directories {
    network: Outbound,
    open_questions: Arc<Semaphore>,
}

impl Feature for Directories {}

impl Directories {
    pub(crate) fn start(_: &Setup<'_>, network: Outbound) -> Self {
        Self {
            network,
            open_questions: Arc::new(Semaphore::new(MAX_OPEN_QUESTIONS)),
        }
    }

    pub async fn ask(&self, question: Question) -> Result<Answer, DirectoryError> {
        let _turn = self
            .open_questions
            .try_acquire()
            .map_err(|_| unavailable("too many logins are in progress"))?;
        let (valid, network) = (self.network.node.valid_config(), &self.network);
        let access = &valid.authority().user_access;
        match (&question, &access.ldap, &access.openid) {
            (Question::Ldap(user, password), Some(it), _) => {
                ldap::check_password(it, network, user, password)
                    .await
                    .map(Answer::Member)
            }
            (Question::StartOpenId(uri), _, Some(it)) => {
                openid::start(it, network, uri).await.map(Answer::Started)
            }
            (Question::FinishOpenId(parts), _, Some(it)) => {
                openid::finish(it, network, parts.each_ref().map(String::as_str))
                    .await
                    .map(Answer::Member)
            }
            _ => Err(DirectoryError::Refused(
                "no such directory is configured".to_owned(),
            )),
        }
    }
}

fn unavailable(why: &str) -> DirectoryError {
    DirectoryError::Unavailable(why.to_owned())
}
