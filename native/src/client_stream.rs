//! The byte stream of a client: it notes when HTTP/2 has begun, is read in turns, and is closed so that the client can read
//! all of it.
//!
//! The h2 crate reads all that has come before it hands over the first call, and ends the connection if too many of those
//! calls are cancelled already. After a pause of the node, that can be any number. So each poll of a connection is a *turn*,
//! which reads a limited amount. The calls of one turn are handed over, and those that are cancelled end, before the next.

use std::future::{Future, poll_fn};
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};

const PREFACE_BYTES: usize = 24;
const TURN_BYTES: usize = 16 * 1024;
/// A HEADERS frame without fields, and a `RST_STREAM` frame.
const MIN_CANCELLED_CALL_BYTES: usize = 9 + 13;
/// How many cancelled calls one turn can meet. It may also parse what the previous turn has read.
pub const MAX_CANCELLED_CALLS: usize = 2 * TURN_BYTES / MIN_CANCELLED_CALL_BYTES;
/// How long what a client still sends is read after the last answer. If the socket were closed with bytes unread, or got
/// some later, the system would reset the connection, and clients that hear of that first drop answers they have not read.
const LINGER_TIME: Duration = Duration::from_millis(500);

/// The bytes that a connection may still read in its current turn.
#[derive(Clone, Default)]
pub struct Turns(Arc<AtomicUsize>);

impl Turns {
    /// Run the connection that reads the stream, with a new turn for each poll.
    pub async fn run<F: Future>(&self, mut connection: Pin<&mut F>) -> F::Output {
        poll_fn(|context| {
            self.0.store(TURN_BYTES, Ordering::Relaxed);
            let polled = connection.as_mut().poll(context);
            if polled.is_pending() && self.0.load(Ordering::Relaxed) == 0 {
                context.waker().wake_by_ref(); // it runs after the tasks of the calls that it has just begun
            }
            polled
        })
        .await
    }
}

pub struct ClientStream<S> {
    stream: S,
    turns: Turns,
    bytes: usize,
    /// Set once HTTP/2's preface has come.
    greeted: Arc<AtomicBool>,
    /// Once nothing more is sent.
    linger: Option<Pin<Box<Sleep>>>,
}

impl<S> ClientStream<S> {
    pub fn new(stream: S, greeted: Arc<AtomicBool>, turns: Turns) -> Self {
        Self { stream, turns, bytes: 0, greeted, linger: None }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ClientStream<S> {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let allowed = this.turns.0.load(Ordering::Relaxed);
        if allowed == 0 {
            return Poll::Pending; // `Turns::run` wakes the task
        }
        let before = buffer.filled().len();
        let polled = pin!((&mut this.stream).take(allowed as u64)).poll_read(context, buffer);
        let read = buffer.filled().len() - before;
        this.turns.0.store(allowed - read, Ordering::Relaxed);
        if this.bytes < PREFACE_BYTES {
            this.bytes += read;
            if this.bytes >= PREFACE_BYTES {
                this.greeted.store(true, Ordering::Relaxed);
            }
        }
        polled
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for ClientStream<S> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().stream).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_flush(context)
    }

    /// Ready once the client has closed its end too, or has had its time.
    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.linger.is_none() {
            ready!(Pin::new(&mut this.stream).poll_shutdown(context))?;
        }
        let linger = this.linger.get_or_insert_with(|| Box::pin(sleep(LINGER_TIME)));
        if linger.as_mut().poll(context).is_ready() {
            return Poll::Ready(Ok(()));
        }
        let mut unwanted = [0; 4096];
        loop {
            let mut buffer = ReadBuf::new(&mut unwanted);
            let read = ready!(Pin::new(&mut this.stream).poll_read(context, &mut buffer));
            if read.is_err() || buffer.filled().is_empty() {
                return Poll::Ready(Ok(()));
            }
        }
    }
}
