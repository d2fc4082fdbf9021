//! [`KafkaStats`]: the connections, requests and errors of Kafka's clients. The protocol gives the
//! names of its requests and errors, and counts by their indexes.

use super::Count;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};

/// Counters and clients of one node.
#[derive(Debug, Default)]
pub struct KafkaStats {
    requests: Vec<RequestStats>,
    error_names: Vec<String>,
    clients: Arc<Mutex<BTreeMap<Program, u32>>>,
}

#[derive(Debug)]
struct RequestStats {
    name: String,
    count: Count,
    errors: Vec<Count>,
}

/// A client program at an address.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Program {
    /// The library and its version, as the client reports them. May be empty.
    pub name: String,
    pub address: Option<IpAddr>,
}

/// Counts a connection until this is dropped.
#[derive(Debug)]
pub struct Connected {
    program: Program,
    clients: Arc<Mutex<BTreeMap<Program, u32>>>,
}

impl Drop for Connected {
    fn drop(&mut self) {
        let mut clients = self.clients.lock().expect("no holder panics");
        if let Some(connections) = clients.get_mut(&self.program) {
            *connections -= 1;
            if *connections == 0 {
                clients.remove(&self.program);
            }
        }
    }
}

impl KafkaStats {
    pub fn new(
        request_names: impl IntoIterator<Item = String>,
        error_names: Vec<String>,
    ) -> KafkaStats {
        let errors = || error_names.iter().map(|_| Count::default()).collect();
        let request = |name| RequestStats { name, count: Count::default(), errors: errors() };
        let requests = request_names.into_iter().map(request).collect();
        KafkaStats { requests, error_names, clients: Arc::default() }
    }

    pub fn connect(&self, program: Program) -> Connected {
        *self.clients.lock().expect("no holder panics").entry(program.clone()).or_default() += 1;
        Connected { program, clients: Arc::clone(&self.clients) }
    }

    /// The connected clients, and the number of their connections.
    pub fn clients(&self) -> Vec<(Program, u32)> {
        let clients = self.clients.lock().expect("no holder panics");
        clients.iter().map(|(program, connections)| (program.clone(), *connections)).collect()
    }

    pub fn count_request(&self, request: usize) {
        if let Some(request) = self.requests.get(request) {
            request.count.add(1);
        }
    }

    pub fn count_error(&self, request: usize, error: usize) {
        if let Some(count) =
            self.requests.get(request).and_then(|request| request.errors.get(error))
        {
            count.add(1);
        }
    }

    /// The number of requests by kind.
    pub fn requests(&self) -> impl Iterator<Item = (String, u64)> {
        self.requests.iter().map(|request| (request.name.clone(), request.count.get()))
    }

    /// The number of errors by kind of request and name of the error, if there were any.
    pub fn errors(&self) -> impl Iterator<Item = (String, String, u64)> {
        self.requests.iter().flat_map(|request| {
            let occurred =
                self.error_names.iter().zip(&request.errors).filter(|(_, count)| count.get() > 0);
            occurred.map(|(error, count)| (request.name.clone(), error.clone(), count.get()))
        })
    }
}
