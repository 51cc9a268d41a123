//! Controls packet capture in the BPF programs, and reads their ring buffer.

use std::os::fd::{AsFd, OwnedFd};

use aya::Ebpf;
use aya::maps::{Array, Map, MapData, RingBuf};

use crate::control::{Feature, SharedControlBlock};
use crate::{InterfaceSlot, LoadError};

const RING_BYTES: usize = 4 << 20;
const MAX_FILTER_LENGTH: usize = 512;
const ANY_INTERFACE: u32 = u32::MAX;
const SAMPLE_FLAG_OUTBOUND: u32 = 1;
const SAMPLE_FLAG_TC: u32 = 2;
const SAMPLE_FLAG_UNFILTERED: u32 = 4;

/// The BPF `struct capture`: the snap length and interface, then the filter instructions.
type CaptureSettings = [[u8; 8]; 1 + MAX_FILTER_LENGTH];

/// A handle to packet capture in the BPF programs. Only one may exist at a time; dropping it ends the capture.
pub struct Capture {
    control: SharedControlBlock,
    settings: Array<MapData, CaptureSettings>,
    lost: Array<MapData, u64>,
    samples: RingBuf<MapData>,
}

/// A captured copy of a frame that the fast path has forwarded.
#[derive(Debug)]
pub struct CapturedFrame<'a> {
    /// The capture time, on the clock of [`crate::monotonic_ns`].
    pub time_ns: u64,
    /// The [`InterfaceSlot::slot`] of the interface on which the frame was captured.
    pub interface_slot: u16,
    /// Whether the frame was captured on egress, after rewriting.
    pub is_outbound: bool,
    /// Whether the TC program forwarded the frame, rather than XDP.
    pub is_from_tc_program: bool,
    /// Whether the caller must still apply the capture filter, because the filter reads further into the frame than the
    /// BPF programs do.
    pub needs_userspace_filtering: bool,
    /// The frame's length in bytes before truncation.
    pub original_length: usize,
    /// The captured bytes, without a VLAN tag.
    pub frame: &'a [u8],
}

impl Capture {
    pub(crate) fn open(ebpf: &Ebpf, control: SharedControlBlock) -> Result<Self, LoadError> {
        let map = |name| -> Result<Map, LoadError> {
            let Some(Map::Array(data) | Map::RingBuf(data)) = ebpf.map(name) else {
                return Err(LoadError::MissingFromObject(name));
            };
            let fd = data.fd().as_fd().try_clone_to_owned();
            let fd: OwnedFd = fd.map_err(LoadError::Mmap)?;
            Ok(Map::from_map_data(MapData::from_fd(fd)?)?)
        };
        let mut capture = Self {
            control,
            settings: map("capture")?.try_into()?,
            lost: map("samples_lost")?.try_into()?,
            samples: map("samples")?.try_into()?,
        };
        // Discard samples left over from the previous capture.
        while capture.samples.next().is_some() {}
        capture.lost.set(0, &0, 0)?;
        Ok(capture)
    }

    /// Captures the frames that a validated classic BPF `filter` accepts, on one interface or all.
    pub fn start(
        &mut self,
        filter: &[[u8; 8]],
        interface: Option<InterfaceSlot>,
        snap_length: u32,
    ) -> Result<(), LoadError> {
        let mut settings: CaptureSettings = [[0; 8]; _];
        let room = settings.get_mut(1..=filter.len());
        room.ok_or(LoadError::TableFull(512, "filter instructions"))?
            .copy_from_slice(filter);
        let slot = interface.map_or(ANY_INTERFACE, |it| it.slot.into());
        let [e, f, g, h] = slot.to_ne_bytes();
        // An update is not atomic, so the filter is in place before the snap length enables it.
        for [a, b, c, d] in [[0; 4], snap_length.to_ne_bytes()] {
            settings[0] = [a, b, c, d, e, f, g, h];
            self.settings.set(0, &settings, 0)?;
        }
        self.control.set_in_use(Feature::Capture, snap_length > 0);
        Ok(())
    }

    /// Stops capturing. Buffered frames stay readable.
    pub fn stop(&mut self) {
        let _cannot_fail_on_an_array = self.start(&[], None, 0);
    }

    /// Passes the captured frames to `each`, at most one ring buffer's worth per call.
    pub fn read(&mut self, mut each: impl FnMut(CapturedFrame<'_>)) {
        let mut bytes = 0;
        while bytes < RING_BYTES
            && let Some(item) = self.samples.next()
        {
            bytes += item.len();
            if let Some(sample) = CapturedFrame::parse(&item) {
                each(sample);
            }
        }
    }

    /// The number of frames that were not captured because the ring buffer was full.
    pub fn lost_frames(&self) -> u64 {
        self.lost.get(&0, 0).unwrap_or_default()
    }
}

impl Drop for Capture {
    fn drop(&mut self) {
        self.stop();
    }
}

impl<'a> CapturedFrame<'a> {
    fn parse(bytes: &'a [u8]) -> Option<Self> {
        let (time, rest) = bytes.split_first_chunk::<8>()?;
        let (words, frame) = rest.split_at_checked(16)?;
        let words = words.as_chunks::<4>().0.first_chunk::<4>()?;
        let [length, captured, slot, flags] = words.map(u32::from_ne_bytes);
        Some(Self {
            time_ns: u64::from_ne_bytes(*time),
            interface_slot: slot.try_into().ok()?,
            is_outbound: flags & SAMPLE_FLAG_OUTBOUND != 0,
            is_from_tc_program: flags & SAMPLE_FLAG_TC != 0,
            needs_userspace_filtering: flags & SAMPLE_FLAG_UNFILTERED != 0,
            original_length: length as usize,
            frame: frame.get(..captured as usize)?,
        })
    }
}
