//! The keys and algorithms of a security policy.

use types::{DropReason, Name};
use wire::svr::{Attributes, Block, Header, IV_LEN, Invalid, Key, TAG_LEN, TimeWindow};

/// The security policy that two SVR peers share. Each peer accepts all keys and signs with one, so keys can be rotated
/// without an outage.
#[derive(Clone, Debug)]
pub struct SecurityPolicy {
    /// The policy's name.
    pub name: Name,
    /// The keys with their IDs; the first key signs.
    pub keys: Vec<(u32, Key)>,
    /// Whether signatures expire after a few seconds, which requires synchronized clocks on both routers.
    pub is_time_based: bool,
    /// Whether the metadata attributes are encrypted.
    pub encrypts: bool,
}

impl SecurityPolicy {
    /// Appends the metadata, `data`, and an authentication tag over the whole of `out`. `iv` must be unpredictable.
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

    /// Verifies the signature of `payload`, and returns the attributes of its metadata `block` and the data that
    /// follows them. `buffer` receives the decrypted attributes.
    ///
    /// # Errors
    /// `MetadataForged` if verification fails. `MetadataMalformed` only if the signature is valid.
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

    fn period(&self, unix_ms: u64) -> Option<TimeWindow> {
        self.is_time_based.then(|| TimeWindow::of(unix_ms))
    }
}
