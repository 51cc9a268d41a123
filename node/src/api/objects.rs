//! The calls for everyday objects, which the crate `objects` implements.

mod facts;
mod list;

use std::collections::BTreeMap;

use config::Candidate;
use config::edit::Edit;
use objects::{Action, Kind, Outcome, Request, Site};
use ops::{ApiError, CallContext, CommitParams, Handler};
use proto::ops::{
    CommitConfigRequest, DeleteObjectRequest, ObjectChangeReply, ObjectSecret, PrepareObjectReply,
    PrepareObjectRequest, PrepareTunnelUserReply, PrepareTunnelUserRequest, PutObjectRequest,
};
use types::Revision;

use super::Api;
use super::configure::commit::{commit_config, newest_revision};
use super::configure::preview::parse_candidate;
use super::configure::proposal::parsed_revision;
use super::configure::queue::{OBJECT_COMMITS, QUICK_QUERIES, Turn};
use crate::status::NodeView;
use types::access::Capability;

/// How often a change is computed again, after commits of the other node have overtaken it.
const MAX_ATTEMPTS: usize = 5;

/// One change of one object.
#[derive(Clone)]
struct Order {
    kind: &'static Kind,
    action: Action,
    name: String,
    fields: BTreeMap<String, String>,
    may_compare_passwords: bool,
    may_reveal_keys: bool,
}

/// The edits for an [`Order`], and the configuration that they are for.
struct Prepared {
    outcome: Outcome,
    base: Revision,
    /// The base revision, with its secrets.
    committed: Candidate,
}

impl Order {
    fn new(
        kind: &str,
        action: Action,
        name: String,
        fields: BTreeMap<String, String>,
    ) -> Result<Self, ApiError> {
        Ok(Self {
            kind: Kind::named(kind).map_err(ApiError::invalid)?,
            action,
            name,
            fields,
            may_compare_passwords: false,
            may_reveal_keys: false,
        })
    }

    /// Lets the order make a profile with a committed key, if the caller could also replace that key.
    fn for_caller(self, call: &CallContext) -> Self {
        Self {
            may_reveal_keys: call.caller.has_capability(Capability::ConfigWrite)
                && call.caller.resources.is_none(),
            ..self
        }
    }

    /// Computes the edits for the candidate `text`, or else for the `base` revision.
    async fn prepare(
        self,
        ctx: &NodeView,
        turn: &Turn,
        base: Option<u64>,
        text: Option<String>,
    ) -> Result<Prepared, ApiError> {
        let (ctx, mut facts) = (ctx.clone(), facts::gather(ctx).await);
        facts.may_compare_passwords = self.may_compare_passwords;
        facts.may_reveal_keys = self.may_reveal_keys;
        let work = move || {
            let state = ctx.cluster.control.state();
            let base = base.map_or(state.revision(), Revision);
            facts.committed = parsed_revision(&state, base, &ctx.config_cache)?;
            let candidate = text.map_or_else(
                || Ok(facts.committed.with_secrets_masked()),
                |it| parse_candidate(&it),
            )?;
            let request = Request {
                action: self.action,
                name: &self.name,
                fields: &self.fields,
            };
            let outcome = self
                .kind
                .change(Site::new(candidate, &ctx.identity.router, &facts), &request);
            Ok(Prepared {
                outcome: outcome.map_err(ApiError::refused)?,
                base,
                committed: facts.committed,
            })
        };
        turn.run(work).await
    }

    /// The change in words, without its fields.
    fn subject(&self) -> String {
        let verb = if self.action == Action::Put {
            "put"
        } else {
            "delete"
        };
        format!(
            "{verb} {} {:.64}",
            self.kind.name,
            self.name.escape_default().to_string()
        )
    }

    /// Commits the change with the `options` of a commit.
    async fn commit(
        mut self,
        ctx: &Api,
        call: &CallContext,
        mut options: CommitConfigRequest,
    ) -> Result<ObjectChangeReply, ApiError> {
        let subject = self.subject();
        if !options.dry_run {
            // The fields may have secrets.
            call.set_audit_details(format!("({subject})"));
        }
        if options.comment.is_empty() {
            options.comment = subject;
        }
        self.may_compare_passwords = call.caller.resources.is_none();
        self = self.for_caller(call);
        let turn = OBJECT_COMMITS.take_turn().await;
        for _ in 0..MAX_ATTEMPTS {
            let Prepared {
                outcome,
                base,
                mut committed,
            } = self.clone().prepare(&ctx.view, &turn, None, None).await?;
            let reply = ObjectChangeReply {
                secret: outcome.secret.filter(|_| !options.dry_run).map(secret_row),
                revision: base.0,
                notes: outcome.notes,
                ..ObjectChangeReply::default()
            };
            if outcome.edits.is_empty() {
                if options.dry_run || newest_revision(ctx).await? == base {
                    return Ok(reply);
                }
                continue;
            }
            let render = move || {
                committed
                    .apply_all(&outcome.edits)
                    .map_err(|it| ApiError::refused(it.1))?;
                Ok(config::render(&committed))
            };
            let request = CommitConfigRequest {
                text: turn.run(render).await?,
                base: Some(base.0),
                ..options.clone()
            };
            let done = commit_config(
                ctx,
                CommitParams::new(request, &call.caller),
                call.caller.to_string(),
            )
            .await?;
            if done.outcome != "stale" {
                return Ok(ObjectChangeReply {
                    changed: done.changed,
                    revision: done.revision,
                    commit: Some(done),
                    ..reply
                });
            }
        }
        Err(ApiError::refused(
            "other commits keep overtaking this one, and nothing was changed: try again",
        ))
    }
}

fn secret_row(secret: objects::Secret) -> ObjectSecret {
    ObjectSecret {
        text: secret.text,
        qr_rows: secret.qr_rows,
        extension: secret.extension.to_owned(),
    }
}

impl Handler<PutObjectRequest> for Api {
    async fn handle(
        &self,
        request: PutObjectRequest,
        call: &CallContext,
    ) -> Result<ObjectChangeReply, ApiError> {
        let PutObjectRequest {
            kind,
            name,
            fields,
            comment,
            dry_run,
            confirm_within_ms,
        } = request;
        let options = CommitConfigRequest {
            comment,
            dry_run,
            confirm_within_ms,
            ..CommitConfigRequest::default()
        };
        Box::pin(Order::new(&kind, Action::Put, name, fields)?.commit(self, call, options)).await
    }
}

impl Handler<DeleteObjectRequest> for Api {
    async fn handle(
        &self,
        request: DeleteObjectRequest,
        call: &CallContext,
    ) -> Result<ObjectChangeReply, ApiError> {
        let DeleteObjectRequest {
            kind,
            name,
            fields,
            comment,
            dry_run,
            confirm_within_ms,
        } = request;
        let options = CommitConfigRequest {
            comment,
            dry_run,
            confirm_within_ms,
            ..CommitConfigRequest::default()
        };
        Box::pin(Order::new(&kind, Action::EnsureAbsent, name, fields)?.commit(self, call, options))
            .await
    }
}

impl Handler<PrepareObjectRequest> for Api {
    async fn handle(
        &self,
        request: PrepareObjectRequest,
        call: &CallContext,
    ) -> Result<PrepareObjectReply, ApiError> {
        let action = match request.action.as_str() {
            "add" => Action::Add,
            "edit" => Action::Edit,
            "delete" => Action::Delete,
            _ => return Err(ApiError::invalid("action must be add, edit or delete")),
        };
        let order = Order::new(&request.kind, action, request.name, request.fields)?;
        let Prepared { outcome, base, .. } = order
            .for_caller(call)
            .prepare(
                &self.view,
                &QUICK_QUERIES.take_turn().await,
                request.base,
                request.text,
            )
            .await?;
        Ok(PrepareObjectReply {
            base: base.0,
            name: outcome.object.name,
            edits: outcome
                .edits
                .iter()
                .map(Edit::to_line_with_secret)
                .collect(),
            notes: outcome.notes,
            secret: outcome.secret.map(secret_row),
            ..PrepareObjectReply::default()
        })
    }
}

impl Handler<PrepareTunnelUserRequest> for Api {
    async fn handle(
        &self,
        request: PrepareTunnelUserRequest,
        call: &CallContext,
    ) -> Result<PrepareTunnelUserReply, ApiError> {
        let fields = [
            ("tunnel", request.tunnel),
            ("public-address", request.public_address),
            ("networks", Some(request.networks.join(","))),
            ("all-traffic", Some(request.all_traffic.to_string())),
            ("subnet", request.subnet),
            ("protocol", request.protocol),
            ("profile", request.profile),
            ("expires", request.expires),
        ];
        let fields = fields
            .into_iter()
            .filter_map(|(name, value)| Some((name.to_owned(), value?)))
            .collect();
        let order = Order::new("vpn-user", Action::Add, request.name, fields)?;
        let Prepared { outcome, base, .. } = order
            .for_caller(call)
            .prepare(
                &self.view,
                &QUICK_QUERIES.take_turn().await,
                request.base,
                request.text,
            )
            .await?;
        let (user, file) = (outcome.object, outcome.secret.map_or_default(secret_row));
        Ok(PrepareTunnelUserReply {
            base: base.0,
            tunnel: user.all("tunnel").concat(),
            edits: outcome
                .edits
                .iter()
                .map(Edit::to_line_with_secret)
                .collect(),
            public_key: user.all("public-key").concat(),
            addresses: user.all("address").to_vec(),
            client_config: file.text,
            qr_rows: file.qr_rows,
            notes: outcome.notes,
            ..PrepareTunnelUserReply::default()
        })
    }
}
