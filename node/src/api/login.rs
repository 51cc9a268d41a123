//! Logins over the network: local users with their one-time passwords, LDAP, and OpenID Connect.

use std::net::IpAddr;
use std::time::Duration;

use access::{BearerAuth, DirectoryKind, DirectoryUser, LOGIN_TTL_S, LoginSource};
use config::valid::{Access, User};
use directory::DirectoryError;
use features::directories::{Answer, Question};
use ops::Node as _;
use ops::web::{Login, LoginError, LoginRequest, OpenIdStart};
use plan::Operational;

use super::Api;
use super::management::{check_password, write_rate_limited_audit_entry};
use crate::records::{LOGIN_AUDIT_PREFIX, RateLimitClass};

/// Minimum duration of a failed login, so that timing does not reveal why it failed.
const FAILED_LOGIN_DELAY: Duration = Duration::from_secs(1);
/// This does not reveal whether the user exists.
const WRONG_PASSWORD: &str = "wrong name or password, or too many failed attempts";
/// A name that no directory knows may be a password in the wrong field, so the audit trail has this one.
const NOBODY: &str = "nobody";
const MAX_DIRECTORY_NAME_BYTES: usize = 256;
/// A provider's error message may be long.
const MAX_AUDITED_CHARACTERS: usize = 400;

/// A failed login.
struct Failure {
    user: String,
    /// For the audit trail.
    cause: String,
    /// For the client.
    error: LoginError,
}

impl Failure {
    fn refusal(user: &str, cause: &dyn ToString, message: &str) -> Self {
        Self {
            user: user.to_owned(),
            cause: cause.to_string(),
            error: LoginError::Refused(message.to_owned()),
        }
    }

    fn of_directory(error: DirectoryError, message: &str) -> Self {
        match error {
            DirectoryError::Refused(cause) => Self::refusal(NOBODY, &cause, message),
            DirectoryError::Unavailable(cause) => Self {
                user: NOBODY.to_owned(),
                cause,
                error: LoginError::Unavailable("the directory cannot be asked, so only local users can log in; the audit trail has the cause".to_owned()),
            },
        }
    }

    async fn audit(self, ctx: &Api, client: &str) -> LoginError {
        let cause = self
            .cause
            .chars()
            .filter(|it| !ops::is_nonprinting(*it))
            .take(MAX_AUDITED_CHARACTERS);
        let by = format!("{}{client}", self.user);
        write_rate_limited_audit_entry(
            ctx,
            RateLimitClass::Unauthenticated,
            &by,
            LOGIN_AUDIT_PREFIX,
            Some(&cause.collect::<String>()),
        );
        ctx.flush_audit_log().await;
        self.error
    }
}

pub(super) fn bearer_auth<'a>(ctx: &Api, valid: &'a Operational) -> BearerAuth<'a> {
    BearerAuth {
        access: &valid.authority().user_access,
        signing_secret: ctx.shared_hmac_key.derive_secret("logins"),
        logouts: ctx.view.features.logouts.get(),
    }
}

/// A new login of `subject`; `None` if `valid` admits no such user.
pub(super) fn issue_login(ctx: &Api, valid: &Operational, subject: &str) -> Option<Login> {
    let until = ctx.view.clock.unix_millis() / 1_000 + LOGIN_TTL_S;
    let token = bearer_auth(ctx, valid).issue_login_token(subject, until, &rand::random())?;
    Some(Login {
        token,
        expires_unix_ms: until * 1_000,
    })
}

pub(super) async fn log_in(
    ctx: &Api,
    request: LoginRequest,
    from: IpAddr,
) -> Result<Login, LoginError> {
    // One snapshot serves throughout, so that a commit in between invalidates the token.
    let (valid, started_at) = (ctx.view.valid_config(), ctx.view.clock.now());
    let admitted = authenticate(ctx, &valid.authority().user_access, request, from)
        .await
        .and_then(|(name, subject)| {
            let why = "none of the user's groups may log in to this router";
            Ok((
                issue_login(ctx, &valid, &subject)
                    .ok_or_else(|| Failure::refusal(&name, &why, why))?,
                name,
            ))
        });
    match admitted {
        Ok((login, name)) => {
            ctx.audit_rate_limited(&format!("{name} from {from}"), LOGIN_AUDIT_PREFIX, None);
            ctx.flush_audit_log().await;
            Ok(login)
        }
        Err(Failure {
            error: LoginError::CodeRequired,
            ..
        }) => Err(LoginError::CodeRequired),
        Err(failure) => {
            let error = failure.audit(ctx, &format!(" from {from}")).await;
            ctx.view
                .clock
                .wait_until(Some(started_at + FAILED_LOGIN_DELAY))
                .await;
            Err(error)
        }
    }
}

pub(super) async fn start_openid_login(
    ctx: &Api,
    redirect_uri: String,
) -> Result<OpenIdStart, LoginError> {
    let error = match ctx
        .view
        .features
        .directories
        .ask(Question::StartOpenId(redirect_uri))
        .await
    {
        Ok(Answer::Started([url, state, verifier])) => {
            return Ok(OpenIdStart {
                url,
                state,
                verifier,
            });
        }
        Ok(Answer::Member(_)) => wrong_answer(),
        Err(error) => error,
    };
    let message = error.to_string();
    Err(Failure::of_directory(error, &message).audit(ctx, "").await)
}

fn wrong_answer() -> DirectoryError {
    DirectoryError::Unavailable("the other node has answered another question".to_owned())
}

/// Returns the user's name, and the subject of their token.
async fn authenticate(
    ctx: &Api,
    access: &Access,
    request: LoginRequest,
    from: IpAddr,
) -> Result<(String, String), Failure> {
    let source = LoginSource::Address(from);
    let user = match request {
        LoginRequest::Password {
            user,
            password,
            code,
        } => {
            if let Some(local) = access.users.iter().find(|it| it.name.as_str() == user) {
                check_local_user(ctx, access, local, source, (password, &code)).await?;
                return Ok((user.clone(), user));
            }
            check_ldap_user(ctx, access, source, (user, password)).await?
        }
        LoginRequest::OpenId {
            code,
            verifier,
            redirect_uri,
        } => {
            let found = ask_for_user(
                ctx,
                DirectoryKind::OpenId,
                Question::FinishOpenId([code, verifier, redirect_uri]),
            )
            .await;
            found.map_err(|it| {
                Failure::of_directory(
                    it,
                    "the provider has not confirmed the login; the audit trail has the cause",
                )
            })?
        }
    };
    let subject = user.to_subject();
    Ok((user.name, subject))
}

async fn check_local_user(
    ctx: &Api,
    access: &Access,
    user: &User,
    source: LoginSource,
    (password, code): (String, &str),
) -> Result<(), Failure> {
    let ([_, authenticator], name) = (&ctx.local_and_remote_authenticators, user.name.as_str());
    let checked = check_password(ctx, authenticator, source, (name.to_owned(), password)).await;
    checked.map_err(|why| Failure::refusal(name, &why, WRONG_PASSWORD))?;
    match user.totp_secret {
        None => Ok(()),
        Some(_) if code.is_empty() => Err(Failure {
            user: name.to_owned(),
            cause: String::new(),
            error: LoginError::CodeRequired,
        }),
        Some(_) => use_code(ctx, access, user, code)
            .await
            .map_err(|why| Failure::refusal(name, &why, &why)),
    }
}

/// Checks a code of the user's authenticator app, and makes it invalid on both nodes.
pub(super) async fn use_code(
    ctx: &Api,
    access: &Access,
    user: &User,
    code: &str,
) -> Result<(), String> {
    let ([_, authenticator], clock) = (&ctx.local_and_remote_authenticators, ctx.view.clock);
    let step = authenticator.lock().await.check_code(
        access,
        user,
        code,
        (clock.now(), clock.unix_millis() / 1_000),
    );
    let is_first = ctx
        .view
        .features
        .logouts
        .claim_code(user.name.as_str(), step.map_err(|it| it.to_string())?)
        .await;
    is_first
        .then_some(())
        .ok_or_else(|| "this code has been used: wait for the next one".to_owned())
}

async fn check_ldap_user(
    ctx: &Api,
    access: &Access,
    source: LoginSource,
    (name, password): (String, String),
) -> Result<DirectoryUser, Failure> {
    let [_, authenticator] = &ctx.local_and_remote_authenticators;
    if access.ldap.is_none() || name.len() > MAX_DIRECTORY_NAME_BYTES {
        return Err(Failure::refusal(
            NOBODY,
            &access::AuthError::WrongPassword,
            WRONG_PASSWORD,
        ));
    }
    if !authenticator.lock().await.begin_directory_attempt(
        access,
        &name,
        source,
        ctx.view.clock.now(),
    ) {
        return Err(Failure::refusal(
            NOBODY,
            &"the name is locked out, after too many wrong passwords",
            WRONG_PASSWORD,
        ));
    }
    let found = ask_for_user(
        ctx,
        DirectoryKind::Ldap,
        Question::Ldap(name.clone(), password),
    )
    .await;
    if !matches!(found, Err(DirectoryError::Refused(_))) {
        authenticator
            .lock()
            .await
            .excuse_directory_attempt(&name, source, found.is_ok());
    }
    found.map_err(|it| Failure::of_directory(it, WRONG_PASSWORD))
}

async fn ask_for_user(
    ctx: &Api,
    kind: DirectoryKind,
    question: Question,
) -> Result<DirectoryUser, DirectoryError> {
    match ctx.view.features.directories.ask(question).await? {
        Answer::Member(member) => Ok(DirectoryUser::new(kind, &member.name, &member.groups)),
        Answer::Started(_) => Err(wrong_answer()),
    }
}
