//! The keys and algorithms of a security policy.

use types::{DropReason, Name};
use wire::svr::{Attributes, Block, Header, IV_LEN, Invalid, Key, Period, TAG_LEN};

/// What two peers have in common. Each takes all of its keys and signs with one, so that they are changed without a gap.
#[derive(Clone, Debug)]
pub struct Security {
    /// The policy's name.
    pub name: Name,
    /// The keys by their ids; the first one signs.
    pub keys: Vec<(u32, Key)>,
    /// A signature is good for some seconds only, and both routers need the time of day.
    pub is_time_based: bool,
    /// The attributes are not sent in clear.
    pub encrypts: bool,
}

impl Security {
    /// Appends metadata, `data` and the tag of all that is in `out` then. Nobody may be able to foresee `iv`.
    pub fn seal(
        &self,
        out: &mut Vec<u8>,
        (header, attributes): (&Header<'_>, &Attributes<'_>),
        data: &[u8],
        unix_ms: u64,
        iv: [u8; IV_LEN],
    ) -> Result<(), Invalid> {
        let (id, key) = self.keys.first().ok_or(Invalid::Cipher)?;
        let header = Header {
            security_id: Some(*id),
            ..*header
        };
        wire::svr::write(out, &header, attributes, self.encrypts.then_some((key, iv)))?;
        out.extend(data);
        key.sign(out, self.period(unix_ms));
        Ok(())
    }

    /// The attributes of `block` and the data behind them, if the `payload` that it stands in was signed by a peer.
    /// `buffer` holds what is decrypted.
    ///
    /// # Errors
    /// `MetadataForged`, and `MetadataMalformed` only for what is signed.
    pub fn open<'a: 'b, 'b>(
        &self,
        payload: &[u8],
        block: &Block<'a>,
        unix_ms: u64,
        buffer: &'b mut Vec<u8>,
    ) -> Result<(Attributes<'b>, &'a [u8]), DropReason> {
        let mut keys = self.keys.iter();
        let key = keys.find(|(id, _)| Some(*id) == block.header.security_id);
        let key = key.filter(|(_, key)| key.verify(payload, self.period(unix_ms)));
        let signed = key.zip(block.rest.split_last_chunk::<TAG_LEN>());
        let ((_, key), (data, _)) = signed.ok_or(DropReason::MetadataForged)?;
        let section = if self.encrypts {
            key.decrypt(block.attributes, buffer)
        } else {
            Ok(block.attributes)
        };
        let attributes = section.and_then(Attributes::read);
        Ok((attributes.map_err(|_| DropReason::MetadataMalformed)?, data))
    }

    /// The replay horizon of a node that becomes active at `unix_ms`, until a hello shows the peer's clock.
    pub const fn first_horizon_us(&self, unix_ms: u64) -> u64 {
        if self.is_time_based {
            unix_ms.saturating_mul(1_000)
        } else {
            u64::MAX
        }
    }

    fn period(&self, unix_ms: u64) -> Option<Period> {
        self.is_time_based.then(|| Period::of(unix_ms))
    }
}
