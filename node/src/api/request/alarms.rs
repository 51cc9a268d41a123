//! Acknowledges alarms.

use alarms::EntryPayload;
use ops::{ApiError, CallContext, Handler};
use proto::ops::{AcknowledgeAlarmsReply, AcknowledgeAlarmsRequest};

use crate::api::Api;
use crate::api::configure::history::check_comment;
use crate::status::alarms::{active_alarms, find_alarm};

impl Handler<AcknowledgeAlarmsRequest> for Api {
    async fn handle(
        &self,
        request: AcknowledgeAlarmsRequest,
        call: &CallContext,
    ) -> Result<AcknowledgeAlarmsReply, ApiError> {
        let AcknowledgeAlarmsRequest { ids, comment } = request;
        check_comment(&comment)?;
        let all = active_alarms(&self.view);
        let meant: Result<Vec<_>, _> = ids.iter().map(|id| find_alarm(&all, id)).collect();
        let meant = meant?;
        let mut reply = AcknowledgeAlarmsReply::default();
        for (key, alarm) in all.iter().filter(|it| meant.contains(it)) {
            let fact = EntryPayload::Acknowledged {
                key: key.clone(),
                by: call.caller.to_string(),
                comment: comment.clone(),
            };
            self.monitoring_stores.write_journal_entry(fact).await?;
            reply.ids.push(alarm.id.clone());
        }
        Ok(reply)
    }
}
