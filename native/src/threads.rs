//! The threads of a transport: one for connections and calls, one for TLS handshakes.

use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;

use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::watch;

use crate::arrivals::Arrivals;
use crate::malformed::MalformedAuthorities;
use crate::replies::Replies;

/// Running threads. They end when they are stopped or dropped.
pub struct Threads {
    /// Runs connections and calls.
    pub handle: Handle,
    thread: JoinHandle<()>,
    handshakes: Runtime,
    is_stopped: watch::Sender<bool>,
}

impl Threads {
    pub fn start(replies: Arc<Replies>, arrivals: Arc<Arrivals>) -> io::Result<Self> {
        let resting = arrivals.clone();
        let runtime =
            Builder::new_current_thread().enable_all().on_thread_park(move || resting.rest_under_overload()).build()?;
        let handle = runtime.handle().clone();
        let (is_stopped, mut stopped) = watch::channel(false);
        let run = move || {
            let _reporting = tracing::subscriber::set_default(MalformedAuthorities::new(arrivals.clone()));
            runtime.block_on(async move {
                tokio::spawn(async move { replies.deliver().await });
                tokio::spawn(async move { arrivals.wake_loop().await });
                let _ = stopped.wait_for(|is_stopped| *is_stopped).await; // an error says that they were dropped
            });
            runtime.shutdown_background(); // else it would wait for name lookups, which cannot be cancelled
        };
        let thread = std::thread::Builder::new().name("grpc-transport".into()).spawn(run)?;
        let handshakes = Builder::new_multi_thread().worker_threads(1).thread_name("grpc-handshakes").build()?;
        Ok(Self { handle, thread, handshakes, is_stopped })
    }

    /// Runs TLS handshakes: one takes up to a millisecond of CPU, which established calls must not wait for.
    pub fn handshakes(&self) -> Handle {
        self.handshakes.handle().clone()
    }

    /// End all connections and calls, and return once that is done. Fails if the thread had panicked.
    pub fn stop(self) -> std::thread::Result<()> {
        self.is_stopped.send_replace(true);
        self.handshakes.shutdown_background();
        self.thread.join()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;
    use std::time::Duration;

    use super::*;

    #[test]
    fn stopping_does_not_wait_for_a_name_lookup() {
        let threads = Threads::start(Arc::default(), Arc::new(Arrivals::new().unwrap())).unwrap();
        let (resolver, answer) = channel::<()>();
        let (lookup, is_running) = channel();
        threads.handle.spawn_blocking(move || {
            lookup.send(()).unwrap();
            let _ = answer.recv(); // as the system's resolver does
        });
        is_running.recv().unwrap();
        let (stopping, result) = channel();
        std::thread::spawn(move || stopping.send(threads.stop().is_ok()));
        assert_eq!(result.recv_timeout(Duration::from_secs(20)), Ok(true));
        drop(resolver);
    }
}
