//! Changes the addresses of a member while it runs.
//!
//! A member learns of a change through a connection to an address that it already has. So the new addresses are first
//! added to the list, which makes the member listen on them. The old ones are removed only when the new ones answer.

use std::net::SocketAddr;
use std::time::Duration;

use raft_state::{CertificateUpdate, MemberRecord, MembersCommand, MembersOutcome};
use types::{MAX_ADDRESSES_PER_MEMBER, MemberKind};

use super::admin::{MembersError, MembershipAdminHandle, commit_members_command, refused};
use super::join::validate::parse_addresses;
use crate::network::grpc::dial::dial;
use crate::peers::roster::member_from_record;

/// How long a member may take to answer on its new addresses. An idle witness polls every 1.2 s.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(8);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

impl MembershipAdminHandle {
    /// Gives the member `name` the addresses in `texts`, if it answers on each. `force` skips that check for a witness,
    /// which asks the nodes for the member list by itself.
    pub async fn set_addresses(
        &self,
        name: &str,
        texts: &[String],
        force: bool,
    ) -> Result<(), MembersError> {
        let (record, wanted) = (
            self.find_member(name)?,
            parse_addresses(texts).map_err(refused)?,
        );
        self.check_change(&record, &wanted, force)?;
        if force {
            return self.store_addresses(&record, &wanted).await;
        }
        let added = wanted.iter().filter(|it| !record.addresses.contains(it));
        let both: Vec<_> = record.addresses.iter().chain(added).copied().collect();
        if both.len() > MAX_ADDRESSES_PER_MEMBER {
            return Err(refused(format!(
                "the old and new addresses are more than {MAX_ADDRESSES_PER_MEMBER}; change them in two steps"
            )));
        }
        self.store_addresses(&record, &both).await?;
        let answered = self.await_answers(&record, &wanted).await;
        let kept = if answered.is_ok() {
            &wanted
        } else {
            &record.addresses
        };
        self.store_addresses(&record, kept).await?;
        answered.map_err(|why| {
            refused(format!(
                "{name} keeps its addresses, because it does not answer on a new one: {why}"
            ))
        })
    }

    fn check_change(
        &self,
        record: &MemberRecord,
        wanted: &[SocketAddr],
        force: bool,
    ) -> Result<(), MembersError> {
        if force && record.kind == MemberKind::Node {
            return Err(refused(
                "only a witness can be moved without a check; use 'tandem cluster replace' for a node that is down",
            ));
        }
        for other in self
            .member_records()
            .into_iter()
            .filter(|it| it.id != record.id)
        {
            // Only the peer can show that the new addresses work for it.
            if record.id == self.control.local.member.id && other.kind == MemberKind::Node {
                return Err(MembersError::LocalMember(record.name.clone()));
            }
            if let Some(taken) = wanted.iter().find(|it| other.addresses.contains(it)) {
                return Err(refused(format!(
                    "{taken} is an address of member {}",
                    other.name
                )));
            }
        }
        Ok(())
    }

    async fn store_addresses(
        &self,
        record: &MemberRecord,
        addresses: &[SocketAddr],
    ) -> Result<(), MembersError> {
        // At this time no certificate has expired, so the member keeps those that it has when the command applies.
        let command = MembersCommand::SetMember {
            record: MemberRecord {
                addresses: addresses.to_vec(),
                certificates: Vec::new(),
                ..record.clone()
            },
            certificate_update: CertificateUpdate::Add,
            now_unix_s: 0,
        };
        let outcome = commit_members_command(&self.control, command).await?;
        if outcome != MembersOutcome::MemberStored {
            return Err(refused(outcome));
        }
        Ok(())
    }

    async fn await_answers(
        &self,
        record: &MemberRecord,
        addresses: &[SocketAddr],
    ) -> Result<(), String> {
        let (local, member) = (&self.control.local, member_from_record(record));
        let deadline = local.clock.now() + ANSWER_TIMEOUT;
        for address in addresses {
            while let Err(status) = dial(local, &member, *address, Some(&self.tls)).await {
                if local.clock.now() >= deadline {
                    return Err(status.message().to_owned());
                }
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        }
        Ok(())
    }
}
