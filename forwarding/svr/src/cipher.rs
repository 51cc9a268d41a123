//! The payload keys and replay windows of one encrypted session.
//!
//! This state is never replicated, stored or cloned. A counter therefore exists only beside the random salt of its key,
//! which keeps nonces unique (docs/protocol/svr-encryption.md).

use types::{DropReason, Instant, SvrRole};
use wire::svr::payload::{Header, Salt, Secret, TrafficKey};

use crate::sequence::DuplicationSequenceState;
use crate::session_handshake::MessageTimestamp;

/// The number of packets after which a payload key is replaced. It is below the limit for AES-GCM in RFC 8446 §5.5,
/// even with jumbo frames.
const REKEY_AFTER_PACKETS: u32 = 1 << 23;
const REKEY_AFTER_US: u64 = 3_600_000_000;
/// The number of the peer's payload keys kept per session: enough for two active nodes of the peer while one of them
/// changes its key.
const MAX_RECEIVE_KEYS: usize = 3;

/// Encrypts and decrypts the packets of one session on one node.
#[derive(Debug)]
pub struct Cipher {
    uuid: u128,
    role: SvrRole,
    send_key: Option<SendKey>,
    receive_keys: Vec<ReceiveKey>,
    /// Packets sent up to this timestamp are refused as replays, because no replay window covers them.
    replay_floor: Option<MessageTimestamp>,
}

#[derive(Debug)]
struct SendKey {
    key: TrafficKey,
    packets_sent: u32,
    created_us: u64,
}

#[derive(Debug)]
struct ReceiveKey {
    key: TrafficKey,
    replay_window: DuplicationSequenceState,
    latest_stamp: MessageTimestamp,
}

impl Cipher {
    /// Creates the cipher state, without keys, for the session `uuid` in which this router has `role`.
    pub const fn new(uuid: u128, role: SvrRole) -> Self {
        Self {
            uuid,
            role,
            send_key: None,
            receive_keys: Vec::new(),
            replay_floor: None,
        }
    }

    /// Refuses as replays all packets that the peer sent up to `stamp`.
    pub fn set_replay_cutoff(&mut self, stamp: MessageTimestamp) {
        self.replay_floor = self.replay_floor.max(Some(stamp));
    }

    /// Encrypts `packet` into `out`, replacing its content, and changes the key first if that is due. `random` must be
    /// a cryptographic generator.
    pub fn encrypt(
        &mut self,
        secret: &Secret,
        sent_us: u64,
        random: impl FnOnce() -> Salt,
        packet: &[u8],
        out: &mut Vec<u8>,
    ) -> Option<()> {
        let is_usable = |it: &SendKey| {
            it.key.is_derived_from(secret)
                && it.packets_sent < REKEY_AFTER_PACKETS
                && sent_us.abs_diff(it.created_us) < REKEY_AFTER_US
        };
        if !self.send_key.as_ref().is_some_and(is_usable) {
            let key = secret.derive_key(self.uuid, self.role, random())?;
            self.send_key = Some(SendKey {
                key,
                packets_sent: 0,
                created_us: sent_us,
            });
        }
        let sending = self.send_key.as_mut()?;
        sending.packets_sent += 1;
        sending.key.seal(sending.packets_sent, sent_us, packet, out)
    }

    /// Decrypts the packet `sealed` and appends it to `out`, unless it is forged, replayed or sent before `horizon`.
    pub fn decrypt(
        &mut self,
        secrets: &[Secret],
        horizon: MessageTimestamp,
        sealed: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<(), DropReason> {
        const FORGED_DROP_REASON: DropReason = DropReason::PayloadForged;
        let header = Header::read(sealed).ok_or(FORGED_DROP_REASON)?;
        let stamp = MessageTimestamp {
            sent_us: header.sent_at_unix_us,
            ..horizon
        };
        let is_recent = stamp >= horizon && Some(stamp) > self.replay_floor;
        let check_age = is_recent.then_some(()).ok_or(DropReason::PayloadReplayed);
        let mut receiving = self.receive_keys.iter_mut();
        if let Some(known) = receiving.find(|it| it.key.salt() == header.salt) {
            if !secrets.iter().any(|it| known.key.is_derived_from(it)) {
                return Err(FORGED_DROP_REASON);
            }
            known.key.open(sealed, out).ok_or(FORGED_DROP_REASON)?;
            check_age?;
            return known.check_replay(header.packet_sequence, stamp);
        }
        let sender = match self.role {
            SvrRole::Initiator => SvrRole::Responder,
            SvrRole::Responder => SvrRole::Initiator,
        };
        let key = secrets
            .iter()
            .filter_map(|it| it.derive_key(self.uuid, sender, header.salt))
            .find(|it| it.open(sealed, out).is_some())
            .ok_or(FORGED_DROP_REASON)?;
        check_age?;
        let mut new = ReceiveKey {
            key,
            replay_window: DuplicationSequenceState::default(),
            latest_stamp: stamp,
        };
        new.check_replay(header.packet_sequence, stamp)?;
        self.forget_receive_keys_of_other_secrets(secrets);
        self.add_receive_key(new);
        Ok(())
    }

    /// Discards the keys that were derived from other secrets than the given ones, for forward secrecy.
    pub fn forget_keys_of_other_secrets(&mut self, sending: Option<&Secret>, receiving: &[Secret]) {
        self.send_key
            .take_if(|it| !sending.is_some_and(|secret| it.key.is_derived_from(secret)));
        self.forget_receive_keys_of_other_secrets(receiving);
    }

    fn forget_receive_keys_of_other_secrets(&mut self, secrets: &[Secret]) {
        let is_obsolete =
            |it: &mut ReceiveKey| !secrets.iter().any(|secret| it.key.is_derived_from(secret));
        let forgotten = self.receive_keys.extract_if(.., is_obsolete);
        let latest = forgotten.map(|it| it.latest_stamp).max();
        self.replay_floor = self.replay_floor.max(latest);
    }

    fn add_receive_key(&mut self, key: ReceiveKey) {
        if self.receive_keys.len() >= MAX_RECEIVE_KEYS {
            self.receive_keys.sort_by_key(|it| it.latest_stamp);
            let oldest = self.receive_keys.remove(0);
            self.set_replay_cutoff(oldest.latest_stamp);
        }
        self.receive_keys.reserve_exact(1);
        self.receive_keys.push(key);
    }
}

impl ReceiveKey {
    fn check_replay(&mut self, counter: u32, stamp: MessageTimestamp) -> Result<(), DropReason> {
        // One process wrote all packets of a key, so a takeover at the peer must not make any of them look newer.
        let order = MessageTimestamp {
            peer_process_seen_at: Instant::START,
            ..stamp
        };
        if !self.replay_window.is_new(counter.into(), order) {
            return Err(DropReason::PayloadReplayed);
        }
        self.replay_window.mark_delivered(counter.into(), order);
        self.latest_stamp = self.latest_stamp.max(stamp);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    fn encrypt_packet(cipher: &mut Cipher, sent_us: u64, salt: u8, packet: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        cipher
            .encrypt(
                &Secret::new("one"),
                sent_us,
                || [salt; 12],
                packet,
                &mut out,
            )
            .unwrap();
        out
    }

    fn decrypt_packet(cipher: &mut Cipher, sealed: &[u8]) -> Result<Vec<u8>, DropReason> {
        let (mut out, horizon) = (
            Vec::new(),
            MessageTimestamp {
                peer_process_seen_at: Instant::START,
                sent_us: 0,
            },
        );
        cipher.decrypt(&["two", "one"].map(Secret::new), horizon, sealed, &mut out)?;
        Ok(out)
    }

    fn cipher_pair() -> [Cipher; 2] {
        [SvrRole::Initiator, SvrRole::Responder].map(|end| Cipher::new(7, end))
    }

    #[test]
    fn rekeying_by_packet_count_and_age_loses_no_packet() {
        let [mut sender, mut receiver] = cipher_pair();
        let mut all = vec![encrypt_packet(&mut sender, 1, 1, b"")];
        sender.send_key.as_mut().unwrap().packets_sent = REKEY_AFTER_PACKETS - 1;
        all.extend(
            [(2, 2), (3, 3), (3 + REKEY_AFTER_US, 4)]
                .map(|(at, salt)| encrypt_packet(&mut sender, at, salt, b"")),
        );
        let headers = all.iter().filter_map(|it| Header::read(it));
        assert!(headers.map(|it| (it.salt[0], it.packet_sequence)).eq([
            (1, 1),
            (1, REKEY_AFTER_PACKETS),
            (3, 1),
            (4, 1)
        ]));
        assert!(
            [0, 3, 2, 1]
                .iter()
                .all(|it| decrypt_packet(&mut receiver, &all[*it]).is_ok())
        );
        assert_eq!(
            decrypt_packet(&mut receiver, &all[0]),
            Err(DropReason::PayloadReplayed)
        );
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn only_an_unaltered_packet_decrypts_and_only_at_its_receiver(packet: Vec<u8>, bit: usize) {
            let [mut sender, mut receiver] = cipher_pair();
            let sealed = encrypt_packet(&mut sender, 1, 1, &packet);
            let (mut altered, at) = (sealed.clone(), bit / 8 % sealed.len());
            altered[at] ^= 1 << (bit % 8);
            for refused in [
                decrypt_packet(&mut receiver, &altered),
                decrypt_packet(&mut receiver, &sealed[..at]),
                decrypt_packet(&mut sender, &sealed),
                decrypt_packet(&mut Cipher::new(8, SvrRole::Responder), &sealed),
            ] {
                prop_assert_eq!(refused, Err(DropReason::PayloadForged));
            }
            prop_assert_eq!(decrypt_packet(&mut receiver, &sealed), Ok(packet));
        }

        #[test]
        fn replayed_packets_are_never_delivered_twice_in_any_arrival_order(order in prop::collection::vec(0..24_usize, 0..80)) {
            let [mut sender, mut receiver] = cipher_pair();
            let all: Vec<_> = (0..24_u8).map(|it| encrypt_packet(&mut sender, u64::from(it) * REKEY_AFTER_US / 4, it, &[it])).collect();
            let mut delivered = BTreeSet::new();
            for packet in order.iter().filter_map(|it| decrypt_packet(&mut receiver, &all[*it]).ok()) {
                prop_assert!(delivered.insert(packet));
            }
        }
    }
}
