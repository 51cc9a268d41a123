//! Maps by `bpf(2)`: many entries a call, which aya does not offer, and memory shared with the program.
#![expect(unsafe_code, reason = "bpf(2) and mmap(2) have no safe form")]

use std::io;
use std::num::NonZeroUsize;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::sync::atomic::{AtomicU32, AtomicU64};

use nix::sys::mman::{MapFlags, ProtFlags, mmap};

use crate::layout::Plain;

const BPF_MAP_LOOKUP_ELEM: libc::c_long = 1;
const BPF_PROG_TEST_RUN: libc::c_long = 10;
const BPF_MAP_LOOKUP_AND_DELETE_ELEM: libc::c_long = 21;
const BPF_MAP_LOOKUP_BATCH: libc::c_long = 24;
const BPF_MAP_UPDATE_BATCH: libc::c_long = 26;
const BPF_MAP_DELETE_BATCH: libc::c_long = 27;

/// `union bpf_attr` of the calls for one entry.
#[repr(C)]
struct One {
    map_fd: u32,
    _pad: u32,
    key: u64,
    value: u64,
    flags: u64,
}

/// `union bpf_attr` of the calls for many entries.
#[repr(C)]
struct Many {
    in_batch: u64,
    out_batch: u64,
    keys: u64,
    values: u64,
    /// In: how many there are. Out: how many were done.
    count: u32,
    map_fd: u32,
    elem_flags: u64,
    flags: u64,
}

/// Reads one entry; `None` if there is none.
pub(crate) fn lookup<K: Plain, V: Plain>(map: BorrowedFd<'_>, key: &K) -> io::Result<Option<V>> {
    one(BPF_MAP_LOOKUP_ELEM, map, key)
}

/// Removes one entry and returns what it was in that moment; `None` if there is none.
pub(crate) fn take<K: Plain, V: Plain>(map: BorrowedFd<'_>, key: &K) -> io::Result<Option<V>> {
    match one(BPF_MAP_LOOKUP_AND_DELETE_ELEM, map, key) {
        // Linux before 5.14 cannot do both at once: what the program counts in between is lost there.
        Err(_) => {
            let value = lookup(map, key);
            // Another one may have been quicker.
            let _gone = delete(map, std::slice::from_ref(key));
            value
        }
        taken => taken,
    }
}

/// `None` if there is no such entry.
fn one<K: Plain, V: Plain>(
    command: libc::c_long,
    map: BorrowedFd<'_>,
    key: &K,
) -> io::Result<Option<V>> {
    let mut value = V::default();
    let mut attr = One {
        map_fd: number(map)?,
        _pad: 0,
        key: address(key),
        value: std::ptr::from_mut(&mut value) as u64,
        flags: 0,
    };
    // SAFETY: key and value live here and are as large as the map's, which the loader has checked.
    match unsafe { call(command, &mut attr) } {
        Ok(()) => Ok(Some(value)),
        Err(error) if error.raw_os_error() == Some(libc::ENOENT) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Writes entries, old ones over. Returns how many were written, which is less than all on an error.
pub(crate) fn update<K: Plain, V: Plain>(
    map: BorrowedFd<'_>,
    keys: &[K],
    values: &[V],
) -> (usize, io::Result<()>) {
    debug_assert_eq!(keys.len(), values.len());
    many(BPF_MAP_UPDATE_BATCH, map, keys, Some(values))
}

/// Removes entries, up to the first one that is not there. Returns how many were removed.
pub(crate) fn delete<K: Plain>(map: BorrowedFd<'_>, keys: &[K]) -> (usize, io::Result<()>) {
    many::<K, K>(BPF_MAP_DELETE_BATCH, map, keys, None)
}

fn many<K: Plain, V: Plain>(
    command: libc::c_long,
    map: BorrowedFd<'_>,
    keys: &[K],
    values: Option<&[V]>,
) -> (usize, io::Result<()>) {
    let count = u32::try_from(keys.len()).unwrap_or(u32::MAX);
    let map_fd = match number(map) {
        Ok(number) => number,
        Err(error) => return (0, Err(error)),
    };
    let mut attr = Many {
        in_batch: 0,
        out_batch: 0,
        keys: keys.as_ptr() as u64,
        values: values.map_or(0, |values| values.as_ptr() as u64),
        count,
        map_fd,
        elem_flags: 0,
        flags: 0,
    };
    // SAFETY: both slices outlive the call and have `count` elements, each as large as the map's.
    let result = unsafe { call(command, &mut attr) };
    (attr.count as usize, result)
}

/// Where a listing of a map goes on.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Cursor(u32);

/// Reads as many entries as there is room for, from `from` on or from the beginning. Returns how many there were, and
/// where to go on unless that was the end. Entries that come or go meanwhile may be missed or seen twice.
pub(crate) fn list<K: Plain, V: Plain>(
    map: BorrowedFd<'_>,
    from: Option<Cursor>,
    keys: &mut [K],
    values: &mut [V],
) -> io::Result<(usize, Option<Cursor>)> {
    let mut next = Cursor::default();
    let mut attr = Many {
        in_batch: from.as_ref().map_or(0, |cursor| address(&cursor.0)),
        out_batch: std::ptr::from_mut(&mut next.0) as u64,
        keys: keys.as_mut_ptr() as u64,
        values: values.as_mut_ptr() as u64,
        count: u32::try_from(keys.len().min(values.len())).unwrap_or(u32::MAX),
        map_fd: number(map)?,
        elem_flags: 0,
        flags: 0,
    };
    // SAFETY: both slices have room for `count` elements, each as large as the map's, and the cursors for the
    // four bytes that a hash map's have; all of them outlive the call.
    match unsafe { call(BPF_MAP_LOOKUP_BATCH, &mut attr) } {
        Ok(()) => Ok((attr.count as usize, Some(next))),
        Err(error) if error.raw_os_error() == Some(libc::ENOENT) => Ok((attr.count as usize, None)),
        Err(error) => Err(error),
    }
}

/// `union bpf_attr` of a try.
#[repr(C)]
#[derive(Default)]
struct Try {
    program: u32,
    result: u32,
    data_size_in: u32,
    data_size_out: u32,
    data_in: u64,
    data_out: u64,
    repeat: u32,
    duration: u32,
    context_size_in: u32,
    context_size_out: u32,
    context_in: u64,
    context_out: u64,
    flags: u32,
    cpu: u32,
    batch_size: u32,
    _pad: u32,
}

/// `struct xdp_md`.
#[repr(C)]
#[derive(Default)]
struct Context {
    data: u32,
    data_end: u32,
    data_meta: u32,
    ingress_ifindex: u32,
    rx_queue_index: u32,
    egress_ifindex: u32,
}

/// Runs a program on a copy of `frame`, as if it came in by the device `ifindex`. Returns the frame that it
/// redirects, or `None` if it passes it on.
pub(crate) fn rehearse(
    program: BorrowedFd<'_>,
    ifindex: u32,
    frame: &[u8],
) -> io::Result<Option<Vec<u8>>> {
    const XDP_PASS: u32 = 2;
    const XDP_REDIRECT: u32 = 4;
    let length = u32::try_from(frame.len()).map_err(io::Error::other)?;
    let context = Context {
        data_end: length,
        ingress_ifindex: ifindex,
        ..Context::default()
    };
    // The program may add a VLAN tag.
    let mut out = vec![0; frame.len() + 4];
    let mut attr = Try {
        program: number(program)?,
        data_size_in: length,
        data_size_out: length + 4,
        data_in: frame.as_ptr() as u64,
        data_out: out.as_mut_ptr() as u64,
        context_size_in: u32::try_from(size_of::<Context>()).map_err(io::Error::other)?,
        context_in: address(&context),
        ..Try::default()
    };
    // SAFETY: both buffers and the context are as long as said, and outlive the call.
    unsafe { call(BPF_PROG_TEST_RUN, &mut attr) }?;
    match attr.result {
        XDP_PASS => Ok(None),
        XDP_REDIRECT => {
            out.truncate(usize::try_from(attr.data_size_out).unwrap_or(usize::MAX));
            Ok(Some(out))
        }
        other => Err(io::Error::other(format!("the program returned {other}"))),
    }
}

/// Runs a program on a frame that is made of `orders`, and leaves in them what it has written.
pub(crate) fn run_on<T: Plain>(program: BorrowedFd<'_>, orders: &mut [T]) -> io::Result<()> {
    let length = u32::try_from(size_of_val(orders)).map_err(io::Error::other)?;
    let start = orders.as_mut_ptr() as u64;
    let mut attr = Try {
        program: number(program)?,
        data_size_in: length,
        data_size_out: length,
        data_in: start,
        data_out: start,
        ..Try::default()
    };
    // SAFETY: the slice is as long as said and outlives the call, and whatever bytes are written into it are values.
    unsafe { call(BPF_PROG_TEST_RUN, &mut attr) }
}

/// # Safety
/// `attr` is what `command` takes, and every address in it points to as many bytes as the map says.
unsafe fn call<T>(command: libc::c_long, attr: &mut T) -> io::Result<()> {
    // SAFETY: the caller's promise; the size is that of the structure.
    let result = unsafe {
        libc::syscall(
            libc::SYS_bpf,
            command,
            std::ptr::from_mut(attr),
            size_of::<T>(),
        )
    };
    if result < 0 {
        Err(io::Error::last_os_error())
    } else {
        Ok(())
    }
}

fn number(map: BorrowedFd<'_>) -> io::Result<u32> {
    u32::try_from(map.as_fd().as_raw_fd()).map_err(io::Error::other)
}

fn address<T>(value: &T) -> u64 {
    std::ptr::from_ref(value) as u64
}

/// The words of a map that the program reads while this process writes them. They stay mapped as long as the process
/// lives: a takeover stores into one of them, whoever else has gone by then.
pub(crate) fn share_u64(map: BorrowedFd<'_>, words: usize) -> io::Result<&'static [AtomicU64]> {
    let start = share(map, words * size_of::<u64>())?.cast::<AtomicU64>();
    // SAFETY: the mapping is that long, begins at a page, and is never unmapped; any bits are a value, and
    // everybody in this process accesses them atomically.
    Ok(unsafe { std::slice::from_raw_parts(start, words) })
}

/// As [`share_u64`], for words of half the size.
pub(crate) fn share_u32(map: BorrowedFd<'_>, words: usize) -> io::Result<&'static [AtomicU32]> {
    let start = share(map, words * size_of::<u32>())?.cast::<AtomicU32>();
    // SAFETY: as in `share_u64`.
    Ok(unsafe { std::slice::from_raw_parts(start, words) })
}

fn share(map: BorrowedFd<'_>, bytes: usize) -> io::Result<*const libc::c_void> {
    let length = NonZeroUsize::new(bytes).ok_or(io::ErrorKind::InvalidInput)?;
    let access = ProtFlags::PROT_READ | ProtFlags::PROT_WRITE;
    // SAFETY: a new mapping at a place that the kernel chooses touches no memory of ours.
    let start = unsafe { mmap(None, length, access, MapFlags::MAP_SHARED, map, 0) }?;
    Ok(start.as_ptr().cast_const())
}
