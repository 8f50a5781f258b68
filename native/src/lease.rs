//! Ends a call when the transport stops answering it, and reports a client that has gone.

use std::sync::Arc;

use tokio::task::AbortHandle;

use crate::arrivals::{Arrivals, Event};
use crate::call::{Call, OVER, TAKEN};
use crate::counted::Counted;
use crate::refusals::{Reason, Refusals};

/// Held by whatever answers a call in the transport. Dropped before the end, it tells the event loop that the client
/// has gone.
pub struct Lease {
    pub call: Arc<Call>,
    pub arrivals: Arc<Arrivals>,
    refusals: Arc<Refusals>,
    beside: Vec<AbortHandle>,
    /// Among the calls of its connection.
    _counted: Counted,
}

impl Lease {
    pub fn new(call: Arc<Call>, arrivals: Arc<Arrivals>, refusals: Arc<Refusals>, counted: Counted) -> Self {
        Self { call, arrivals, refusals, beside: Vec::new(), _counted: counted }
    }

    /// Have a task end with the call.
    pub fn keep(&mut self, task: AbortHandle) {
        self.beside.push(task);
    }

    /// The handler has ended the call, and has no more use for its request.
    pub fn ended(&self) {
        self.call.end();
        self.call.forget_request();
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        for task in &self.beside {
            task.abort();
        }
        let before = self.call.end();
        if before & OVER == 0 {
            if before & TAKEN == 0 {
                self.refusals.count(Reason::NotBegun); // the event loop finds it over when it takes it
            } else {
                self.arrivals.push(Event::Gone(self.call.id));
            }
        }
        self.call.drop_replies();
    }
}
