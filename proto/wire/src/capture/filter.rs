//! Reads and runs the classic BPF programs that `tcpdump -ddd` prints.

/// The offset from which Linux maps BPF loads to socket metadata instead of packet data.
const SKF_AD_OFF: u32 = 0xffff_f000;
const BPF_MEMWORDS: usize = 16;
const BPF_RET: u16 = 6;

/// A validated classic BPF program for packet capture. The default matches every frame.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Filter(Vec<Instruction>);

/// Why a BPF capture filter was rejected.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum FilterError {
    /// The text is not a valid program.
    #[error("the compiled filter is not a valid BPF program")]
    Malformed,
    /// The program has more than [`Filter::MAX_INSTRUCTIONS`] instructions.
    #[error(
        "the filter needs more than {} BPF instructions; simplify it",
        Filter::MAX_INSTRUCTIONS
    )]
    TooLong,
    /// The program has a loop or reads socket metadata.
    #[error("filters with 'protochain', 'inbound', 'outbound' or 'ifindex' are not supported")]
    Unsupported,
}

/// A classic BPF instruction, like Linux's `struct sock_filter`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
struct Instruction {
    code: u16,
    jt: u8,
    jf: u8,
    k: u32,
}

impl Default for Filter {
    fn default() -> Self {
        Self(vec![Instruction {
            code: BPF_RET,
            jt: 0,
            jf: 0,
            k: 1,
        }])
    }
}

impl Filter {
    /// The maximum number of BPF instructions in a filter.
    pub const MAX_INSTRUCTIONS: usize = 512;

    /// Parses the output of `tcpdump -ddd`: an instruction count, and then one instruction per line.
    pub fn parse(text: &str) -> Result<Self, FilterError> {
        let mut lines = text.lines();
        let count: Option<usize> = lines.next().and_then(|it| it.parse().ok());
        let program: Option<Vec<_>> = lines.map(Instruction::parse).collect();
        let program = program
            .filter(|it| !it.is_empty() && Some(it.len()) == count)
            .ok_or(FilterError::Malformed)?;
        if program.len() > Self::MAX_INSTRUCTIONS {
            return Err(FilterError::TooLong);
        }
        for (following, instruction) in program.iter().rev().enumerate() {
            instruction.validate(following)?;
        }
        Ok(Self(program))
    }

    /// The program as an array of `struct sock_filter`.
    pub fn encode(&self) -> Vec<[u8; 8]> {
        let encode = |it: &Instruction| {
            let ([a, b], [c, d, e, f]) = (it.code.to_ne_bytes(), it.k.to_ne_bytes());
            [a, b, it.jt, it.jf, c, d, e, f]
        };
        self.0.iter().map(encode).collect()
    }

    /// Whether the program accepts `frame`. A read past its end or a division by zero rejects it.
    pub fn matches(&self, frame: &[u8]) -> bool {
        self.run(frame).is_some_and(|length| length > 0)
    }

    fn run(&self, frame: &[u8]) -> Option<u32> {
        let (mut a, mut x, mut memory, mut next) = (0, 0, [0; BPF_MEMWORDS], 0);
        loop {
            let it = self.0.get(next)?;
            let operand = if it.code & 8 == 0 { it.k } else { x };
            next += 1;
            // The classes LD, LDX, ST, STX, ALU, JMP, RET and MISC.
            match it.code & 7 {
                0 => a = it.execute_load(frame, x, &memory)?,
                1 => x = it.execute_load(frame, x, &memory)?,
                2 => *memory.get_mut(it.k as usize)? = a,
                3 => *memory.get_mut(it.k as usize)? = x,
                4 => a = it.execute_alu(a, operand)?,
                5 => next += it.jump_offset(a, operand),
                BPF_RET => return Some(if it.code == BPF_RET { it.k } else { a }),
                _ if it.code & 0x80 == 0 => x = a,
                _ => a = x,
            }
        }
    }
}

impl Instruction {
    fn parse(line: &str) -> Option<Self> {
        let mut words = line.splitn(4, ' ');
        Some(Self {
            code: words.next()?.parse().ok()?,
            jt: words.next()?.parse().ok()?,
            jf: words.next()?.parse().ok()?,
            k: words.next()?.parse().ok()?,
        })
    }

    /// Checks that execution continues within the `following` instructions after this one, so that every program
    /// terminates, and that no socket metadata is read.
    fn validate(self, following: usize) -> Result<(), FilterError> {
        let skipped = match (self.code & 7, self.code >> 4) {
            (BPF_RET, _) => return Ok(()),
            (0, 2 | 3) | (5, 0) if self.k >= SKF_AD_OFF => return Err(FilterError::Unsupported),
            (5, 0) => self.k as usize,
            (5, _) => usize::from(self.jt.max(self.jf)),
            _ => 0,
        };
        (skipped < following)
            .then_some(())
            .ok_or(FilterError::Malformed)
    }

    fn execute_load(self, frame: &[u8], x: u32, memory: &[u32]) -> Option<u32> {
        let size = 4_usize >> ((self.code >> 3) & 3);
        let read = |offset: u32| {
            let bytes = frame.get(offset as usize..)?.get(..size)?;
            let append = |word: u32, byte: &u8| (word << 8) | u32::from(*byte);
            Some(bytes.iter().fold(0, append))
        };
        // The modes IMM, ABS, IND, MEM, LEN and MSH.
        match self.code >> 5 {
            0 => Some(self.k),
            1 => read(self.k),
            2 => read(self.k.checked_add(x)?),
            3 => memory.get(self.k as usize).copied(),
            4 => frame.len().try_into().ok(),
            5 => Some((read(self.k)? & 0xf) * 4),
            _ => None,
        }
    }

    fn execute_alu(self, a: u32, b: u32) -> Option<u32> {
        Some(match self.code >> 4 {
            0 => a.wrapping_add(b),
            1 => a.wrapping_sub(b),
            2 => a.wrapping_mul(b),
            3 => a.checked_div(b)?,
            4 => a | b,
            5 => a & b,
            6 => a.unbounded_shl(b),
            7 => a.unbounded_shr(b),
            8 => a.wrapping_neg(),
            9 => a.checked_rem(b)?,
            10 => a ^ b,
            _ => return None,
        })
    }

    fn jump_offset(self, a: u32, b: u32) -> usize {
        let is_true = match self.code >> 4 {
            0 => return self.k as usize,
            1 => a == b,
            2 => a > b,
            3 => a >= b,
            _ => a & b != 0,
        };
        usize::from(if is_true { self.jt } else { self.jf })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filter_that_reads_past_the_frame_end_does_not_match() {
        let arp = Filter::parse("4\n40 0 0 12\n21 0 1 2054\n6 0 0 262144\n6 0 0 0\n").unwrap();
        let mut frame = [8; 14];
        assert!(!arp.matches(&frame));
        frame[13] = 6;
        assert!(arp.matches(&frame));
        assert!(!arp.matches(&frame[..13]));
    }

    #[test]
    fn malformed_looping_and_oversized_filters_are_rejected() {
        let long = format!("513\n{}", "6 0 0 0\n".repeat(513));
        for (text, error) in [
            ("0\n", FilterError::Malformed),
            ("1\n0 0 0 1\n", FilterError::Malformed),
            ("2\n21 0 1 0\n6 0 0 0\n", FilterError::Malformed),
            ("2\n5 0 0 4294967295\n6 0 0 0\n", FilterError::Unsupported),
            (long.as_str(), FilterError::TooLong),
        ] {
            assert_eq!(Filter::parse(text), Err(error), "{text}");
        }
    }
}
