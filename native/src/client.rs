//! Calls made to another server: a stream of messages each way.
//!
//! A server retires a connection with GOAWAY. The calls that it has accepted finish on that connection, and new ones
//! open another. A request of one message is sent again if the server cannot have processed it (RFC 9113, 8.7).

use std::convert::Infallible;
use std::error::Error;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, TE};
use http::{HeaderValue, Request, Response, StatusCode};
use http_body::{Body, Frame};
use hyper::body::Incoming;
use hyper::client::conn::http2::{self, SendRequest};
use hyper::rt::Executor;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::pki_types::ServerName;

use crate::arrivals::{Arrivals, Event};
use crate::call::{Call, Reply};
use crate::framing::{Encoding, Status, Unframer, code};
use crate::service::Messages;
use crate::unsent::Message;

/// Bounds the attempts of a call to a server that refuses every one.
const MAX_ATTEMPTS: usize = 5;

/// How a server is reached.
pub struct Dialling {
    /// `host:port`.
    pub address: String,
    pub tls: Option<(Arc<ClientConfig>, ServerName<'static>)>,
    pub max_message_bytes: usize,
    pub ping_every: Duration,
    pub pong_within: Duration,
}

/// A connection to a server that calls share: made by the first of them, and anew by the next one after it broke.
pub struct Channel {
    dialling: Dialling,
    connection: Mutex<Option<Arc<Connection>>>,
}

/// A connection, and the tasks that drive it. It is closed once its channel and all its calls have dropped it.
struct Connection {
    sender: SendRequest<Outgoing>,
    tasks: Tasks,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.tasks.0.lock().expect("nothing panics holding it").take();
    }
}

/// Runs the tasks of one connection, until there is no set of them any more.
#[derive(Clone)]
struct Tasks(Arc<std::sync::Mutex<Option<JoinSet<()>>>>);

impl<F> Executor<F> for Tasks
where
    F: Future<Output = ()> + Send + 'static,
{
    fn execute(&self, task: F) {
        if let Some(tasks) = &mut *self.0.lock().expect("nothing panics holding it") {
            while tasks.try_join_next().is_some() {} // forget those that have ended
            tasks.spawn(task);
        }
    }
}

impl Channel {
    pub fn new(dialling: Dialling) -> Self {
        Self { dialling, connection: Mutex::default() }
    }

    pub fn address(&self) -> &str {
        &self.dialling.address
    }

    /// Make a call, and tell the event loop of it until it ends.
    ///
    /// The request has the call's headers, and the framed `message`. Without one, the call's replies are its messages.
    pub async fn converse(
        self: Arc<Self>,
        path: String,
        message: Option<Bytes>,
        call: Arc<Call>,
        arrivals: Arc<Arrivals>,
    ) {
        let status = tokio::select! {
            said = self.said_by(&path, message, &call, &arrivals) => said.unwrap_or_else(|broken| broken),
            () = call.is_given_up() => Status::new(code::CANCELLED, "given up"),
        };
        call.take(Reply::End(Status::ok())); // the request ends too, or its stream would stay open
        call.end();
        arrivals.push(Event::Ended(call.id, status));
    }

    /// The status a call ends with, said by the server, or as an error by whatever came between.
    async fn said_by(
        &self,
        path: &str,
        message: Option<Bytes>,
        call: &Arc<Call>,
        arrivals: &Arc<Arrivals>,
    ) -> Result<Status, Status> {
        // A stream does not keep its messages, so it cannot be sent again.
        let mut attempts_left = if message.is_some() { MAX_ATTEMPTS } else { 1 };
        loop {
            let is_sent = Arc::new(AtomicBool::new(false));
            let outgoing = match message.clone() {
                Some(message) => Outgoing::Only { message, is_sent: is_sent.clone() },
                None => Outgoing::Stream(call.clone()),
            };
            let request = self.request(path, call, outgoing)?;
            let connection = self.connection().await?; // held until the answer ends, even if the channel replaces it
            let error = match connection.sender.clone().send_request(request).await {
                Ok(response) => return answered(response, self.dialling.max_message_bytes, call, arrivals).await,
                Err(error) => error,
            };
            attempts_left -= 1;
            let may_be_processed = is_sent.load(Ordering::SeqCst) && !is_refusal(&error);
            if may_be_processed || attempts_left == 0 {
                return Err(unavailable(error));
            }
        }
    }

    fn request(&self, path: &str, call: &Call, outgoing: Outgoing) -> Result<Request<Outgoing>, Status> {
        let scheme = if self.dialling.tls.is_some() { "https" } else { "http" };
        let mut request =
            Request::post(format!("{scheme}://{}{path}", self.dialling.address)).body(outgoing).map_err(|error| {
                Status::new(code::INTERNAL, format!("{} cannot be called: {error}", self.dialling.address))
            })?;
        *request.headers_mut() = call.headers.clone();
        request.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
        request.headers_mut().insert(TE, HeaderValue::from_static("trailers"));
        Ok(request)
    }

    async fn connection(&self) -> Result<Arc<Connection>, Status> {
        let mut kept = self.connection.lock().await;
        if let Some(connection) = kept.as_ref().filter(|connection| !connection.sender.is_closed()) {
            return Ok(connection.clone());
        }
        let connection = Arc::new(self.dialling.connected().await?);
        *kept = Some(connection.clone());
        Ok(connection)
    }
}

impl Dialling {
    async fn connected(&self) -> Result<Connection, Status> {
        let stream = TcpStream::connect(&self.address).await.map_err(unavailable)?;
        let _ = stream.set_nodelay(true); // a socket that is gone shows itself soon enough
        match self.tls.clone() {
            None => self.spoken(stream).await,
            Some((config, name)) => {
                let encrypted = TlsConnector::from(config).connect(name, stream).await.map_err(unavailable)?;
                self.spoken(encrypted).await
            }
        }
    }

    async fn spoken<S>(&self, stream: S) -> Result<Connection, Status>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let tasks = Tasks(Arc::new(std::sync::Mutex::new(Some(JoinSet::new()))));
        let (sender, connection) = http2::Builder::new(tasks.clone())
            .timer(TokioTimer::new())
            .keep_alive_interval(Some(self.ping_every))
            .keep_alive_timeout(self.pong_within)
            .keep_alive_while_idle(true)
            .handshake(TokioIo::new(stream))
            .await
            .map_err(unavailable)?;
        tasks.execute(async {
            let _ = connection.await; // its calls learn how it ends
        });
        Ok(Connection { sender, tasks })
    }
}

/// The status at the end of an answer, whose messages the event loop is told as it asks for them.
async fn answered(
    response: Response<Incoming>,
    max_message_bytes: usize,
    call: &Arc<Call>,
    arrivals: &Arc<Arrivals>,
) -> Result<Status, Status> {
    let (head, body) = response.into_parts();
    if let Some(status) = Status::of_trailers(&head.headers) {
        return Ok(status);
    }
    if head.status != StatusCode::OK {
        return Err(Status::of_http(head.status));
    }
    arrivals.push(Event::Opened(call.id, head.headers));
    let unframer = Unframer::new(Encoding::Identity, max_message_bytes);
    let mut messages = Messages::new(body, unframer);
    loop {
        call.asked().await;
        let Some(message) = messages.next().await? else { break };
        arrivals.push(Event::Message(call.id, message));
    }
    Status::of_trailers(&messages.trailers).ok_or_else(|| Status::new(code::UNAVAILABLE, "the connection has ended"))
}

/// True if the server has said that it did not process the request.
///
/// h2 reports a server's GOAWAY only to streams above the last one that the server accepted.
fn is_refusal(error: &hyper::Error) -> bool {
    let Some(cause) = error.source().and_then(|cause| cause.downcast_ref::<h2::Error>()) else { return false };
    cause.is_remote() && (cause.is_go_away() || cause.reason() == Some(h2::Reason::REFUSED_STREAM))
}

fn unavailable(error: impl Error) -> Status {
    let mut text = error.to_string();
    if let Some(cause) = error.source() {
        text = format!("{text}: {cause}");
    }
    Status::new(code::UNAVAILABLE, text)
}

/// The messages of a request.
enum Outgoing {
    /// `is_sent` is set when HTTP/2 takes the message.
    Only { message: Bytes, is_sent: Arc<AtomicBool> },
    /// As the event loop gives them.
    Stream(Arc<Call>),
}

impl Body for Outgoing {
    type Data = Message;
    type Error = Infallible;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Message>, Infallible>>> {
        let next = match &*self {
            Self::Only { message, is_sent } => {
                let was_sent = is_sent.swap(true, Ordering::SeqCst);
                (!was_sent).then(|| Message::uncounted(message.clone()))
            }
            Self::Stream(call) => match ready!(call.poll_reply(context)) {
                Reply::Message(message) => Some(message),
                Reply::Open(_) | Reply::Only(_) | Reply::End(_) => None,
            },
        };
        Poll::Ready(next.map(|message| Ok(Frame::data(message))))
    }
}
