//! Applies membership commands deterministically.

use types::{Fingerprint, MAX_ADDRESSES_PER_MEMBER, MemberKind, Name, NodeId};

use super::{
    CertificateUpdate, ClusterMembers, JoiningMember, MemberRecord, MemberRemoval, MembersCommand,
    MembersOutcome, MembershipState, RemovalCause, TokenRecord, TokenRedemption, TokenRefusal,
};

/// Maximum time, in seconds, between a joining member's requests to the two nodes. A larger difference is attributed to
/// clock skew.
const MAX_SECS_BETWEEN_JOIN_REQUESTS: u64 = 60;

impl ClusterMembers {
    /// Applies `command` and returns its outcome. Never fails or panics, in any state.
    pub(in crate::control) fn apply(&mut self, command: &MembersCommand) -> MembersOutcome {
        match command {
            MembersCommand::AddToken {
                hash,
                kind,
                expires_unix_s,
                replaces,
                now_unix_s,
            } => {
                let wanted = (*kind, *expires_unix_s);
                match self.add_token(*hash, wanted, replaces.as_ref(), *now_unix_s) {
                    Ok(()) => MembersOutcome::TokenAdded,
                    Err(refusal) => MembersOutcome::TokenRefused(refusal),
                }
            }
            MembersCommand::RedeemToken {
                hash,
                joining,
                now_unix_s,
            } => match self.redeem_token(*hash, joining, *now_unix_s) {
                Ok((id, kind, certificate_update)) => MembersOutcome::Redeemed {
                    kind,
                    id,
                    certificate_update,
                },
                Err(refusal) => MembersOutcome::TokenRefused(refusal),
            },
            MembersCommand::InitializeList { records } => {
                self.initialize(records);
                MembersOutcome::MemberStored
            }
            MembersCommand::RevokeTokens { hashes } => MembersOutcome::TokensRevoked {
                hashes: self.revoke_unused_tokens(hashes),
            },
            MembersCommand::SetMember {
                record,
                certificate_update,
                now_unix_s,
            } => self.set_member(record, *certificate_update, *now_unix_s),
            MembersCommand::MarkLeaving { id } => match self.mark_leaving(*id) {
                Ok(_) => MembersOutcome::Leaving,
                Err(refusal) => refusal,
            },
            MembersCommand::RemoveMember { id } => self.remove(*id),
            MembersCommand::StartRemoval {
                id,
                requested_by,
                now_unix_s,
            } => self.start_removal(*id, requested_by, *now_unix_s),
        }
    }

    /// Marks a member as leaving, unless it is the last remaining node. If two operators remove each other's node
    /// concurrently, the second is refused.
    fn mark_leaving(&mut self, id: NodeId) -> Result<&MemberRecord, MembersOutcome> {
        let stays = |other: &MemberRecord| {
            let is_node = other.kind == MemberKind::Node;
            other.id != id && is_node && other.membership_state == MembershipState::Member
        };
        let another_stays = self.iter().any(stays);
        let record = self.records.get_mut(&id);
        let record = record.ok_or(MembersOutcome::NotAMember)?;
        if record.kind == MemberKind::Node && !another_stays {
            return Err(MembersOutcome::LastNode);
        }
        record.membership_state = MembershipState::Leaving;
        Ok(record)
    }

    fn start_removal(&mut self, id: NodeId, by: &str, now: u64) -> MembersOutcome {
        let record = match self.mark_leaving(id) {
            Ok(record) => record,
            Err(refusal) => return refusal,
        };
        let removal = MemberRemoval {
            id,
            name: record.name.clone(),
            certificates: Vec::new(),
            cause: RemovalCause::Removed {
                requested_by: by.to_owned(),
            },
            at_unix_s: now,
        };
        // A repeated command replaces the record, so the latest requester is kept.
        self.removals
            .retain(|known| known.id != id || known.cause == RemovalCause::Replaced);
        self.record_removal(removal);
        MembersOutcome::Leaving
    }

    fn remove(&mut self, id: NodeId) -> MembersOutcome {
        let Some(record) = self.records.remove(&id) else {
            return MembersOutcome::NotAMember;
        };
        // Drop the member's tokens: its name is free again, and no join under it is pending.
        self.tokens
            .retain(|_, token| !token.is_redeemed_by_or_replaces(id));
        let removed = self.removals.iter_mut().rev();
        let mut removed = removed.filter(|known| known.cause != RemovalCause::Replaced);
        if let Some(removal) = removed.find(|known| known.id == id) {
            removal.certificates = record.certificates;
        }
        MembersOutcome::Removed
    }

    fn record_removal(&mut self, removal: MemberRemoval) {
        if self.removals.len() >= Self::MAX_REMOVAL_RECORDS {
            self.removals.remove(0);
        }
        self.removals.push(removal);
    }

    fn add_token(
        &mut self,
        hash: Fingerprint,
        (kind, expires_unix_s): (MemberKind, u64),
        replaces: Option<&Name>,
        now: u64,
    ) -> Result<(), TokenRefusal> {
        if self.tokens.contains_key(&hash) {
            // A retry of a proposal whose reply was lost.
            return Ok(());
        }
        self.tokens.retain(|_, token| token.expires_unix_s > now);
        if self.tokens.len() >= Self::MAX_JOIN_TOKENS {
            let count = u64::try_from(self.tokens.len()).unwrap_or(u64::MAX);
            return Err(TokenRefusal::TooManyTokens { count });
        }
        let find = |name: &Name| {
            let gone = || TokenRefusal::NoMemberToReplace { name: name.clone() };
            self.by_name(name.as_str()).ok_or_else(gone)
        };
        let earlier = replaces.map(find).transpose()?;
        let token = TokenRecord {
            kind: earlier.map_or(kind, |record| record.kind),
            expires_unix_s,
            replaces: earlier.map(|record| record.id),
            redeemed_by: None,
        };
        self.tokens.insert(hash, token);
        Ok(())
    }

    fn redeem_token(
        &mut self,
        hash: Fingerprint,
        joining: &JoiningMember,
        now: u64,
    ) -> Result<(NodeId, MemberKind, CertificateUpdate), TokenRefusal> {
        let token = self.tokens.get(&hash).ok_or(TokenRefusal::Unknown)?;
        if let Some(used) = &token.redeemed_by
            && (used.key_fingerprint != joining.key_fingerprint || used.name != joining.name)
        {
            let name = used.name.clone();
            return Err(TokenRefusal::Used { name });
        }
        if token.expires_unix_s <= now {
            let expired_for_s = now - token.expires_unix_s;
            return Err(TokenRefusal::Expired { expired_for_s });
        }
        let (kind, replaces, is_new) = (token.kind, token.replaces, token.redeemed_by.is_none());
        let id = match (&token.redeemed_by, replaces) {
            // The same machine retries, because it did not receive the reply.
            (Some(used), _) => used.id,
            (None, Some(id)) => self.check_replacement(id, joining)?,
            (None, None) => self.validate_join_and_pick_id(kind, joining)?,
        };
        if is_new && replaces.is_some() {
            // Drop the member's other tokens: the replaced machine could retry with its own, and several replacement
            // tokens may exist.
            self.tokens
                .retain(|known, token| *known == hash || !token.is_redeemed_by_or_replaces(id));
        }
        let used = TokenRedemption {
            name: joining.name.clone(),
            key_fingerprint: joining.key_fingerprint,
            id,
        };
        if let Some(token) = self.tokens.get_mut(&hash) {
            token.redeemed_by = Some(used);
        }
        let certificates = match replaces {
            Some(_) => CertificateUpdate::Replace,
            None => CertificateUpdate::Add,
        };
        Ok((id, kind, certificates))
    }

    /// Returns the ID that `joining` would get by redeeming the token with this `hash`, or the reason for refusal.
    ///
    /// This is stricter than redeeming: it also checks that the addresses of a retried request, which may have changed,
    /// belong to no other member.
    pub fn check_token_redemption(
        &self,
        hash: Fingerprint,
        joining: &JoiningMember,
        now: u64,
    ) -> Result<NodeId, TokenRefusal> {
        let (id, _kind, _certificates) = self.clone().redeem_token(hash, joining, now)?;
        self.check_addresses(joining, Some(id))?;
        Ok(id)
    }

    /// Checks that `joining` may replace member `id`, and returns that ID.
    fn check_replacement(
        &self,
        id: NodeId,
        joining: &JoiningMember,
    ) -> Result<NodeId, TokenRefusal> {
        let gone = || TokenRefusal::NoMemberToReplace {
            name: joining.name.clone(),
        };
        let replaced = self.records.get(&id).ok_or_else(gone)?;
        if replaced.name != joining.name {
            return Err(TokenRefusal::NameMismatch {
                name: joining.name.clone(),
                wanted: replaced.name.clone(),
            });
        }
        self.check_addresses(joining, Some(id))?;
        Ok(id)
    }

    /// Checks that `joining` may be added as a new member, and returns the next unused ID.
    fn validate_join_and_pick_id(
        &self,
        kind: MemberKind,
        joining: &JoiningMember,
    ) -> Result<NodeId, TokenRefusal> {
        let invited = self.tokens.values().filter_map(|token| {
            let used = token.redeemed_by.as_ref()?;
            let is_member = self.records.contains_key(&used.id);
            (!is_member).then_some((token.kind, used))
        });
        let invited: Vec<_> = invited.collect();
        let members = self.iter().map(|record| (&record.name, record.id));
        let mut names = members.chain(invited.iter().map(|(_, used)| (&used.name, used.id)));
        if let Some((name, id)) = names.find(|(name, _)| **name == joining.name) {
            let name = name.clone();
            return Err(TokenRefusal::NameTaken { name, id });
        }
        self.check_addresses(joining, None)?;
        let of_kind = self.iter().filter(|record| record.kind == kind).count()
            + invited.iter().filter(|(of, _)| *of == kind).count();
        let (limit, shown) = match kind {
            MemberKind::Node => (Self::MAX_NODES, 2),
            MemberKind::Witness => (Self::MAX_WITNESSES, 1),
        };
        if of_kind >= limit {
            return Err(TokenRefusal::MemberLimitReached { kind, limit: shown });
        }
        let reserved = invited.iter().map(|(_, used)| used.id.0).max();
        let highest = self.highest_id.max(reserved.unwrap_or_default());
        let next = highest.checked_add(1).ok_or(TokenRefusal::IdsExhausted)?;
        Ok(NodeId(next))
    }

    fn check_addresses(
        &self,
        joining: &JoiningMember,
        except: Option<NodeId>,
    ) -> Result<(), TokenRefusal> {
        let count = joining.addresses.len();
        if !(1..=MAX_ADDRESSES_PER_MEMBER).contains(&count) {
            let count = u64::try_from(count).unwrap_or(u64::MAX);
            return Err(TokenRefusal::BadAddressCount { count });
        }
        for record in self.iter().filter(|record| Some(record.id) != except) {
            let mut addresses = joining.addresses.iter();
            if let Some(address) = addresses.find(|it| record.addresses.contains(it)) {
                return Err(TokenRefusal::AddressTaken {
                    address: *address,
                    id: record.id,
                });
            }
        }
        Ok(())
    }

    /// Records the replacement, with the certificates of the machine that `new` replaces.
    fn record_replacement(&mut self, new: &MemberRecord, now: u64) {
        let Some(old) = self.records.get(&new.id) else {
            return;
        };
        let others = old.certificates.iter().copied();
        let certificates: Vec<_> = others.filter(|it| !new.certificates.contains(it)).collect();
        if certificates.is_empty() {
            return;
        }
        let removal = MemberRemoval {
            id: old.id,
            name: old.name.clone(),
            certificates,
            cause: RemovalCause::Replaced,
            at_unix_s: now,
        };
        self.record_removal(removal);
    }

    /// Whether the member record `new` is stale and must be refused, because its member has since been removed or
    /// replaced.
    ///
    /// In a renewal, `new` lists the new certificate first and then the one that authenticated the request, which must
    /// still be accepted. If a joining member sent its request to both nodes, the record from the earlier request is
    /// stale once that from the later one has committed.
    fn is_stale_member_record(&self, new: &MemberRecord, mode: CertificateUpdate) -> bool {
        let mut shown = new.certificates.iter().skip(1);
        let is_older = match (mode, self.records.get(&new.id)) {
            (CertificateUpdate::Add, _) => {
                !shown.all(|shown| self.accepts_certificate(new.id, *shown))
            }
            (CertificateUpdate::Replace, Some(known)) => {
                let later = known.joined_unix_s.saturating_sub(new.joined_unix_s);
                (1..=MAX_SECS_BETWEEN_JOIN_REQUESTS).contains(&later)
            }
            (CertificateUpdate::Replace, None) => false,
        };
        self.removal_record(new.id).is_some() || is_older
    }

    fn revoke_unused_tokens(&mut self, hashes: &[Fingerprint]) -> Vec<Fingerprint> {
        let is_open = |hash: &&Fingerprint| {
            let token = self.tokens.get(hash);
            token.is_some_and(|token| token.redeemed_by.is_none())
        };
        let revoked: Vec<_> = hashes.iter().filter(is_open).copied().collect();
        self.tokens.retain(|hash, _| !revoked.contains(hash));
        revoked
    }

    /// Initializes the list with `records`. Has no effect if it was initialized before.
    fn initialize(&mut self, records: &[MemberRecord]) {
        if self.is_empty() && self.highest_id == 0 {
            let all = records.iter().map(|record| (record.id, record.clone()));
            self.records = all.collect();
            let ids = self.records.keys().map(|id| id.0);
            self.highest_id = ids.max().unwrap_or_default();
        }
    }

    fn set_member(
        &mut self,
        new: &MemberRecord,
        mode: CertificateUpdate,
        now: u64,
    ) -> MembersOutcome {
        if self.is_stale_member_record(new, mode) {
            return MembersOutcome::NotAMember;
        }
        let namesake = self.by_name(new.name.as_str()).map(|record| record.id);
        if let Some(id) = namesake.filter(|id| *id != new.id) {
            return MembersOutcome::NameTaken { id };
        }
        let mut record = new.clone();
        if mode == CertificateUpdate::Replace {
            self.record_replacement(new, now);
        }
        if let (Some(old), CertificateUpdate::Add) = (self.records.get(&new.id), mode) {
            let unknown = old.certificates.iter().filter(|certificate| {
                let known = new.certificates.iter();
                let mut known = known.map(|certificate| certificate.fingerprint);
                certificate.expires_unix_s > now && !known.any(|one| one == certificate.fingerprint)
            });
            record.certificates.extend(unknown.copied());
            record.joined_unix_s = old.joined_unix_s;
            // Renewing a certificate does not cancel a removal.
            record.membership_state = old.membership_state;
        }
        record
            .certificates
            .truncate(Self::MAX_CERTIFICATES_PER_MEMBER);
        self.highest_id = self.highest_id.max(record.id.0);
        self.records.insert(record.id, record);
        MembersOutcome::MemberStored
    }
}
