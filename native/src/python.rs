//! Defines the Python module: the transport, its listeners and its channels.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use pyo3::exceptions::{PyOSError, PyRuntimeError, PyValueError};
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyList};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::pki_types::ServerName;

use crate::arrivals::{Arrivals, Event};
use crate::call::{Call, Reply};
use crate::client::{Channel, Dialling};
use crate::framing::framed;
use crate::known::{KnownAnswers, KnownCalls, Sorted};
use crate::listener::{Holding, Phase, Shared, bound, listen};
use crate::python_call::{PyCall, bounded, headers_of, texts_of};
use crate::replies::Replies;
use crate::service::{Method, Service, Takes};
use crate::threads::Threads;
use crate::tls;
use crate::turnstiles::{Turnstile, Turnstiles};
use crate::unsent::Unsent;

const BEGAN: u8 = 0;
const MESSAGE: u8 = 1;
const REQUEST_ENDED: u8 = 2;
const ROOM: u8 = 3;
const GONE: u8 = 4;
const OPENED: u8 = 5;
const ENDED: u8 = 6;
const CLOSED: u8 = 7;
const KNOWN: u8 = 8;
const ABANDONED: u8 = 9;
const BAD_AUTHORITY: u8 = 10;

const ONE: u8 = 0;
const STREAM_FROM_FIRST: u8 = 1;
const STREAM: u8 = 2;

/// What listens, what calls others, and the thread all of it runs on. The stub describes it.
#[pyclass(frozen)]
struct Transport(Arc<Common>);

/// How connections and calls are held. The stub describes it.
#[derive(Clone, Copy, FromPyObject)]
struct Bounds {
    message_bytes: usize,
    metadata_bytes: u32,
    connections: usize,
    calls_per_connection: u32,
    ping_s: f64,
    pong_s: f64,
    age_s: f64,
    age_grace_s: f64,
    buffer_bytes: usize,
}

impl Bounds {
    fn ping_every(&self) -> Duration {
        Duration::from_secs_f64(self.ping_s)
    }

    fn pong_within(&self) -> Duration {
        Duration::from_secs_f64(self.pong_s)
    }

    fn age(&self) -> Duration {
        Duration::try_from_secs_f64(self.age_s).unwrap_or(Duration::MAX) // infinity is for ever
    }

    fn age_grace(&self) -> Duration {
        Duration::try_from_secs_f64(self.age_grace_s).unwrap_or(Duration::MAX)
    }
}

/// What a transport has in common with its listeners.
struct Common {
    arrivals: Arc<Arrivals>,
    replies: Arc<Replies>,
    /// Numbers calls and listeners: no number is given twice.
    numbers: Arc<AtomicU64>,
    threads: Mutex<Option<Threads>>,
}

impl Common {
    /// Where connections and calls run, and where TLS handshakes do.
    fn handles(&self) -> PyResult<(Handle, Handle)> {
        let threads = self.threads.lock().expect("nothing panics holding it");
        let threads = threads.as_ref().ok_or_else(|| PyRuntimeError::new_err("it does not run"))?;
        Ok((threads.handle.clone(), threads.handshakes()))
    }

    /// Events as Python gets them.
    fn told<'py>(&self, py: Python<'py>, arrived: Vec<Event>) -> PyResult<Bound<'py, PyList>> {
        let replies = &self.replies;
        let known = self.arrivals.known.read().expect("nothing panics holding it");
        let events = PyList::empty(py);
        let mut sorted = Sorted::default();
        for event in arrived {
            match event {
                Event::Began(call, message) if !call.begin() => {
                    let call = PyCall { call, replies: replies.clone() };
                    let message = message.map(|message| PyBytes::new(py, &message));
                    events.append((ABANDONED, Bound::new(py, call)?, message))?;
                }
                Event::Began(call, Some(message))
                    if known.get(&call.method).is_some_and(|it| sorted.add(py, it, replies, &call, &message)) => {}
                Event::Began(call, message) => {
                    let call = PyCall { call, replies: replies.clone() };
                    let message = message.map(|message| PyBytes::new(py, &message));
                    events.append((BEGAN, Bound::new(py, call)?, message))?;
                }
                Event::Message(id, message) => events.append((MESSAGE, id, PyBytes::new(py, &message)))?,
                Event::RequestEnded(id) => events.append((REQUEST_ENDED, id, py.None()))?,
                Event::Room(id) => events.append((ROOM, id, py.None()))?,
                Event::Gone(id) => events.append((GONE, id, py.None()))?,
                Event::Opened(id, headers) => events.append((OPENED, id, texts_of(&headers)))?,
                Event::Ended(id, status) => events.append((ENDED, id, (status.code, status.message)))?,
                Event::BadAuthority(reason) => events.append((BAD_AUTHORITY, py.None(), reason))?,
                Event::Closed(id) => events.append((CLOSED, id, py.None()))?,
            }
        }
        for calls in sorted.groups() {
            events.append((KNOWN, Bound::new(py, calls)?, py.None()))?;
        }
        Ok(events)
    }
}

/// A port, and what is served there. The stub describes it.
#[pyclass(frozen)]
struct Listener {
    #[pyo3(get)]
    id: u64,
    common: Arc<Common>,
    service: Arc<Service>,
    shared: Arc<Shared>,
    holding: Holding,
    phase: watch::Sender<Phase>,
}

/// A connection to a server. The stub describes it.
#[pyclass(name = "Channel", frozen)]
struct PyChannel {
    common: Arc<Common>,
    channel: Arc<Channel>,
}

/// Certificates for calling encrypted ports. The stub describes it.
#[pyclass(frozen)]
struct CallerTls {
    config: Arc<ClientConfig>,
    server_name: String,
}

#[pymethods]
impl CallerTls {
    #[new]
    #[pyo3(signature = (ca, cert, key, server_name=String::new()))]
    fn new(ca: &[u8], cert: &[u8], key: &[u8], server_name: String) -> PyResult<Self> {
        let config = tls::calling(ca, cert, key).map_err(PyValueError::new_err)?;
        Ok(Self { config, server_name })
    }
}

impl CallerTls {
    /// With the name a certificate there must be made out to: the one that was given, or the address's host.
    fn towards(&self, address: &str) -> PyResult<(Arc<ClientConfig>, ServerName<'static>)> {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        let name = if self.server_name.is_empty() { host.trim_matches(['[', ']']) } else { &self.server_name };
        let name = ServerName::try_from(name.to_owned())
            .map_err(|_| PyValueError::new_err(format!("no certificate can be made out to {name:?}")))?;
        Ok((self.config.clone(), name))
    }
}

#[pymethods]
impl Transport {
    #[new]
    fn new() -> PyResult<Self> {
        let common = Common {
            arrivals: Arc::new(Arrivals::new()?),
            replies: Arc::default(),
            numbers: Arc::default(),
            threads: Mutex::default(),
        };
        Ok(Self(Arc::new(common)))
    }

    fn start(&self) -> PyResult<()> {
        let mut threads = self.0.threads.lock().expect("nothing panics holding it");
        if threads.is_some() {
            return Err(PyRuntimeError::new_err("it runs already"));
        }
        *threads = Some(Threads::start(self.0.replies.clone(), self.0.arrivals.clone())?);
        Ok(())
    }

    fn listener(&self, methods: Vec<(String, usize, u8, Option<usize>)>, bounds: Bounds) -> PyResult<Listener> {
        let mut numbered = HashMap::with_capacity(methods.len());
        for (path, number, takes, max_message_bytes) in methods {
            let takes = match takes {
                ONE => Takes::One,
                STREAM_FROM_FIRST => Takes::StreamFromFirst,
                STREAM => Takes::Stream,
                _ => return Err(PyValueError::new_err(format!("{path} takes {takes}, and that is nothing"))),
            };
            let max_message_bytes = max_message_bytes.unwrap_or(usize::MAX).min(bounds.message_bytes);
            numbered.insert(path, Method { number, takes, max_message_bytes });
        }
        let Common { arrivals, numbers, .. } = &*self.0;
        Ok(Listener {
            id: numbers.fetch_add(1, Ordering::Relaxed),
            common: self.0.clone(),
            service: Arc::new(Service::new(
                numbered,
                bounds.metadata_bytes as usize,
                bounds.buffer_bytes,
                arrivals.clone(),
                numbers.clone(),
            )),
            shared: Arc::default(),
            holding: Holding {
                max_connections: bounds.connections,
                calls_per_connection: bounds.calls_per_connection,
                max_metadata_bytes: bounds.metadata_bytes,
                ping_every: bounds.ping_every(),
                pong_within: bounds.pong_within(),
                age: bounds.age(),
                age_grace: bounds.age_grace(),
            },
            phase: watch::Sender::new(Phase::Serving),
        })
    }

    #[pyo3(signature = (address, bounds, tls=None))]
    fn channel(&self, address: String, bounds: Bounds, tls: Option<&CallerTls>) -> PyResult<PyChannel> {
        let dialling = Dialling {
            tls: tls.map(|tls| tls.towards(&address)).transpose()?,
            address,
            max_message_bytes: bounds.message_bytes,
            ping_every: bounds.ping_every(),
            pong_within: bounds.pong_within(),
        };
        Ok(PyChannel { common: self.0.clone(), channel: Arc::new(Channel::new(dialling)) })
    }

    fn use_known(&self, method: usize, answers: Py<KnownAnswers>) {
        self.0.arrivals.known.write().expect("nothing panics holding it").insert(method, answers);
    }

    fn use_turnstiles(&self, method: usize, turnstiles: Py<Turnstiles>) {
        self.0.arrivals.turnstiles.write().expect("nothing panics holding it").insert(method, turnstiles);
    }

    fn fileno(&self) -> i32 {
        self.0.arrivals.fd()
    }

    fn drain<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyList>> {
        self.0.told(py, self.0.arrivals.take())
    }

    fn hold(&self, calls: usize) {
        self.0.arrivals.hold(calls);
    }

    fn release<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyList>> {
        self.0.told(py, self.0.arrivals.release())
    }

    fn reply_all(&self, answers: Vec<(PyRef<'_, PyCall>, Bound<'_, PyBytes>)>) -> PyResult<()> {
        for (_, message) in &answers {
            bounded(message.as_bytes())?;
        }
        let framed_reply = |(answered, message): (PyRef<'_, PyCall>, Bound<'_, PyBytes>)| {
            let message = answered.call.message(framed(message.as_bytes()));
            (answered.call.clone(), Reply::Only(message))
        };
        let replies = answers.into_iter().map(framed_reply).collect();
        self.0.replies.push_all(replies);
        Ok(())
    }

    fn close(&self, py: Python<'_>) -> PyResult<()> {
        let threads = self.0.threads.lock().expect("nothing panics holding it").take();
        let Some(threads) = threads else { return Ok(()) };
        py.detach(|| threads.stop()).map_err(|_| PyOSError::new_err("the transport's thread had panicked"))
    }
}

#[pymethods]
impl PyChannel {
    #[pyo3(signature = (path, metadata=Vec::new(), message=None))]
    fn call(&self, path: String, metadata: Vec<(String, String)>, message: Option<&[u8]>) -> PyResult<PyCall> {
        let message = message.map(bounded).transpose()?.map(framed);
        let (handle, _) = self.common.handles()?;
        let Common { arrivals, replies, numbers, .. } = &*self.common;
        let id = numbers.fetch_add(1, Ordering::Relaxed);
        let peer = self.channel.address().to_owned();
        let unsent = Unsent::new(id, Arc::default(), arrivals.clone());
        let call = Arc::new(Call::new(id, usize::MAX, headers_of(metadata)?, peer, None, unsent, None));
        handle.spawn(self.channel.clone().converse(path, message, call.clone(), arrivals.clone()));
        Ok(PyCall { call, replies: replies.clone() })
    }
}

#[pymethods]
impl Listener {
    #[pyo3(signature = (cert, key, client_ca=None))]
    fn use_tls(&self, cert: &[u8], key: &[u8], client_ca: Option<&[u8]>) -> PyResult<()> {
        let config = tls::configured(cert, key, client_ca).map_err(PyValueError::new_err)?;
        *self.shared.tls.write().expect("nothing panics holding it") = Some(config);
        Ok(())
    }

    fn listen(&self, address: &str) -> PyResult<u16> {
        let (handle, handshakes) = self.common.handles()?;
        let (listeners, port) = {
            let _inside = handle.enter();
            bound(address)?
        };
        let (service, holding, shared) = (self.service.clone(), self.holding.clone(), self.shared.clone());
        let (id, arrivals, phase) = (self.id, self.common.arrivals.clone(), self.phase.subscribe());
        handle.spawn(async move {
            listen(listeners, service, holding, shared, phase, handshakes).await;
            arrivals.push(Event::Closed(id));
        });
        Ok(port)
    }

    #[getter]
    fn connections(&self) -> usize {
        self.shared.connections.load(Ordering::Relaxed)
    }

    #[getter]
    fn refused(&self) -> HashMap<&'static str, u64> {
        self.service.refusals.counted().collect()
    }

    fn refuse_new(&self) {
        self.advance(Phase::Draining);
    }

    fn close(&self) {
        self.advance(Phase::Closed);
    }
}

impl Listener {
    fn advance(&self, phase: Phase) {
        self.phase.send_if_modified(|current| {
            let goes_on = *current != Phase::Closed && *current != phase;
            if goes_on {
                *current = phase;
            }
            goes_on
        });
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.advance(Phase::Closed);
    }
}

#[pymodule]
#[pyo3(name = "_native")]
fn ringward_native(module: &Bound<'_, PyModule>) -> PyResult<()> {
    module.add_class::<PyCall>()?;
    module.add_class::<Transport>()?;
    module.add_class::<Listener>()?;
    module.add_class::<PyChannel>()?;
    module.add_class::<CallerTls>()?;
    module.add_class::<KnownAnswers>()?;
    module.add_class::<KnownCalls>()?;
    module.add_class::<Turnstile>()?;
    module.add_class::<Turnstiles>()?;
    let numbers = [
        ("ONE", ONE),
        ("STREAM_FROM_FIRST", STREAM_FROM_FIRST),
        ("STREAM", STREAM),
        ("OPENED", OPENED),
        ("ENDED", ENDED),
        ("BEGAN", BEGAN),
        ("MESSAGE", MESSAGE),
        ("REQUEST_ENDED", REQUEST_ENDED),
        ("ROOM", ROOM),
        ("GONE", GONE),
        ("CLOSED", CLOSED),
        ("KNOWN", KNOWN),
        ("ABANDONED", ABANDONED),
        ("BAD_AUTHORITY", BAD_AUTHORITY),
    ];
    for (name, number) in numbers {
        module.add(name, number)?;
    }
    Ok(())
}
