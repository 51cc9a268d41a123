//! An `AF_XDP` socket that receives the frames which the XDP program does not forward, bypassing the network stack.
//!
//! ```text
//!   driver ─► program ─► copied into a free frame of the UMEM ─► ring "rx" ─► `receive` ─┐
//!                                    ▲                                                   │
//!                                    └────────────────────── ring "fill" ◄───────────────┘
//! ```
//!
//! The socket uses copy mode, because in zero-copy mode the driver would have to copy each packet that the program
//! forwards. It never transmits; a packet socket does that, and supports more hardware offloads.
#![expect(
    unsafe_code,
    reason = "the socket's options and the memory shared with the kernel have no safe form"
)]

use std::ffi::c_int;
use std::io;
use std::num::NonZeroUsize;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd};
use std::ptr::NonNull;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use nix::sys::mman::{MapFlags, ProtFlags, mmap, mmap_anonymous, munmap};

use crate::control::monotonic_ns;

/// The size in bytes of a UMEM chunk. The kernel reserves the first 256 as XDP headroom.
const CHUNK_SIZE: usize = 2_048;
/// The size of the completion ring. Nothing is transmitted, but the kernel requires the ring.
const COMPLETION_RING_SIZE: u32 = 1;

/// Selects a ring's producer index in [`Ring::shared_index`]; `CONSUMER_INDEX_SELECTOR` selects the consumer index.
const PRODUCER_INDEX_SELECTOR: usize = 0;
const CONSUMER_INDEX_SELECTOR: usize = 1;

/// A memory mapping shared with the kernel, which is unmapped on drop.
#[derive(Debug)]
struct MemoryMapping {
    start: NonNull<libc::c_void>,
    length: NonZeroUsize,
}

// SAFETY: the mapping is not tied to a thread, and each access documents its own synchronization.
unsafe impl Send for MemoryMapping {}

impl Drop for MemoryMapping {
    fn drop(&mut self) {
        // SAFETY: every reference into the mapping borrows its owner, so none is left.
        let _unmapped = unsafe { munmap(self.start, self.length.get()) };
    }
}

impl MemoryMapping {
    fn anonymous(bytes: usize) -> io::Result<Self> {
        let length = NonZeroUsize::new(bytes).ok_or(io::ErrorKind::InvalidInput)?;
        let access = ProtFlags::PROT_READ | ProtFlags::PROT_WRITE;
        // SAFETY: a new mapping at an address that the kernel chooses overlaps no existing memory.
        let start = unsafe { mmap_anonymous(None, length, access, MapFlags::MAP_PRIVATE) }?;
        Ok(Self { start, length })
    }

    fn map_ring(socket: BorrowedFd<'_>, bytes: usize, at: libc::off_t) -> io::Result<Self> {
        let length = NonZeroUsize::new(bytes).ok_or(io::ErrorKind::InvalidInput)?;
        let access = ProtFlags::PROT_READ | ProtFlags::PROT_WRITE;
        let flags = MapFlags::MAP_SHARED | MapFlags::MAP_POPULATE;
        // SAFETY: as above.
        let start = unsafe { mmap(None, length, access, flags, socket, at) }?;
        Ok(Self { start, length })
    }

    /// A pointer to `offset`, if `size` bytes from there lie within the mapping.
    fn pointer_at(&self, offset: usize, size: usize) -> Option<NonNull<u8>> {
        let end = offset.checked_add(size)?;
        // SAFETY: `offset` is within the mapping.
        (end <= self.length.get()).then(|| unsafe { self.start.cast::<u8>().add(offset) })
    }
}

/// A single-producer, single-consumer ring of `T`, shared between this process and the kernel.
#[derive(Debug)]
struct Ring<T> {
    mapping: MemoryMapping,
    /// The offsets of the producer index, the consumer index and the first element in the mapping.
    offsets: [usize; 3],
    size: u32,
    element: std::marker::PhantomData<T>,
}

impl<T: Copy> Ring<T> {
    fn open(
        socket: BorrowedFd<'_>,
        at: libc::off_t,
        offset: &libc::xdp_ring_offset,
        size: u32,
    ) -> io::Result<Self> {
        let to_usize = |offset: u64| usize::try_from(offset).map_err(io::Error::other);
        let first = to_usize(offset.desc)?;
        let (producer, consumer) = (to_usize(offset.producer)?, to_usize(offset.consumer)?);
        let elements = usize::try_from(size).map_err(io::Error::other)? * size_of::<T>();
        let ring = Self {
            mapping: MemoryMapping::map_ring(socket, first + elements, at)?,
            offsets: [producer, consumer, first],
            size,
            element: std::marker::PhantomData,
        };
        if ring.shared_index(PRODUCER_INDEX_SELECTOR).is_none()
            || ring.shared_index(CONSUMER_INDEX_SELECTOR).is_none()
        {
            return Err(io::ErrorKind::InvalidData.into());
        }
        Ok(ring)
    }

    /// The ring's [`PRODUCER_INDEX_SELECTOR`] or [`CONSUMER_INDEX_SELECTOR`] index, as selected by `which`.
    fn shared_index(&self, which: usize) -> Option<&AtomicU32> {
        let offset = *self.offsets.get(which)?;
        let pointer = self.mapping.pointer_at(offset, size_of::<AtomicU32>())?;
        let counter = pointer.cast();
        if !counter.is_aligned() {
            return None;
        }
        // SAFETY: the counter lies within the mapping, at the offset that the kernel reported. All accesses are atomic,
        // and it lives as long as `self`.
        Some(unsafe { counter.as_ref() })
    }

    fn load_index(&self, which: usize) -> u32 {
        self.shared_index(which)
            .map_or(0, |counter| counter.load(Ordering::Acquire))
    }

    /// A pointer to the element at the free-running index `number`; the ring's size is a power of two.
    fn element(&self, number: u32) -> Option<NonNull<T>> {
        let index = usize::try_from(number & (self.size - 1)).ok()?;
        let [.., first] = self.offsets;
        let offset = first + index * size_of::<T>();
        Some(self.mapping.pointer_at(offset, size_of::<T>())?.cast())
    }

    /// Reads an element that the kernel has produced.
    fn read(&self, number: u32) -> Option<T> {
        // SAFETY: the element is within the mapping and aligned by the kernel. Any bit pattern is valid, and the kernel
        // does not modify the element until the consumer index passes it.
        self.element(number)
            .map(|element| unsafe { element.read() })
    }

    /// Writes an element that the producer index has not passed yet.
    fn write(&mut self, number: u32, value: T) {
        if let Some(element) = self.element(number) {
            // SAFETY: as in `read`; the kernel reads the element only after the producer index passes it.
            unsafe { element.write(value) };
        }
    }

    /// Advances the producer index to publish written elements, or the consumer index to release read ones.
    fn store_index(&mut self, which: usize, index: u32) {
        if let Some(counter) = self.shared_index(which) {
            counter.store(index, Ordering::Release);
        }
    }
}

/// A session processor's `AF_XDP` socket for one receive queue of a device. It receives frames once
/// [`Program::open_af_xdp_socket`](crate::Program::open_af_xdp_socket) has registered it.
#[derive(Debug)]
pub struct Receiver {
    rx_ring: Ring<libc::xdp_desc>,
    fill_ring: Ring<u64>,
    /// The `AF_XDP` socket. Declared after the rings and before `memory`, for drop order: closing it makes the kernel
    /// release the UMEM.
    socket: OwnedFd,
    memory: MemoryMapping,
    /// The number of dropped frames that `take_kernel_drop_count` has already reported.
    reported_drops: u64,
}

impl Receiver {
    /// Binds to the receive queue `queue` of the device `ifindex`, with capacity for `frames` frames, a power of two.
    pub(crate) fn open(ifindex: u32, queue: u32, frames: u32) -> io::Result<Self> {
        let kind = libc::SOCK_RAW | libc::SOCK_CLOEXEC;
        // SAFETY: no memory is involved.
        let socket = unsafe { libc::socket(libc::AF_XDP, kind, 0) };
        check_result(socket)?;
        // SAFETY: the descriptor was just opened, and has no other owner.
        let socket = unsafe { OwnedFd::from_raw_fd(socket) };
        // The kernel publishes a frame before it releases its fill ring entry, so that ring needs spare entries.
        let fill_ring_size = frames.saturating_mul(2);
        let chunks = usize::try_from(frames).map_err(io::Error::other)?;
        let memory = MemoryMapping::anonymous(chunks * CHUNK_SIZE)?;
        let description = libc::xdp_umem_reg_v1 {
            addr: memory.start.as_ptr() as u64,
            len: memory.length.get() as u64,
            chunk_size: u32::try_from(CHUNK_SIZE).map_err(io::Error::other)?,
            headroom: 0,
        };
        set_option(&socket, libc::XDP_UMEM_REG, &description)?;
        set_option(&socket, libc::XDP_UMEM_FILL_RING, &fill_ring_size)?;
        set_option(
            &socket,
            libc::XDP_UMEM_COMPLETION_RING,
            &COMPLETION_RING_SIZE,
        )?;
        set_option(&socket, libc::XDP_RX_RING, &frames)?;
        let offsets = read_mmap_offsets(&socket)?;
        let fill = libc::off_t::try_from(libc::XDP_UMEM_PGOFF_FILL_RING);
        let fill = fill.map_err(io::Error::other)?;
        let mut fill_ring = Ring::open(socket.as_fd(), fill, &offsets.fr, fill_ring_size)?;
        for frame in 0..frames {
            fill_ring.write(frame, u64::from(frame) * CHUNK_SIZE as u64);
        }
        fill_ring.store_index(PRODUCER_INDEX_SELECTOR, frames);
        let receiver = Self {
            rx_ring: Ring::open(socket.as_fd(), libc::XDP_PGOFF_RX_RING, &offsets.rx, frames)?,
            fill_ring,
            socket,
            memory,
            reported_drops: 0,
        };
        receiver.bind(ifindex, queue)?;
        Ok(receiver)
    }

    fn bind(&self, ifindex: u32, queue: u32) -> io::Result<()> {
        let address = libc::sockaddr_xdp {
            sxdp_family: u16::try_from(libc::AF_XDP).map_err(io::Error::other)?,
            sxdp_flags: libc::XDP_COPY,
            sxdp_ifindex: ifindex,
            sxdp_queue_id: queue,
            sxdp_shared_umem_fd: 0,
        };
        let (socket, length) = (self.socket.as_raw_fd(), socklen_of::<libc::sockaddr_xdp>());
        // SAFETY: the pointer and the length describe `address`, which outlives the call.
        check_result(unsafe { libc::bind(socket, (&raw const address).cast(), length) })
    }

    /// Passes the pending frames to `take` until it returns `false`; that frame and the later ones stay queued. Returns
    /// how long the first frame was queued.
    pub fn receive(&mut self, mut take: impl FnMut(&[u8]) -> bool) -> Option<Duration> {
        let first = self.rx_ring.load_index(CONSUMER_INDEX_SELECTOR);
        let end = self.rx_ring.load_index(PRODUCER_INDEX_SELECTOR);
        let (mut next, mut free) = (first, self.fill_ring.load_index(PRODUCER_INDEX_SELECTOR));
        let mut waited = None;
        while next != end
            && let Some(arrived) = self.rx_ring.read(next)
        {
            // A frame with an invalid descriptor is skipped.
            if let Some((arrived_ns, frame)) = self.frame(&arrived) {
                if !take(frame) {
                    break;
                }
                if next == first {
                    let now = monotonic_ns().ok();
                    waited = now.map(|now| Duration::from_nanos(now.saturating_sub(arrived_ns)));
                }
            }
            self.fill_ring.write(free, arrived.addr);
            free = free.wrapping_add(1);
            next = next.wrapping_add(1);
        }
        self.rx_ring.store_index(CONSUMER_INDEX_SELECTOR, next);
        self.fill_ring.store_index(PRODUCER_INDEX_SELECTOR, free);
        waited
    }

    /// The arrival timestamp and the frame that a descriptor points to. The program prepends the timestamp.
    fn frame(&self, arrived: &libc::xdp_desc) -> Option<(u64, &[u8])> {
        let length = usize::try_from(arrived.len).ok()?;
        let offset = usize::try_from(arrived.addr).ok()?;
        let start = self.memory.pointer_at(offset, length)?;
        // SAFETY: the bytes are in the mapping, and the kernel does not modify a received frame until its chunk returns
        // to the fill ring, which cannot happen while `self` is borrowed.
        let bytes = unsafe { std::slice::from_raw_parts(start.as_ptr(), length) };
        let (arrived_ns, frame) = bytes.split_first_chunk()?;
        Some((u64::from_ne_bytes(*arrived_ns), frame))
    }

    /// The number of frames that the kernel dropped since the last call, because the socket's queue was full.
    pub fn take_kernel_drop_count(&mut self) -> u64 {
        let mut statistics = libc::xdp_statistics {
            rx_dropped: 0,
            rx_invalid_descs: 0,
            tx_invalid_descs: 0,
            rx_ring_full: 0,
            rx_fill_ring_empty_descs: 0,
            tx_ring_empty_descs: 0,
        };
        // If the statistics cannot be read, no drops are reported.
        let _asked = get_option(&self.socket, libc::XDP_STATISTICS, &mut statistics);
        let missed = statistics.rx_dropped + statistics.rx_ring_full;
        missed - std::mem::replace(&mut self.reported_drops, missed).min(missed)
    }
}

impl AsFd for Receiver {
    /// The socket's descriptor, which is readable while frames are pending.
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

fn read_mmap_offsets(socket: &OwnedFd) -> io::Result<libc::xdp_mmap_offsets> {
    let none = || libc::xdp_ring_offset {
        producer: 0,
        consumer: 0,
        desc: 0,
        flags: 0,
    };
    let mut offsets = libc::xdp_mmap_offsets {
        rx: none(),
        tx: none(),
        fr: none(),
        cr: none(),
    };
    get_option(socket, libc::XDP_MMAP_OFFSETS, &mut offsets)?;
    Ok(offsets)
}

fn set_option<T>(socket: &OwnedFd, name: c_int, value: &T) -> io::Result<()> {
    let (socket, pointer) = (socket.as_raw_fd(), std::ptr::from_ref(value).cast());
    // SAFETY: the pointer and the length describe `value`, which outlives the call.
    check_result(unsafe {
        libc::setsockopt(socket, libc::SOL_XDP, name, pointer, socklen_of::<T>())
    })
}

fn get_option<T>(socket: &OwnedFd, name: c_int, value: &mut T) -> io::Result<()> {
    let mut length = socklen_of::<T>();
    let (socket, pointer) = (socket.as_raw_fd(), std::ptr::from_mut(value).cast());
    // SAFETY: the pointers describe `value`, for which any bit pattern is valid, and its length; both outlive the call.
    check_result(unsafe { libc::getsockopt(socket, libc::SOL_XDP, name, pointer, &raw mut length) })
}

fn check_result(result: c_int) -> io::Result<()> {
    if result < 0 {
        Err(io::Error::last_os_error())
    } else {
        Ok(())
    }
}

fn socklen_of<T>() -> libc::socklen_t {
    libc::socklen_t::try_from(size_of::<T>()).unwrap_or_default()
}
