//! A packet socket that receives into shared memory (`TPACKET_V3`), the baseline for `AF_XDP`.
//!
//! The kernel fills one block after the other, and hands each over when it is full or times out.

use std::io;
use std::mem::offset_of;
use std::num::NonZeroUsize;
use std::ptr::NonNull;
use std::sync::atomic::{AtomicU32, Ordering};

use libc::{tpacket_block_desc, tpacket_hdr_v1, tpacket3_hdr};
use nix::sys::mman::{MapFlags, ProtFlags, mmap, munmap};
use nix::unistd::{SysconfVar, sysconf};
use socket2::Socket;

use super::{open_frame_receiver, set_packet_option};

/// The size of a ring block in bytes: about fifty short frames, nearly one batch.
const BLOCK_BYTES: u16 = 8_192;
const BLOCK_COUNT: u16 = 64;

/// Time until the kernel hands over a partly filled block; this is the shortest that it supports.
const PARTIAL_BLOCK_TIMEOUT_MS: u32 = 1;
/// The offset of the header in a block. The header starts with the status word.
const BLOCK_HEADER_OFFSET: usize = offset_of!(tpacket_block_desc, hdr);

/// A `TPACKET_V3` receive ring that gets all frames arriving at a device.
pub struct PacketRing {
    memory: NonNull<libc::c_void>,
    /// The index of the next block to read.
    next_block: u16,
    block_bytes: usize,
    _socket: Socket,
}

impl PacketRing {
    /// Opens a ring on `device` in the namespace of the calling thread.
    pub fn open(device: &str) -> io::Result<Self> {
        let socket = open_frame_receiver(device)?;
        let version = libc::tpacket_versions::TPACKET_V3 as libc::c_int;
        set_packet_option(&socket, libc::PACKET_VERSION, &version)?;
        // The kernel requires whole pages, which have up to 64 KiB on aarch64.
        let page = sysconf(SysconfVar::PAGE_SIZE)?.and_then(|it| u32::try_from(it).ok());
        let block = page.unwrap_or_default().max(BLOCK_BYTES.into());
        let block_bytes = block as usize;
        let ring = libc::tpacket_req3 {
            tp_block_size: block,
            tp_block_nr: BLOCK_COUNT.into(),
            tp_frame_size: block,
            tp_frame_nr: BLOCK_COUNT.into(),
            tp_retire_blk_tov: PARTIAL_BLOCK_TIMEOUT_MS,
            tp_sizeof_priv: 0,
            tp_feature_req_word: 0,
        };
        set_packet_option(&socket, libc::PACKET_RX_RING, &ring)?;
        let length = NonZeroUsize::new(block_bytes * usize::from(BLOCK_COUNT))
            .ok_or(io::ErrorKind::InvalidInput)?;
        let access = ProtFlags::PROT_READ | ProtFlags::PROT_WRITE;
        // SAFETY: a new mapping at an address chosen by the kernel overlaps no existing memory.
        let memory = unsafe { mmap(None, length, access, MapFlags::MAP_SHARED, &socket, 0) }?;
        Ok(Self {
            memory,
            next_block: 0,
            block_bytes,
            _socket: socket,
        })
    }

    /// Calls `take` for each frame of the next block, if the kernel has handed that block over.
    pub fn receive(&mut self, take: impl FnMut(&[u8])) -> io::Result<()> {
        // SAFETY: `next` is below `BLOCK_COUNT`, so the block lies within the mapping.
        let block = unsafe {
            self.memory
                .byte_add(usize::from(self.next_block) * self.block_bytes)
        };
        // SAFETY: the header lies within the block.
        let status = unsafe { block.byte_add(BLOCK_HEADER_OFFSET) }.cast::<AtomicU32>();
        // SAFETY: the word is aligned, lives as long as `self`, and both sides access it as a whole.
        let status = unsafe { status.as_ref() };
        if status.load(Ordering::Acquire) & libc::TP_STATUS_USER == 0 {
            return Ok(());
        }
        // SAFETY: the kernel does not touch the block until it is returned, which happens after the last use of these
        // bytes.
        let bytes = unsafe { std::slice::from_raw_parts(block.cast().as_ptr(), self.block_bytes) };
        for_each_frame(bytes, take).ok_or(io::ErrorKind::InvalidData)?;
        status.store(libc::TP_STATUS_KERNEL, Ordering::Release);
        self.next_block = (self.next_block + 1) % BLOCK_COUNT;
        Ok(())
    }
}

impl Drop for PacketRing {
    fn drop(&mut self) {
        // SAFETY: no reference into the mapping outlives `receive`.
        let _unmapped = unsafe { munmap(self.memory, self.block_bytes * usize::from(BLOCK_COUNT)) };
    }
}

/// Calls `take` for each frame in `block`. Returns `None` if an offset is out of bounds.
fn for_each_frame(block: &[u8], mut take: impl FnMut(&[u8])) -> Option<()> {
    let word =
        |at: usize| usize::try_from(u32::from_ne_bytes(*block.get(at..)?.first_chunk()?)).ok();
    let mut at = word(BLOCK_HEADER_OFFSET + offset_of!(tpacket_hdr_v1, offset_to_first_pkt))?;
    for _ in 0..word(BLOCK_HEADER_OFFSET + offset_of!(tpacket_hdr_v1, num_pkts))? {
        let start = block.get(at + offset_of!(tpacket3_hdr, tp_mac)..)?;
        let start = at + usize::from(u16::from_ne_bytes(*start.first_chunk()?));
        let length = word(at + offset_of!(tpacket3_hdr, tp_snaplen))?;
        take(block.get(start..start + length)?);
        at += word(at + offset_of!(tpacket3_hdr, tp_next_offset))?;
    }
    Some(())
}
