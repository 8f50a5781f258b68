//! Presents a call to Python, and converts its headers and messages.

use std::sync::Arc;

use http::{HeaderMap, HeaderName, HeaderValue};
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use tokio::time::Instant;

use crate::call::{Call, Reply};
use crate::framing::{Status, framed};
use crate::replies::Replies;

/// One call, for its handler. The stub describes it.
#[pyclass(name = "Call", frozen)]
pub struct PyCall {
    pub call: Arc<Call>,
    pub replies: Arc<Replies>,
}

#[pymethods]
impl PyCall {
    #[getter]
    fn id(&self) -> u64 {
        self.call.id
    }

    #[getter]
    fn method(&self) -> usize {
        self.call.method
    }

    fn header(&self, name: &str) -> Option<String> {
        self.call.headers.get(name).map(text_of)
    }

    fn metadata(&self) -> Vec<(String, String)> {
        texts_of(&self.call.headers)
    }

    #[getter]
    fn peer(&self) -> &str {
        &self.call.peer
    }

    fn time_left_s(&self) -> Option<f64> {
        let deadline = self.call.deadline?;
        Some(deadline.saturating_duration_since(Instant::now()).as_secs_f64())
    }

    fn waited_s(&self) -> f64 {
        self.call.arrived.elapsed().as_secs_f64()
    }

    #[getter]
    fn fills_connection(&self) -> bool {
        self.call.fills_connection
    }

    fn reply(&self, message: &[u8]) -> PyResult<()> {
        self.say(Reply::Only(self.call.message(framed(bounded(message)?))));
        Ok(())
    }

    #[pyo3(signature = (metadata=Vec::new()))]
    fn open(&self, metadata: Vec<(String, String)>) -> PyResult<()> {
        self.say(Reply::Open(headers_of(metadata)?));
        Ok(())
    }

    fn send(&self, message: &[u8]) -> PyResult<bool> {
        let message = bounded(message)?;
        if self.call.is_over() {
            return Ok(true);
        }
        let message = self.call.message(framed(message));
        let has_room = self.call.has_room();
        self.say(Reply::Message(message));
        Ok(has_room)
    }

    fn finish(&self) {
        self.say(Reply::End(Status::ok()));
    }

    #[pyo3(signature = (code, message, details, pushback_ms=None))]
    fn fail(&self, code: i32, message: String, details: &[u8], pushback_ms: Option<u64>) {
        self.say(Reply::End(Status { code, message, details: details.to_vec(), pushback_ms }));
    }

    #[pyo3(signature = (messages=1))]
    fn ask(&self, messages: usize) {
        self.call.ask(messages);
    }

    fn give_up(&self) {
        self.call.give_up();
    }
}

impl PyCall {
    fn say(&self, reply: Reply) {
        self.replies.push(self.call.clone(), reply);
    }
}

pub fn headers_of(metadata: Vec<(String, String)>) -> PyResult<HeaderMap> {
    let mut headers = HeaderMap::with_capacity(metadata.len());
    for (name, value) in metadata {
        let wrong = || PyValueError::new_err(format!("no metadata: {name:?}: {value:?}"));
        let name = HeaderName::try_from(name.as_str()).map_err(|_| wrong())?;
        headers.append(name.clone(), HeaderValue::try_from(value.as_str()).map_err(|_| wrong())?);
    }
    Ok(headers)
}

pub fn texts_of(headers: &HeaderMap) -> Vec<(String, String)> {
    headers.iter().map(|(name, value)| (name.to_string(), text_of(value))).collect()
}

pub fn text_of(value: &HeaderValue) -> String {
    String::from_utf8_lossy(value.as_bytes()).into_owned()
}

pub fn bounded(message: &[u8]) -> PyResult<&[u8]> {
    if u32::try_from(message.len()).is_err() {
        return Err(PyValueError::new_err(format!("a message of {} bytes is beyond gRPC's 4 GiB", message.len())));
    }
    Ok(message)
}
