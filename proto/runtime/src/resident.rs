//! Keeps memory resident, because a heartbeat delayed by paging causes a failover.
#![expect(
    unsafe_code,
    reason = "mallopt(3), munlock(2) and madvise(2) have no safe form"
)]

use std::fs::File;
use std::io;
use std::ops::Range;

use nix::libc;
use nix::sys::mman::{MlockAllFlags, mlockall};
use nix::sys::resource::{RLIM_INFINITY, Resource, getrlimit, setrlimit};
use object::read::elf::ElfFile64;
use object::{Endianness, Object as _, ObjectSection as _, ReadCache, SectionKind};

/// The sections of the executable that only the dynamic loader or a panic reads. They are a quarter of its size.
const RARELY_READ_ELF_SECTIONS: [&str; 4] = [
    ".rela.dyn",
    ".gcc_except_table",
    ".eh_frame_hdr",
    ".eh_frame",
];
/// An upper bound on the page size, in bytes: a multiple of every page size that Linux uses.
const MAX_PAGE_SIZE_BYTES: u64 = 64 << 10;

/// Makes glibc allocate every large block with its own `mmap`. Such a block uses memory only for the pages in use, and
/// returns it to the system when freed.
///
/// By default glibc raises its mmap threshold whenever a large block is freed. Later blocks then come from its arenas,
/// which cannot shrink while memory is locked, so each arena would keep the memory of every large buffer.
///
/// Also gives each thread its own arena. Beyond its default limit of eight per core, glibc assigns the existing arenas
/// to new threads in turn. Short-lived threads would then enlarge every arena, and a heartbeat thread could wait for
/// the lock of a session processor's arena. Call this before starting any thread.
pub fn configure_allocator() {
    #[cfg(target_env = "gnu")]
    // SAFETY: the settings only affect where later allocations are placed.
    unsafe {
        // The threshold is larger than a typical batch of session changes, and smaller than the buffers that commits
        // allocate and free: transmit queues and the control group's snapshots.
        libc::mallopt(libc::M_MMAP_THRESHOLD, 128 << 10);
        libc::mallopt(libc::M_TRIM_THRESHOLD, 4 << 20);
        // A new thread reuses the arena of one that has ended, so only concurrent threads count.
        libc::mallopt(libc::M_ARENA_MAX, 256);
    }
}

/// Locks the process's current and future memory into RAM, including code that only a takeover runs. Call it early,
/// while no other thread is locking memory.
///
/// Fails unless locking is unlimited (`CAP_IPC_LOCK`, or an infinite `RLIMIT_MEMLOCK`), because a later allocation
/// would fail under a limit.
pub fn lock_process_memory() -> io::Result<()> {
    let (soft, hard) = getrlimit(Resource::RLIMIT_MEMLOCK)?;
    if soft == RLIM_INFINITY {
        return lock_all_pages();
    }
    // With a limit of zero, locking succeeds only with `CAP_IPC_LOCK`.
    setrlimit(Resource::RLIMIT_MEMLOCK, 0, hard)?;
    let locked = lock_all_pages();
    setrlimit(Resource::RLIMIT_MEMLOCK, soft, hard)?;
    locked
}

fn lock_all_pages() -> io::Result<()> {
    mlockall(MlockAllFlags::MCL_CURRENT)?;
    // Tables and stacks are mapped at their largest, and cost nothing until they are used.
    let when_used = MlockAllFlags::from_bits_retain(libc::MCL_ONFAULT);
    mlockall(MlockAllFlags::MCL_FUTURE | when_used)?;
    for pages in rarely_read_page_ranges().unwrap_or_default() {
        let (start, length) = (pages.start as *mut libc::c_void, pages.len());
        // SAFETY: the pages are an unmodified mapping of the executable, so an access reads the same bytes again.
        unsafe {
            libc::munlock(start, length);
            libc::madvise(start, length, libc::MADV_DONTNEED);
        }
    }
    Ok(())
}

/// The addresses of the whole pages within [`RARELY_READ_ELF_SECTIONS`]; `None` if the executable cannot be read.
fn rarely_read_page_ranges() -> Option<Vec<Range<usize>>> {
    let file = ReadCache::new(File::open("/proc/self/exe").ok()?);
    let elf = ElfFile64::<Endianness, _>::parse(&file).ok()?;
    // SAFETY: the call only reads the process's auxiliary vector.
    let entry = unsafe { libc::getauxval(libc::AT_ENTRY) };
    let base = entry.checked_sub(elf.entry())?;
    // If the program was started as an argument of the dynamic loader, `/proc/self/exe` is the loader.
    let text = elf.section_by_name(".text")?;
    let here = rarely_read_page_ranges as *const () as u64;
    if here.checked_sub(base + text.address())? >= text.size() {
        return None;
    }
    let sections = RARELY_READ_ELF_SECTIONS
        .iter()
        .filter_map(|name| elf.section_by_name(name));
    let read_only = sections.filter(|it| it.kind() != SectionKind::Data);
    let pages = read_only.filter_map(|section| {
        let start = base + section.address();
        let end = (start + section.size()) / MAX_PAGE_SIZE_BYTES * MAX_PAGE_SIZE_BYTES;
        let start = start.next_multiple_of(MAX_PAGE_SIZE_BYTES);
        Some(usize::try_from(start).ok()?..usize::try_from(end).ok()?)
    });
    Some(pages.filter(|it| !it.is_empty()).collect())
}

/// Raises the soft limit on open file descriptors to 16,384, or to the hard limit if that is lower. Returns the
/// resulting limit.
pub fn raise_descriptor_limit() -> usize {
    /// The default `RLIMIT_NOFILE` of most systems.
    const DEFAULT_NOFILE: u64 = 1_024;
    let (soft, hard) =
        getrlimit(Resource::RLIMIT_NOFILE).unwrap_or((DEFAULT_NOFILE, DEFAULT_NOFILE));
    // Child processes inherit the limit, and FRR's daemons size their tables by it.
    let wanted = hard.min(16 * DEFAULT_NOFILE).max(soft);
    let most = setrlimit(Resource::RLIMIT_NOFILE, wanted, hard).map_or(soft, |()| wanted);
    usize::try_from(most).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(all(target_env = "gnu", target_pointer_width = "64"))]
    fn buffers_of_128_kib_do_not_grow_a_malloc_arena() {
        configure_allocator();
        // The first buffers may use up an arena's free space.
        let buffers: Vec<_> = (0..256).map(|_| vec![0_u8; 128 << 10]).collect();
        // A block with its own mapping follows a 16-byte header at the start of a page.
        let is_mapped = |it: &Vec<u8>| it.as_ptr().addr() % 4_096 == 16;
        assert!(buffers.iter().skip(128).all(is_mapped));
    }

    #[test]
    #[cfg(all(target_env = "gnu", target_pointer_width = "64"))]
    fn threads_do_not_share_a_malloc_arena() {
        const THREADS: usize = 100;
        /// glibc aligns the heap of each arena to this size.
        const HEAP_BYTES: usize = 64 << 20;
        // glibc reads the limit only once, so other tests must not start threads first.
        if std::env::var_os("TANDEM_ARENA_TEST").is_none() {
            let output = std::process::Command::new(std::env::current_exe().unwrap())
                .args(["threads_do_not_share_a_malloc_arena", "--test-threads=1"])
                .env("TANDEM_ARENA_TEST", "1")
                .output();
            let report = String::from_utf8(output.unwrap().stdout).unwrap();
            assert!(report.contains(" 1 passed"), "{report}");
            return;
        }
        configure_allocator();
        let all_allocated = std::sync::Barrier::new(THREADS);
        let find_heap = || {
            let block = vec![1_u8; 4_096];
            all_allocated.wait();
            block.as_ptr().addr() / HEAP_BYTES
        };
        let heaps = std::thread::scope(|scope| {
            let threads = [(); THREADS].map(|()| scope.spawn(find_heap));
            threads.map(|it| it.join().unwrap())
        });
        assert_eq!(std::collections::BTreeSet::from(heaps).len(), THREADS);
    }

    #[test]
    fn rarely_read_elf_pages_are_read_only_and_hold_no_program_constant() {
        let maps = std::fs::read_to_string("/proc/self/maps").unwrap();
        let read_only = maps.lines().filter(|it| it.contains(" r--p ")).map(|line| {
            let mut bounds = line
                .split(['-', ' '])
                .map(|it| usize::from_str_radix(it, 16));
            bounds.next().unwrap().unwrap()..bounds.next().unwrap().unwrap()
        });
        let (read_only, cold): (Vec<_>, _) =
            (read_only.collect(), rarely_read_page_ranges().unwrap());
        assert!(!cold.is_empty());
        for pages in cold {
            assert!(
                read_only
                    .iter()
                    .any(|it| it.start <= pages.start && pages.end <= it.end)
            );
            assert!(!pages.contains(&RARELY_READ_ELF_SECTIONS[0].as_ptr().addr()));
        }
    }
}
