//! The calls with which every user sees and changes their own account.

use access::{AuthMethod, LoginSource, account_of, totp};
use config::edit::Edit;
use config::schema::access::TOTP_SECRET;
use config::valid::{Access, User};
use ops::{ApiError, CallContext, CommitParams, Handler};
use proto::ops::{
    AccountReply, ChangeAccountReply, ChangeAccountRequest, CommitConfigRequest,
    NewTotpSecretReply, ShowAccountRequest, ShowNewTotpSecretRequest,
};
use types::access::{Caller, Capability};

use super::Api;
use super::configure::commit::commit_config;
use super::configure::queue::run_blocking;
use super::login::{issue_login, use_code};
use super::management::check_password;

/// The source under which wrong passwords in this call are counted. They lock nobody out of a login.
const ACCOUNT_CHANGES: LoginSource = LoginSource::Account(0);

fn local_user<'a>(access: &'a Access, caller: &Caller) -> Option<&'a User> {
    let (name, method) = account_of(caller);
    let user = access.users.iter().find(|it| it.name.as_str() == name);
    user.filter(|_| matches!(method, AuthMethod::Login | AuthMethod::Socket))
}

impl Handler<ShowAccountRequest> for Api {
    async fn handle(
        &self,
        _: ShowAccountRequest,
        call: &CallContext,
    ) -> Result<AccountReply, ApiError> {
        let ((user, method), valid) = (account_of(&call.caller), self.view.valid_config());
        let capabilities = Capability::KEYWORDS
            .iter()
            .filter(|it| call.caller.has_capability(it.1));
        Ok(AccountReply {
            user: user.to_owned(),
            method: format!("{method:?}").to_lowercase(),
            capabilities: capabilities.map(|it| it.0.to_owned()).collect(),
            is_administrator: call.caller.is_administrator(),
            has_totp: local_user(&valid.authority().user_access, &call.caller)
                .is_some_and(|it| it.totp_secret.is_some()),
            ..AccountReply::default()
        })
    }
}

impl Handler<ShowNewTotpSecretRequest> for Api {
    async fn handle(
        &self,
        _: ShowNewTotpSecretRequest,
        call: &CallContext,
    ) -> Result<NewTotpSecretReply, ApiError> {
        let secret = totp::new_secret(&rand::random());
        let uri = totp::enrolment_uri(
            &self.view.identity.router,
            account_of(&call.caller).0,
            &secret,
        );
        Ok(NewTotpSecretReply {
            secret,
            qr_rows: objects::qr_rows(&uri),
            ..NewTotpSecretReply::default()
        })
    }
}

impl Handler<ChangeAccountRequest> for Api {
    async fn handle(
        &self,
        request: ChangeAccountRequest,
        call: &CallContext,
    ) -> Result<ChangeAccountReply, ApiError> {
        let running = self.view.running_config.get();
        let access = &running.valid.authority().user_access;
        let user = local_user(access, &call.caller);
        let user = user.ok_or_else(|| {
            ApiError::refused("only a local user's own login or shell can change their account")
        })?;
        let what = match (&request.new_password, &request.totp_secret) {
            (None, None) => return Err(ApiError::invalid("send new_password or totp_secret")),
            (Some(_), None) => "password",
            (None, Some(_)) => "authenticator app",
            (Some(_), Some(_)) => "password and authenticator app",
        };
        call.set_audit_details(format!("({what})"));
        let is_login = account_of(&call.caller).1 == AuthMethod::Login;
        if is_login {
            let [_, authenticator] = &self.local_and_remote_authenticators;
            check_password(
                self,
                authenticator,
                ACCOUNT_CHANGES,
                (user.name.to_string(), request.password.clone()),
            )
            .await?;
        }
        let commit = CommitConfigRequest {
            edits: account_edits(self, access, user, request).await?,
            // The credentials were checked against this revision.
            base: Some(running.commit_record.revision.0),
            comment: format!("{what} of {}", user.name),
            ..CommitConfigRequest::default()
        };
        let commit = CommitParams {
            writable_config_paths: None,
            ..CommitParams::new(commit, &call.caller)
        };
        let reply = match commit_config(self, commit, call.caller.to_string()).await {
            Ok(reply) if reply.outcome == "stale" => {
                return Err(ApiError::refused(
                    "the configuration has just changed: try again",
                ));
            }
            // The cause may quote the configuration.
            Err(ApiError::Refused { reason })
                if !call.caller.has_capability(Capability::ConfigRead) =>
            {
                return Err(ApiError::refused(reason.lines().next().unwrap_or_default()));
            }
            reply => reply?,
        };
        let (now, name) = (self.view.running_config.get(), user.name.as_str());
        let is_own_revision = now.commit_record.revision.0 == reply.revision;
        let login = issue_login(self, &now.valid, name).filter(|_| is_login && is_own_revision);
        Ok(ChangeAccountReply {
            changed: reply.changed,
            token: login.map(|it| it.token),
            ..ChangeAccountReply::default()
        })
    }
}

async fn account_edits(
    ctx: &Api,
    access: &Access,
    user: &User,
    request: ChangeAccountRequest,
) -> Result<Vec<String>, ApiError> {
    let (path, mut edits) = (
        format!("authority access-management user {}", user.name),
        Vec::new(),
    );
    if let Some(password) = request.new_password {
        let shortest = access.password_policy.min_length.into();
        let hash = run_blocking(move || {
            access::hash_new_password(&password, shortest, &rand::random())
                .map_err(ApiError::invalid)
        });
        edits.push(format!(
            "{path} password-hash {}",
            config::quote(&hash.await?)
        ));
    }
    match request.totp_secret.as_deref() {
        None => {}
        Some("") => {
            if user.totp_secret.is_some() {
                use_code(ctx, access, user, &request.code)
                    .await
                    .map_err(ApiError::refused)?;
            }
            edits.push(format!("delete {path} {}", TOTP_SECRET.name));
        }
        Some(_) if user.totp_secret.is_some() => {
            return Err(ApiError::refused(
                "remove the present authenticator app first",
            ));
        }
        Some(secret) => {
            let line = format!("{path} {} {}", TOTP_SECRET.name, config::quote(secret));
            Edit::read(&line).map_err(ApiError::invalid)?;
            let step =
                totp::step_of_code(secret, &request.code, ctx.view.clock.unix_millis() / 1_000);
            let step = step.ok_or_else(|| {
                ApiError::refused("wrong code: check the clocks of the router and of the device")
            })?;
            ctx.view
                .features
                .logouts
                .claim_code(user.name.as_str(), step)
                .await;
            edits.push(line);
        }
    }
    Ok(edits)
}
