//! Segment files: consecutive frames with the same set of series.
//!
//! ```text
//! "TMS1"  series (u32)  their ids (u64 each)  │  head  cells  │  head  cells  │  …       head: start (u64)  step (u32)  check (u32)
//! "TMS2"  series (u32)  their ids (u64 each)  frames (u32)  │  all heads  │  tile  │  tile  │  …
//! ```
//! `TMS1` needs one write per frame and one read per point of a series. A segment with long retention is
//! converted to the [tiled](tiles) `TMS2` format once complete.

mod tiles;

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use metrics::{Frame, Point, SeriesId, cell_size_bytes};
use types::retention::{MAX_METRIC_SERIES, Tier};

use tiles::TiledLayout;

const MAGIC: [u8; 4] = *b"TMS1";
const TILED_MAGIC: [u8; 4] = *b"TMS2";
const FRAME_HEADER_LEN: usize = 16;

/// A file of consecutive metric frames with the same series, and its cached metadata.
#[derive(Debug)]
pub(crate) struct Segment {
    path: PathBuf,
    tier: Tier,
    pub(crate) ids: Arc<[SeriesId]>,
    /// The time range of each frame in seconds of Unix time, ascending.
    pub(crate) frame_times: Vec<Range<u64>>,
    tiled_layout: Option<TiledLayout>,
    conversion: TileConversionState,
}

/// The progress of converting a segment file to the tiled `TMS2` format.
#[derive(Clone, Copy, Debug)]
enum TileConversionState {
    NextSeries(usize),
    /// The conversion failed, for example for lack of disk space, and is not retried until the next start.
    Failed,
}

impl Segment {
    /// The maximum number of series in a segment. It exceeds the limit per sample because series change during a
    /// roll-up interval.
    pub(crate) const MAX_SERIES_COUNT: usize = 4 * MAX_METRIC_SERIES;

    fn new(path: PathBuf, tier: Tier, ids: Arc<[SeriesId]>) -> Self {
        Self {
            path,
            tier,
            ids,
            frame_times: Vec::new(),
            tiled_layout: None,
            conversion: TileConversionState::NextSeries(0),
        }
    }

    pub(crate) fn create(directory: &Path, first: &Frame) -> io::Result<Self> {
        let header = segment_header(MAGIC, &first.ids)?;
        let path = directory.join(format!("{:012}.seg", first.start));
        std::fs::create_dir_all(directory)?;
        let mut segment = Self::new(path, first.tier, Arc::clone(&first.ids));
        let created = std::fs::write(&segment.path, header).and_then(|()| segment.append(first));
        if created.is_err() {
            let _retried_at_startup = segment.delete();
        }
        created.map(|()| segment)
    }

    /// Opens a segment and reads its frame times, up to the first frame that is invalid or starts before `earliest`.
    /// Only the `newest` file can have a torn write, so only its checksums are verified.
    pub(crate) fn open(
        path: PathBuf,
        tier: Tier,
        mut earliest: u64,
        newest: bool,
    ) -> io::Result<Self> {
        let file = File::open(&path)?;
        let (mut magic, mut width) = ([0; 4], [0; 4]);
        file.read_exact_at(&mut magic, 0)?;
        file.read_exact_at(&mut width, 4)?;
        let width = usize::try_from(u32::from_le_bytes(width))
            .ok()
            .filter(|it| *it <= Self::MAX_SERIES_COUNT && [MAGIC, TILED_MAGIC].contains(&magic));
        let mut ids = vec![0; 8 * width.ok_or(io::ErrorKind::InvalidData)?];
        file.read_exact_at(&mut ids, 8)?;
        let (ids, _) = ids.as_chunks();
        let ids = ids.iter().map(|id| SeriesId(u64::from_le_bytes(*id)));
        let mut segment = Self::new(path, tier, ids.collect());
        let length = file.metadata()?.len();
        if magic == TILED_MAGIC {
            segment.tiled_layout = Some(TiledLayout::from_file(&segment, &file, length)?);
        }
        while segment.frame_fits_in_file(segment.frame_times.len(), length) {
            let index = segment.frame_times.len();
            let mut head = [0; FRAME_HEADER_LEN];
            file.read_exact_at(&mut head, segment.frame_header_offset(index))?;
            let [start @ .., a, b, c, d, _, _, _, _] = head;
            let start = u64::from_le_bytes(start);
            let time = start..start.saturating_add(u32::from_le_bytes([a, b, c, d]).into());
            let is_whole = || segment.read_frame(&file, index, &time).is_ok();
            if time.is_empty()
                || time.start < earliest
                || newest && segment.is_appendable() && !is_whole()
            {
                break;
            }
            earliest = time.end;
            segment.frame_times.push(time);
        }
        Ok(segment)
    }

    /// Writes `frame` after the last valid frame, overwriting any leftover bytes.
    pub(crate) fn append(&mut self, frame: &Frame) -> io::Result<()> {
        let file = File::options().write(true).open(&self.path)?;
        let bytes = [frame_header(frame).as_slice(), &frame.cells].concat();
        file.write_all_at(&bytes, self.size_bytes())?;
        self.frame_times.push(frame.start..frame.end_unix_s());
        Ok(())
    }

    /// Whether frames can be appended: the file is in the `TMS1` format and its conversion has not started.
    pub(crate) const fn is_appendable(&self) -> bool {
        self.tiled_layout.is_none() && matches!(self.conversion, TileConversionState::NextSeries(0))
    }

    /// Runs one step of converting a complete file to the tiled format. Returns whether there was work to do.
    pub(crate) fn step_tile_conversion(&mut self) -> bool {
        let (None, TileConversionState::NextSeries(first)) = (self.tiled_layout, self.conversion)
        else {
            return false;
        };
        let tiles = TiledLayout::new(self, self.frame_times.len());
        match tiles.convert_next_series_batch(self, first) {
            Ok(Some(next)) => self.conversion = TileConversionState::NextSeries(next),
            Ok(None) => self.tiled_layout = Some(tiles),
            Err(_) => {
                self.conversion = TileConversionState::Failed;
                let _retried_at_startup = std::fs::remove_file(self.temporary_path());
            }
        }
        true
    }

    fn temporary_path(&self) -> PathBuf {
        self.path.with_extension("new")
    }

    /// Truncates the file after its last valid frame, and syncs it to disk.
    pub(crate) fn truncate_and_sync(&self) -> io::Result<()> {
        let file = File::options().write(true).open(&self.path)?;
        file.set_len(self.size_bytes())?;
        file.sync_data()
    }

    /// Moves the file into `directory`. A conversion in progress starts again.
    pub(crate) fn move_to(&mut self, directory: &Path) -> io::Result<()> {
        let path = directory.join(self.path.file_name().unwrap_or_default());
        std::fs::create_dir_all(directory)?;
        std::fs::rename(&self.path, &path)?;
        let _may_not_exist = std::fs::remove_file(self.temporary_path());
        (self.path, self.conversion) = (path, TileConversionState::NextSeries(0));
        Ok(())
    }

    pub(crate) fn delete(&self) -> io::Result<()> {
        let _may_not_exist = std::fs::remove_file(self.temporary_path());
        match std::fs::remove_file(&self.path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    pub(crate) fn size_bytes(&self) -> u64 {
        let tiled_len = self.tiled_layout.map(TiledLayout::file_len);
        tiled_len.unwrap_or_else(|| self.frame_offset(self.frame_times.len()))
    }

    /// Reads the frames that start within `time`, skipping damaged or missing ones.
    pub(crate) fn frames(&self, time: Range<u64>) -> impl Iterator<Item = Frame> {
        let mut file = None;
        let all = self.frame_times.iter().enumerate();
        let wanted = all.filter(move |(_, of)| time.contains(&of.start));
        wanted.filter_map(move |(index, of)| {
            let file = file.get_or_insert_with(|| File::open(&self.path));
            self.read_frame(file.as_ref().ok()?, index, of).ok()
        })
    }

    /// The points of one series that overlap `time`.
    pub(crate) fn points(&self, id: SeriesId, time: &Range<u64>) -> Vec<Point> {
        let all = self.frame_times.iter().enumerate();
        let mut wanted = all
            .filter(|(_, of)| of.end > time.start && of.start < time.end)
            .peekable();
        let column = self.ids.binary_search(&id).ok();
        let column = column.filter(|_| wanted.peek().is_some());
        let Some((column, Ok(file))) = column.map(|column| (column, File::open(&self.path))) else {
            return Vec::new();
        };
        let tiled = self
            .tiled_layout
            .map(|tiles| tiles.read_series(&file, column).unwrap_or_default());
        let size = cell_size_bytes(self.tier);
        let mut read = vec![0; size];
        let point = |(index, time): (usize, &Range<u64>)| {
            let cell = if let Some(cells) = &tiled {
                cells.get(index * size..(index + 1) * size)?
            } else {
                let at = self.frame_offset(index) + to_u64(FRAME_HEADER_LEN + column * size);
                file.read_exact_at(&mut read, at).ok()?;
                &read
            };
            Some(Point {
                time: time.clone(),
                bucket: Frame::decode_cell(self.tier, cell)?,
            })
        };
        wanted.filter_map(point).collect()
    }

    fn read_frame(&self, file: &File, index: usize, time: &Range<u64>) -> io::Result<Frame> {
        let mut frame = Frame {
            tier: self.tier,
            start: time.start,
            step: u32::try_from(time.end - time.start).map_err(io::Error::other)?,
            ids: Arc::clone(&self.ids),
            cells: vec![0; self.ids.len() * cell_size_bytes(self.tier)],
        };
        let mut written = [0; FRAME_HEADER_LEN];
        file.read_exact_at(&mut written, self.frame_header_offset(index))?;
        let cells_at = self.frame_offset(index) + to_u64(FRAME_HEADER_LEN);
        match self.tiled_layout {
            Some(tiles) => tiles.read_frame(file, index, &mut frame.cells)?,
            None => file.read_exact_at(&mut frame.cells, cells_at)?,
        }
        (frame_header(&frame) == written)
            .then_some(frame)
            .ok_or_else(|| io::ErrorKind::InvalidData.into())
    }

    fn frame_fits_in_file(&self, index: usize, length: u64) -> bool {
        self.tiled_layout.map_or_else(
            || self.frame_offset(index + 1) <= length,
            |tiles| index < tiles.frame_count,
        )
    }

    fn frame_header_offset(&self, index: usize) -> u64 {
        self.tiled_layout.map_or_else(
            || self.frame_offset(index),
            |tiles| tiles.frame_header_offset(index),
        )
    }

    /// The file offset of frame `index` in the `TMS1` format.
    fn frame_offset(&self, index: usize) -> u64 {
        let width = self.ids.len();
        to_u64(8 + 8 * width)
            + to_u64(index) * to_u64(FRAME_HEADER_LEN + width * cell_size_bytes(self.tier))
    }
}

fn segment_header(magic: [u8; 4], ids: &[SeriesId]) -> io::Result<Vec<u8>> {
    let width = u32::try_from(ids.len()).map_err(io::Error::other)?;
    let ids = ids.iter().flat_map(|id| id.0.to_le_bytes());
    let fixed = magic.into_iter().chain(width.to_le_bytes());
    Ok(fixed.chain(ids).collect())
}

/// Encodes a frame's header. Its checksum detects torn writes, not tampering.
fn frame_header(frame: &Frame) -> Vec<u8> {
    let mix =
        |sum: u64, word: u64| (sum.rotate_left(23) ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let (words, rest) = frame.cells.as_chunks();
    let words = words.iter().map(|word| u64::from_le_bytes(*word));
    let sum = words
        .chain(rest.iter().map(|byte| u64::from(*byte)))
        .fold(mix(frame.start, frame.step.into()), mix);
    let [_, _, _, _, check @ ..] = sum.to_le_bytes();
    let (start, step) = (frame.start.to_le_bytes(), frame.step.to_le_bytes());
    [start.as_slice(), &step, &check].concat()
}

fn to_u64(count: usize) -> u64 {
    u64::try_from(count).unwrap_or(u64::MAX)
}
