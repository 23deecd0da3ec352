//! The way between a client and the service, on which requests and answers are lost as a test says.

use std::collections::VecDeque;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;

use crate::harness::erp::answer;

/// What becomes of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// It does not arrive.
    LoseRequest,
    /// It is carried out, and the connection breaks before the answer.
    LoseAnswer,
    /// A proxy answers in the place of the service, with a page, and wants to be left alone for a second.
    Page,
}

/// The way. Each connection carries one request.
pub struct Wire {
    address: SocketAddr,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    fates: VecDeque<Fate>,
    seen: usize,
}

impl Wire {
    /// The way to a service, from a port of its own.
    pub fn to(service: SocketAddr) -> Wire {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port is free");
        let address = listener.local_addr().expect("it is bound");
        let state = Arc::new(Mutex::new(State::default()));
        let shared = Arc::clone(&state);
        // It ends with the process: its listener takes no harm from standing open.
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let fate = {
                    let mut state = shared.lock().unwrap_or_else(PoisonError::into_inner);
                    state.seen += 1;
                    state.fates.pop_front()
                };
                thread::spawn(move || carry(client, service, fate));
            }
        });
        Wire { address, state }
    }

    /// Where a client finds it.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// What becomes of the next requests; those after them arrive, and so do their answers.
    pub fn script(&self, fates: &[Fate]) {
        self.state.lock().unwrap_or_else(PoisonError::into_inner).fates.extend(fates);
    }

    /// How many requests came.
    pub fn seen(&self) -> usize {
        self.state.lock().unwrap_or_else(PoisonError::into_inner).seen
    }
}

fn carry(mut client: TcpStream, service: SocketAddr, fate: Option<Fate>) {
    match fate {
        Some(Fate::LoseRequest) => {}
        Some(Fate::Page) => {
            let mut request = [0; 4096];
            let _ = client.read(&mut request);
            let _ = client.write_all(
                answer(404, "content-type: text/html\r\nretry-after: 1\r\n", "<h1>Not here</h1>").as_bytes(),
            );
        }
        Some(Fate::LoseAnswer) | None => {
            let mut server = TcpStream::connect(service).expect("the service runs");
            let (mut from, mut to) = (copy_of(&client), copy_of(&server));
            let sending = thread::spawn(move || std::io::copy(&mut from, &mut to));
            if fate.is_none() {
                let _ = std::io::copy(&mut server, &mut client);
            } else {
                // Its first byte says that the order is committed.
                let _ = server.read(&mut [0]);
            }
            let _ = (client.shutdown(Shutdown::Both), server.shutdown(Shutdown::Both));
            let _ = sending.join();
        }
    }
    let _ = client.shutdown(Shutdown::Both);
}

fn copy_of(stream: &TcpStream) -> TcpStream {
    stream.try_clone().expect("a socket can be named twice")
}
