//! The tiled segment layout, which stores the points of one series close together.
//!
//! ```text
//!            series 0 … 31 │ 32 … 63 │ …
//! frame 0       ┌─────────►│┌───────►│        a tile is all frames of some series, one after the other:
//! frame 1       └─────────►│└───────►│        one read for a series, and one in each tile for a frame
//! ```
//! Reading half a year of one series from a cold disk takes 32 reads instead of 4,320.

use std::fs::File;
use std::io::{self, Write as _};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;

use metrics::cell_bytes;

use super::{FRAME_HEADER_LEN, Segment, TILED_MAGIC, header, to_u64};

/// The number of series in one tile (a block of adjacent series).
const SERIES_PER_TILE: usize = 32;
/// The number of series converted in one step: 3 MB of a six-day file, so that sampling is not delayed for long.
const SERIES_PER_STEP: usize = 32 * SERIES_PER_TILE;

/// Offsets within a tiled segment.
#[derive(Clone, Copy, Debug)]
pub(super) struct TiledLayout {
    pub(super) frames: usize,
    series: usize,
    /// The size of one cell (one series in one frame), in bytes.
    cell: usize,
}

impl TiledLayout {
    /// Reads the layout from the `file` of `segment`, and checks that it fits in `length` bytes.
    pub(super) fn of_file(segment: &Segment, file: &File, length: u64) -> io::Result<Self> {
        let mut frames = [0; 4];
        file.read_exact_at(&mut frames, segment.offset(0))?;
        let frames = usize::try_from(u32::from_le_bytes(frames)).map_err(io::Error::other)?;
        let tiles = Self::new(segment, frames);
        (tiles.end() <= length)
            .then_some(tiles)
            .ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
    }

    /// Converts the next batch of series of `segment`, from index `first`, and returns the next index. After the last
    /// batch, the tiled file replaces the old one.
    pub(super) fn convert_batch(
        self,
        segment: &Segment,
        first: usize,
    ) -> io::Result<Option<usize>> {
        let old = File::open(&segment.path)?;
        // Concatenates the same byte range of every frame.
        let gather = |within: Range<usize>| -> io::Result<Vec<u8>> {
            let mut all = vec![0; self.frames * within.len()];
            for (index, part) in all.chunks_mut(within.len().max(1)).enumerate() {
                old.read_exact_at(part, segment.offset(index) + to_u64(within.start))?;
            }
            Ok(all)
        };
        if first == 0 {
            let frames = u32::try_from(self.frames).map_err(io::Error::other)?;
            let top = [
                header(TILED_MAGIC, &segment.ids)?,
                frames.to_le_bytes().into(),
                gather(0..FRAME_HEADER_LEN)?,
            ];
            std::fs::write(segment.temporary_path(), top.concat())?;
        }
        let next = (first + SERIES_PER_STEP).min(self.series);
        let (row, width) = ((next - first) * self.cell, SERIES_PER_TILE * self.cell);
        let band =
            gather(FRAME_HEADER_LEN + first * self.cell..FRAME_HEADER_LEN + next * self.cell)?;
        let mut transposed = Vec::with_capacity(band.len());
        for tile in 0..row.div_ceil(width) {
            let parts = band
                .chunks(row)
                .filter_map(|frame| frame.chunks(width).nth(tile));
            parts.for_each(|part| transposed.extend_from_slice(part));
        }
        let mut new = File::options()
            .append(true)
            .open(segment.temporary_path())?;
        new.write_all(&transposed)?;
        new.sync_data()?;
        if next < self.series {
            return Ok(Some(next));
        }
        std::fs::rename(segment.temporary_path(), &segment.path).map(|()| None)
    }

    /// The cells of one series, in the order of the frames.
    pub(super) fn column(self, file: &File, column: usize) -> io::Result<Vec<u8>> {
        let (at, row) = self.tile(column / SERIES_PER_TILE);
        let mut tile = vec![0; self.frames * row];
        file.read_exact_at(&mut tile, at)?;
        let cells = tile
            .chunks(row)
            .filter_map(|frame| frame.chunks(self.cell).nth(column % SERIES_PER_TILE));
        Ok(cells.flatten().copied().collect())
    }

    pub(super) fn read_frame(self, file: &File, index: usize, cells: &mut [u8]) -> io::Result<()> {
        for (tile, part) in cells.chunks_mut(SERIES_PER_TILE * self.cell).enumerate() {
            let (at, row) = self.tile(tile);
            file.read_exact_at(part, at + to_u64(index * row))?;
        }
        Ok(())
    }

    pub(super) fn head_at(self, index: usize) -> u64 {
        to_u64(8 + 8 * self.series + 4) + to_u64(index) * to_u64(FRAME_HEADER_LEN)
    }

    pub(super) fn end(self) -> u64 {
        self.head_at(self.frames) + to_u64(self.frames) * to_u64(self.series * self.cell)
    }

    pub(super) fn new(segment: &Segment, frames: usize) -> Self {
        Self {
            frames,
            series: segment.ids.len(),
            cell: cell_bytes(segment.tier),
        }
    }

    /// The file offset of a tile, and the number of bytes that it holds per frame.
    fn tile(self, tile: usize) -> (u64, usize) {
        let before = to_u64(self.frames) * to_u64(tile * SERIES_PER_TILE * self.cell);
        let series = SERIES_PER_TILE.min(self.series - tile * SERIES_PER_TILE);
        (self.head_at(self.frames) + before, series * self.cell)
    }
}
