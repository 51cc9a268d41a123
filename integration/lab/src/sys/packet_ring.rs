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

use super::{frame_receiver, set_packet_option};

/// Bytes of a block: some fifty short frames, nearly a batch.
const BLOCK: u16 = 8_192;
const BLOCKS: u16 = 64;

/// Until a block that is not full is handed over; the kernel knows no shorter time.
const TIMEOUT_MS: u32 = 1;
/// Where a block says what is in it, whose it is first.
const HEADER: usize = offset_of!(tpacket_block_desc, hdr);

/// All frames that arrive at a device.
pub struct PacketRing {
    memory: NonNull<libc::c_void>,
    /// The block that the kernel hands over next.
    next: u16,
    block_bytes: usize,
    _socket: Socket,
}

impl PacketRing {
    /// Opens it in the namespace of the calling thread.
    pub fn open(device: &str) -> io::Result<Self> {
        let socket = frame_receiver(device)?;
        let version = libc::tpacket_versions::TPACKET_V3 as libc::c_int;
        set_packet_option(&socket, libc::PACKET_VERSION, &version)?;
        // The kernel requires whole pages, which have up to 64 KiB on aarch64.
        let page = sysconf(SysconfVar::PAGE_SIZE)?.and_then(|it| u32::try_from(it).ok());
        let block = page.unwrap_or_default().max(BLOCK.into());
        let block_bytes = block as usize;
        let ring = libc::tpacket_req3 {
            tp_block_size: block,
            tp_block_nr: BLOCKS.into(),
            tp_frame_size: block,
            tp_frame_nr: BLOCKS.into(),
            tp_retire_blk_tov: TIMEOUT_MS,
            tp_sizeof_priv: 0,
            tp_feature_req_word: 0,
        };
        set_packet_option(&socket, libc::PACKET_RX_RING, &ring)?;
        let length = NonZeroUsize::new(block_bytes * usize::from(BLOCKS))
            .ok_or(io::ErrorKind::InvalidInput)?;
        let access = ProtFlags::PROT_READ | ProtFlags::PROT_WRITE;
        // SAFETY: a new mapping at a place that the kernel chooses touches no memory of ours.
        let memory = unsafe { mmap(None, length, access, MapFlags::MAP_SHARED, &socket, 0) }?;
        Ok(Self {
            memory,
            next: 0,
            block_bytes,
            _socket: socket,
        })
    }

    /// Shows the frames of the next block to `take`, if it has been handed over.
    pub fn receive(&mut self, take: impl FnMut(&[u8])) -> io::Result<()> {
        // SAFETY: `next` is below BLOCKS, so the block lies within the mapping.
        let block = unsafe {
            self.memory
                .byte_add(usize::from(self.next) * self.block_bytes)
        };
        // SAFETY: the header lies within the block.
        let status = unsafe { block.byte_add(HEADER) }.cast::<AtomicU32>();
        // SAFETY: the word is aligned, lives as long as `self`, and both sides access it as a whole.
        let status = unsafe { status.as_ref() };
        if status.load(Ordering::Acquire) & libc::TP_STATUS_USER == 0 {
            return Ok(());
        }
        // SAFETY: the kernel leaves the block alone until it is given back, behind the last use of these bytes.
        let bytes = unsafe { std::slice::from_raw_parts(block.cast().as_ptr(), self.block_bytes) };
        walk(bytes, take).ok_or(io::ErrorKind::InvalidData)?;
        status.store(libc::TP_STATUS_KERNEL, Ordering::Release);
        self.next = (self.next + 1) % BLOCKS;
        Ok(())
    }
}

impl Drop for PacketRing {
    fn drop(&mut self) {
        // SAFETY: no reference into the mapping outlives `receive`.
        let _unmapped = unsafe { munmap(self.memory, self.block_bytes * usize::from(BLOCKS)) };
    }
}

/// `None` if the block points beyond itself.
fn walk(block: &[u8], mut take: impl FnMut(&[u8])) -> Option<()> {
    let word =
        |at: usize| usize::try_from(u32::from_ne_bytes(*block.get(at..)?.first_chunk()?)).ok();
    let mut at = word(HEADER + offset_of!(tpacket_hdr_v1, offset_to_first_pkt))?;
    for _ in 0..word(HEADER + offset_of!(tpacket_hdr_v1, num_pkts))? {
        let start = block.get(at + offset_of!(tpacket3_hdr, tp_mac)..)?;
        let start = at + usize::from(u16::from_ne_bytes(*start.first_chunk()?));
        let length = word(at + offset_of!(tpacket3_hdr, tp_snaplen))?;
        take(block.get(start..start + length)?);
        at += word(at + offset_of!(tpacket3_hdr, tp_next_offset))?;
    }
    Some(())
}
