//! The payload keys and replay windows of one encrypted session.
//!
//! This state is never replicated, stored or cloned. A counter therefore exists only beside the random salt of its key,
//! which keeps nonces unique (docs/protocol/svr-encryption.md).

use types::{DropReason, Instant, SvrRole};
use wire::svr::payload::{Header, Salt, Secret, TrafficKey};

use crate::sequence::DuplicationSequence;
use crate::session_handshake::MessageStamp;

/// Below the limit for AES-GCM in RFC 8446 §5.5, also with jumbo frames.
const REKEY_PACKETS: u32 = 1 << 23;
const REKEY_US: u64 = 3_600_000_000;
/// Enough for two active nodes of the peer while one of them changes its key.
const RECEIVE_KEYS: usize = 3;

/// Encrypts and decrypts the packets of one session on one node.
#[derive(Debug)]
pub struct Cipher {
    uuid: u128,
    end: SvrRole,
    sending: Option<SendKey>,
    receiving: Vec<ReceiveKey>,
    /// No window covers the packets sent until then, so they are refused.
    floor: Option<MessageStamp>,
}

#[derive(Debug)]
struct SendKey {
    key: TrafficKey,
    used: u32,
    since_us: u64,
}

#[derive(Debug)]
struct ReceiveKey {
    key: TrafficKey,
    window: DuplicationSequence,
    latest: MessageStamp,
}

impl Cipher {
    /// For this router's `end` of the session `uuid`.
    pub const fn new(uuid: u128, end: SvrRole) -> Self {
        Self {
            uuid,
            end,
            sending: None,
            receiving: Vec::new(),
            floor: None,
        }
    }

    /// Refuses the packets that the peer sent up to `stamp`.
    pub fn refuse_until(&mut self, stamp: MessageStamp) {
        self.floor = self.floor.max(Some(stamp));
    }

    /// Replaces the content of `out` by the encrypted `packet`. `random` must be a cryptographic generator.
    pub fn seal(
        &mut self,
        secret: &Secret,
        sent_us: u64,
        random: impl FnOnce() -> Salt,
        packet: &[u8],
        out: &mut Vec<u8>,
    ) -> Option<()> {
        let is_usable = |it: &SendKey| {
            it.key.is_from(secret)
                && it.used < REKEY_PACKETS
                && sent_us.abs_diff(it.since_us) < REKEY_US
        };
        if !self.sending.as_ref().is_some_and(is_usable) {
            let key = secret.key(self.uuid, self.end, random())?;
            self.sending = Some(SendKey {
                key,
                used: 0,
                since_us: sent_us,
            });
        }
        let sending = self.sending.as_mut()?;
        sending.used += 1;
        sending.key.seal(sending.used, sent_us, packet, out)
    }

    /// Appends the decrypted packet to `out`, unless it is forged, repeated or older than `horizon`.
    pub fn open(
        &mut self,
        secrets: &[Secret],
        horizon: MessageStamp,
        sealed: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<(), DropReason> {
        const FORGED: DropReason = DropReason::PayloadForged;
        let header = Header::read(sealed).ok_or(FORGED)?;
        let stamp = MessageStamp {
            sent_us: header.sent_us,
            ..horizon
        };
        let is_recent = stamp >= horizon && Some(stamp) > self.floor;
        let check_age = is_recent.then_some(()).ok_or(DropReason::PayloadReplayed);
        let mut receiving = self.receiving.iter_mut();
        if let Some(known) = receiving.find(|it| it.key.salt() == header.salt) {
            if !secrets.iter().any(|it| known.key.is_from(it)) {
                return Err(FORGED);
            }
            known.key.open(sealed, out).ok_or(FORGED)?;
            check_age?;
            return known.admit(header.counter, stamp);
        }
        let sender = match self.end {
            SvrRole::Initiator => SvrRole::Responder,
            SvrRole::Responder => SvrRole::Initiator,
        };
        let key = secrets
            .iter()
            .filter_map(|it| it.key(self.uuid, sender, header.salt))
            .find(|it| it.open(sealed, out).is_some())
            .ok_or(FORGED)?;
        check_age?;
        let mut new = ReceiveKey {
            key,
            window: DuplicationSequence::default(),
            latest: stamp,
        };
        new.admit(header.counter, stamp)?;
        self.remember(new);
        Ok(())
    }

    fn remember(&mut self, key: ReceiveKey) {
        if self.receiving.len() >= RECEIVE_KEYS {
            self.receiving.sort_by_key(|it| it.latest);
            let oldest = self.receiving.remove(0);
            self.refuse_until(oldest.latest);
        }
        self.receiving.reserve_exact(1);
        self.receiving.push(key);
    }
}

impl ReceiveKey {
    fn admit(&mut self, counter: u32, stamp: MessageStamp) -> Result<(), DropReason> {
        // One process wrote all packets of a key, so a takeover at the peer must not make any of them look newer.
        let order = MessageStamp {
            met_at: Instant::START,
            ..stamp
        };
        if !self.window.is_new(counter.into(), order) {
            return Err(DropReason::PayloadReplayed);
        }
        self.window.mark_delivered(counter.into(), order);
        self.latest = self.latest.max(stamp);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    fn seal(cipher: &mut Cipher, sent_us: u64, salt: u8, packet: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        cipher
            .seal(
                &Secret::new("one"),
                sent_us,
                || [salt; 12],
                packet,
                &mut out,
            )
            .unwrap();
        out
    }

    fn open(cipher: &mut Cipher, sealed: &[u8]) -> Result<Vec<u8>, DropReason> {
        let (mut out, horizon) = (
            Vec::new(),
            MessageStamp {
                met_at: Instant::START,
                sent_us: 0,
            },
        );
        cipher.open(&["two", "one"].map(Secret::new), horizon, sealed, &mut out)?;
        Ok(out)
    }

    fn ends() -> [Cipher; 2] {
        [SvrRole::Initiator, SvrRole::Responder].map(|end| Cipher::new(7, end))
    }

    #[test]
    fn keys_change_by_count_and_by_age_without_loss() {
        let [mut sender, mut receiver] = ends();
        let mut all = vec![seal(&mut sender, 1, 1, b"")];
        sender.sending.as_mut().unwrap().used = REKEY_PACKETS - 1;
        all.extend(
            [(2, 2), (3, 3), (3 + REKEY_US, 4)].map(|(at, salt)| seal(&mut sender, at, salt, b"")),
        );
        let headers = all.iter().filter_map(|it| Header::read(it));
        assert!(headers.map(|it| (it.salt[0], it.counter)).eq([
            (1, 1),
            (1, REKEY_PACKETS),
            (3, 1),
            (4, 1)
        ]));
        assert!(
            [0, 3, 2, 1]
                .iter()
                .all(|it| open(&mut receiver, &all[*it]).is_ok())
        );
        assert_eq!(
            open(&mut receiver, &all[0]),
            Err(DropReason::PayloadReplayed)
        );
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn only_the_unaltered_packet_opens_and_only_at_its_receiver(packet: Vec<u8>, bit: usize) {
            let [mut sender, mut receiver] = ends();
            let sealed = seal(&mut sender, 1, 1, &packet);
            let (mut altered, at) = (sealed.clone(), bit / 8 % sealed.len());
            altered[at] ^= 1 << (bit % 8);
            for refused in [
                open(&mut receiver, &altered),
                open(&mut receiver, &sealed[..at]),
                open(&mut sender, &sealed),
                open(&mut Cipher::new(8, SvrRole::Responder), &sealed),
            ] {
                prop_assert_eq!(refused, Err(DropReason::PayloadForged));
            }
            prop_assert_eq!(open(&mut receiver, &sealed), Ok(packet));
        }

        #[test]
        fn no_order_delivers_a_packet_twice(order in prop::collection::vec(0..24_usize, 0..80)) {
            let [mut sender, mut receiver] = ends();
            let all: Vec<_> = (0..24_u8).map(|it| seal(&mut sender, u64::from(it) * REKEY_US / 4, it, &[it])).collect();
            let mut delivered = BTreeSet::new();
            for packet in order.iter().filter_map(|it| open(&mut receiver, &all[*it]).ok()) {
                prop_assert!(delivered.insert(packet));
            }
        }
    }
}
