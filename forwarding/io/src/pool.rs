//! A pool of buffers for frames that are handed between workers.
//!
//! A frame that belongs to another worker's shard is copied once, into a pooled buffer, so steady traffic allocates
//! nothing. Buffers that do not fit into the pool are freed.

use std::cell::RefCell;

use crossbeam_queue::ArrayQueue;

/// A bounded queue of empty buffers, shared by all workers. A thread uses it only if it has no buffers of its own, or
/// too many.
pub struct BufferPool(ArrayQueue<Vec<u8>>);

/// The maximum number of buffers in the pool; further buffers are freed.
const MAX_BUFFERS: usize = 4096;
/// The maximum size of a buffer that is returned to the pool. Larger ones are freed, because few frames need them.
const MAX_BUFFER_BYTES: usize = 16 * 1024;
/// The number of buffers that a thread keeps for itself: four receive batches.
const MAX_BUFFERS_PER_THREAD: usize = 256;

thread_local! {
    /// The buffers that this thread has used last. They are still in its CPU's cache, and need no atomic operation.
    static THREAD_BUFFERS: RefCell<Vec<Vec<u8>>> = const { RefCell::new(Vec::new()) };
}

impl Default for BufferPool {
    fn default() -> Self {
        Self(ArrayQueue::new(MAX_BUFFERS))
    }
}

impl BufferPool {
    /// Copies `frame` into a buffer from the pool, or into a new one if the pool is empty.
    #[inline]
    pub fn copy_into_pooled_buffer(&self, frame: &[u8]) -> Vec<u8> {
        let own = THREAD_BUFFERS.with_borrow_mut(Vec::pop);
        let mut buffer = own.or_else(|| self.0.pop()).unwrap_or_default();
        buffer.extend_from_slice(frame);
        buffer
    }

    /// Returns a buffer to the pool.
    #[inline]
    pub fn recycle(&self, mut buffer: Vec<u8>) {
        if buffer.capacity() <= MAX_BUFFER_BYTES {
            buffer.clear();
            THREAD_BUFFERS.with_borrow_mut(|own| {
                if own.len() < MAX_BUFFERS_PER_THREAD {
                    own.push(buffer);
                } else {
                    let _freed = self.0.push(buffer);
                }
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thread_that_only_recycles_passes_its_surplus_to_other_threads() {
        let pool = BufferPool::default();
        let buffers = vec![vec![1; 100]; MAX_BUFFERS_PER_THREAD + 1];
        std::thread::scope(|scope| {
            scope.spawn(|| buffers.into_iter().for_each(|it| pool.recycle(it)));
        });
        let capacities = [(); 2].map(|()| pool.copy_into_pooled_buffer(&[]).capacity());
        assert_eq!(capacities, [100, 0]);
    }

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
