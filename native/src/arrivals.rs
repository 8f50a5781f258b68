//! What the event loop is to hear of, in a queue that wakes it once however much lies in it.

use std::collections::HashMap;
use std::io::{self, Read, Write};
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::net::UnixStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, RwLock};

use bytes::Bytes;
use http::HeaderMap;
use pyo3::Py;
use tokio::sync::Notify;
use tokio::task::yield_now;
use tokio::time::{Duration, Instant};

use crate::burst::{self, Bursts};
use crate::call::Call;
use crate::counted::Counted;
use crate::framing::Status;
use crate::known::KnownAnswers;
use crate::turnstiles::Turnstiles;
use crate::unsent::RoomSignal;

const OVERLOAD_REST: Duration = Duration::from_millis(4);

/// Something that happened to a call. It begins with its first message, or without one if its request has none.
pub enum Event {
    Began(Arc<Call>, Option<Bytes>),
    Message(u64, Bytes),
    RequestEnded(u64),
    /// There is room for responses again.
    Room(u64),
    /// The client has gone, or its time is over: nobody waits for an answer any more.
    Gone(u64),
    /// A call that was made is answered: what its answer opens with.
    Opened(u64, HeaderMap),
    /// A call that was made has ended.
    Ended(u64, Status),
    /// A listener has ended, and so has the last of its connections.
    Closed(u64),
    /// A request was refused for its `:authority`: the value, and what is wrong with it.
    BadAuthority(String),
}

/// Filled by the transport's thread, emptied by the event loop's.
pub struct Arrivals {
    queue: Mutex<Queue>,
    /// As in the queue, to be looked at without its lock.
    is_held: AtomicBool,
    /// Answers to requests that came before, by the number of their method.
    pub known: RwLock<HashMap<usize, Py<KnownAnswers>>>,
    /// What refuses calls under overload, likewise.
    pub turnstiles: RwLock<HashMap<usize, Py<Turnstiles>>>,
    /// A turnstile has refused a call since the transport's thread last rested.
    has_refused: AtomicBool,
    is_filled: Notify,
    bell: UnixStream,
    heard: UnixStream,
}

#[derive(Default)]
struct Queue {
    events: Vec<Event>,
    /// The event loop was woken since it was emptied.
    has_rung: bool,
    /// Calls with known answers wait until the event loop comes by itself.
    is_held: bool,
    bursts: Bursts,
}

impl Arrivals {
    pub fn new() -> io::Result<Self> {
        let (bell, heard) = UnixStream::pair()?;
        bell.set_nonblocking(true)?;
        heard.set_nonblocking(true)?;
        Ok(Self {
            queue: Mutex::default(),
            is_held: AtomicBool::new(false),
            known: RwLock::default(),
            turnstiles: RwLock::default(),
            has_refused: AtomicBool::new(false),
            is_filled: Notify::new(),
            bell,
            heard,
        })
    }

    /// What becomes readable when there is something.
    pub fn fd(&self) -> RawFd {
        self.heard.as_raw_fd()
    }

    /// Let a call with one message pass the turnstiles of its method; see `Turnstiles::pass`.
    pub fn pass_turnstiles(
        &self,
        method: usize,
        headers: &HeaderMap,
        message: &Bytes,
        deadline: Option<Instant>,
    ) -> Result<Option<Counted>, HeaderMap> {
        let turnstiles = self.turnstiles.read().expect("nothing panics holding it");
        let Some(turnstiles) = turnstiles.get(&method) else { return Ok(None) };
        let passed = turnstiles.get().pass(headers, message, deadline, || self.is_known(method, message));
        passed.inspect_err(|_| self.has_refused.store(true, Ordering::Relaxed))
    }

    /// Let the transport's thread sleep for a moment if it has run out of work while refusing calls. Under overload it
    /// would else wake for every few calls, and each time take the core and its caches from the event loop.
    pub fn rest_under_overload(&self) {
        if self.has_refused.swap(false, Ordering::Relaxed) {
            std::thread::sleep(OVERLOAD_REST);
        }
    }

    /// Add an event. Only the first after the queue was emptied wakes the event loop: see `wake_loop`.
    pub fn push(&self, event: Event) {
        let can_wait = self.is_held.load(Ordering::Relaxed) && self.has_answer(&event);
        let is_first = {
            let mut queue = self.queue();
            queue.events.push(event);
            let wakes = !(can_wait && queue.is_held);
            wakes && !std::mem::replace(&mut queue.has_rung, true)
        };
        if is_first {
            self.is_filled.notify_one();
        }
    }

    /// Let calls with known answers wait, without waking the event loop, until `release`.
    /// `calls`: how many share the round trip that the event loop waits for.
    pub fn hold(&self, calls: usize) {
        let mut queue = self.queue();
        queue.is_held = true;
        queue.bursts.note_round_trip(calls);
        self.is_held.store(true, Ordering::Relaxed);
    }

    /// Wake the event loop whenever the queue was filled, for ever. This is a task of its own: the runtime runs it after
    /// all tasks that were ready before, so requests that came in together are found together.
    pub async fn wake_loop(&self) {
        loop {
            self.is_filled.notified().await;
            let expects_burst = self.queue().bursts.note_waking();
            if expects_burst {
                self.gather().await;
            }
            // A full socket wakes as well; nothing else can go wrong with a pair this process holds both ends of.
            let _ = (&self.bell).write(&[1]);
        }
    }

    /// Everything, in the order it came. The socket is emptied first, so that whatever comes later wakes the loop again.
    pub fn take(&self) -> Vec<Event> {
        let mut rung = [0; 64];
        while (&self.heard).read(&mut rung).is_ok_and(|read| read == rung.len()) {}
        let mut queue = self.queue();
        queue.has_rung = false;
        std::mem::take(&mut queue.events)
    }

    /// The same for an event loop that was not woken. Every event wakes it from now on.
    pub fn release(&self) -> Vec<Event> {
        self.is_held.store(false, Ordering::Relaxed);
        let mut queue = self.queue();
        queue.is_held = false;
        if queue.has_rung {
            return Vec::new(); // it is about to wake
        }
        std::mem::take(&mut queue.events)
    }

    /// Wait a moment while the queue has nothing but the first known calls of a burst.
    async fn gather(&self) {
        for pause in burst::PAUSES {
            if !self.has_few_known_calls() {
                return;
            }
            // The whole thread sleeps, so that one read of each socket finds all that came meanwhile. The timers of the
            // runtime would take a millisecond at least.
            std::thread::sleep(pause);
            yield_now().await; // the sockets are polled
            yield_now().await; // their calls have begun
        }
    }

    fn has_few_known_calls(&self) -> bool {
        let events = &self.queue().events;
        (1..burst::ENOUGH_CALLS).contains(&events.len()) && events.iter().all(|event| self.has_answer(event))
    }

    fn has_answer(&self, event: &Event) -> bool {
        let Event::Began(call, Some(message)) = event else { return false };
        self.is_known(call.method, message)
    }

    fn is_known(&self, method: usize, message: &[u8]) -> bool {
        let known = self.known.read().expect("nothing panics holding it");
        known.get(&method).is_some_and(|answers| answers.get().has(message))
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().expect("nothing panics holding it")
    }
}

impl RoomSignal for Arrivals {
    fn signal_room(&self, call: u64) {
        self.push(Event::Room(call));
    }
}
