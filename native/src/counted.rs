//! Counts calls for as long as they are in progress, however they end.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// A number of calls in progress. Its clones share the number.
#[derive(Clone, Default)]
pub struct CallCount(Arc<AtomicUsize>);

impl CallCount {
    pub fn get(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    pub fn add(&self) -> Counted {
        self.0.fetch_add(1, Ordering::Relaxed);
        Counted(self.clone())
    }
}

/// A call, which counts until this is dropped.
pub struct Counted(CallCount);

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.0.fetch_sub(1, Ordering::Relaxed);
    }
}
