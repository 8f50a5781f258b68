//! What goes back to a client: head, messages, trailers.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode};
use http_body::{Body, Frame};

use crate::call::Reply;
use crate::framing::{ACCEPTED, Status};
use crate::lease::Lease;
use crate::unsent::Message;

const ACCEPT_ENCODING: HeaderName = HeaderName::from_static("grpc-accept-encoding");

/// The body of a response. With a lease it goes on with what the handler still says.
#[derive(Default)]
pub struct Answer {
    next: Option<Message>,
    end: Option<Status>,
    lease: Option<Lease>,
}

impl Answer {
    /// A call that failed before there was a message: a head that says so, and no body.
    pub fn failed(status: &Status) -> Response<Self> {
        Self::failed_with(status.trailers())
    }

    /// The same for a status that is encoded already.
    pub fn failed_with(trailers: HeaderMap) -> Response<Self> {
        let mut response = with_head(Self::default());
        response.headers_mut().extend(trailers);
        response
    }

    /// One message, and success.
    pub fn only(message: Message, lease: Lease) -> Response<Self> {
        with_head(Self { next: Some(message), end: Some(Status::ok()), lease: Some(lease) })
    }

    /// A stream, whose first message may be there already, and what it opens with.
    pub fn stream(headers: HeaderMap, first: Option<Message>, lease: Lease) -> Response<Self> {
        let mut response = with_head(Self { next: first, end: None, lease: Some(lease) });
        response.headers_mut().extend(headers);
        response
    }

    /// What is no call of gRPC at all, with a line for whoever sent it.
    pub fn refused(status: StatusCode) -> Response<Self> {
        let line = Message::fixed(b"This port speaks gRPC: POST, application/grpc.\n");
        let mut response = Response::new(Self { next: Some(line), ..Self::default() });
        *response.status_mut() = status;
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain"));
        response
    }
}

fn with_head(answer: Answer) -> Response<Answer> {
    let mut response = Response::new(answer);
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    headers.insert(ACCEPT_ENCODING, HeaderValue::from_static(ACCEPTED));
    response
}

impl Body for Answer {
    type Data = Message;
    type Error = Infallible;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Message>, Infallible>>> {
        let this = self.get_mut();
        loop {
            if let Some(message) = this.next.take() {
                return Poll::Ready(Some(Ok(Frame::data(message))));
            }
            if let Some(status) = this.end.take() {
                this.lease = None;
                return Poll::Ready(Some(Ok(Frame::trailers(status.trailers()))));
            }
            let Some(lease) = &this.lease else { return Poll::Ready(None) };
            match ready!(lease.call.poll_reply(context)) {
                Reply::Message(message) => this.next = Some(message),
                Reply::End(status) => {
                    lease.ended();
                    this.end = Some(status);
                }
                Reply::Open(_) | Reply::Only(_) => {} // said before, or by no handler of a stream
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.next.is_none() && self.end.is_none() && self.lease.is_none()
    }
}
