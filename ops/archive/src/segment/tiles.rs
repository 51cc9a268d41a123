//! The tiled segment layout, which stores the points of one series close together.
//!
//! ```text
//!            series 0 … 31 │ 32 … 63 │ …
//! frame 0       ┌─────────►│┌───────►│        a tile holds all frames of some series, one after the other:
//! frame 1       └─────────►│└───────►│        one read for a series, and one in each tile for a frame
//! ```
//! Reading half a year of one series from a cold disk takes 32 reads instead of 4,320.

use std::fs::File;
use std::io::{self, Write as _};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;

use metrics::cell_size_bytes;

use super::{FRAME_HEADER_LEN, Segment, TILED_MAGIC, segment_header, to_u64};

/// The number of series in one tile (a block of adjacent series).
const SERIES_PER_TILE: usize = 32;
/// The number of series converted in one step: 3 MB of a six-day file, so that sampling is not delayed for long.
const SERIES_PER_CONVERSION_STEP: usize = 32 * SERIES_PER_TILE;

/// The dimensions of a segment file in the tiled `TMS2` format, from which its offsets are computed.
#[derive(Clone, Copy, Debug)]
pub(super) struct TiledLayout {
    pub(super) frame_count: usize,
    series_count: usize,
    /// The size of one cell (one series in one frame), in bytes.
    cell_len: usize,
}

impl TiledLayout {
    /// Reads the layout from the `file` of `segment`, and checks that it fits in `length` bytes.
    pub(super) fn from_file(segment: &Segment, file: &File, length: u64) -> io::Result<Self> {
        let mut frames = [0; 4];
        file.read_exact_at(&mut frames, segment.frame_offset(0))?;
        let frames = usize::try_from(u32::from_le_bytes(frames)).map_err(io::Error::other)?;
        let tiles = Self::new(segment, frames);
        (tiles.file_len() <= length)
            .then_some(tiles)
            .ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
    }

    /// Converts the next batch of series of `segment`, from index `first`, and returns the next index. After the last
    /// batch, the tiled file replaces the old one.
    pub(super) fn convert_next_series_batch(
        self,
        segment: &Segment,
        first: usize,
    ) -> io::Result<Option<usize>> {
        let old = File::open(&segment.path)?;
        // Concatenates the same byte range of every frame.
        let gather = |within: Range<usize>| -> io::Result<Vec<u8>> {
            let mut all = vec![0; self.frame_count * within.len()];
            for (index, part) in all.chunks_mut(within.len().max(1)).enumerate() {
                old.read_exact_at(part, segment.frame_offset(index) + to_u64(within.start))?;
            }
            Ok(all)
        };
        if first == 0 {
            let frames = u32::try_from(self.frame_count).map_err(io::Error::other)?;
            let top = [
                segment_header(TILED_MAGIC, &segment.ids)?,
                frames.to_le_bytes().into(),
                gather(0..FRAME_HEADER_LEN)?,
            ];
            std::fs::write(segment.temporary_path(), top.concat())?;
        }
        let next = (first + SERIES_PER_CONVERSION_STEP).min(self.series_count);
        let row = (next - first) * self.cell_len;
        let width = SERIES_PER_TILE * self.cell_len;
        let start = FRAME_HEADER_LEN + first * self.cell_len;
        let band = gather(start..start + row)?;
        let mut transposed = Vec::with_capacity(band.len());
        for tile in 0..row.div_ceil(width) {
            let parts = band.chunks(row).filter_map(|it| it.chunks(width).nth(tile));
            parts.for_each(|part| transposed.extend_from_slice(part));
        }
        let path = segment.temporary_path();
        let mut new = File::options().append(true).open(&path)?;
        new.write_all(&transposed)?;
        new.sync_data()?;
        if next < self.series_count {
            return Ok(Some(next));
        }
        std::fs::rename(path, &segment.path).map(|()| None)
    }

    /// Reads the stored values of the series with index `column`, in frame order.
    pub(super) fn read_series(self, file: &File, column: usize) -> io::Result<Vec<u8>> {
        let (at, row) = self.tile_offset_and_bytes_per_frame(column / SERIES_PER_TILE);
        let mut tile = vec![0; self.frame_count * row];
        file.read_exact_at(&mut tile, at)?;
        let cells = tile
            .chunks(row)
            .filter_map(|frame| frame.chunks(self.cell_len).nth(column % SERIES_PER_TILE));
        Ok(cells.flatten().copied().collect())
    }

    pub(super) fn read_frame(self, file: &File, index: usize, cells: &mut [u8]) -> io::Result<()> {
        let width = SERIES_PER_TILE * self.cell_len;
        for (tile, part) in cells.chunks_mut(width).enumerate() {
            let (at, row) = self.tile_offset_and_bytes_per_frame(tile);
            file.read_exact_at(part, at + to_u64(index * row))?;
        }
        Ok(())
    }

    pub(super) fn frame_header_offset(self, index: usize) -> u64 {
        to_u64(8 + 8 * self.series_count + 4) + to_u64(index) * to_u64(FRAME_HEADER_LEN)
    }

    pub(super) fn file_len(self) -> u64 {
        self.frame_header_offset(self.frame_count)
            + to_u64(self.frame_count) * to_u64(self.series_count * self.cell_len)
    }

    pub(super) fn new(segment: &Segment, frame_count: usize) -> Self {
        Self {
            frame_count,
            series_count: segment.ids.len(),
            cell_len: cell_size_bytes(segment.tier),
        }
    }

    /// The file offset of a tile (a block of adjacent series), and the number of bytes that it holds per frame.
    fn tile_offset_and_bytes_per_frame(self, tile: usize) -> (u64, usize) {
        let before = to_u64(self.frame_count) * to_u64(tile * SERIES_PER_TILE * self.cell_len);
        let series = SERIES_PER_TILE.min(self.series_count - tile * SERIES_PER_TILE);
        let offset = self.frame_header_offset(self.frame_count) + before;
        (offset, series * self.cell_len)
    }
}
