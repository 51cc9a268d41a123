//! Direct `bpf(2)` calls for batched map operations, which aya does not offer, and for memory shared with the programs.
//! Also the device ioctls that the segmenter needs.
#![expect(unsafe_code, reason = "bpf(2), mmap(2) and ioctl(2) have no safe form")]

use std::io;
use std::num::NonZeroUsize;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd, RawFd};
use std::sync::atomic::{AtomicU32, AtomicU64};

use nix::sys::mman::{MapFlags, ProtFlags, mmap};

use crate::layout::PlainData;

const BPF_MAP_CREATE: libc::c_long = 0;
const BPF_MAP_LOOKUP_ELEM: libc::c_long = 1;
const BPF_MAP_UPDATE_ELEM: libc::c_long = 2;
const BPF_MAP_DELETE_ELEM: libc::c_long = 3;
const BPF_PROG_TEST_RUN: libc::c_long = 10;
const BPF_MAP_LOOKUP_AND_DELETE_ELEM: libc::c_long = 21;
const BPF_MAP_LOOKUP_BATCH: libc::c_long = 24;
const BPF_MAP_UPDATE_BATCH: libc::c_long = 26;
const BPF_MAP_DELETE_BATCH: libc::c_long = 27;
const BPF_MAP_TYPE_HASH: u32 = 1;
const BPF_MAP_TYPE_RINGBUF: u32 = 27;
const BPF_F_NO_PREALLOC: u32 = 1;
const BPF_NOEXIST: u64 = 1;

/// The `union bpf_attr` layout of `BPF_MAP_CREATE`.
#[repr(C)]
struct CreateAttr {
    map_type: u32,
    key_size: u32,
    value_size: u32,
    max_entries: u32,
    flags: u32,
    _unused: [u32; 2],
    name: [u8; 16],
}

/// The `union bpf_attr` layout of the commands on a single map entry.
#[repr(C)]
struct ElementAttr {
    map_fd: u32,
    _pad: u32,
    key: u64,
    value: u64,
    flags: u64,
}

/// The `union bpf_attr` layout of the batch commands.
#[repr(C)]
#[derive(Default)]
struct BatchAttr {
    in_batch: u64,
    out_batch: u64,
    keys: u64,
    values: u64,
    /// The number of entries in the batch on input, and the number processed on output.
    count: u32,
    map_fd: u32,
    elem_flags: u64,
    flags: u64,
}

/// Creates a hash map that allocates its elements on demand. `name` must be shorter than 16 bytes.
pub(crate) fn create_hash_map<K: PlainData, V: PlainData>(
    name: &str,
    capacity: u32,
) -> io::Result<OwnedFd> {
    create_map(CreateAttr {
        map_type: BPF_MAP_TYPE_HASH,
        key_size: u32::try_from(size_of::<K>()).map_err(io::Error::other)?,
        value_size: u32::try_from(size_of::<V>()).map_err(io::Error::other)?,
        max_entries: capacity,
        flags: BPF_F_NO_PREALLOC,
        _unused: [0; 2],
        name: map_name(name),
    })
}

/// Creates a ring buffer of `bytes`, which must be a power of two and a multiple of the page size.
pub(crate) fn create_ring_buffer(name: &str, bytes: u32) -> io::Result<OwnedFd> {
    create_map(CreateAttr {
        map_type: BPF_MAP_TYPE_RINGBUF,
        key_size: 0,
        value_size: 0,
        max_entries: bytes,
        flags: 0,
        _unused: [0; 2],
        name: map_name(name),
    })
}

fn map_name(name: &str) -> [u8; 16] {
    std::array::from_fn(|at| name.as_bytes().get(at).copied().unwrap_or(0))
}

fn create_map(mut attr: CreateAttr) -> io::Result<OwnedFd> {
    // SAFETY: the attribute holds no address.
    let descriptor = unsafe { sys_bpf(BPF_MAP_CREATE, &mut attr) }?;
    // SAFETY: the descriptor was just opened, and has no other owner.
    Ok(unsafe { OwnedFd::from_raw_fd(descriptor) })
}

/// Sets or clears an element of an array of maps. Blocks until no program uses the former element.
pub(crate) fn set_inner_map(
    outer: BorrowedFd<'_>,
    index: u32,
    inner: Option<BorrowedFd<'_>>,
) -> io::Result<()> {
    let inner = inner.map(fd_number).transpose()?;
    match &inner {
        Some(map) => write_element(BPF_MAP_UPDATE_ELEM, outer, &index, Some(map), 0),
        None => write_element::<_, u32>(BPF_MAP_DELETE_ELEM, outer, &index, None, 0),
    }
}

/// Inserts one entry into a BPF map. Fails if the key exists.
pub(crate) fn map_insert<K: PlainData, V: PlainData>(
    map: BorrowedFd<'_>,
    key: &K,
    value: &V,
) -> io::Result<()> {
    write_element(BPF_MAP_UPDATE_ELEM, map, key, Some(value), BPF_NOEXIST)
}

fn write_element<K: PlainData, V: PlainData>(
    command: libc::c_long,
    map: BorrowedFd<'_>,
    key: &K,
    value: Option<&V>,
    flags: u64,
) -> io::Result<()> {
    let mut attr = ElementAttr {
        map_fd: fd_number(map)?,
        _pad: 0,
        key: address_of(key),
        value: value.map_or(0, address_of),
        flags,
    };
    // SAFETY: key and value outlive the call and are as large as the map's.
    unsafe { sys_bpf(command, &mut attr) }.map(drop)
}

pub(crate) fn map_lookup<K: PlainData, V: PlainData>(
    map: BorrowedFd<'_>,
    key: &K,
) -> io::Result<Option<V>> {
    run_lookup_command(BPF_MAP_LOOKUP_ELEM, map, key)
}

/// Atomically removes one entry and returns its value; `None` if there is none.
pub(crate) fn map_take<K: PlainData, V: PlainData>(
    map: BorrowedFd<'_>,
    key: &K,
) -> io::Result<Option<V>> {
    match run_lookup_command(BPF_MAP_LOOKUP_AND_DELETE_ELEM, map, key) {
        // Linux before 5.14 has no atomic lookup and delete, so packets counted between the two calls are lost.
        Err(_) => {
            let value = map_lookup(map, key);
            // Another thread may have deleted the entry already.
            let _gone = map_delete_batch(map, std::slice::from_ref(key));
            value
        }
        taken => taken,
    }
}

fn run_lookup_command<K: PlainData, V: PlainData>(
    command: libc::c_long,
    map: BorrowedFd<'_>,
    key: &K,
) -> io::Result<Option<V>> {
    let mut value = V::default();
    let mut attr = ElementAttr {
        map_fd: fd_number(map)?,
        _pad: 0,
        key: address_of(key),
        value: std::ptr::from_mut(&mut value) as u64,
        flags: 0,
    };
    // SAFETY: key and value live here and are as large as the map's, which was created for their types.
    match unsafe { sys_bpf(command, &mut attr) } {
        Ok(_) => Ok(Some(value)),
        Err(error) if error.raw_os_error() == Some(libc::ENOENT) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Inserts or overwrites entries. Returns the number written, which is less than all on an error.
pub(crate) fn map_update_batch<K: PlainData, V: PlainData>(
    map: BorrowedFd<'_>,
    keys: &[K],
    values: &[V],
) -> (usize, io::Result<()>) {
    debug_assert_eq!(keys.len(), values.len());
    batch_command(BPF_MAP_UPDATE_BATCH, map, keys, Some(values))
}

/// Removes entries, stopping at the first missing key. Returns the number removed.
pub(crate) fn map_delete_batch<K: PlainData>(
    map: BorrowedFd<'_>,
    keys: &[K],
) -> (usize, io::Result<()>) {
    batch_command::<K, K>(BPF_MAP_DELETE_BATCH, map, keys, None)
}

fn batch_command<K: PlainData, V: PlainData>(
    command: libc::c_long,
    map: BorrowedFd<'_>,
    keys: &[K],
    values: Option<&[V]>,
) -> (usize, io::Result<()>) {
    let count = u32::try_from(keys.len()).unwrap_or(u32::MAX);
    let map_fd = match fd_number(map) {
        Ok(number) => number,
        Err(error) => return (0, Err(error)),
    };
    let mut attr = BatchAttr {
        keys: keys.as_ptr() as u64,
        values: values.map_or(0, |values| values.as_ptr() as u64),
        count,
        map_fd,
        ..BatchAttr::default()
    };
    // SAFETY: both slices outlive the call and have `count` elements, each as large as the map's.
    let result = unsafe { sys_bpf(command, &mut attr) };
    (attr.count as usize, result.map(drop))
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct BatchLookupCursor(u32);

/// Fills `keys` and `values` with map entries, starting at `from` or at the beginning. Returns the number read, and the
/// next cursor unless the end was reached. Entries that change concurrently may be missed or seen twice.
pub(crate) fn map_lookup_batch<K: PlainData, V: PlainData>(
    map: BorrowedFd<'_>,
    from: Option<BatchLookupCursor>,
    keys: &mut [K],
    values: &mut [V],
) -> io::Result<(usize, Option<BatchLookupCursor>)> {
    let mut next = BatchLookupCursor::default();
    let mut attr = BatchAttr {
        in_batch: from.as_ref().map_or(0, |cursor| address_of(&cursor.0)),
        out_batch: std::ptr::from_mut(&mut next.0) as u64,
        keys: keys.as_mut_ptr() as u64,
        values: values.as_mut_ptr() as u64,
        count: u32::try_from(keys.len().min(values.len())).unwrap_or(u32::MAX),
        map_fd: fd_number(map)?,
        ..BatchAttr::default()
    };
    // SAFETY: both slices hold `count` elements of the map's sizes, and both cursors have the four bytes that a hash
    // map needs; all of them outlive the call.
    match unsafe { sys_bpf(BPF_MAP_LOOKUP_BATCH, &mut attr) } {
        Ok(_) => Ok((attr.count as usize, Some(next))),
        Err(error) if error.raw_os_error() == Some(libc::ENOENT) => Ok((attr.count as usize, None)),
        Err(error) => Err(error),
    }
}

/// The `union bpf_attr` layout of `BPF_PROG_TEST_RUN`.
#[repr(C)]
#[derive(Default)]
struct TestRunAttr {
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

/// The kernel's `struct xdp_md`, which is the context of an XDP test run.
#[repr(C)]
#[derive(Default)]
struct XdpContext {
    data: u32,
    data_end: u32,
    data_meta: u32,
    ingress_ifindex: u32,
    rx_queue_index: u32,
    egress_ifindex: u32,
}

/// Runs an XDP program on a copy of `frame`, as if it arrived on the device `ifindex`. Returns the redirected frame, or
/// `None` for `XDP_PASS`.
pub(crate) fn test_run(
    program: BorrowedFd<'_>,
    ifindex: u32,
    frame: &[u8],
) -> io::Result<Option<Vec<u8>>> {
    const XDP_PASS: u32 = 2;
    const XDP_REDIRECT: u32 = 4;
    let length = u32::try_from(frame.len()).map_err(io::Error::other)?;
    let context = XdpContext {
        data_end: length,
        ingress_ifindex: ifindex,
        ..XdpContext::default()
    };
    // The program may add a VLAN tag and a PPPoE header.
    let mut out = vec![0; frame.len() + 12];
    let mut attr = TestRunAttr {
        program: fd_number(program)?,
        data_size_in: length,
        data_size_out: length + 12,
        data_in: frame.as_ptr() as u64,
        data_out: out.as_mut_ptr() as u64,
        context_size_in: u32::try_from(size_of::<XdpContext>()).map_err(io::Error::other)?,
        context_in: address_of(&context),
        ..TestRunAttr::default()
    };
    // SAFETY: both buffers and the context have the stated lengths, and outlive the call.
    unsafe { sys_bpf(BPF_PROG_TEST_RUN, &mut attr) }?;
    match attr.result {
        XDP_PASS => Ok(None),
        XDP_REDIRECT => {
            out.truncate(usize::try_from(attr.data_size_out).unwrap_or(usize::MAX));
            Ok(Some(out))
        }
        other => Err(io::Error::other(format!("the program returned {other}"))),
    }
}

/// Runs a BPF program with `requests` as its packet data, which the program modifies in place.
pub(crate) fn test_run_with_in_place_data<T: PlainData>(
    program: BorrowedFd<'_>,
    requests: &mut [T],
) -> io::Result<()> {
    let length = u32::try_from(size_of_val(requests)).map_err(io::Error::other)?;
    let start = requests.as_mut_ptr() as u64;
    let mut attr = TestRunAttr {
        program: fd_number(program)?,
        data_size_in: length,
        data_size_out: length,
        data_in: start,
        data_out: start,
        ..TestRunAttr::default()
    };
    // SAFETY: the slice has the stated length and outlives the call, and any bit pattern is a valid `T`.
    unsafe { sys_bpf(BPF_PROG_TEST_RUN, &mut attr) }.map(drop)
}

/// The `union bpf_attr` layout of `BPF_PROG_LOAD`.
#[repr(C)]
struct LoadAttr {
    program_type: u32,
    instruction_count: u32,
    instructions: u64,
    license: u64,
    _unused: [u32; 5],
    flags: u32,
    name: [u8; 16],
    ifindex: u32,
    attach_type: u32,
    types: u32,
    function_size: u32,
    functions: u64,
    function_count: u32,
    _line_size: u32,
}

/// The `union bpf_attr` layout of `BPF_BTF_LOAD`.
#[repr(C)]
struct LoadTypesAttr {
    types: u64,
    _log: u64,
    size: u32,
    _unused: [u32; 3],
}

/// Gives the BTF of a program to the kernel.
pub(crate) fn load_types(btf: &[u8]) -> io::Result<OwnedFd> {
    const BPF_BTF_LOAD: libc::c_long = 18;
    let mut attr = LoadTypesAttr {
        types: btf.as_ptr() as u64,
        _log: 0,
        size: u32::try_from(btf.len()).map_err(io::Error::other)?,
        _unused: [0; 3],
    };
    // SAFETY: the address points to `size` bytes.
    let types = unsafe { sys_bpf(BPF_BTF_LOAD, &mut attr) }?;
    // SAFETY: the descriptor was just opened, and has no other owner.
    Ok(unsafe { OwnedFd::from_raw_fd(types) })
}

/// A program that is ready to be loaded.
pub(crate) struct LinkedProgram {
    pub(crate) code: Vec<[u8; 8]>,
    pub(crate) types: OwnedFd,
    /// The first instruction and the type of each function. With these the verifier checks a global function once;
    /// without them it does so for each call, which takes seconds.
    pub(crate) functions: Vec<[u32; 2]>,
}

/// Loads an XDP program that is bound to a device, and attaches it in the driver. Returns the link.
pub(crate) fn attach_device_bound_xdp(
    LinkedProgram {
        code,
        types,
        functions,
    }: &LinkedProgram,
    ifindex: u32,
) -> io::Result<OwnedFd> {
    const BPF_PROG_LOAD: libc::c_long = 5;
    const BPF_LINK_CREATE: libc::c_long = 28;
    const BPF_PROG_TYPE_XDP: u32 = 6;
    const BPF_XDP: u32 = 37;
    const BPF_F_XDP_DEV_BOUND_ONLY: u32 = 1 << 6;
    const XDP_FLAGS_DRV_MODE: u32 = 1 << 2;
    let mut attr = LoadAttr {
        program_type: BPF_PROG_TYPE_XDP,
        instruction_count: u32::try_from(code.len()).map_err(io::Error::other)?,
        instructions: code.as_ptr() as u64,
        license: c"Dual MIT/GPL".as_ptr() as u64,
        _unused: [0; 5],
        flags: BPF_F_XDP_DEV_BOUND_ONLY,
        name: map_name("fast_path"),
        ifindex,
        attach_type: BPF_XDP,
        types: fd_number(types.as_fd())?,
        function_size: 8,
        functions: functions.as_ptr() as u64,
        function_count: u32::try_from(functions.len()).map_err(io::Error::other)?,
        _line_size: 0,
    };
    // SAFETY: the addresses point to `instruction_count` instructions, a C string and `function_count` records.
    let program = unsafe { sys_bpf(BPF_PROG_LOAD, &mut attr) }?;
    // SAFETY: the descriptor was just opened, and has no other owner.
    let program = unsafe { OwnedFd::from_raw_fd(program) };
    let mut attr = [
        fd_number(program.as_fd())?,
        ifindex,
        BPF_XDP,
        XDP_FLAGS_DRV_MODE,
    ];
    // SAFETY: the attribute has the first four fields of this command, and no address.
    let link = unsafe { sys_bpf(BPF_LINK_CREATE, &mut attr) }?;
    // SAFETY: the descriptor was just opened, and has no other owner.
    Ok(unsafe { OwnedFd::from_raw_fd(link) })
}

/// Calls `bpf(2)`.
///
/// # Safety
/// `attr` must have the layout that `command` expects, and every address in it must point to a buffer of the size that
/// the map requires.
unsafe fn sys_bpf<T>(command: libc::c_long, attr: &mut T) -> io::Result<RawFd> {
    let attr = std::ptr::from_mut(attr);
    // SAFETY: guaranteed by the caller; the size is that of the structure.
    let result = unsafe { libc::syscall(libc::SYS_bpf, command, attr, size_of::<T>()) };
    if result < 0 {
        Err(io::Error::last_os_error())
    } else {
        RawFd::try_from(result).map_err(io::Error::other)
    }
}

fn fd_number(map: BorrowedFd<'_>) -> io::Result<u32> {
    u32::try_from(map.as_fd().as_raw_fd()).map_err(io::Error::other)
}

fn address_of<T>(value: &T) -> u64 {
    std::ptr::from_ref(value) as u64
}

/// Memory-maps a BPF array as 64-bit atomics, which the program reads while this process writes them. The mapping lasts
/// as long as the process, so a takeover can write to it whatever else has been dropped.
pub(crate) fn mmap_atomic_u64(
    map: BorrowedFd<'_>,
    words: usize,
) -> io::Result<&'static [AtomicU64]> {
    let start = mmap_bpf_array(map, words * size_of::<u64>())?.cast::<AtomicU64>();
    // SAFETY: the mapping has that length, is page-aligned and is never unmapped. Any bit pattern is valid, and all
    // accesses in this process are atomic.
    Ok(unsafe { std::slice::from_raw_parts(start, words) })
}

/// Like [`mmap_atomic_u64`], but memory-maps the BPF array as 32-bit atomics.
pub(crate) fn mmap_atomic_u32(
    map: BorrowedFd<'_>,
    words: usize,
) -> io::Result<&'static [AtomicU32]> {
    let start = mmap_bpf_array(map, words * size_of::<u32>())?.cast::<AtomicU32>();
    // SAFETY: as in `mmap_atomic_u64`.
    Ok(unsafe { std::slice::from_raw_parts(start, words) })
}

fn mmap_bpf_array(map: BorrowedFd<'_>, bytes: usize) -> io::Result<*const libc::c_void> {
    let length = NonZeroUsize::new(bytes).ok_or(io::ErrorKind::InvalidInput)?;
    let access = ProtFlags::PROT_READ | ProtFlags::PROT_WRITE;
    // SAFETY: a new mapping at an address that the kernel chooses overlaps no existing memory.
    let start = unsafe { mmap(None, length, access, MapFlags::MAP_SHARED, map, 0) }?;
    Ok(start.as_ptr().cast_const())
}

fn device_request(name: &str, ifr_ifru: libc::__c_anonymous_ifr_ifru) -> libc::ifreq {
    let mut ifr_name = [0; libc::IFNAMSIZ];
    for (to, from) in ifr_name.iter_mut().zip(name.bytes()) {
        *to = libc::c_char::from_ne_bytes([from]);
    }
    libc::ifreq { ifr_name, ifr_ifru }
}

/// Turns off a device's transmit checksum offload. `socket` may be of any kind.
pub(crate) fn disable_checksum_offload(socket: BorrowedFd<'_>, name: &str) -> io::Result<()> {
    const ETHTOOL_STXCSUM: u32 = 0x17;
    disable_feature(socket, name, ETHTOOL_STXCSUM)
}

/// Stops a device from merging the packets that it receives.
pub(crate) fn disable_gro(socket: BorrowedFd<'_>, name: &str) -> io::Result<()> {
    const ETHTOOL_SGRO: u32 = 0x2c;
    disable_feature(socket, name, ETHTOOL_SGRO)
}

fn disable_feature(socket: BorrowedFd<'_>, name: &str, ethtool_command: u32) -> io::Result<()> {
    let mut command = [ethtool_command, 0];
    let ifru_data = command.as_mut_ptr().cast();
    let mut request = device_request(name, libc::__c_anonymous_ifr_ifru { ifru_data });
    // SAFETY: the kernel accesses only `request` and `command`, a `struct ethtool_value`, which outlive the call.
    match unsafe { libc::ioctl(socket.as_raw_fd(), libc::SIOCETHTOOL, &raw mut request) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Builds the address of a packet socket.
pub(crate) fn link_address(
    ifindex: u32,
    ether_type: u16,
    [a, b, c, d, e, f]: [u8; 6],
) -> Option<nix::sys::socket::LinkAddr> {
    let address = libc::sockaddr_ll {
        sll_family: libc::AF_PACKET.try_into().ok()?,
        sll_protocol: ether_type.to_be(),
        sll_ifindex: ifindex.cast_signed(),
        sll_hatype: 0,
        sll_pkttype: 0,
        sll_halen: 6,
        sll_addr: [a, b, c, d, e, f, 0, 0],
    };
    // SAFETY: the pointer refers to an initialised `sockaddr_ll`, which the call copies.
    unsafe { nix::sys::socket::SockaddrLike::from_raw((&raw const address).cast(), None) }
}

/// Whether a device exists and is administratively up. `socket` may be of any kind.
pub(crate) fn is_device_up(socket: BorrowedFd<'_>, name: &str) -> bool {
    let mut request = device_request(name, libc::__c_anonymous_ifr_ifru { ifru_flags: 0 });
    // SAFETY: the kernel accesses only `request`, which outlives the call.
    let result = unsafe { libc::ioctl(socket.as_raw_fd(), libc::SIOCGIFFLAGS, &raw mut request) };
    // SAFETY: the flags are initialised, above or by the kernel.
    result == 0 && libc::c_int::from(unsafe { request.ifr_ifru.ifru_flags }) & libc::IFF_UP != 0
}

/// Duplicates `fd` to a number above those that a node usually has open, or else to any number.
pub(crate) fn duplicate_to_high_number(fd: BorrowedFd<'_>) -> io::Result<OwnedFd> {
    const LOWEST_NUMBER: libc::c_int = 1_000;
    // SAFETY: the call takes no pointer.
    match unsafe { libc::fcntl(fd.as_raw_fd(), libc::F_DUPFD_CLOEXEC, LOWEST_NUMBER) } {
        -1 => fd.try_clone_to_owned(),
        // SAFETY: the descriptor is new, so nothing else owns it.
        new => Ok(unsafe { OwnedFd::from_raw_fd(new) }),
    }
}
