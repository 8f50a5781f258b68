//! Refuses the excess calls of an overload without waking the event loop.
//!
//! The event loop decides whose calls are limited, and how many may be in progress. Once it has refused a call, it puts a
//! turnstile in front of all calls of that kind. The calls beyond the limit are then refused here, with the same status.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard};

use bytes::Bytes;
use http::HeaderMap;
use http::header::AUTHORIZATION;
use pyo3::prelude::*;
use pyo3::types::PyBytes;
use tokio::time::{Duration, Instant};

use crate::counted::{CallCount, Counted};
use crate::framing::Status;

/// The tag of a message's first field, if that is a text.
const TENANT_TAG: u8 = 0x0a;
/// The longest text whose length takes one byte.
const MAX_TENANT_BYTES: u8 = 0x7f;

/// A limit of calls in progress. The stub describes it.
#[pyclass(frozen)]
pub struct Turnstile {
    max_calls: AtomicUsize,
    calls: CallCount,
    refusal: HeaderMap,
}

#[pymethods]
impl Turnstile {
    #[new]
    fn new(code: i32, message: String, details: &[u8], pushback_ms: Option<u64>) -> Self {
        let refusal = Status { code, message, details: details.to_vec(), pushback_ms }.trailers();
        Self { max_calls: AtomicUsize::new(0), calls: CallCount::default(), refusal }
    }

    fn allow(&self, calls: usize) {
        self.max_calls.store(calls, Ordering::Relaxed);
    }
}

/// What tells kinds of calls apart. The credentials belong to it, since only the event loop can judge new ones.
#[derive(PartialEq, Eq, Hash)]
struct Kind {
    tenant: Bytes,
    authorization: Option<Bytes>,
    is_tight: bool,
}

/// A kind as Python gives it.
type PyKind<'py> = (String, Option<Bound<'py, PyBytes>>, bool);

impl From<PyKind<'_>> for Kind {
    fn from((tenant, authorization, is_tight): PyKind<'_>) -> Self {
        let authorization = authorization.map(|value| Bytes::copy_from_slice(value.as_bytes()));
        Self { tenant: tenant.into(), authorization, is_tight }
    }
}

struct Guarded {
    turnstile: Py<Turnstile>,
    spares_known: bool,
    refused: usize,
}

/// The turnstiles of one method. The stub describes it.
#[pyclass(frozen)]
pub struct Turnstiles {
    tight_below: Duration,
    by_kind: Mutex<HashMap<Kind, Guarded>>,
}

#[pymethods]
impl Turnstiles {
    #[new]
    fn new(tight_below_s: f64) -> Self {
        Self { tight_below: Duration::from_secs_f64(tight_below_s), by_kind: Mutex::default() }
    }

    fn put(&self, kind: PyKind<'_>, turnstile: Py<Turnstile>, spares_known: bool) -> usize {
        let guarded = Guarded { turnstile, spares_known, refused: 0 };
        self.by_kind().insert(kind.into(), guarded).map_or(0, |before| before.refused)
    }

    fn remove(&self, kind: PyKind<'_>) -> usize {
        self.by_kind().remove(&kind.into()).map_or(0, |before| before.refused)
    }
}

impl Turnstiles {
    /// Let a call pass, or fail with the trailers that refuse it. `is_known` tells whether its answer may be resent.
    pub fn pass(
        &self,
        headers: &HeaderMap,
        message: &Bytes,
        deadline: Option<Instant>,
        is_known: impl FnOnce() -> bool,
    ) -> Result<Option<Counted>, HeaderMap> {
        let mut by_kind = self.by_kind();
        if by_kind.is_empty() {
            return Ok(None);
        }
        let Some(tenant) = tenant_of(message) else { return Ok(None) };
        let kind = Kind {
            tenant,
            authorization: headers.get(AUTHORIZATION).map(|value| Bytes::copy_from_slice(value.as_bytes())),
            is_tight: deadline.is_some_and(|deadline| deadline < Instant::now() + self.tight_below),
        };
        let Some(guarded) = by_kind.get_mut(&kind) else { return Ok(None) };
        if guarded.spares_known && is_known() {
            return Ok(None);
        }
        let turnstile = guarded.turnstile.get();
        if turnstile.calls.get() >= turnstile.max_calls.load(Ordering::Relaxed) {
            guarded.refused += 1;
            return Err(turnstile.refusal.clone());
        }
        Ok(Some(turnstile.calls.add()))
    }

    fn by_kind(&self) -> MutexGuard<'_, HashMap<Kind, Guarded>> {
        self.by_kind.lock().expect("nothing panics holding it")
    }
}

/// The tenant that a request begins with, as protobuf's encoders write it. Other requests are left to the event loop.
fn tenant_of(message: &Bytes) -> Option<Bytes> {
    let [TENANT_TAG, length @ ..=MAX_TENANT_BYTES, rest @ ..] = &message[..] else { return None };
    rest.get(..usize::from(*length)).map(|tenant| message.slice_ref(tenant))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tenant_is_the_whole_first_field_or_unknown() {
        let tenant = |message: &'static [u8]| tenant_of(&Bytes::from_static(message));
        assert_eq!(tenant(b"\x0a\x02t1\x12\x00").as_deref(), Some(&b"t1"[..]));
        for message in [&b""[..], b"\x0a", b"\x0a\x03t1", b"\x12\x02t1", b"\x0a\x82\x00t1"] {
            assert_eq!(tenant(message), None);
        }
    }
}
