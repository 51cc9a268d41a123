//! The keys and algorithms of a security policy.

use types::{DropReason, Name};
use wire::svr::{
    Attributes, HMAC_TAG_LEN, Header, IV_LEN, MetadataBlock, MetadataError, MetadataKey,
    SignatureTimeWindow,
};

/// The security policy that two SVR peers share. Each peer accepts all keys and signs with one, so keys can be rotated
/// without an outage.
#[derive(Clone, Debug)]
pub struct SecurityPolicy {
    /// The policy's name.
    pub name: Name,
    /// The authentication keys with their IDs. The first key signs; all are accepted. Empty on a path to a peer that
    /// has a key pair.
    pub authentication_keys: Vec<(u32, MetadataKey)>,
    /// Whether signatures expire after a few seconds, which requires synchronized clocks on both routers.
    pub signatures_expire: bool,
    /// Whether the metadata attributes are encrypted.
    pub encrypts_attributes: bool,
}

impl SecurityPolicy {
    /// The policy `name` on a path to a peer that has a key pair. It accepts no signature.
    pub const fn for_key_pair(name: Name) -> Self {
        Self {
            name,
            authentication_keys: Vec::new(),
            signatures_expire: false,
            encrypts_attributes: true,
        }
    }

    /// Whether the path with this policy has no shared key, so that it needs keys from a [`crate::KeyExchange`].
    pub const fn uses_key_pair(&self) -> bool {
        self.authentication_keys.is_empty()
    }

    /// Appends the SVR metadata, `data`, and an authentication tag over the whole of `out`. `iv` must be unpredictable.
    pub fn write_signed(
        &self,
        out: &mut Vec<u8>,
        (header, attributes): (&Header<'_>, &Attributes<'_>),
        data: &[u8],
        unix_ms: u64,
        iv: [u8; IV_LEN],
    ) -> Result<(), MetadataError> {
        let (id, key) = self
            .authentication_keys
            .first()
            .ok_or(MetadataError::Decryption)?;
        let header = Header {
            signing_key_id: Some(*id),
            ..*header
        };
        let encryption = self.encrypts_attributes.then_some((key, iv));
        wire::svr::write(out, &header, attributes, encryption)?;
        out.extend(data);
        key.sign(out, self.signature_time_window(unix_ms));
        Ok(())
    }

    /// Verifies the signature of `payload`, and returns the attributes of its metadata `block` and the data that
    /// follows them. `buffer` receives the decrypted attributes.
    ///
    /// # Errors
    /// `MetadataForged` if verification fails. `MetadataMalformed` only if the signature is valid.
    pub fn verify_and_read<'a: 'b, 'b>(
        &self,
        payload: &[u8],
        block: &MetadataBlock<'a>,
        unix_ms: u64,
        buffer: &'b mut Vec<u8>,
    ) -> Result<(Attributes<'b>, &'a [u8]), DropReason> {
        let mut keys = self.authentication_keys.iter();
        let key = keys.find(|(id, _)| Some(*id) == block.header.signing_key_id);
        let key = key.filter(|(_, key)| key.verify(payload, self.signature_time_window(unix_ms)));
        let signed = key.zip(block.following_bytes.split_last_chunk::<HMAC_TAG_LEN>());
        let ((_, key), (data, _)) = signed.ok_or(DropReason::MetadataForged)?;
        let section = if self.encrypts_attributes {
            key.decrypt(block.attributes, buffer)
        } else {
            Ok(block.attributes)
        };
        let attributes = section.and_then(Attributes::read);
        Ok((attributes.map_err(|_| DropReason::MetadataMalformed)?, data))
    }

    /// The send time before which a peer's messages are rejected as replays, on a node that became active at `unix_ms`
    /// and has not yet learned the peer's clock from a hello.
    pub const fn initial_replay_cutoff_us(&self, unix_ms: u64) -> u64 {
        if self.uses_key_pair() {
            // No other process, and no earlier active period, has had the keys.
            0
        } else if self.signatures_expire {
            unix_ms.saturating_mul(1_000)
        } else {
            u64::MAX
        }
    }

    fn signature_time_window(&self, unix_ms: u64) -> Option<SignatureTimeWindow> {
        self.signatures_expire
            .then(|| SignatureTimeWindow::from_unix_ms(unix_ms))
    }
}
