//! Reads values from the front of a fuzz input, padded with zeros.

/// The unread remainder of a fuzz input.
pub(crate) struct FuzzInput<'a>(pub(crate) &'a [u8]);

impl FuzzInput<'_> {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn read_u8(&mut self) -> u8 {
        let Some((first, rest)) = self.0.split_first() else {
            return 0;
        };
        self.0 = rest;
        *first
    }

    fn read_u16(&mut self) -> u16 {
        u16::from_be_bytes([self.read_u8(), self.read_u8()])
    }

    /// Reads a number, biased towards small values, boundary values and powers of two.
    pub(crate) fn read_u64_favoring_edge_cases(&mut self) -> u64 {
        let (how, value) = (self.read_u8(), u64::from(self.read_u8()));
        match how % 6 {
            0 => value,
            1 => u64::MAX - value,
            2 => 1 << (value % 64),
            3 => (1 << (value % 64)) - 1,
            // The layout of a Raft member ID: node ID and incarnation.
            4 => u64::from(self.read_u8()) << 32 | value,
            _ => value << 8 | u64::from(self.read_u8()),
        }
    }

    /// Reads a length byte and then up to that many bytes.
    pub(crate) fn read_bytes(&mut self) -> Vec<u8> {
        let length = usize::from(self.read_u8()).min(self.0.len());
        let (bytes, rest) = self.0.split_at(length);
        self.0 = rest;
        bytes.to_vec()
    }

    /// Applies up to five mutations to `bytes`, chosen by the input.
    pub(crate) fn mutate(&mut self, bytes: &mut Vec<u8>) {
        for _ in 0..self.read_u8() % 6 {
            let (how, at) = (self.read_u8(), usize::from(self.read_u16()));
            let at = at % (bytes.len() + 1);
            match how % 5 {
                0 => bytes.truncate(at),
                1 => {
                    let more = self.read_bytes();
                    bytes.splice(at..at, more);
                }
                2 => {
                    let end = (at + usize::from(self.read_u8())).min(bytes.len());
                    bytes.drain(at..end);
                }
                // Replace one byte with a varint, as postcard and protobuf encode numbers.
                3 => {
                    let mut number = self.read_u64_favoring_edge_cases();
                    let mut form = Vec::new();
                    while number >= 0x80 {
                        form.push(u8::try_from(number & 0x7f).unwrap() | 0x80);
                        number >>= 7;
                    }
                    form.push(u8::try_from(number).unwrap());
                    let end = (at + 1).min(bytes.len());
                    bytes.splice(at..end, form);
                }
                _ => {
                    let value = self.read_u8();
                    if let Some(byte) = bytes.get_mut(at) {
                        *byte ^= value;
                    }
                }
            }
        }
    }
}
