//! [`ListenOn`]: the addresses of a listener, which are all that its host name resolves to.
//!
//! `localhost` is `::1` and `127.0.0.1` on most machines, and a client may try only one of them.

use anyhow::{Context, bail};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs};
use std::{fmt, io};
use tokio::net::TcpListener;

/// With port 0, how often to retry if the port that the system chose is in use on another address.
const FREE_PORT_TRIES: usize = 16;

/// The host of `HOST:PORT`, without the brackets of an IPv6 address.
pub fn host_of(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']'])
}

/// Whether a host means the machine that uses it, on every machine.
pub fn is_local(host: &str) -> bool {
    match host.parse::<IpAddr>() {
        Ok(ip) => ip.is_loopback() || ip.is_unspecified(),
        Err(_) => host.split(['.', '-']).any(|label| label.eq_ignore_ascii_case("localhost")),
    }
}

/// The addresses of one listener.
///
/// Invariant: there is at least one, none is there twice, and all have one port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenOn {
    addresses: Vec<SocketAddr>,
    /// The host's name, which others are given in place of its addresses.
    name: Option<String>,
    /// Whether it also takes `::1` where that is free.
    wants_both_loopbacks: bool,
}

impl From<SocketAddr> for ListenOn {
    fn from(address: SocketAddr) -> ListenOn {
        ListenOn::of(vec![address])
    }
}

impl fmt::Display for ListenOn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let addresses: Vec<String> = self.addresses.iter().map(ToString::to_string).collect();
        f.write_str(&addresses.join(" and "))
    }
}

impl ListenOn {
    fn of(addresses: Vec<SocketAddr>) -> ListenOn {
        ListenOn { addresses, name: None, wants_both_loopbacks: false }
    }

    /// Finds the addresses that `HOST:PORT` means on this machine. Blocks while the host's name is
    /// looked up.
    ///
    /// # Errors
    /// The error names the flag, its value and the allowed values.
    pub fn resolve(flag: &str, text: &str) -> anyhow::Result<ListenOn> {
        let found = text.to_socket_addrs().with_context(|| {
            format!("{flag} is {text:?}; it must be HOST:PORT with a host of this machine")
        })?;
        let mut addresses = Vec::new();
        for address in found {
            if !addresses.contains(&address) {
                addresses.push(address);
            }
        }
        if addresses.is_empty() {
            bail!("{flag} is {text:?}; that host has no address");
        }
        let name = text.parse::<SocketAddr>().is_err().then(|| host_of(text).to_owned());
        Ok(ListenOn { name, ..ListenOn::of(addresses) })
    }

    /// The same listener, which `localhost` also reaches where that name is `::1`.
    #[must_use]
    pub fn with_both_loopbacks(self) -> ListenOn {
        ListenOn { wants_both_loopbacks: true, ..self }
    }

    /// The host's name, if it was given by one.
    pub fn name(&self) -> Option<&str> {
        self.name.as_deref()
    }

    /// Advertises this name, or else the first address.
    pub fn set_name(&mut self, name: Option<&str>) {
        self.name = name.map(str::to_owned);
    }

    /// Listens on this address instead, under the same name.
    pub fn move_to(&mut self, ip: IpAddr) {
        self.addresses = vec![SocketAddr::new(ip, self.port())];
    }

    pub fn port(&self) -> u16 {
        self.addresses[0].port()
    }

    /// Where a program on this machine reaches it.
    pub fn on_own_machine(&self) -> SocketAddr {
        match self.addresses[0].ip() {
            IpAddr::V4(Ipv4Addr::UNSPECIFIED) => (Ipv4Addr::LOCALHOST, self.port()).into(),
            IpAddr::V6(Ipv6Addr::UNSPECIFIED) => (Ipv6Addr::LOCALHOST, self.port()).into(),
            _ => self.addresses[0],
        }
    }

    /// The addresses, in the resolver's order of preference.
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// The address for others, unless `--advertise` sets another.
    pub fn advertised(&self) -> String {
        self.name
            .as_ref()
            .map_or_else(|| self.addresses[0].to_string(), |name| format!("{name}:{}", self.port()))
    }

    /// The first address that can be reached from other machines.
    pub fn beyond_loopback(&self) -> Option<SocketAddr> {
        self.addresses.iter().find(|address| !address.ip().is_loopback()).copied()
    }

    /// Listens on all of them. An address that the machine doesn't have (IPv6 may be off) is
    /// reported and left out. Afterwards these are the addresses that are listened on, with the
    /// port that the system chose for port 0.
    ///
    /// # Errors
    /// A port that is taken, or no address to listen on.
    pub async fn bind(&mut self, flag: &str) -> anyhow::Result<Vec<TcpListener>> {
        let mut tries = FREE_PORT_TRIES;
        loop {
            match self.try_bind(flag).await {
                Ok(listeners) => {
                    self.addresses =
                        listeners.iter().map(TcpListener::local_addr).collect::<io::Result<_>>()?;
                    return Ok(listeners);
                }
                // The port was chosen by the system, for another address.
                Err((address, _)) if address.port() != self.addresses[0].port() && tries > 0 => {
                    tries -= 1
                }
                Err((address, error)) => {
                    let help = match error.kind() {
                        io::ErrorKind::AddrInUse => {
                            "is another node running there? choose another port or stop it"
                        }
                        io::ErrorKind::AddrNotAvailable => "it must be an address of this machine",
                        _ => "choose another address or port",
                    };
                    return Err(error)
                        .with_context(|| format!("can't listen on {address} ({flag}): {help}"));
                }
            }
        }
    }

    /// Also listens on `::1`, if that is wanted and possible: some clients try only one address of
    /// `localhost`. Call it after all listeners are bound, since another one may name that address.
    pub async fn bind_other_loopback(&self) -> Option<TcpListener> {
        if !self.wants_both_loopbacks && self.addresses[0].ip() != Ipv4Addr::UNSPECIFIED {
            return None;
        }
        TcpListener::bind((Ipv6Addr::LOCALHOST, self.port())).await.ok()
    }

    /// On failure, returns the address that is in use or, if none can be bound, one of them.
    async fn try_bind(&self, flag: &str) -> Result<Vec<TcpListener>, (SocketAddr, io::Error)> {
        let mut listeners = Vec::new();
        let mut refused = None;
        let mut port = self.addresses[0].port();
        for mut address in self.addresses.iter().copied() {
            address.set_port(port);
            match TcpListener::bind(address).await {
                Ok(listener) => {
                    port = listener.local_addr().map_err(|error| (address, error))?.port();
                    listeners.push(listener);
                }
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
                    return Err((address, error));
                }
                Err(error) => refused = Some((address, error)),
            }
        }
        match refused {
            Some(refused) if listeners.is_empty() => Err(refused),
            Some((address, error)) => {
                tracing::warn!(
                    flag,
                    %address,
                    %error,
                    "can't listen on one of the host's addresses; using the others"
                );
                Ok(listeners)
            }
            None => Ok(listeners),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn on(addresses: &[&str]) -> ListenOn {
        ListenOn::of(addresses.iter().map(|address| address.parse().expect("an address")).collect())
    }

    #[tokio::test]
    async fn all_addresses_have_the_port_that_the_first_was_given() {
        let mut both = on(&["127.0.0.1:0", "127.0.0.2:0"]);
        let listeners = both.bind("--listen").await.expect("free");
        let port = both.addresses()[0].port();
        assert!(port != 0 && both.advertised() == format!("127.0.0.1:{port}"));
        assert_eq!(listeners.len(), 2);
        for host in ["127.0.0.1", "127.0.0.2"] {
            tokio::net::TcpStream::connect((host, port)).await.expect("it listens");
        }
    }

    #[tokio::test]
    async fn what_the_machine_lacks_is_left_out_and_what_is_taken_is_told() {
        // An address for documentation: no machine has it.
        let mut some = on(&["192.0.2.1:0", "127.0.0.1:0"]);
        assert_eq!(some.bind("--listen").await.expect("one is there").len(), 1);
        assert!(
            some.advertised().starts_with("127.0.0.1:"),
            "nobody is told of the other one: {some}"
        );

        let holder = TcpListener::bind("127.0.0.2:0").await.expect("free");
        let port = holder.local_addr().expect("bound").port();
        for (mut refused, says) in [
            (on(&["192.0.2.1:0"]), "an address of this machine".to_string()),
            (
                on(&[&format!("127.0.0.1:{port}"), &format!("127.0.0.2:{port}")]),
                format!("127.0.0.2:{port} (--listen)"),
            ),
        ] {
            let error = refused.bind("--listen").await.expect_err("refused").to_string();
            assert!(error.contains(&says), "{error}");
        }
    }
}
