//! Sample members: nodes a and b, and a witness that is leaving.

use ops::ApiError;
use proto::ops::{
    ClusterMember, FinalizeUpgradeRequest, InvitationReply, InviteRequest, MembersReply, OpenToken,
    RemoveRequest, RemovedReply, ReplaceRequest, RevokeRequest, RevokedReply, RotateRequest,
    RotatedReply, ShowMembersRequest, ShowUpgradeRequest, UpgradeMember, UpgradeReply,
};

use super::{MockHandlers, NOW_MS};

fn unused_join_token() -> OpenToken {
    OpenToken {
        id: "5a5a5a5a5a5a".to_owned(),
        kind: "node".to_owned(),
        replaces: Some("b".to_owned()),
        expires_unix_ms: NOW_MS,
    }
}

pub(super) fn add_handlers(calls: &mut MockHandlers) {
    calls.register(|it: InviteRequest, _| Ok(member_invitation_reply(it.kind, it.life_s)));
    calls.register(|it: ReplaceRequest, _| Ok(replace_member_reply(it.name)));
    calls.register(|it: RevokeRequest, _| revoke_join_tokens_reply(it.ids));
    calls.register(|it: RemoveRequest, call| remove_member_reply(it, &call.caller.to_string()));
    calls.register(|_: proto::ops::ShowRolloutRequest, _| Ok(finished_rollout()));
    calls.register(|_: proto::ops::StartRolloutRequest, _| Ok(finished_rollout()));
    calls.register(|_: ShowUpgradeRequest, _| Ok(upgrade_status()));
    calls.register(|_: FinalizeUpgradeRequest, _| {
        Err(ApiError::refused("member b does not answer"))
    });
    calls.register(|it: proto::ops::SetAddressesRequest, _| {
        Ok(proto::ops::AddressesReply {
            name: it.name,
            addresses: it.addresses,
            ..Default::default()
        })
    });
    calls.register(|_: RotateRequest, _| Ok(rotate_certificate_reply()));
    calls.register(|_: ShowMembersRequest, _| Ok(members_reply()));
}

fn member_invitation_reply(kind: String, life_s: u64) -> InvitationReply {
    InvitationReply {
        id: "5a5a5a5a5a5a".to_owned(),
        token: "tandem1example".to_owned(),
        kind,
        expires_unix_ms: NOW_MS + life_s * 1_000,
        ..InvitationReply::default()
    }
}

fn replace_member_reply(name: String) -> InvitationReply {
    InvitationReply {
        id: "5a5a5a5a5a5a".to_owned(),
        token: "tandem1example".to_owned(),
        kind: "node".to_owned(),
        name: Some(name),
        expires_unix_ms: NOW_MS,
        ..InvitationReply::default()
    }
}

fn revoke_join_tokens_reply(ids: Vec<String>) -> Result<RevokedReply, ApiError> {
    let open = unused_join_token();
    if let Some(unknown) = ids.into_iter().find(|id| *id != open.id) {
        let reason = format!("there is no open token {unknown}");
        return Err(ApiError::Refused { reason });
    }
    Ok(RevokedReply {
        tokens: vec![open],
        ..RevokedReply::default()
    })
}

fn remove_member_reply(request: RemoveRequest, by: &str) -> Result<RemovedReply, ApiError> {
    let RemoveRequest { name, force } = request;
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
}

fn upgrade_status() -> UpgradeReply {
    let member = |name: &str, newest: Option<u32>| UpgradeMember {
        name: name.to_owned(),
        kind: "node".to_owned(),
        software: newest.map(|_| "0.1.0".to_owned()),
        oldest_version: newest.map(|_| 13),
        newest_version: newest,
    };
    UpgradeReply {
        cluster_version: 13,
        target_version: 14,
        next_step: Some("start member b".to_owned()),
        members: vec![member("a", Some(14)), member("b", None)],
        ..UpgradeReply::default()
    }
}

fn rotate_certificate_reply() -> RotatedReply {
    RotatedReply {
        fingerprint: "5a".repeat(32),
        valid_until_unix_ms: NOW_MS,
        renewal_unix_ms: NOW_MS,
        ..RotatedReply::default()
    }
}

fn members_reply() -> MembersReply {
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
    MembersReply {
        cluster: "west-4f2a9c".to_owned(),
        managed: true,
        tokens: vec![unused_join_token()],
        members: vec![
            member(1, "a", "node", "member"),
            member(2, "b", "node", "member"),
            member(3, "w", "witness", "leaving"),
        ],
        ..MembersReply::default()
    }
}

fn finished_rollout() -> proto::ops::RolloutReply {
    proto::ops::RolloutReply {
        action: "reboot".to_owned(),
        state: "done".to_owned(),
        steps: vec![proto::ops::RolloutStep {
            name: "member b".to_owned(),
            state: "done".to_owned(),
            detail: "has rebooted".to_owned(),
        }],
        ..proto::ops::RolloutReply::default()
    }
}
