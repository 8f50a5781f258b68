//! Reports the requests that the h2 crate refuses for their `:authority`.
//!
//! The crate resets such a stream before the server sees it, and says so only in a debug event of `tracing`. Envoy's
//! health checks are such requests if their cluster has a name like `outbound|3478||ringward`.

use std::fmt::Debug;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use tracing::field::Field;
use tracing::level_filters::LevelFilter;
use tracing::{Metadata, Subscriber, span};

use crate::arrivals::{Arrivals, Event};

/// Other events may quote a path or a header, which must not reach the log.
const PREFIX: &str = "malformed headers: malformed authority ";
const PAUSE: Duration = Duration::from_secs(60);
const MAX_CHARACTERS: usize = 200;

/// The subscriber of the transport's thread. It reports at most one request a minute.
pub struct MalformedAuthorities {
    arrivals: Arc<Arrivals>,
    next_at: Mutex<Instant>,
}

impl MalformedAuthorities {
    pub fn new(arrivals: Arc<Arrivals>) -> Self {
        Self { arrivals, next_at: Mutex::new(Instant::now()) }
    }
}

impl Subscriber for MalformedAuthorities {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event() && metadata.target() == "h2::server"
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(LevelFilter::DEBUG)
    }

    fn event(&self, event: &tracing::Event<'_>) {
        let mut next_at = self.next_at.lock().expect("nothing panics holding it");
        if Instant::now() < *next_at {
            return;
        }
        event.record(&mut |_: &Field, value: &dyn Debug| {
            if let Some(reason) = format!("{value:?}").strip_prefix(PREFIX) {
                *next_at = Instant::now() + PAUSE;
                self.arrivals.push(Event::BadAuthority(reason.chars().take(MAX_CHARACTERS).collect()));
            }
        });
    }

    // No span is enabled, so these are never called.
    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }
    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}
    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}
    fn enter(&self, _: &span::Id) {}
    fn exit(&self, _: &span::Id) {}
}
