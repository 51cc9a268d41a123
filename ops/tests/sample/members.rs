//! Sample members: nodes a and b, and a witness that is leaving.

use std::time::Duration;

use ops::{ApiError, MembersPort, Removal, ReplyFuture};
use proto::ops::{
    ClusterMember, InvitationReply, MembersReply, OpenToken, RemovedReply, RevokedReply,
    RotatedReply, UpgradeMember, UpgradeReply,
};

use super::{NOW_MS, SampleNode};

fn open_token() -> OpenToken {
    OpenToken {
        id: "5a5a5a5a5a5a".to_owned(),
        kind: "node".to_owned(),
        replaces: Some("b".to_owned()),
        expires_unix_ms: NOW_MS,
    }
}

impl MembersPort for SampleNode {
    fn invite(&self, kind: String, life: Duration) -> ReplyFuture<'_, InvitationReply> {
        Box::pin(async move {
            Ok(InvitationReply {
                id: "5a5a5a5a5a5a".to_owned(),
                token: "tandem1example".to_owned(),
                kind,
                expires_unix_ms: NOW_MS + u64::try_from(life.as_millis()).unwrap_or_default(),
                ..InvitationReply::default()
            })
        })
    }

    fn replace(&self, leaving: Removal, _: Duration) -> ReplyFuture<'_, InvitationReply> {
        Box::pin(async move {
            Ok(InvitationReply {
                id: "5a5a5a5a5a5a".to_owned(),
                token: "tandem1example".to_owned(),
                kind: "node".to_owned(),
                name: Some(leaving.name),
                expires_unix_ms: NOW_MS,
                ..InvitationReply::default()
            })
        })
    }

    fn revoke(&self, ids: Vec<String>) -> ReplyFuture<'_, RevokedReply> {
        let open = open_token();
        Box::pin(async move {
            if let Some(unknown) = ids.into_iter().find(|id| *id != open.id) {
                let reason = format!("there is no open token {unknown}");
                return Err(ApiError::Refused { reason });
            }
            Ok(RevokedReply {
                tokens: vec![open],
                ..RevokedReply::default()
            })
        })
    }

    fn remove(&self, removal: Removal, by: String) -> ReplyFuture<'_, RemovedReply> {
        Box::pin(async move {
            let Removal { name, force } = removal;
            if name == "a" && !force {
                let reason = "a is the active router".to_owned();
                return Err(ApiError::NeedsForce { reason });
            }
            if !by.starts_with("uid ") {
                let reason = format!("{by} is nobody");
                return Err(ApiError::Refused { reason });
            }
            if name == "b" {
                let reason = "b is this member: remove it on another node".to_owned();
                return Err(ApiError::Refused { reason });
            }
            Ok(RemovedReply {
                name,
                id: 3,
                ..RemovedReply::default()
            })
        })
    }

    fn upgrade_status(&self) -> ReplyFuture<'_, UpgradeReply> {
        let member = |name: &str, newest: Option<u32>| UpgradeMember {
            name: name.to_owned(),
            kind: "node".to_owned(),
            software: newest.map(|_| "0.1.0".to_owned()),
            oldest_version: newest.map(|_| 13),
            newest_version: newest,
        };
        Box::pin(std::future::ready(Ok(UpgradeReply {
            cluster_version: 13,
            target_version: 14,
            next_step: Some("start member b".to_owned()),
            members: vec![member("a", Some(14)), member("b", None)],
            ..UpgradeReply::default()
        })))
    }

    fn finalize_upgrade(&self) -> ReplyFuture<'_, UpgradeReply> {
        let reason = "member b does not answer".to_owned();
        Box::pin(std::future::ready(Err(ApiError::Refused { reason })))
    }

    fn rotate(&self) -> ReplyFuture<'_, RotatedReply> {
        Box::pin(async {
            Ok(RotatedReply {
                fingerprint: "5a".repeat(32),
                valid_until_unix_ms: NOW_MS,
                renewal_unix_ms: NOW_MS,
                ..RotatedReply::default()
            })
        })
    }

    fn members(&self) -> ReplyFuture<'_, MembersReply> {
        let member = |id: u32, name: &str, kind: &str, standing: &str| ClusterMember {
            id,
            name: name.to_owned(),
            kind: kind.to_owned(),
            standing: standing.to_owned(),
            control: "voter".to_owned(),
            state: "voter".to_owned(),
            leader: id == 1,
            software: Some("0.1.0".to_owned()),
            addresses: vec![format!("198.18.0.{id}:7400")],
            heard_ms: (id != 2).then_some(40),
            fingerprint: Some("5a".repeat(32)),
            valid_until_unix_ms: Some(NOW_MS),
            certificates: 1,
        };
        Box::pin(async move {
            Ok(MembersReply {
                cluster: "west-4f2a9c".to_owned(),
                managed: true,
                tokens: vec![open_token()],
                members: vec![
                    member(1, "a", "node", "member"),
                    member(2, "b", "node", "member"),
                    member(3, "w", "witness", "leaving"),
                ],
                ..MembersReply::default()
            })
        })
    }
}
