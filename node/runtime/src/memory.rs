//! What of this program is in memory, and need not be.
//!
//! *The program's file*: the kernel maps 64 KiB around every instruction that was ever run and every constant that was ever
//! read, and a start needs much that is never needed again. Given back, only what is used comes back, by itself.
//!
//! *Heap*: the C library keeps what was freed between what is in use, as much as there was at the busiest moment.
#![expect(
    unsafe_code,
    reason = "madvise(2) and malloc_trim(3) have no safe form"
)]

use std::ffi::c_void;
use std::io;
use std::ops::Range;
use std::ptr::NonNull;

use nix::sys::mman::{MmapAdvise, madvise};

/// Gives the memory of this program's instructions and constants back; returns how many bytes of them there are. Nothing is
/// lost: they are in the program's file, and in the kernel's cache of it.
pub fn give_back_program() -> io::Result<usize> {
    let maps = std::fs::read_to_string("/proc/self/smaps")?;
    let own: fn() -> io::Result<usize> = give_back_program;
    let ranges = unchanged_of_file_with(&maps, own as usize)
        .ok_or_else(|| io::Error::other("the program does not find itself"))?;
    for range in &ranges {
        let address = std::ptr::without_provenance_mut::<c_void>(range.start);
        let address = NonNull::new(address).ok_or(io::ErrorKind::InvalidData)?;
        // SAFETY: the mapping is of the program's file and stays for as long as it runs. It cannot be written and has no page
        // that ever was, so each is what the file says, and comes back as that.
        unsafe { madvise(address, range.len(), MmapAdvise::MADV_DONTNEED) }?;
    }
    Ok(ranges.iter().map(Range::len).sum())
}

/// Gives back what is free in the heap; says whether there was any. Other C libraries than glibc do so by themselves.
pub fn give_back_free() -> bool {
    #[cfg(target_env = "gnu")]
    // SAFETY: nothing in use is touched, and the allocator holds its own locks meanwhile.
    return unsafe { nix::libc::malloc_trim(0) } == 1;
    #[cfg(not(target_env = "gnu"))]
    false
}

/// One entry of `smaps`, see proc(5).
struct Mapping<'a> {
    range: Range<usize>,
    /// Device and inode.
    file: (&'a str, &'a str),
    is_read_only: bool,
    /// Of the two kinds of pages that are its own and not the file's, in memory and in swap, those of which it has none. The
    /// loader writes addresses into what is read-only afterwards.
    kinds_without_pages: u8,
}

impl<'a> Mapping<'a> {
    fn begun_by(words: &[&'a str]) -> Option<Self> {
        let [range, rights, _offset, device, inode] = *words.first_chunk()?;
        let (start, end) = range.split_once('-')?;
        let [start, end] = [start, end].map(|text| usize::from_str_radix(text, 16).ok());
        Some(Self {
            range: start?..end?,
            file: (device, inode),
            is_read_only: matches!(rights, "r--p" | "r-xp"),
            kinds_without_pages: 0,
        })
    }
}

/// Those mappings of the file that is at `address` which nobody has changed, or can.
fn unchanged_of_file_with(smaps: &str, address: usize) -> Option<Vec<Range<usize>>> {
    let mut all: Vec<Mapping<'_>> = Vec::new();
    for line in smaps.lines() {
        let words: Vec<_> = line.split_whitespace().collect();
        if let ["Anonymous:" | "Swap:", "0", "kB"] = words.as_slice() {
            all.last_mut()?.kinds_without_pages += 1;
        }
        all.extend(Mapping::begun_by(&words));
    }
    let own = all
        .iter()
        .find(|mapping| mapping.range.contains(&address))?;
    let file = Some(own.file).filter(|(_, inode)| *inode != "0")?;
    all.retain(|it| it.file == file && it.is_read_only && it.kinds_without_pages == 2);
    Some(all.into_iter().map(|mapping| mapping.range).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_of_the_programs_file_and_was_never_written_is_given_back() {
        let smaps = [
            ("1000-2000 r--p 00000000 00:1f 7 /usr/bin/tandem", 0, 0),
            ("2000-5000 r-xp 00001000 00:1f 7 /usr/bin/tandem", 0, 0),
            ("5000-6000 r--p 00004000 00:1f 7 /usr/bin/tandem", 4, 0),
            ("6000-7000 r--p 00005000 00:1f 7 /usr/bin/tandem", 0, 4),
            ("7000-8000 rw-p 00006000 00:1f 7 /usr/bin/tandem", 0, 0),
            ("8000-9000 r-xp 00000000 00:00 0", 0, 0),
            ("9000-a000 r-xp 00000000 00:1f 8 /usr/lib/libc.so.6", 0, 0),
        ]
        .map(|(head, own, away)| {
            format!("{head}\nAnonymous:  {own} kB\nSwap:  {away} kB\nVmFlags: rd mr mw me\n")
        })
        .concat();
        let found = |address| unchanged_of_file_with(&smaps, address);
        assert_eq!(found(0x4fff), Some(vec![0x1000..0x2000, 0x2000..0x5000]));
        assert_eq!([found(0x8800), found(0xffff)], [None, None]);
    }

    #[test]
    fn the_program_goes_on_without_noticing() {
        assert!(give_back_program().unwrap() > 4096);
        assert!(give_back_program().unwrap() > 4096);
    }

    #[test]
    #[cfg(target_env = "gnu")]
    fn what_was_freed_between_others_is_given_back() {
        let pieces: Vec<_> = (0..20_000).map(|_| vec![7_u8; 1_000]).collect();
        let kept: Vec<_> = pieces.into_iter().step_by(100).collect();
        assert!(give_back_free());
        assert!(kept.iter().all(|piece| piece.len() == 1_000));
    }
}
