//! The handlers of the configuration calls, which [`super::configure`] implements.

use ops::{ApiError, CallContext, CommitParams, Handler};
use proto::ops::{
    CommitConfigReply, CommitConfigRequest, CompareConfigReply, CompareConfigRequest,
    ConfigHistoryReply, ConfigReply, ConfigSchemaReply, ConfirmConfigReply, ConfirmConfigRequest,
    PreviewConfigReply, PreviewConfigRequest, ShowConfigCommittedRequest, ShowConfigHistoryRequest,
    ShowConfigRequest, ShowConfigSchemaRequest,
};
use tracing::Instrument as _;
use types::Revision;

use super::Api;
use super::configure::commit::{commit_config, committed_config_reply, show_config_reply};
use super::configure::confirmation::confirm_config;
use super::configure::history::{compare_revisions, config_history_reply};
use super::configure::preview::preview_config;
use super::configure::queue::QUERIES;
use super::configure::schema::config_schema;
use crate::status::{NodeView, Query};
use crate::telemetry::collect::services::record_config_commit_metrics;
use crate::telemetry::spans::{config_commit_span, record_commit_outcome};

impl Handler<CommitConfigRequest> for Api {
    async fn handle(
        &self,
        request: CommitConfigRequest,
        call: &CallContext,
    ) -> Result<CommitConfigReply, ApiError> {
        let by = call.caller.to_string();
        let commit = CommitParams::new(request, &call.caller);
        // The request may contain secrets, so the audit log gets only its outcome.
        let is_audited = !commit.dry_run;
        if is_audited {
            call.set_audit_details(String::new());
        }
        let (started, span) = (self.view.clock.now(), config_commit_span(&commit, &by));
        let committing = commit_config(self, commit, by);
        let reply = committing.instrument(span.clone()).await;
        record_commit_outcome(&span, reply.as_ref().ok());
        let reply = reply?;
        let took = self.view.clock.now() - started;
        record_config_commit_metrics(&self.telemetry, &reply.outcome, took);
        if is_audited {
            call.set_audit_details(format!("({}, revision {})", reply.outcome, reply.revision));
        }
        Ok(reply)
    }
}

impl Handler<ConfirmConfigRequest> for Api {
    async fn handle(
        &self,
        request: ConfirmConfigRequest,
        call: &CallContext,
    ) -> Result<ConfirmConfigReply, ApiError> {
        confirm_config(self, request.revision.map(Revision), call.caller.clone()).await
    }
}

impl Query for ShowConfigRequest {
    async fn answer(self, ctx: &NodeView) -> Result<ConfigReply, ApiError> {
        show_config_reply(ctx, self.candidate.as_deref())
    }
}

impl Query for ShowConfigCommittedRequest {
    async fn answer(self, ctx: &NodeView) -> Result<ConfigReply, ApiError> {
        committed_config_reply(ctx)
    }
}

impl Query for ShowConfigHistoryRequest {
    async fn answer(self, ctx: &NodeView) -> Result<ConfigHistoryReply, ApiError> {
        Ok(config_history_reply(ctx))
    }
}

impl Query for ShowConfigSchemaRequest {
    async fn answer(self, _: &NodeView) -> Result<ConfigSchemaReply, ApiError> {
        Ok(config_schema())
    }
}

impl Query for CompareConfigRequest {
    async fn answer(self, ctx: &NodeView) -> Result<CompareConfigReply, ApiError> {
        let (view, old, new) = (ctx.clone(), self.old.map(Revision), self.new.map(Revision));
        let turn = QUERIES.take_turn().await;
        turn.run(move || compare_revisions(&view, old, new)).await
    }
}

impl Query for PreviewConfigRequest {
    async fn answer(self, ctx: &NodeView) -> Result<PreviewConfigReply, ApiError> {
        preview_config(ctx, self).await
    }
}
