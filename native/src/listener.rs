//! Connections: accepted within a bound, encrypted if so configured, served until they or the server end.

use std::future::poll_fn;
use std::hash::{BuildHasher, RandomState};
use std::net::{Ipv4Addr, SocketAddr, ToSocketAddrs};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, RwLock};
use std::task::Poll;
use std::time::Duration;
use std::{convert::Infallible, io};

use http::Request;
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;

use crate::client_stream::{ClientStream, MAX_CANCELLED_CALLS, Turns};
use crate::counted::CallCount;
use crate::refusals::Reason;
use crate::service::{Origin, Service};

/// Within which a client must have said what it speaks: TLS, then HTTP/2's preface.
const GREETING_TIME: Duration = Duration::from_secs(10);
/// Connections that wait to be accepted; the system may allow fewer.
const BACKLOG: u32 = 4096;
/// After the system would give no connection: out of files, most likely.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Limits for connections.
#[derive(Clone)]
pub struct Holding {
    pub max_connections: usize,
    pub calls_per_connection: u32,
    pub max_metadata_bytes: u32,
    pub ping_every: Duration,
    pub pong_within: Duration,
    /// After about this time a connection takes no new calls. `Duration::MAX` is for ever, here and below.
    pub age: Duration,
    /// How long the calls in progress on it may then go on.
    pub age_grace: Duration,
}

impl Holding {
    /// The age one connection may reach: give or take a tenth, so that clients that came together do not return together.
    fn one_age(&self) -> Duration {
        let random = RandomState::new().hash_one(0);
        let percent = 90 + u32::try_from(random % 21).expect("it is below 21");
        (self.age / 100).saturating_mul(percent)
    }
}

/// How far the server is with ending.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    Serving,
    /// No new connections and no new calls; those under way go on.
    Draining,
    Closed,
}

/// What the listener shares with whoever made it.
#[derive(Default)]
pub struct Shared {
    pub tls: RwLock<Option<Arc<ServerConfig>>>,
    pub connections: AtomicUsize,
}

/// Serve connections until the phase is `Closed`. `handshakes` runs TLS handshakes: one takes a millisecond of CPU, which
/// calls on other connections must not wait for.
pub async fn listen(
    listeners: Vec<TcpListener>,
    service: Arc<Service>,
    holding: Holding,
    shared: Arc<Shared>,
    mut phase: watch::Receiver<Phase>,
    handshakes: Handle,
) {
    let http = http_of(&holding);
    let mut connections = JoinSet::new();
    while *phase.borrow_and_update() == Phase::Serving {
        tokio::select! {
            accepted = accepted(&listeners) => match accepted {
                Ok((stream, peer)) if connections.len() < holding.max_connections => {
                    let connection = Connection {
                        peer,
                        http: http.clone(),
                        service: service.clone(),
                        max_calls: holding.calls_per_connection as usize,
                        age: holding.one_age(),
                        age_grace: holding.age_grace,
                        phase: phase.clone(),
                        handshakes: handshakes.clone(),
                    };
                    connections.spawn(connection.served(stream, shared.clone()));
                }
                // Closed at once, so that the client goes elsewhere rather than wait.
                Ok(_) => service.refusals.count(Reason::Connections),
                Err(_) => sleep(ACCEPT_PAUSE).await,
            },
            _ = phase.changed() => {}
            Some(_) = connections.join_next() => {}
        }
        shared.connections.store(connections.len(), Ordering::Relaxed);
    }
    drop(listeners);
    while connections.join_next().await.is_some() {
        shared.connections.store(connections.len(), Ordering::Relaxed);
    }
}

async fn accepted(listeners: &[TcpListener]) -> io::Result<(TcpStream, SocketAddr)> {
    poll_fn(|context| {
        let mut polled = listeners.iter().map(|listener| listener.poll_accept(context));
        polled.find(Poll::is_ready).unwrap_or(Poll::Pending)
    })
    .await
}

/// Listening sockets, one for each address that `host:port` means here, and their port; for 0 it is a free one. Fails as
/// the system does. Every interface, `[::]`, is that of IPv4 where there is nothing else.
pub fn bound(address: &str) -> io::Result<(Vec<TcpListener>, u16)> {
    let mut addresses: Vec<_> = address.to_socket_addrs()?.collect();
    addresses.dedup();
    let mut listeners = Vec::new();
    let mut port = addresses.first().map_or(0, SocketAddr::port);
    let mut failure = io::Error::from(io::ErrorKind::AddrNotAvailable);
    for wanted in addresses {
        match bound_to(wanted, port) {
            Ok(listener) => {
                port = listener.local_addr()?.port();
                listeners.push(listener);
            }
            // A name may mean addresses this machine does not have.
            Err(error) if is_missing(&error) => failure = error,
            Err(error) => return Err(error),
        }
    }
    if listeners.is_empty() { Err(failure) } else { Ok((listeners, port)) }
}

fn bound_to(address: SocketAddr, port: u16) -> io::Result<TcpListener> {
    let bind = |mut address: SocketAddr| {
        address.set_port(port);
        let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
        socket.set_reuseaddr(true)?; // connections of a predecessor may still be closing
        socket.bind(address)?;
        socket.listen(BACKLOG)
    };
    match bind(address) {
        Err(error) if is_missing(&error) && address.ip().is_unspecified() => bind((Ipv4Addr::UNSPECIFIED, port).into()),
        bound => bound,
    }
}

/// True if it is said of an address that is none of this machine's, or of a kind it does not speak.
fn is_missing(error: &io::Error) -> bool {
    const NO_SUCH_FAMILY: i32 = if cfg!(target_os = "linux") { 97 } else { 47 };
    error.kind() == io::ErrorKind::AddrNotAvailable || error.raw_os_error() == Some(NO_SUCH_FAMILY)
}

fn http_of(holding: &Holding) -> http2::Builder<TokioExecutor> {
    let mut http = http2::Builder::new(TokioExecutor::new());
    http.timer(TokioTimer::new())
        .max_concurrent_streams(holding.calls_per_connection)
        // Calls with more than they may have are refused; what is far beyond that HTTP/2 itself refuses, with a 431.
        .max_header_list_size(holding.max_metadata_bytes.saturating_mul(2))
        // Calls that clients cancelled before they were seen here. More would end the connection.
        .max_pending_accept_reset_streams(MAX_CANCELLED_CALLS)
        .keep_alive_interval(Some(holding.ping_every))
        .keep_alive_timeout(holding.pong_within)
        .auto_date_header(false);
    http
}

/// What a new connection is served with.
struct Connection {
    peer: SocketAddr,
    http: http2::Builder<TokioExecutor>,
    service: Arc<Service>,
    max_calls: usize,
    age: Duration,
    age_grace: Duration,
    phase: watch::Receiver<Phase>,
    handshakes: Handle,
}

impl Connection {
    /// Serve it to its end, encrypted if the listener is.
    async fn served(self, stream: TcpStream, shared: Arc<Shared>) {
        let _ = stream.set_nodelay(true); // a socket that is gone shows itself soon enough
        let tls = shared.tls.read().expect("nothing panics holding it").clone();
        let mut ending = self.phase.clone();
        let talking = async {
            let Some(config) = tls else { return self.spoken(stream).await };
            let mut leaving = self.phase.clone();
            let mut handshake = JoinSet::new(); // which ends it when it is dropped
            handshake.spawn_on(TlsAcceptor::from(config).accept(stream), &self.handshakes);
            let greeted = tokio::select! {
                greeted = timeout(GREETING_TIME, handshake.join_next()) => greeted,
                _ = leaving.wait_for(|phase| *phase != Phase::Serving) => return,
            };
            if let Ok(Some(Ok(Ok(encrypted)))) = greeted {
                self.spoken(encrypted).await;
            }
        };
        tokio::select! {
            () = talking => {}
            _ = ending.wait_for(|phase| *phase == Phase::Closed) => {}
        }
    }

    /// HTTP/2 over it. It takes no new calls once it is old or the server ends, and ends with the last one in progress.
    async fn spoken<S>(self, stream: S)
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let Self { peer, http, service, max_calls, age, age_grace, mut phase, .. } = self;
        let greeted = Arc::new(AtomicBool::new(false));
        let turns = Turns::default();
        let stream = ClientStream::new(stream, greeted.clone(), turns.clone());
        let memory = service.connection_memory();
        let calls = CallCount::default();
        let origin = Arc::new(Origin { peer: peer.to_string(), memory: memory.clone(), calls, max_calls });
        let answer = move |request: Request<Incoming>| {
            let (service, origin) = (service.clone(), origin.clone());
            async move { Ok::<_, Infallible>(service.answer(request, &origin).await) }
        };
        let mut connection = std::pin::pin!(http.serve_connection(TokioIo::new(stream), service_fn(answer)));
        let mut silence = std::pin::pin!(sleep(GREETING_TIME));
        let mut old = std::pin::pin!(sleep(age));
        let mut is_greeted = false;
        let grace = loop {
            tokio::select! {
                _ = turns.run(connection.as_mut()) => return,
                () = memory.answers_exceed_share() => return,
                () = silence.as_mut(), if !is_greeted => {
                    if !greeted.load(Ordering::Relaxed) {
                        return;
                    }
                    is_greeted = true;
                }
                () = old.as_mut() => break age_grace,
                changed = phase.wait_for(|phase| *phase != Phase::Serving) => {
                    if changed.is_err() {
                        return;
                    }
                    break Duration::MAX; // whoever ends the server bounds it
                }
            }
        };
        if !greeted.load(Ordering::Relaxed) {
            return;
        }
        connection.as_mut().graceful_shutdown();
        tokio::select! {
            _ = turns.run(connection) => {} // however it ends, it has ended
            () = memory.answers_exceed_share() => {}
            () = sleep(grace) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn holding(age: Duration) -> Holding {
        Holding {
            max_connections: 1,
            calls_per_connection: 1,
            max_metadata_bytes: 1,
            ping_every: Duration::MAX,
            pong_within: Duration::MAX,
            age,
            age_grace: Duration::MAX,
        }
    }

    #[test]
    fn connections_that_came_together_grow_old_one_after_the_other() {
        let holding = holding(Duration::from_secs(100));
        let ages: Vec<_> = (0..100).map(|_| holding.one_age().as_secs()).collect();
        assert!(ages.iter().all(|age| (90..=110).contains(age)), "{ages:?}");
        assert!(ages.iter().any(|age| *age != ages[0]), "{ages:?}");
    }

    #[test]
    fn a_connection_that_may_grow_as_old_as_it_likes_does() {
        const A_CENTURY: Duration = Duration::from_hours(100 * 365 * 24);
        assert!(holding(Duration::MAX).one_age() > A_CENTURY);
    }
}
