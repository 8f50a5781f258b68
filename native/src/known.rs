//! Answers to requests that came before, and the calls that wait to get them again.
//!
//! Common checks arrive in the same bytes again and again. The event loop says what the answer to such bytes is, and in
//! which state of the data. When calls with these bytes come, it gets them as one object for all that are alike, and once
//! it knows that the state is still the same, it has all of them answered at once: nothing is done in Python for each.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use http::{HeaderName, HeaderValue};
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::PyBytes;

use crate::call::{Call, Reply};
use crate::framing::framed;
use crate::python_call::{PyCall, bounded, text_of};
use crate::replies::Replies;

/// The answer to some bytes.
struct Known {
    tenant: Arc<str>,
    /// Compared by identity.
    state: Py<PyAny>,
    mark: Py<PyAny>,
    answer: Bytes,
}

/// The most recently used of a bounded number of answers, in two generations: when the recent one is full, the older one
/// is dropped.
struct Generations {
    recent: HashMap<Bytes, Arc<Known>>,
    older: HashMap<Bytes, Arc<Known>>,
    most: usize,
}

impl Generations {
    fn get(&mut self, request: &[u8]) -> Option<Arc<Known>> {
        if let Some(known) = self.recent.get(request) {
            return Some(known.clone());
        }
        let (request, known) = self.older.remove_entry(request)?;
        self.put(request, known.clone());
        Some(known)
    }

    fn put(&mut self, request: Bytes, known: Arc<Known>) {
        self.recent.insert(request, known);
        if self.recent.len() > self.most / 2 {
            self.older = std::mem::take(&mut self.recent);
        }
    }
}

/// The answers of one method. The stub describes it.
#[pyclass(frozen)]
pub struct KnownAnswers {
    alike: Vec<HeaderName>,
    generations: Mutex<Generations>,
}

#[pymethods]
impl KnownAnswers {
    #[new]
    fn new(alike: Vec<String>, most: usize) -> PyResult<Self> {
        let named = |name: String| {
            HeaderName::try_from(&name).map_err(|_| PyValueError::new_err(format!("{name:?} is no name of a header")))
        };
        let generations = Generations { recent: HashMap::new(), older: HashMap::new(), most };
        Ok(Self { alike: alike.into_iter().map(named).collect::<PyResult<_>>()?, generations: Mutex::new(generations) })
    }

    fn put(&self, request: &[u8], answer: &[u8], tenant: &str, state: Py<PyAny>, mark: Py<PyAny>) -> PyResult<()> {
        let known = Known { tenant: tenant.into(), state, mark, answer: framed(bounded(answer)?) };
        let mut generations = self.generations.lock().expect("nothing panics holding it");
        generations.put(Bytes::copy_from_slice(request), Arc::new(known));
        Ok(())
    }

    /// True if there is an answer to these bytes, right or not.
    pub fn has(&self, request: &[u8]) -> bool {
        let generations = self.generations.lock().expect("nothing panics holding it");
        generations.recent.contains_key(request) || generations.older.contains_key(request)
    }
}

impl KnownAnswers {
    fn get(&self, request: &[u8]) -> Option<Arc<Known>> {
        self.generations.lock().expect("nothing panics holding it").get(request)
    }

    /// What else tells calls apart, in the order of the headers' names.
    fn told_apart_by(&self, call: &Call) -> Vec<(usize, HeaderValue)> {
        let value_of = |(place, name)| Some((place, call.headers.get(name)?.clone()));
        self.alike.iter().enumerate().filter_map(value_of).collect()
    }
}

struct KnownCall {
    call: Arc<Call>,
    message: Bytes,
    known: Arc<Known>,
}

/// Calls of one tenant that came together. The stub describes it.
#[pyclass(frozen)]
pub struct KnownCalls {
    tenant: Arc<str>,
    #[pyo3(get)]
    method: usize,
    headers: Vec<(HeaderName, HeaderValue)>,
    answers: Py<KnownAnswers>,
    replies: Arc<Replies>,
    waiting: Mutex<Vec<KnownCall>>,
}

#[pymethods]
impl KnownCalls {
    #[getter]
    fn tenant(&self) -> &str {
        &self.tenant
    }

    fn __len__(&self) -> usize {
        self.waiting().len()
    }

    fn header(&self, name: &str) -> Option<String> {
        self.headers.iter().find(|(known, _)| known.as_str() == name).map(|(_, value)| text_of(value))
    }

    fn header_of_each(&self, name: &str) -> Vec<Option<String>> {
        self.waiting().iter().map(|each| each.call.headers.get(name).map(text_of)).collect()
    }

    fn position_of(&self, call_id: u64) -> Option<usize> {
        self.waiting().iter().position(|each| each.call.id == call_id)
    }

    fn reply(&self, py: Python<'_>, state: &Bound<'_, PyAny>) -> Vec<Py<PyAny>> {
        self.answered(state).iter().map(|(_, known)| known.mark.clone_ref(py)).collect()
    }

    fn reply_to_each<'py>(&self, py: Python<'py>, state: &Bound<'py, PyAny>) -> PyResult<Vec<(Py<PyAny>, Py<PyCall>)>> {
        let told = |(call, known): (Arc<Call>, Arc<Known>)| {
            Ok((known.mark.clone_ref(py), Py::new(py, PyCall { call, replies: self.replies.clone() })?))
        };
        self.answered(state).into_iter().map(told).collect()
    }

    #[pyo3(signature = (positions = None))]
    #[allow(clippy::needless_pass_by_value)] // PyO3 extracts a list only by value
    fn take<'py>(
        &self,
        py: Python<'py>,
        positions: Option<Vec<usize>>,
    ) -> PyResult<Vec<(Bound<'py, PyCall>, Bound<'py, PyBytes>)>> {
        let mut taken = Vec::new();
        let mut waiting = self.waiting();
        for (position, call) in std::mem::take(&mut *waiting).into_iter().enumerate() {
            match &positions {
                Some(wanted) if wanted.binary_search(&position).is_err() => waiting.push(call),
                _ => taken.push(call),
            }
        }
        drop(waiting);
        let as_began = |KnownCall { call, message, .. }: KnownCall| {
            let call = PyCall { call, replies: self.replies.clone() };
            Ok((Bound::new(py, call)?, PyBytes::new(py, &message)))
        };
        taken.into_iter().map(as_began).collect()
    }
}

impl KnownCalls {
    /// End the calls whose answers are right in this state.
    fn answered(&self, state: &Bound<'_, PyAny>) -> Vec<(Arc<Call>, Arc<Known>)> {
        let answers = self.answers.get();
        let mut waiting = self.waiting();
        let mut answered = Vec::with_capacity(waiting.len());
        waiting.retain(|KnownCall { call, message, known }| {
            let newer = if known.state.is(state) { None } else { answers.get(message) };
            let known = newer.as_ref().unwrap_or(known);
            let is_right = known.state.is(state);
            if is_right {
                answered.push((call.clone(), known.clone()));
            }
            !is_right
        });
        let reply =
            |(call, known): &(Arc<Call>, Arc<Known>)| (call.clone(), Reply::Only(call.message(known.answer.clone())));
        self.replies.push_all(answered.iter().map(reply).collect());
        answered
    }

    fn waiting(&self) -> std::sync::MutexGuard<'_, Vec<KnownCall>> {
        self.waiting.lock().expect("nothing panics holding it")
    }
}

#[derive(PartialEq, Eq, Hash)]
struct Alike {
    tenant: Arc<str>,
    method: usize,
    headers: Vec<(usize, HeaderValue)>,
}

/// Sorts the calls that came in one iteration of the event loop.
#[derive(Default)]
pub struct Sorted(HashMap<Alike, KnownCalls>);

impl Sorted {
    /// Add a call if the answer to its bytes is known.
    pub fn add(
        &mut self,
        py: Python<'_>,
        answers: &Py<KnownAnswers>,
        replies: &Arc<Replies>,
        call: &Arc<Call>,
        message: &Bytes,
    ) -> bool {
        let known_answers = answers.get();
        let Some(known) = known_answers.get(message) else { return false };
        let headers = known_answers.told_apart_by(call);
        let alike = Alike { tenant: known.tenant.clone(), method: call.method, headers };
        let named = |(place, value): &(usize, HeaderValue)| (known_answers.alike[*place].clone(), value.clone());
        let headers = alike.headers.iter().map(named).collect();
        let calls = self.0.entry(alike).or_insert_with(|| KnownCalls {
            tenant: known.tenant.clone(),
            method: call.method,
            headers,
            answers: answers.clone_ref(py),
            replies: replies.clone(),
            waiting: Mutex::default(),
        });
        let each = KnownCall { call: call.clone(), message: message.clone(), known };
        calls.waiting.get_mut().expect("nothing panics holding it").push(each);
        true
    }

    pub fn groups(self) -> impl Iterator<Item = KnownCalls> {
        self.0.into_values()
    }
}
