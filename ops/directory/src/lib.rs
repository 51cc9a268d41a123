//! Asks an LDAP server or an OpenID provider who a user is, and to which of the configured groups they belong.

pub mod ldap;
pub mod openid;

use std::time::Duration;

use anyhow::Result;

/// The time limit for the whole exchange with one server.
const SERVER_TIMEOUT: Duration = Duration::from_secs(6);

/// A user whom the directory has authenticated.
#[derive(Debug)]
pub struct Member {
    /// The user's name, as the directory spells it.
    pub name: String,
    /// The configured groups that the user belongs to.
    pub groups: Vec<String>,
}

/// Why a directory has authenticated nobody.
#[derive(Debug, thiserror::Error)]
pub enum DirectoryError {
    /// The directory does not accept the credentials.
    #[error("{0}")]
    Refused(String),
    /// The directory does not answer, or the router's settings for it are wrong.
    #[error("{0}")]
    Unavailable(String),
}

impl From<anyhow::Error> for DirectoryError {
    fn from(error: anyhow::Error) -> Self {
        error
            .downcast()
            .unwrap_or_else(|error| Self::Unavailable(format!("{error:#}")))
    }
}

async fn within_time_limit<T>(exchange: impl Future<Output = Result<T>>) -> Result<T> {
    let result = tokio::time::timeout(SERVER_TIMEOUT, exchange).await;
    result.map_err(|_| anyhow::anyhow!("no answer within {SERVER_TIMEOUT:?}"))?
}
