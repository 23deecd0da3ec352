//! From the name of a tenant's ERP, mail server or shop to a TCP connection. Only addresses that were checked are connected to, so that a
//! name cannot lead elsewhere later.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use rustls_platform_verifier::BuilderVerifierExt;
use tokio::net::TcpStream;

use super::address;
use super::outcome::Failure;
use super::public_address::is_public;
use super::socket::Socket;

/// How long an address is tried alone, before the next one is tried beside it (RFC 8305, section 5).
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// The addresses of a host.
///
/// # Errors
/// [`Failure::Unreachable`] where it has none now, or one that must not be connected to.
pub async fn resolve(host: &str, port: u16, allow_private: bool) -> Result<Vec<SocketAddr>, Failure> {
    // As a task, because tokio panics where the system gives no thread. That would end the attempt without an outcome.
    let found = tokio::spawn(tokio::net::lookup_host((host.to_owned(), port))).await;
    let addresses: Vec<SocketAddr> = found.into_iter().flatten().flatten().collect();
    if addresses.is_empty() {
        return Err(Failure::Unreachable(format!("the host name '{host}' cannot be resolved")));
    }
    // One bad address condemns the name: which of several is connected to is not for us to say.
    if !allow_private && addresses.iter().any(|address| !is_public(address.ip())) {
        return Err(Failure::Unreachable(address::in_a_private_network(host)));
    }
    Ok(addresses)
}

/// Connects to the first of these addresses that answers. One that is silent, such as IPv6 without a route, hides no other. The caller
/// sets the time limit.
pub async fn connect(addresses: &[SocketAddr]) -> Option<Socket> {
    let (mut addresses, mut under_way) = (by_turns(addresses), FuturesUnordered::new());
    loop {
        under_way.extend(addresses.next().map(TcpStream::connect));
        match tokio::time::timeout(ATTEMPT_DELAY, under_way.next()).await {
            Ok(Some(Ok(stream))) => return Socket::new(stream).ok(),
            Ok(None) => return None,
            Ok(Some(Err(_))) | Err(_) => {}
        }
    }
}

/// IPv6 and IPv4 take turns (RFC 8305, section 4).
fn by_turns(addresses: &[SocketAddr]) -> impl Iterator<Item = SocketAddr> + use<> {
    let (mut ranked, mut counts) = (Vec::new(), [0_usize; 2]);
    for address in addresses {
        let count = &mut counts[usize::from(address.is_ipv6())];
        *count += 1;
        ranked.push((*count, *address));
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, address)| address)
}

/// TLS with the certificates that the system trusts.
pub fn encryption() -> Result<rustls::ClientConfig, rustls::Error> {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let versions = rustls::ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    Ok(versions.with_platform_verifier()?.with_no_client_auth())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_addresses_of_one_family_do_not_hide_the_other() {
        let addresses = ["[::1]:1", "[::1]:2", "[::1]:3", "127.0.0.1:4"].map(|address| address.parse().unwrap());
        assert_eq!(by_turns(&addresses).map(|address| address.port()).collect::<Vec<_>>(), [1, 4, 2, 3]);
    }
}
