//! Acknowledges alarms.

use alarms::EntryPayload;
use ops::ApiError;
use proto::ops::AcknowledgeAlarmsReply;

use crate::api::Api;
use crate::api::configure::history::check_comment;
use crate::status::alarms::{all_alarms, find};

pub(crate) async fn acknowledge_alarms(
    ctx: &Api,
    ids: Vec<String>,
    comment: String,
    by: String,
) -> Result<AcknowledgeAlarmsReply, ApiError> {
    check_comment(&comment)?;
    let all = all_alarms(&ctx.view);
    let meant = ids
        .iter()
        .map(|id| find(&all, id))
        .collect::<Result<Vec<_>, _>>()?;
    let mut reply = AcknowledgeAlarmsReply::default();
    for (key, alarm) in all.iter().filter(|it| meant.contains(it)) {
        let fact = EntryPayload::Acknowledged {
            key: key.clone(),
            by: by.clone(),
            comment: comment.clone(),
        };
        ctx.records.write(fact).await?;
        reply.ids.push(alarm.id.clone());
    }
    Ok(reply)
}
