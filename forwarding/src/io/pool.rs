//! A pool of buffers for frames that are handed between workers.
//!
//! A frame that belongs to another worker's shard is copied once, into a pooled buffer, so steady traffic allocates
//! nothing. Buffers that do not fit into the pool are freed.

use crossbeam_queue::ArrayQueue;

/// A bounded stack of empty buffers, shared by all workers.
pub struct BufferPool(ArrayQueue<Vec<u8>>);

/// The maximum number of buffers in the pool; further buffers are freed.
const MAX_BUFFERS: usize = 4096;
/// The maximum size of a buffer that is returned to the pool. Larger ones are freed, because few frames need them.
const MAX_BUFFER_BYTES: usize = 16 * 1024;

impl Default for BufferPool {
    fn default() -> Self {
        Self(ArrayQueue::new(MAX_BUFFERS))
    }
}

impl BufferPool {
    /// Copies `frame` into a buffer from the pool, or into a new one if the pool is empty.
    pub fn copy_into_pooled_buffer(&self, frame: &[u8]) -> Vec<u8> {
        let mut buffer = self.0.pop().unwrap_or_default();
        buffer.extend_from_slice(frame);
        buffer
    }

    /// Returns a buffer to the pool.
    pub fn recycle(&self, mut buffer: Vec<u8>) {
        if buffer.capacity() <= MAX_BUFFER_BYTES {
            buffer.clear();
            let _freed = self.0.push(buffer);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recycled_buffer_is_reused_without_its_old_content() {
        let pool = BufferPool::default();
        let first = pool.copy_into_pooled_buffer(&[1, 2, 3]);
        let address = first.as_ptr();
        pool.recycle(first);
        let second = pool.copy_into_pooled_buffer(&[4]);
        assert_eq!((second.as_ptr(), second.as_slice()), (address, &[4][..]));
    }
}
