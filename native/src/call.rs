//! One call, shared between the transport, which waits for its replies, and the event loop, which gives them.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use http::HeaderMap;
use tokio::sync::{Notify, Semaphore};
use tokio::time::Instant;

use crate::budget::RequestMemory;
use crate::framing::Status;
use crate::unsent::{Message, Unsent};

/// Nobody waits for replies any more.
pub const OVER: u8 = 1;
/// The event loop has taken the call.
pub const TAKEN: u8 = 2;

/// What a handler says. Messages are framed.
pub enum Reply {
    /// The only message of a call that succeeds.
    Only(Message),
    /// The stream stands, and opens with these headers; messages may follow.
    Open(HeaderMap),
    Message(Message),
    End(Status),
}

pub struct Call {
    pub id: u64,
    /// The number of its method, as the listener was told.
    pub method: usize,
    pub headers: HeaderMap,
    /// Where it comes from; of a call that was made, where it goes.
    pub peer: String,
    pub deadline: Option<Instant>,
    pub arrived: Instant,
    /// It took one of the last streams of its connection, so further calls may wait at the client.
    pub fills_connection: bool,
    replies: Mutex<Waiting>,
    unsent: Arc<Unsent>,
    /// `OVER` and `TAKEN`.
    state: AtomicU8,
    /// How many more messages of a stream the event loop is ready to take.
    demand: Semaphore,
    received: Mutex<Received>,
    /// Of a call that was made: the event loop wants no more of it.
    given_up: Notify,
}

#[derive(Default)]
struct Waiting {
    replies: VecDeque<Reply>,
    reader: Option<Waker>,
}

/// The memory of what has come in. A call that this process makes itself counts nothing.
struct Received {
    /// Of the request, until the handler has ended the call.
    request: Option<RequestMemory>,
    /// Of further messages of a stream, until the handler takes them.
    messages: VecDeque<RequestMemory>,
}

impl Call {
    pub fn new(
        id: u64,
        method: usize,
        headers: HeaderMap,
        peer: String,
        deadline: Option<Instant>,
        unsent: Unsent,
        request: Option<RequestMemory>,
    ) -> Self {
        Self {
            id,
            method,
            headers,
            peer,
            deadline,
            arrived: Instant::now(),
            fills_connection: false,
            replies: Mutex::default(),
            unsent: Arc::new(unsent),
            state: AtomicU8::new(0),
            demand: Semaphore::new(0),
            received: Mutex::new(Received { request, messages: VecDeque::new() }),
            given_up: Notify::new(),
        }
    }

    /// True once nobody waits for replies any more.
    pub fn is_over(&self) -> bool {
        self.state.load(Ordering::SeqCst) & OVER != 0
    }

    /// The event loop takes the call; false if it is over already.
    pub fn begin(&self) -> bool {
        self.state.fetch_or(TAKEN, Ordering::SeqCst) & OVER == 0
    }

    /// A framed message to reply with. It is counted until it has been sent.
    pub fn message(&self, frame: Bytes) -> Message {
        Message::counted(frame, &self.unsent)
    }

    /// False if the handler should wait for `Event::Room` before it sends another message.
    pub fn has_room(&self) -> bool {
        self.unsent.has_room()
    }

    /// Take a reply from the event loop. What comes after the end is dropped.
    pub fn take(&self, reply: Reply) {
        if self.is_over() {
            if matches!(reply, Reply::Only(_) | Reply::End(_)) {
                self.forget_request();
            }
            return;
        }
        let reader = {
            let mut waiting = self.replies.lock().expect("nothing panics holding it");
            waiting.replies.push_back(reply);
            waiting.reader.take()
        };
        if let Some(reader) = reader {
            reader.wake();
        }
    }

    pub fn poll_reply(&self, context: &mut Context<'_>) -> Poll<Reply> {
        let mut waiting = self.replies.lock().expect("nothing panics holding it");
        if let Some(reply) = waiting.replies.pop_front() {
            return Poll::Ready(reply);
        }
        waiting.reader = Some(context.waker().clone());
        Poll::Pending
    }

    pub async fn reply(&self) -> Reply {
        poll_fn(|context| self.poll_reply(context)).await
    }

    /// Say that the event loop is ready for more messages: at first for a few, then for one whenever it has taken one.
    pub fn ask(&self, messages: usize) {
        self.received.lock().expect("nothing panics holding it").messages.pop_front();
        self.demand.add_permits(messages);
    }

    /// Want no more of a call that was made.
    pub fn give_up(&self) {
        self.given_up.notify_one();
    }

    pub async fn is_given_up(&self) {
        self.given_up.notified().await;
    }

    /// Nobody waits for replies any more. Returns what the state was before.
    pub fn end(&self) -> u8 {
        self.unsent.end();
        self.state.fetch_or(OVER, Ordering::SeqCst)
    }

    /// Wait until the event loop is ready for another message.
    pub async fn asked(&self) {
        self.demand.acquire().await.expect("never closed").forget();
    }

    /// Count a message of a stream until the event loop has taken it.
    pub fn count(&self, message: Option<RequestMemory>) {
        self.received.lock().expect("nothing panics holding it").messages.extend(message);
    }

    /// Free what was not sent, which would else stay for as long as the event loop keeps the call.
    pub fn drop_replies(&self) {
        let unsent = std::mem::take(&mut self.replies.lock().expect("nothing panics holding it").replies);
        drop(unsent);
    }

    /// Stop counting the memory of what has come in.
    pub fn forget_request(&self) {
        let mut received = self.received.lock().expect("nothing panics holding it");
        received.request.take();
        received.messages.clear();
    }
}
