//! Asks the LDAP servers or the OpenID provider about a login. A standby asks through the active node, which reaches the
//! router's networks.

use std::sync::Arc;
use std::time::Duration;

use context::peer::PeerCall;
use context::{Feature, Setup};
use directory::{DirectoryError, Member, ldap, openid};
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

use crate::outbound::Outbound;

const ASK_DIRECTORY: PeerCall<Question, Result<Answer, DirectoryError>> = PeerCall::new(22);
const PEER_TIMEOUT: Duration = Duration::from_secs(20);
/// Requests without a login cause these, so further ones are refused.
const MAX_OPEN_QUESTIONS: usize = 8;
/// The time for the last packets of a closed connection to leave.
const LINK_LINGER: Duration = Duration::from_millis(20);

#[derive(Clone, Deserialize, Serialize)]
pub enum Question {
    /// A name and a password.
    Ldap(String, String),
    /// The redirect URI.
    StartOpenId(String),
    /// The code, the verifier and the redirect URI.
    FinishOpenId([String; 3]),
}

#[derive(Deserialize, Serialize)]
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
    pub(crate) fn start(setup: &mut Setup<'_>, network: Outbound) -> Self {
        let feature = Self {
            network,
            open_questions: Arc::new(Semaphore::new(MAX_OPEN_QUESTIONS)),
        };
        setup
            .peer_handlers
            .serve(ASK_DIRECTORY, &feature, |it, question| async move {
                Some(Box::pin(it.ask_here(question)).await)
            });
        feature
    }

    pub async fn ask(&self, question: Question) -> Result<Answer, DirectoryError> {
        let _turn = self
            .open_questions
            .try_acquire()
            .map_err(|_| unavailable("too many logins are in progress"))?;
        let node = &self.network.node;
        if !node.roles.is_active()
            && let Ok(answer) = node
                .peer
                .call(ASK_DIRECTORY, question.clone(), PEER_TIMEOUT)
                .await
        {
            return answer;
        }
        Box::pin(self.ask_here(question)).await
    }

    async fn ask_here(&self, question: Question) -> Result<Answer, DirectoryError> {
        let (valid, network) = (self.network.node.valid_config(), &self.network);
        let access = &valid.authority().user_access;
        let _link = network.link.keep_link();
        let answer = match (&question, &access.ldap, &access.openid) {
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
        };
        tokio::time::sleep(LINK_LINGER).await;
        answer
    }
}

fn unavailable(why: &str) -> DirectoryError {
    DirectoryError::Unavailable(why.to_owned())
}
