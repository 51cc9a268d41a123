//! The cleartext metadata attributes: those needed to select a key, and those that describe a single packet.

use types::Endpoint;

use super::Invalid;
use super::tlv::{Value, keep, put, walk};
use crate::bytes::{be32, byte};

const SECURITY_ID: u16 = 16;
pub(super) const DISABLE_FORWARD: u16 = 18;
const CONTROL: u16 = 24;
const HEALTH_CHECK: u16 = 46;
// Ours.
const CAPABILITIES: u16 = 0x8004;
const WAYPORT: u16 = 0x8005;
const NUMBERS: u16 = 0x8006;
const SEQUENCE: u16 = 0x800a;
const ROUTER: u16 = 0x8010;
const SENT: u16 = 0x8011;
const OBSERVED: u16 = 0x8012;
const TTL: u16 = 0x8013;
const SPEAKER: u16 = 0x8014;
const PROBE: u16 = 0x8015;
const PROBE_REPLY: u16 = 0x8016;
const RECEIVER: u16 = 0x8019;
const ANEW: u16 = 0x801a;

/// Each field is one attribute; what is `None` is not sent.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Header<'a> {
    /// The key that has signed.
    pub security_id: Option<u32>,
    /// "Stop sending forward metadata."
    pub disable_forward: Option<()>,
    /// The packet was made by a router, and is delivered to nobody.
    pub control: Option<Control>,
    /// "Do you know this session?"
    pub health_check: Option<HealthCheck>,
    /// What the sender understands.
    pub capabilities: Option<Capabilities>,
    /// The responder's port of the session that this is about: the signature does not cover the ports of the packet.
    pub wayport: Option<u16>,
    /// Where that session's TCP stands.
    pub numbers: Option<Numbers>,
    /// The packet goes two ways, and this is the number of both.
    pub sequence: Option<u64>,
    /// The sender, as its peers know it.
    pub router: Option<&'a str>,
    /// Whom it is for: others may have the same key.
    pub receiver: Option<&'a str>,
    /// When it was sent, in microseconds of Unix time; higher each time.
    pub sent_us: Option<u64>,
    /// From where the receiver's last word about this path came.
    pub observed: Option<Endpoint>,
    /// The TTL that the packet would have without metadata.
    pub ttl: Option<u8>,
    /// Which process speaks for the router.
    pub speaker: Option<Speaker>,
    /// That one has taken over none of the receiver's sessions, and has had the role for so many milliseconds.
    pub anew_ms: Option<u32>,
    /// To be sent back at once.
    pub probe: Option<Probe>,
    /// Sent back.
    pub probe_reply: Option<Probe>,
}

/// Why a router has made a packet.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Control {
    /// For nothing but the metadata that it has.
    KeepAlive,
    /// "I do not know this flow: send metadata."
    EnableMetadata,
    /// "I know it: send none."
    DisableMetadata,
    /// The answer to a health check.
    SessionExists,
    /// None of these; never 1, 2, 3 or 8.
    Other(u8),
}

impl Control {
    /// The payload lists sessions that the sender holds after a takeover.
    pub const INVENTORY: Self = Self::Other(128);
}

/// Which question it is.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum HealthCheck {
    /// The first.
    Request,
    /// One after another that had no answer.
    Retry,
}

/// What a router understands, a bit each.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Capabilities(pub u32);

impl Capabilities {
    /// AES-CBC with HMAC-SHA-256.
    pub const CBC_HMAC: Self = Self(1);
    /// The session health check.
    pub const HEALTH_CHECK: Self = Self(1 << 4);
    /// Packets that come two ways.
    pub const DUPLICATION: Self = Self(1 << 5);
    /// Encrypted sessions.
    pub const ENCRYPTION: Self = Self(1 << 6);
    /// Lists of sessions after a takeover.
    pub const INVENTORY: Self = Self(1 << 7);
    /// What this release does.
    pub const OURS: Self = Self(
        Self::CBC_HMAC.0
            | Self::HEALTH_CHECK.0
            | Self::DUPLICATION.0
            | Self::ENCRYPTION.0
            | Self::INVENTORY.0,
    );

    /// Whether all of `other` are among them.
    pub const fn has(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }
}

/// The two numbers of a TCP segment.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Numbers {
    /// Sequence number.
    pub seq: u32,
    /// Acknowledgment number.
    pub ack: u32,
}

impl Numbers {
    /// Those of a segment that goes the other way now.
    #[must_use]
    pub const fn back(self) -> Self {
        Self {
            seq: self.ack,
            ack: self.seq,
        }
    }
}

/// One run of one node.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Speaker {
    /// The same for nodes that share their sessions.
    pub cluster: u32,
    /// Its number there.
    pub node: u8,
    /// Another one after each start.
    pub boot: u64,
}

/// One packet of a link test.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Probe {
    /// Counts the probes of a path.
    pub sequence: u32,
    /// When it was sent, in microseconds of its sender's own clock.
    pub sent_us: u64,
}

impl<'a> Header<'a> {
    pub(super) fn read(section: &'a [u8]) -> Result<Self, Invalid> {
        let mut it = Self::default();
        walk(section, |kind, value| match kind {
            SECURITY_ID => keep(&mut it.security_id, value),
            DISABLE_FORWARD => keep(&mut it.disable_forward, value),
            CONTROL => keep(&mut it.control, value),
            HEALTH_CHECK => keep(&mut it.health_check, value),
            CAPABILITIES => keep(&mut it.capabilities, value),
            WAYPORT => keep(&mut it.wayport, value),
            NUMBERS => keep(&mut it.numbers, value),
            SEQUENCE => keep(&mut it.sequence, value),
            ROUTER => keep(&mut it.router, value),
            RECEIVER => keep(&mut it.receiver, value),
            SENT => keep(&mut it.sent_us, value),
            OBSERVED => keep(&mut it.observed, value),
            TTL => keep(&mut it.ttl, value),
            SPEAKER => keep(&mut it.speaker, value),
            ANEW => keep(&mut it.anew_ms, value),
            PROBE => keep(&mut it.probe, value),
            PROBE_REPLY => keep(&mut it.probe_reply, value),
            _ => Some(()),
        })?;
        Ok(it)
    }

    pub(super) fn write(&self, out: &mut Vec<u8>) -> Result<(), Invalid> {
        put(out, SECURITY_ID, self.security_id)?;
        put(out, DISABLE_FORWARD, self.disable_forward)?;
        put(out, CONTROL, self.control)?;
        put(out, HEALTH_CHECK, self.health_check)?;
        put(out, CAPABILITIES, self.capabilities)?;
        put(out, WAYPORT, self.wayport)?;
        put(out, NUMBERS, self.numbers)?;
        put(out, SEQUENCE, self.sequence)?;
        put(out, ROUTER, self.router)?;
        put(out, RECEIVER, self.receiver)?;
        put(out, SENT, self.sent_us)?;
        put(out, OBSERVED, self.observed)?;
        put(out, TTL, self.ttl)?;
        put(out, SPEAKER, self.speaker)?;
        put(out, ANEW, self.anew_ms)?;
        put(out, PROBE, self.probe)?;
        put(out, PROBE_REPLY, self.probe_reply)
    }
}

impl Value<'_> for Control {
    fn read(bytes: &[u8]) -> Option<Self> {
        Some(match u8::read(bytes)? {
            1 => Self::KeepAlive,
            2 => Self::EnableMetadata,
            3 => Self::DisableMetadata,
            8 => Self::SessionExists,
            other => Self::Other(other),
        })
    }

    fn write(&self, out: &mut Vec<u8>) -> Option<()> {
        let number = match *self {
            Self::KeepAlive => 1,
            Self::EnableMetadata => 2,
            Self::DisableMetadata => 3,
            Self::SessionExists => 8,
            Self::Other(1..=3 | 8) => return None,
            Self::Other(other) => other,
        };
        number.write(out)
    }
}

impl Value<'_> for HealthCheck {
    fn read(bytes: &[u8]) -> Option<Self> {
        match bytes {
            [1] => Some(Self::Request),
            [2] => Some(Self::Retry),
            _ => None,
        }
    }

    fn write(&self, out: &mut Vec<u8>) -> Option<()> {
        match self {
            Self::Request => 1_u8.write(out),
            Self::Retry => 2_u8.write(out),
        }
    }
}

impl Value<'_> for Capabilities {
    fn read(bytes: &[u8]) -> Option<Self> {
        u32::read(bytes).map(Self)
    }

    fn write(&self, out: &mut Vec<u8>) -> Option<()> {
        self.0.write(out)
    }
}

impl Value<'_> for Numbers {
    fn read(bytes: &[u8]) -> Option<Self> {
        Some(Self {
            seq: be32(bytes, 0)?,
            ack: u32::read(bytes.get(4..)?)?,
        })
    }

    fn write(&self, out: &mut Vec<u8>) -> Option<()> {
        self.seq.write(out)?;
        self.ack.write(out)
    }
}

impl Value<'_> for Speaker {
    fn read(bytes: &[u8]) -> Option<Self> {
        Some(Self {
            cluster: be32(bytes, 0)?,
            node: byte(bytes, 4)?,
            boot: u64::read(bytes.get(5..)?)?,
        })
    }

    fn write(&self, out: &mut Vec<u8>) -> Option<()> {
        self.cluster.write(out)?;
        self.node.write(out)?;
        self.boot.write(out)
    }
}

impl Value<'_> for Probe {
    fn read(bytes: &[u8]) -> Option<Self> {
        Some(Self {
            sequence: be32(bytes, 0)?,
            sent_us: u64::read(bytes.get(4..)?)?,
        })
    }

    fn write(&self, out: &mut Vec<u8>) -> Option<()> {
        self.sequence.write(out)?;
        self.sent_us.write(out)
    }
}
