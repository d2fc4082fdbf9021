//! [`Relay`]: stands before a port on loopback, and makes it seem far away.

use crate::ports;
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

/// Delays each direction by half a round trip. The kernel accepts a connection at once, so its
/// first bytes wait for the round trip of TCP's handshake.
#[derive(Debug)]
pub struct Relay {
    port: u16,
    is_closed: Arc<AtomicBool>,
}

impl Relay {
    pub fn start(server: u16, round_trip: Duration) -> Relay {
        let relay = Relay { port: ports::free(), is_closed: Arc::default() };
        let listener = TcpListener::bind(("127.0.0.1", relay.port)).expect("a free port");
        let is_closed = Arc::clone(&relay.is_closed);
        thread::spawn(move || {
            for client in
                listener.incoming().flatten().take_while(|_| !is_closed.load(Ordering::Relaxed))
            {
                // An error ends the connection, which is all that the client can be told.
                thread::spawn(move || serve(&client, server, round_trip));
            }
        });
        relay
    }

    pub fn port(&self) -> u16 {
        self.port
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.is_closed.store(true, Ordering::Relaxed);
        // Wakes the listener.
        let _ = TcpStream::connect(("127.0.0.1", self.port));
    }
}

fn serve(client: &TcpStream, server: u16, round_trip: Duration) -> io::Result<()> {
    thread::sleep(round_trip);
    let server = TcpStream::connect(("127.0.0.1", server))?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    thread::scope(|scope| {
        scope.spawn(|| pass(client, &server, round_trip / 2));
        pass(&server, client, round_trip / 2);
    });
    Ok(())
}

/// Copies one direction until either side ends.
fn pass(mut from: &TcpStream, mut to: &TcpStream, delay: Duration) {
    let (sender, flying) = mpsc::sync_channel::<(Instant, Vec<u8>)>(1024);
    thread::scope(|scope| {
        scope.spawn(move || {
            for (due, bytes) in flying {
                thread::sleep(due.saturating_duration_since(Instant::now()));
                if to.write_all(&bytes).is_err() {
                    break;
                }
            }
            let _ = to.shutdown(Shutdown::Both);
        });
        let mut buffer = vec![0; 64 << 10];
        while let Ok(count @ 1..) = from.read(&mut buffer) {
            if sender.send((Instant::now() + delay, buffer[..count].to_vec())).is_err() {
                break;
            }
        }
        drop(sender);
    });
}
