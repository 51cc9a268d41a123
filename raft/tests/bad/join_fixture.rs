//! A cluster with a committed member list and tokens in every state, for join tests.

use std::time::Duration;

use identity::{CertificateAuthority, CertificateRequest, DnsLabel, MemberKey, Secret, Subject};
use proto::raft::{JoinReply, JoinRequest, RenewReply, RenewRequest};
use raft::MemberKind;
use raft::test_support::{CertificateIssuer, RpcFailure};
use raft_state::{
    CertificateUpdate, Checksum, ControlCommand, ControlOutcome, MemberRecord, MembersCommand,
    MembersOutcome, MembershipState,
};
use tokio::runtime::Runtime;
use types::{Name, NodeId};

use crate::memory::{A, B, MemoryCluster, W, eventually, virtual_time_runtime};

/// The witness's name. Every join in these tests replaces the witness.
pub(crate) const WITNESS_NAME: &str = "node-3";
const NOW_UNIX_S: u64 = 1_700_000_000;
const TOKEN_TTL_SECS: u64 = 10_000_000;

/// The control state that a rejected request must not change.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct ControlStateSummary {
    term: u64,
    last_log_index: u64,
    applied_index: u64,
    checksum: Checksum,
    member_records: Vec<MemberRecord>,
    unused_tokens: usize,
}

/// The secrets of an unused, a redeemed and an expired join token.
pub(crate) struct TokenSecrets {
    pub(crate) unused: Secret,
    pub(crate) used: Secret,
    pub(crate) expired: Secret,
}

pub(crate) struct JoinFixture {
    runtime: Runtime,
    members: MemoryCluster,
    issuer: CertificateIssuer,
    pub(crate) secrets: TokenSecrets,
    /// A valid join request. It is built once, because key generation is slow.
    pub(crate) valid_request: JoinRequest,
    /// The request of an earlier join, whose token is already redeemed.
    pub(crate) request_with_used_token: JoinRequest,
    /// A valid certificate renewal request of member 2.
    pub(crate) valid_renewal_request: RenewRequest,
    /// The baseline control state, which must be unchanged after each rejected request.
    pub(crate) expected_control_state: ControlStateSummary,
}

impl JoinFixture {
    pub(crate) fn new() -> Self {
        let runtime = virtual_time_runtime();
        let members = runtime.block_on(MemoryCluster::new().start_and_wait_until_all_are_voters());
        let authority =
            CertificateAuthority::generate(DnsLabel::new("memory").unwrap(), NOW_UNIX_S).unwrap();
        let issuer = CertificateIssuer::for_simulation(
            &members.cluster(A).control,
            authority,
            Name::from("router"),
        );
        let secret = || Secret::random().unwrap();
        let secrets = TokenSecrets {
            unused: secret(),
            used: secret(),
            expired: secret(),
        };
        let renewal = certificate_request("node-2");
        let mut fixture = Self {
            valid_request: join_request(secrets.unused, 1),
            request_with_used_token: join_request(secrets.used, 2),
            valid_renewal_request: RenewRequest {
                cluster_id: "memory".to_owned(),
                source: 2,
                public_key: renewal.public_key.into(),
                signature: renewal.signature.into(),
            },
            expected_control_state: control_state_summary_of(&members),
            runtime,
            members,
            issuer,
            secrets,
        };
        for (id, kind) in [
            (A, MemberKind::Node),
            (B, MemberKind::Node),
            (W, MemberKind::Witness),
        ] {
            let outcome = fixture.commit_members_command(MembersCommand::SetMember {
                record: member_record(id, kind),
                certificate_update: CertificateUpdate::Add,
                now_unix_s: NOW_UNIX_S,
            });
            assert_eq!(outcome, MembersOutcome::MemberStored);
        }
        // A replacement invalidates the member's older tokens, so create the other tokens afterwards.
        fixture.add_token(fixture.secrets.used, NOW_UNIX_S + TOKEN_TTL_SECS);
        fixture
            .join(fixture.request_with_used_token.clone())
            .unwrap();
        fixture.add_token(fixture.secrets.unused, NOW_UNIX_S + TOKEN_TTL_SECS);
        fixture.add_token(fixture.secrets.expired, NOW_UNIX_S + 1);
        // Advance virtual time until the last of these tokens has expired.
        fixture.runtime.block_on(async {
            tokio::time::sleep(Duration::from_secs(2)).await;
        });
        fixture.record_expected_control_state();
        fixture
    }

    fn add_token(&self, secret: Secret, expires_unix_s: u64) {
        let outcome = self.commit_members_command(MembersCommand::AddToken {
            hash: secret.hash(),
            kind: MemberKind::Witness,
            expires_unix_s,
            replaces: Some(Name::from(WITNESS_NAME)),
            now_unix_s: NOW_UNIX_S,
        });
        assert_eq!(outcome, MembersOutcome::TokenAdded);
    }

    fn commit_members_command(&self, command: MembersCommand) -> MembersOutcome {
        let control = &self.members.cluster(A).control;
        let committed = control.propose(ControlCommand::Members(command));
        let outcome = self.runtime.block_on(committed).unwrap();
        let ControlOutcome::Members(outcome) = outcome else {
            panic!("{outcome}");
        };
        outcome
    }

    /// Waits until both nodes have the same state, and records it as the baseline.
    pub(crate) fn record_expected_control_state(&mut self) {
        self.runtime.block_on(async {
            let state = |id| self.members.cluster(id).control.state();
            eventually("both nodes know the same", || {
                state(A).checksum() == state(B).checksum()
            })
            .await;
        });
        self.expected_control_state = self.control_state_summary();
    }

    pub(crate) fn control_state_summary(&self) -> ControlStateSummary {
        let _inside = self.runtime.enter();
        control_state_summary_of(&self.members)
    }

    pub(crate) fn join(&self, request: JoinRequest) -> Result<JoinReply, RpcFailure> {
        self.runtime
            .block_on(self.issuer.handle_join_request(request))
    }

    pub(crate) fn renew_certificate(
        &self,
        id: NodeId,
        request: RenewRequest,
    ) -> Result<RenewReply, RpcFailure> {
        self.runtime
            .block_on(self.issuer.handle_renewal_request((id, None), request))
    }

    /// Asserts that `request` is refused with a short message, and that the state is unchanged.
    pub(crate) fn assert_join_refused(&self, request: &JoinRequest) -> RpcFailure {
        let refusal = self.join(request.clone()).err();
        self.assert_refused_without_effect(refusal, request)
    }

    /// Asserts that a certificate renewal is refused with a short message, and that the state is unchanged.
    pub(crate) fn assert_renewal_refused(&self, id: NodeId, request: &RenewRequest) -> RpcFailure {
        let refusal = self.renew_certificate(id, request.clone()).err();
        self.assert_refused_without_effect(refusal, request)
    }

    fn assert_refused_without_effect(
        &self,
        refusal: Option<RpcFailure>,
        request: &impl std::fmt::Debug,
    ) -> RpcFailure {
        let refusal = refusal.unwrap_or_else(|| panic!("the request was accepted: {request:?}"));
        assert_eq!(
            self.control_state_summary(),
            self.expected_control_state,
            "{refusal}: {request:?}"
        );
        let message = refusal.to_string();
        assert!(message.len() < 400, "{message}");
        assert!(!message.contains(char::is_control), "{message:?}");
        refusal
    }

    /// Asserts that the valid token can still be redeemed, by one machine only, and that renewal still works.
    pub(crate) fn assert_join_and_renewal_work(&mut self) {
        let reply = self.join(self.valid_request.clone()).unwrap();
        assert_eq!(reply.id, u32::from(W.0));
        self.record_expected_control_state();
        let mut thief = self.valid_request.clone();
        let other = certificate_request(WITNESS_NAME);
        thief.public_key = other.public_key.into();
        thief.signature = other.signature.into();
        let refusal = self.assert_join_refused(&thief).to_string();
        assert!(refusal.contains("used already"), "{refusal}");
        // A retry after a lost reply succeeds.
        assert_eq!(self.join(self.valid_request.clone()).unwrap().id, reply.id);
        self.renew_certificate(B, self.valid_renewal_request.clone())
            .unwrap();
    }
}

fn control_state_summary_of(trio: &MemoryCluster) -> ControlStateSummary {
    let control = &trio.cluster(A).control;
    let (status, state) = (control.status(), control.state());
    let tokens = state.members().tokens();
    ControlStateSummary {
        term: status.term,
        last_log_index: status.last_log_index,
        applied_index: status.applied_index,
        checksum: state.checksum(),
        member_records: state.members().iter().cloned().collect(),
        unused_tokens: tokens
            .filter(|(_, token)| token.redeemed_by.is_none())
            .count(),
    }
}

fn member_record(id: NodeId, kind: MemberKind) -> MemberRecord {
    MemberRecord {
        id,
        name: Name::from(format!("node-{id}")),
        kind,
        addresses: vec![test_address(u16::from(id.0)).parse().unwrap()],
        certificates: Vec::new(),
        software: "1".to_owned(),
        joined_unix_s: NOW_UNIX_S,
        membership_state: MembershipState::Member,
    }
}

/// The test address of member or joining machine `number`.
pub(crate) fn test_address(number: u16) -> String {
    format!("192.0.2.{number}:4000")
}

/// A certificate request for `name`, signed with a new key.
pub(crate) fn certificate_request(name: &str) -> CertificateRequest {
    let subject = Subject {
        cluster: DnsLabel::new("memory").unwrap(),
        member: DnsLabel::new(name).unwrap(),
    };
    MemberKey::generate()
        .unwrap()
        .certificate_request(&subject)
        .unwrap()
}

fn join_request(secret: Secret, number: u16) -> JoinRequest {
    let request = certificate_request(WITNESS_NAME);
    JoinRequest {
        cluster_id: "memory".to_owned(),
        protocol: raft::test_support::PROTOCOL_VERSION,
        software: "1.2.3".to_owned(),
        secret: secret.to_bytes().into(),
        name: WITNESS_NAME.to_owned(),
        addresses: vec![test_address(100 + number)],
        public_key: request.public_key.into(),
        signature: request.signature.into(),
    }
}
