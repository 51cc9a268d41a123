//! Fits a reply into the size that its client accepts (RFC 2131 §2, RFC 2132 §9.10).
//!
//! Options first overflow into the unused `file` and `sname` fields. If that is not enough, the least important ones
//! are omitted.

use std::cmp::Reverse;

use wire::dhcp::{Message, option};

/// The size of an IP packet that every client accepts.
const MIN_PACKET_LEN: usize = 576;
/// The largest reply, which needs no fragmentation on Ethernet.
const MAX_PACKET_LEN: usize = 1_500;
/// The IP and UDP headers, the fixed DHCP fields, the magic cookie and the end option.
const NON_OPTION_BYTES: usize = 20 + 8 + 236 + 4 + 1;
/// The code and length bytes of an option.
const OPTION_HEADER_LEN: usize = 2;
/// The longest value that is encoded as one option. Longer ones are split (RFC 3396).
const MAX_OPTION_VALUE_LEN: usize = 255;

/// The options that are never omitted. They fit the smallest packet.
const REQUIRED_OPTIONS: [u8; 4] = [
    option::MESSAGE_TYPE,
    option::SERVER_ID,
    option::LEASE_TIME,
    option::CLIENT_ID,
];
/// The options that take precedence over the order of the client's parameter request list.
const HIGH_PRIORITY_OPTIONS: [u8; 4] = [
    option::RELAY_AGENT,
    option::SUBNET_MASK,
    option::ROUTER,
    option::DOMAIN_SERVER,
];

/// Shortens `reply` to the maximum message size of `request`. Returns it with the codes of the omitted options.
pub(crate) fn fit_to_client(reply: Message, request: &Message) -> (Message, Vec<u8>) {
    let limit = match request.get(option::MAX_MESSAGE_SIZE) {
        Some(&[high, low]) => u16::from_be_bytes([high, low]).into(),
        Some(_) | None => MIN_PACKET_LEN,
    };
    let space = limit.clamp(MIN_PACKET_LEN, MAX_PACKET_LEN) - NON_OPTION_BYTES;
    if options_len(&reply) <= space {
        return (reply, Vec::new());
    }
    let mut kept = reply;
    let optional = kept
        .options
        .extract_if(.., |it, _| !REQUIRED_OPTIONS.contains(it));
    let mut optional: Vec<_> = optional.collect();
    let requested = request.get(option::PARAMETER_LIST).unwrap_or_default();
    optional.sort_by_key(|(code, _)| {
        let position = HIGH_PRIORITY_OPTIONS
            .iter()
            .chain(requested)
            .position(|it| it == code);
        position.unwrap_or(usize::MAX)
    });
    let (mut packed, mut omitted) = (kept.clone(), Vec::new());
    for (code, value) in optional {
        kept.set_option(code, value);
        if let Some(message) = pack_options(kept.clone(), space) {
            packed = message;
        } else {
            kept.options.remove(&code);
            omitted.push(code);
        }
    }
    (packed, omitted)
}

fn encoded_len(value: &[u8]) -> usize {
    value.len() + OPTION_HEADER_LEN * value.len().div_ceil(MAX_OPTION_VALUE_LEN).max(1)
}

fn options_len(message: &Message) -> usize {
    message.options.values().map(|it| encoded_len(it)).sum()
}

struct OptionOverloadField {
    bytes: Vec<u8>,
    /// The bytes that are still free, without the one for the end option.
    space: usize,
}

impl OptionOverloadField {
    /// Creates an empty option area for the `file` or `sname` header `field`. It has no space if that field already
    /// holds a value.
    fn new(field: &[u8]) -> Self {
        let is_unused = field.iter().all(|it| *it == 0);
        Self {
            bytes: Vec::new(),
            space: if is_unused { field.len() - 1 } else { 0 },
        }
    }

    fn push(&mut self, code: u8, value: &[u8]) -> Option<()> {
        let length = u8::try_from(value.len()).ok()?;
        self.space = self.space.checked_sub(encoded_len(value))?;
        self.bytes.extend([code, length].iter().chain(value));
        Some(())
    }

    /// Copies the options to `field`, and returns whether there are any.
    fn write(&self, field: &mut [u8]) -> bool {
        if !self.bytes.is_empty() {
            for (target, byte) in field
                .iter_mut()
                .zip(self.bytes.iter().chain(&[option::END]))
            {
                *target = *byte;
            }
        }
        !self.bytes.is_empty()
    }
}

/// Arranges the options of `message` so that at most `space` bytes remain in the options field; `None` if they do not fit.
fn pack_options(mut message: Message, space: usize) -> Option<Message> {
    if options_len(&message) <= space {
        return Some(message);
    }
    // Relay agents do not look for their option in the other fields (RFC 3046 §2.1).
    let is_movable = |code: &u8| !REQUIRED_OPTIONS.contains(code) && *code != option::RELAY_AGENT;
    let movable = message.options.extract_if(.., |code, _| is_movable(code));
    let mut movable: Vec<_> = movable.collect();
    message.set_option(option::OVERLOAD, [0]);
    let mut space = space.checked_sub(options_len(&message))?;
    let [mut file, mut sname] = [
        OptionOverloadField::new(&message.file),
        OptionOverloadField::new(&message.sname),
    ];
    // Not all clients join split options, so only those that are split anyway fill the gaps.
    movable.sort_by_key(|(_, it)| (it.len() > MAX_OPTION_VALUE_LEN, Reverse(it.len())));
    for (code, mut value) in movable {
        if encoded_len(&value) > space && value.len() <= MAX_OPTION_VALUE_LEN {
            file.push(code, &value)
                .or_else(|| sname.push(code, &value))?;
            continue;
        }
        let headers_len =
            OPTION_HEADER_LEN * space.div_ceil(MAX_OPTION_VALUE_LEN + OPTION_HEADER_LEN);
        let mut rest = value.split_off(value.len().min(space.saturating_sub(headers_len)));
        space = space.checked_sub(encoded_len(&value))?;
        message.set_option(code, value);
        for field in [&mut file, &mut sname] {
            let length = rest
                .len()
                .min(field.space.saturating_sub(OPTION_HEADER_LEN));
            if length > 0 {
                field.push(code, rest.drain(..length).as_slice())?;
            }
        }
        rest.is_empty().then_some(())?;
    }
    let (in_file, in_sname) = (
        file.write(&mut message.file),
        sname.write(&mut message.sname),
    );
    message.set_option(
        option::OVERLOAD,
        [u8::from(in_file) + 2 * u8::from(in_sname)],
    );
    Some(message)
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};
    use types::MacAddr;
    use wire::dhcp::MessageType;

    use super::*;

    fn request_and_reply() -> [Message; 2] {
        [MessageType::REQUEST, MessageType::ACK].map(|it| Message::new(it, 1, MacAddr([2; 6])))
    }

    #[test]
    fn options_overflow_before_the_last_requested_one_is_omitted() {
        let [mut request, mut reply] = request_and_reply();
        request.set_option(option::PARAMETER_LIST, [226, 225, 224]);
        for (code, length) in [(3, 4), (224, 120), (225, 120), (226, 250)] {
            reply.set_option(code, vec![code; length]);
        }
        let (fitted, omitted) = fit_to_client(reply.clone(), &request);
        assert_eq!((fitted.get(52), omitted), (Some(&[1][..]), vec![224]));
        reply.file[0] = b'a';
        assert_eq!(fit_to_client(reply.clone(), &request).1, [225, 224]);
        request.set_option(option::MAX_MESSAGE_SIZE, 800_u16.to_be_bytes());
        assert_eq!(fit_to_client(reply.clone(), &request), (reply, vec![]));
    }

    #[test]
    fn random_replies_fit_the_limit_and_keep_each_option_whole_or_omit_it() {
        let (mut overloaded, mut shortened) = (0, 0);
        for seed in 0..2_000 {
            let mut rng = StdRng::seed_from_u64(seed);
            let [mut request, mut reply] = request_and_reply();
            let limit: u16 = rng.random_range(0..1_700);
            request.set_option(option::MAX_MESSAGE_SIZE, limit.to_be_bytes());
            let sizes = [
                (61, 255),
                (82, 300),
                (6, 32),
                (121, 216),
                (43, 400),
                (17, 400),
            ];
            for (code, max_len) in sizes {
                let length = rng.random_range(0..=max_len);
                let value: Vec<u8> = (0..length).map(|_| rng.random()).collect();
                reply.set_option(code, value);
            }
            (reply.file[0], reply.sname[0]) = (rng.random_range(0..2), rng.random_range(0..2));

            let (fitted, omitted) = fit_to_client(reply.clone(), &request);
            let bytes = fitted.encode();
            assert!(
                bytes.len() + 28 <= usize::from(limit.clamp(576, 1_500)),
                "seed {seed}"
            );
            reply.options.retain(|code, _| !omitted.contains(code));
            assert_eq!(Message::parse(&bytes), Some(reply), "seed {seed}");
            assert!(!omitted.contains(&option::CLIENT_ID), "seed {seed}");
            overloaded += u32::from(fitted.get(option::OVERLOAD).is_some());
            shortened += u32::from(!omitted.is_empty());
        }
        assert!(overloaded > 100 && shortened > 100);
    }
}
