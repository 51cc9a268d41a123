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

use super::{HEAD, MAGIC_OF_TILES, Segment, header, wide};

/// Series of a tile.
const WIDTH: usize = 32;
/// Series that are rewritten at once: 3 MB of a file of six days, so that no sample waits for long.
const BAND: usize = 32 * WIDTH;

/// Offsets within a tiled segment.
#[derive(Clone, Copy, Debug)]
pub(super) struct Tiles {
    pub(super) frames: usize,
    series: usize,
    /// Bytes of a cell.
    cell: usize,
}

impl Tiles {
    /// Of the `file` of `segment`, which has so many bytes.
    pub(super) fn of_file(segment: &Segment, file: &File, length: u64) -> io::Result<Self> {
        let mut frames = [0; 4];
        file.read_exact_at(&mut frames, segment.offset(0))?;
        let frames = usize::try_from(u32::from_le_bytes(frames)).map_err(io::Error::other)?;
        let tiles = Self::new(segment, frames);
        (tiles.end() <= length)
            .then_some(tiles)
            .ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
    }

    /// Writes some series of `segment` in this form, from the `first` on, and says which is next. With the last of them the new
    /// file takes the place of the old one.
    pub(super) fn write_band(self, segment: &Segment, first: usize) -> io::Result<Option<usize>> {
        let old = File::open(&segment.path)?;
        // The same bytes of each frame, one after the other.
        let gather = |within: Range<usize>| -> io::Result<Vec<u8>> {
            let mut all = vec![0; self.frames * within.len()];
            for (index, part) in all.chunks_mut(within.len().max(1)).enumerate() {
                old.read_exact_at(part, segment.offset(index) + wide(within.start))?;
            }
            Ok(all)
        };
        if first == 0 {
            let frames = u32::try_from(self.frames).map_err(io::Error::other)?;
            let top = [
                header(MAGIC_OF_TILES, &segment.ids)?,
                frames.to_le_bytes().into(),
                gather(0..HEAD)?,
            ];
            std::fs::write(segment.beside(), top.concat())?;
        }
        let next = (first + BAND).min(self.series);
        let (row, width) = ((next - first) * self.cell, WIDTH * self.cell);
        let band = gather(HEAD + first * self.cell..HEAD + next * self.cell)?;
        let mut turned = Vec::with_capacity(band.len());
        for tile in 0..row.div_ceil(width) {
            let parts = band
                .chunks(row)
                .filter_map(|frame| frame.chunks(width).nth(tile));
            parts.for_each(|part| turned.extend_from_slice(part));
        }
        let mut new = File::options().append(true).open(segment.beside())?;
        new.write_all(&turned)?;
        new.sync_data()?;
        if next < self.series {
            return Ok(Some(next));
        }
        std::fs::rename(segment.beside(), &segment.path).map(|()| None)
    }

    /// The cells of one series, in the order of the frames.
    pub(super) fn column(self, file: &File, column: usize) -> io::Result<Vec<u8>> {
        let (at, row) = self.tile(column / WIDTH);
        let mut tile = vec![0; self.frames * row];
        file.read_exact_at(&mut tile, at)?;
        let cells = tile
            .chunks(row)
            .filter_map(|frame| frame.chunks(self.cell).nth(column % WIDTH));
        Ok(cells.flatten().copied().collect())
    }

    /// Fills in the `cells` of one frame.
    pub(super) fn read_frame(self, file: &File, index: usize, cells: &mut [u8]) -> io::Result<()> {
        for (tile, part) in cells.chunks_mut(WIDTH * self.cell).enumerate() {
            let (at, row) = self.tile(tile);
            file.read_exact_at(part, at + wide(index * row))?;
        }
        Ok(())
    }

    pub(super) fn head_at(self, index: usize) -> u64 {
        wide(8 + 8 * self.series + 4) + wide(index) * wide(HEAD)
    }

    pub(super) fn end(self) -> u64 {
        self.head_at(self.frames) + wide(self.frames) * wide(self.series * self.cell)
    }

    pub(super) fn new(segment: &Segment, frames: usize) -> Self {
        Self {
            frames,
            series: segment.ids.len(),
            cell: cell_bytes(segment.tier),
        }
    }

    /// Where a tile begins, and how many bytes it has of each frame.
    fn tile(self, tile: usize) -> (u64, usize) {
        let before = wide(self.frames) * wide(tile * WIDTH * self.cell);
        (
            self.head_at(self.frames) + before,
            WIDTH.min(self.series - tile * WIDTH) * self.cell,
        )
    }
}
