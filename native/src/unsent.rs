//! Counts the messages of a call until HTTP/2 has written them, wherever they wait until then.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use bytes::{Buf, Bytes};

use crate::budget::ConnectionMemory;

/// How many unsent bytes a call may have before its handler is told to wait.
const ROOM_BYTES: usize = 64 * 1024;

/// Wakes the handlers that wait to send more.
pub trait RoomSignal: Send + Sync {
    /// Report that the call with this id has room for more messages.
    fn signal_room(&self, call: u64);
}

/// The unsent bytes of one call. Tells the event loop when there is room for more.
pub struct Unsent {
    call: u64,
    bytes: AtomicUsize,
    wants_room: AtomicBool,
    is_over: AtomicBool,
    connection: Arc<ConnectionMemory>,
    signal: Arc<dyn RoomSignal>,
}

impl Unsent {
    pub fn new(call: u64, connection: Arc<ConnectionMemory>, signal: Arc<dyn RoomSignal>) -> Self {
        let (bytes, wants_room, is_over) = (AtomicUsize::new(0), AtomicBool::new(false), AtomicBool::new(false));
        Self { call, bytes, wants_room, is_over, connection, signal }
    }

    /// False if the handler should wait for `Event::Room` before it sends another message.
    pub fn has_room(&self) -> bool {
        if self.bytes.load(Ordering::SeqCst) <= ROOM_BYTES {
            return true;
        }
        self.wants_room.store(true, Ordering::SeqCst);
        // The transport may have sent everything before it could see the wish.
        self.bytes.load(Ordering::SeqCst) <= ROOM_BYTES / 2 && self.wants_room.swap(false, Ordering::SeqCst)
    }

    /// The call is over: its messages still count until they are dropped, but room for more is of no interest.
    pub fn end(&self) {
        self.is_over.store(true, Ordering::SeqCst);
    }

    fn add(&self, bytes: usize) {
        self.connection.add_answer(bytes);
        self.bytes.fetch_add(bytes, Ordering::SeqCst);
    }

    fn remove(&self, bytes: usize) {
        self.connection.remove_answer(bytes);
        let before = self.bytes.fetch_sub(bytes, Ordering::SeqCst);
        let has_room = before - bytes <= ROOM_BYTES / 2 && !self.is_over.load(Ordering::SeqCst);
        if has_room && self.wants_room.swap(false, Ordering::SeqCst) {
            self.signal.signal_room(self.call);
        }
    }
}

/// A framed message. It occupies its memory, and is counted, until it is dropped: HTTP/2 does so once it is written.
pub struct Message {
    bytes: Bytes,
    counted: Option<(Arc<Unsent>, usize)>,
}

impl Message {
    pub fn counted(bytes: Bytes, unsent: &Arc<Unsent>) -> Self {
        let count = bytes.len();
        unsent.add(count);
        Self { bytes, counted: Some((unsent.clone(), count)) }
    }

    /// The only message of a request, whose sender never waits for room.
    pub fn uncounted(bytes: Bytes) -> Self {
        Self { bytes, counted: None }
    }

    /// A text of this program, which takes no memory of its own.
    pub fn fixed(text: &'static [u8]) -> Self {
        Self::uncounted(Bytes::from_static(text))
    }
}

impl Buf for Message {
    fn remaining(&self) -> usize {
        self.bytes.remaining()
    }

    fn chunk(&self) -> &[u8] {
        self.bytes.chunk()
    }

    fn advance(&mut self, count: usize) {
        self.bytes.advance(count);
    }
}

impl Drop for Message {
    fn drop(&mut self) {
        if let Some((unsent, count)) = self.counted.take() {
            unsent.remove(count);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::Future;
    use std::pin::pin;
    use std::sync::mpsc::{Sender, channel};
    use std::task::{Context, Waker};

    use super::*;
    use crate::budget::Budget;

    impl RoomSignal for Sender<u64> {
        fn signal_room(&self, call: u64) {
            self.send(call).unwrap();
        }
    }

    #[test]
    fn a_message_counts_until_the_last_of_it_is_written() {
        let connection = Arc::new(ConnectionMemory::new(Arc::new(Budget::new(0, 10))));
        let unsent = Arc::new(Unsent::new(1, connection.clone(), Arc::new(channel().0)));
        let mut message = Message::counted(Bytes::from_static(&[0; 8]), &unsent);
        message.advance(7);
        drop(Message::counted(Bytes::from_static(&[0; 3]), &unsent));
        let exceeds = pin!(connection.answers_exceed_share()).poll(&mut Context::from_waker(Waker::noop())).is_ready();
        assert!(exceeds, "the whole message is still in memory");
        drop(message);
        assert_eq!(unsent.bytes.load(Ordering::SeqCst), 0);
    }

    #[test]
    fn a_handler_that_was_told_to_wait_hears_when_there_is_room() {
        let (signal, signalled) = channel();
        let unsent = Arc::new(Unsent::new(7, Arc::default(), Arc::new(signal)));
        let messages = [(); 2].map(|()| Message::counted(Bytes::from(vec![0; ROOM_BYTES]), &unsent));
        assert!(!unsent.has_room());
        drop(messages);
        assert_eq!(signalled.try_iter().collect::<Vec<_>>(), [7]);
        assert!(unsent.has_room());
    }

    #[test]
    fn nothing_is_said_of_room_once_the_call_is_over() {
        let (signal, signalled) = channel();
        let unsent = Arc::new(Unsent::new(7, Arc::default(), Arc::new(signal)));
        let message = Message::counted(Bytes::from(vec![0; 2 * ROOM_BYTES]), &unsent);
        assert!(!unsent.has_room());
        unsent.end();
        drop(message);
        assert_eq!(signalled.try_iter().count(), 0);
    }
}
