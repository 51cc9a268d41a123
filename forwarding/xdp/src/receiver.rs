//! An `AF_XDP` socket that receives the frames which the XDP program does not forward, bypassing
//! the network stack.
//!
//! ```text
//!   driver ─► program ─► copied into a free frame of `Memory` ─► ring "rx" ─► `receive` ─┐
//!                                    ▲                                                   │
//!                                    └────────────────────── ring "fill" ◄───────────────┘
//! ```
//!
//! The kernel copies: a driver that received into this memory itself would have to copy each packet that the program
//! forwards. Nothing is sent here; a packet socket does that as well, and can leave more to the card.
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

use crate::control::monotonic;

/// Bytes of a frame's place, of which the kernel keeps the first 256 for itself and the program.
const FRAME: usize = 2_048;
/// Sent frames that the kernel would give back; there are none, but it wants the ring.
const GIVEN_BACK: u32 = 1;

/// The counters of a ring, as [`Ring::counter`] numbers them.
const PUT_IN: usize = 0;
const TAKEN_OUT: usize = 1;

/// Memory that the kernel knows, too.
#[derive(Debug)]
struct Mapping {
    start: NonNull<libc::c_void>,
    length: NonZeroUsize,
}

// SAFETY: memory belongs to no thread; who may touch which part of it when is said where it is touched.
unsafe impl Send for Mapping {}

impl Drop for Mapping {
    fn drop(&mut self) {
        // SAFETY: whoever had a reference into the mapping had borrowed its owner.
        let _unmapped = unsafe { munmap(self.start, self.length.get()) };
    }
}

impl Mapping {
    fn anonymous(bytes: usize) -> io::Result<Self> {
        let length = NonZeroUsize::new(bytes).ok_or(io::ErrorKind::InvalidInput)?;
        let access = ProtFlags::PROT_READ | ProtFlags::PROT_WRITE;
        // SAFETY: a new mapping at a place that the kernel chooses touches no memory of ours.
        let start = unsafe { mmap_anonymous(None, length, access, MapFlags::MAP_PRIVATE) }?;
        Ok(Self { start, length })
    }

    fn ring(socket: BorrowedFd<'_>, bytes: usize, at: libc::off_t) -> io::Result<Self> {
        let length = NonZeroUsize::new(bytes).ok_or(io::ErrorKind::InvalidInput)?;
        let access = ProtFlags::PROT_READ | ProtFlags::PROT_WRITE;
        let flags = MapFlags::MAP_SHARED | MapFlags::MAP_POPULATE;
        // SAFETY: as above.
        let start = unsafe { mmap(None, length, access, flags, socket, at) }?;
        Ok(Self { start, length })
    }

    /// The address `offset` bytes behind the beginning, if `size` bytes from there on belong to the mapping.
    fn at(&self, offset: usize, size: usize) -> Option<NonNull<u8>> {
        let end = offset.checked_add(size)?;
        // SAFETY: `offset` is within the mapping.
        (end <= self.length.get()).then(|| unsafe { self.start.cast::<u8>().add(offset) })
    }
}

/// A ring of `T`, of which this process has one end and the kernel the other.
#[derive(Debug)]
struct Ring<T> {
    mapping: Mapping,
    /// Where the kernel has put the two counters and the first element.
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
        let place = |offset: u64| usize::try_from(offset).map_err(io::Error::other);
        let offsets = [
            place(offset.producer)?,
            place(offset.consumer)?,
            place(offset.desc)?,
        ];
        let elements = usize::try_from(size).map_err(io::Error::other)? * size_of::<T>();
        let [.., first] = offsets;
        let ring = Self {
            mapping: Mapping::ring(socket, first + elements, at)?,
            offsets,
            size,
            element: std::marker::PhantomData,
        };
        let counters = [ring.counter(PUT_IN), ring.counter(TAKEN_OUT)];
        let whole = counters.iter().all(Option::is_some);
        whole
            .then_some(ring)
            .ok_or_else(|| io::ErrorKind::InvalidData.into())
    }

    /// The counter of elements that were [`PUT_IN`] or [`TAKEN_OUT`].
    fn counter(&self, which: usize) -> Option<&AtomicU32> {
        let offset = *self.offsets.get(which)?;
        let counter = self.mapping.at(offset, size_of::<AtomicU32>())?.cast();
        if !counter.is_aligned() {
            return None;
        }
        // SAFETY: the counter lies within the mapping, where the kernel says; everybody accesses it atomically, and
        // it lives as long as `self`.
        Some(unsafe { counter.as_ref() })
    }

    fn count(&self, which: usize) -> u32 {
        self.counter(which)
            .map_or(0, |counter| counter.load(Ordering::Acquire))
    }

    /// The place of the element with that number; the ring's size is a power of two.
    fn element(&self, number: u32) -> Option<NonNull<T>> {
        let index = usize::try_from(number & (self.size - 1)).ok()?;
        let [.., first] = self.offsets;
        let place = self
            .mapping
            .at(first + index * size_of::<T>(), size_of::<T>())?;
        Some(place.cast())
    }

    /// An element that the kernel has put in.
    fn read(&self, number: u32) -> Option<T> {
        // SAFETY: the place is within the mapping and aligned as the kernel aligns it. Any bits are a value, and the kernel
        // leaves the element alone until it is counted as taken out.
        self.element(number)
            .map(|element| unsafe { element.read() })
    }

    /// Writes an element that is not counted as put in yet.
    fn write(&mut self, number: u32, value: T) {
        if let Some(element) = self.element(number) {
            // SAFETY: as in `read`; the kernel reads the element only when it is counted.
            unsafe { element.write(value) };
        }
    }

    /// From now on so many elements were put in.
    fn put(&mut self, count: u32) {
        if let Some(counter) = self.counter(PUT_IN) {
            counter.store(count, Ordering::Release);
        }
    }

    /// From now on so many elements were taken out.
    fn taken(&mut self, count: u32) {
        if let Some(counter) = self.counter(TAKEN_OUT) {
            counter.store(count, Ordering::Release);
        }
    }
}

/// A session processor's socket for one receive queue of a device. It gets frames as soon as the program knows it: see
/// [`Program::receiver`](crate::Program::receiver).
#[derive(Debug)]
pub struct Receiver {
    received: Ring<libc::xdp_desc>,
    free: Ring<u64>,
    /// Behind the rings: the kernel lets go of it with the socket.
    socket: OwnedFd,
    memory: Mapping,
    /// Frames that found no room, as far as they were told.
    missed: u64,
}

impl Receiver {
    /// Binds to the receive queue `queue` of the device `ifindex`, with room for so many frames, a power of two.
    pub(crate) fn open(ifindex: u32, queue: u32, frames: u32) -> io::Result<Self> {
        let kind = libc::SOCK_RAW | libc::SOCK_CLOEXEC;
        // SAFETY: no memory is involved.
        let socket = unsafe { libc::socket(libc::AF_XDP, kind, 0) };
        succeed(socket)?;
        // SAFETY: it was just opened, and is nobody else's.
        let socket = unsafe { OwnedFd::from_raw_fd(socket) };
        // The kernel says that a frame has come before it says that its place in the ring is free again.
        let free_places = frames.saturating_mul(2);
        let places = usize::try_from(frames).map_err(io::Error::other)?;
        let memory = Mapping::anonymous(places * FRAME)?;
        let description = libc::xdp_umem_reg_v1 {
            addr: memory.start.as_ptr() as u64,
            len: memory.length.get() as u64,
            chunk_size: u32::try_from(FRAME).map_err(io::Error::other)?,
            headroom: 0,
        };
        set(&socket, libc::XDP_UMEM_REG, &description)?;
        set(&socket, libc::XDP_UMEM_FILL_RING, &free_places)?;
        set(&socket, libc::XDP_UMEM_COMPLETION_RING, &GIVEN_BACK)?;
        set(&socket, libc::XDP_RX_RING, &frames)?;
        let offsets = offsets(&socket)?;
        let fill = libc::off_t::try_from(libc::XDP_UMEM_PGOFF_FILL_RING);
        let fill = fill.map_err(io::Error::other)?;
        let mut free = Ring::open(socket.as_fd(), fill, &offsets.fr, free_places)?;
        for frame in 0..frames {
            free.write(frame, u64::from(frame) * FRAME as u64);
        }
        free.put(frames);
        let receiver = Self {
            received: Ring::open(socket.as_fd(), libc::XDP_PGOFF_RX_RING, &offsets.rx, frames)?,
            free,
            socket,
            memory,
            missed: 0,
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
        // SAFETY: the pointer and the length describe `address`, which outlives the call.
        succeed(unsafe {
            libc::bind(
                self.socket.as_raw_fd(),
                (&raw const address).cast(),
                length_of::<libc::sockaddr_xdp>(),
            )
        })
    }

    /// Shows the frames that wait to `take`, which returns whether it took one: what it does not take waits on. Returns how
    /// long the first one has waited.
    pub fn receive(&mut self, mut take: impl FnMut(&[u8]) -> bool) -> Option<Duration> {
        let (first, end) = (self.received.count(TAKEN_OUT), self.received.count(PUT_IN));
        let (mut next, mut free) = (first, self.free.count(PUT_IN));
        let mut waited = None;
        while next != end
            && let Some(arrived) = self.received.read(next)
        {
            // One that the kernel describes wrongly is nobody's.
            if let Some((came, frame)) = self.frame(&arrived) {
                if !take(frame) {
                    break;
                }
                if next == first {
                    let now = monotonic().ok();
                    waited = now.map(|now| Duration::from_nanos(now.saturating_sub(came)));
                }
            }
            self.free.write(free, arrived.addr);
            free = free.wrapping_add(1);
            next = next.wrapping_add(1);
        }
        self.received.taken(next);
        self.free.put(free);
        waited
    }

    /// A frame, and when it came: the program's clock stands before it.
    fn frame(&self, arrived: &libc::xdp_desc) -> Option<(u64, &[u8])> {
        let length = usize::try_from(arrived.len).ok()?;
        let start = self
            .memory
            .at(usize::try_from(arrived.addr).ok()?, length)?;
        // SAFETY: the bytes are in the mapping, and the kernel leaves a frame alone from its arrival until its place is
        // put among the free ones, which nobody does while `self` is borrowed.
        let bytes = unsafe { std::slice::from_raw_parts(start.as_ptr(), length) };
        let (came, frame) = bytes.split_first_chunk()?;
        Some((u64::from_ne_bytes(*came), frame))
    }

    /// Frames that were thrown away since the last call, because nobody had fetched those before them.
    pub fn missed(&mut self) -> u64 {
        let mut statistics = libc::xdp_statistics {
            rx_dropped: 0,
            rx_invalid_descs: 0,
            tx_invalid_descs: 0,
            rx_ring_full: 0,
            rx_fill_ring_empty_descs: 0,
            tx_ring_empty_descs: 0,
        };
        // What cannot be asked is not counted.
        let _asked = get(&self.socket, libc::XDP_STATISTICS, &mut statistics);
        let missed = statistics.rx_dropped + statistics.rx_ring_full;
        missed - std::mem::replace(&mut self.missed, missed).min(missed)
    }
}

impl AsFd for Receiver {
    /// Becomes readable when frames wait.
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

fn offsets(socket: &OwnedFd) -> io::Result<libc::xdp_mmap_offsets> {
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
    get(socket, libc::XDP_MMAP_OFFSETS, &mut offsets)?;
    Ok(offsets)
}

fn set<T>(socket: &OwnedFd, name: c_int, value: &T) -> io::Result<()> {
    // SAFETY: the pointer and the length describe `value`, which outlives the call.
    succeed(unsafe {
        libc::setsockopt(
            socket.as_raw_fd(),
            libc::SOL_XDP,
            name,
            std::ptr::from_ref(value).cast(),
            length_of::<T>(),
        )
    })
}

fn get<T>(socket: &OwnedFd, name: c_int, value: &mut T) -> io::Result<()> {
    let mut length = length_of::<T>();
    // SAFETY: the pointers describe `value`, of which any bits are a value, and its length; both outlive the call.
    succeed(unsafe {
        libc::getsockopt(
            socket.as_raw_fd(),
            libc::SOL_XDP,
            name,
            std::ptr::from_mut(value).cast(),
            &raw mut length,
        )
    })
}

fn succeed(result: c_int) -> io::Result<()> {
    if result < 0 {
        Err(io::Error::last_os_error())
    } else {
        Ok(())
    }
}

fn length_of<T>() -> libc::socklen_t {
    libc::socklen_t::try_from(size_of::<T>()).unwrap_or_default()
}
