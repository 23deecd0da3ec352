//! HTTP/1.1 on raw sockets, one request per connection. The rules hold back a request's last byte
//! and disconnect in the middle of it, which HTTP client libraries do not allow.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use rustls_platform_verifier::Verifier;
use url::{Position, Url};

use crate::{Error, Options, read_file};

const MAX_RESPONSE_BYTES: u64 = 16 * 1024 * 1024;
const MAX_HEADERS: usize = 200;
const EXCERPT_CHARS: usize = 300;

/// A resolved URL that the checker is allowed to write to.
pub struct Endpoint {
    pub url: Url,
    /// A failed lookup is reported on connecting, so it costs only the rules that use this URL.
    addresses: io::Result<Vec<SocketAddr>>,
    tls: Option<Arc<ClientConfig>>,
    timeout: Duration,
}

impl Endpoint {
    /// Resolves the hostname once, so that the addresses checked here are the ones used later.
    pub fn resolve(url: &Url, options: &Options) -> Result<Self, Error> {
        if !url.username().is_empty() || url.password().is_some() {
            return Err(Error::Options(
                "pass the credential with -H, not in the URL".to_owned(),
            ));
        }
        let tls = match url.scheme() {
            "http" => None,
            "https" => {
                Some(tls_config(options).map_err(|cause| Error::Options(format!("TLS: {cause}")))?)
            }
            _ => {
                return Err(Error::Options(format!(
                    "{url} must begin with http:// or https://"
                )));
            }
        };
        let addresses = url.socket_addrs(|| None);
        if !options.allow_remote
            && !addresses
                .iter()
                .flatten()
                .all(|address| address.ip().is_loopback())
        {
            return Err(Error::Remote(
                url[Position::BeforeHost..Position::AfterHost].to_owned(),
            ));
        }
        Ok(Self {
            url: url.clone(),
            addresses,
            tls,
            timeout: options.timeout,
        })
    }

    /// The path and query.
    pub fn target(&self) -> &str {
        &self.url[Position::BeforePath..Position::AfterQuery]
    }

    /// Whether both have the same path and an address in common.
    pub fn coincides_with(&self, other: &Self) -> bool {
        let (Ok(ours), Ok(theirs)) = (&self.addresses, &other.addresses) else {
            return false;
        };
        self.url.path() == other.url.path() && ours.iter().any(|address| theirs.contains(address))
    }

    /// Connects to the first address that accepts.
    pub fn connect(&self) -> io::Result<Connection> {
        let addresses = self
            .addresses
            .as_ref()
            .map_err(|cause| io::Error::other(cause.to_string()))?;
        let mut socket = Err(io::ErrorKind::AddrNotAvailable.into());
        for address in addresses {
            socket = socket.or_else(|_| TcpStream::connect_timeout(address, self.timeout));
        }
        let socket = socket?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(self.timeout))?;
        socket.set_write_timeout(Some(self.timeout))?;
        let stream: Box<dyn Stream> = match &self.tls {
            None => Box::new(socket.try_clone()?),
            Some(config) => {
                let host =
                    self.url[Position::BeforeHost..Position::AfterHost].trim_matches(['[', ']']);
                let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
                let tls =
                    ClientConnection::new(Arc::clone(config), name).map_err(io::Error::other)?;
                Box::new(StreamOwned::new(tls, socket.try_clone()?))
            }
        };
        Ok(Connection { socket, stream })
    }
}

/// The error for a request to `url` that got no response.
pub fn unreachable(url: &Url, cause: &io::Error) -> Error {
    // A socket timeout reads "Resource temporarily unavailable" on Unix.
    let cause = if cause.kind() == io::ErrorKind::WouldBlock {
        "timed out".to_owned()
    } else {
        cause.to_string()
    };
    Error::Unreachable {
        url: without_query(url),
        cause,
    }
}

/// The URL as it is printed. Its query may hold an API key.
pub fn without_query(url: &Url) -> String {
    url[..Position::AfterPath].to_owned()
}

fn tls_config(options: &Options) -> Result<Arc<ClientConfig>, Box<dyn std::error::Error>> {
    let extra_roots = match &options.cacert {
        None => Vec::new(),
        Some(path) => read_file(path)
            .map_err(pem::Error::Io)
            .and_then(|text| CertificateDer::pem_slice_iter(text.as_bytes()).collect())
            .map_err(|cause| format!("cannot read {}: {cause}", path.display()))?,
    };
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let verifier = Verifier::new_with_extra_roots(extra_roots, Arc::clone(&provider))?;
    let builder =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    // rustls calls every external verifier dangerous. This one is the operating system's.
    Ok(Arc::new(
        builder
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_no_client_auth(),
    ))
}

trait Stream: Read + Write {}

impl<S: Read + Write> Stream for S {}

/// An open connection. Dropping it disconnects.
pub struct Connection {
    socket: TcpStream,
    stream: Box<dyn Stream>,
}

impl Connection {
    pub fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.write_all(bytes)?;
        self.stream.flush()
    }

    /// Closes the sending side, and gives the server a second to react to that.
    pub fn hang_up(self) {
        // Every error here means that the connection is gone, which is the goal.
        let _ = self.socket.shutdown(Shutdown::Write);
        let _ = self.socket.set_read_timeout(Some(Duration::from_secs(1)));
        let _ = self.receive();
    }

    /// Reads the final response, skipping 1xx.
    pub fn receive(self) -> io::Result<Response> {
        let mut reader = BufReader::new(self.stream.take(MAX_RESPONSE_BYTES));
        let mut response = read_head(&mut reader)?;
        while response.status < 200 {
            response = read_head(&mut reader)?;
        }
        if matches!(response.status, 204 | 304) {
            return Ok(response);
        }
        if response.header("Transfer-Encoding").is_some() {
            response.body = read_chunks(&mut reader)?;
        } else if let Some(length) = response.header("Content-Length") {
            response.body = read_exactly(
                &mut reader,
                length.parse().map_err(|_| invalid("Content-Length"))?,
            )?;
        } else if let Err(error) = reader.read_to_end(&mut response.body) {
            // Many servers close a TLS connection without `close_notify`.
            if error.kind() != io::ErrorKind::UnexpectedEof {
                return Err(error);
            }
        }
        Ok(response)
    }
}

/// A complete response.
pub struct Response {
    pub status: u16,
    headers: Vec<(String, String)>,
    pub body: Vec<u8>,
}

impl Response {
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers
            .iter()
            .find(|(own, _)| own.eq_ignore_ascii_case(name))
            .map(|(_, value)| value.as_str())
    }

    pub fn is_success(&self) -> bool {
        (200..300).contains(&self.status)
    }

    pub fn is_client_error(&self) -> bool {
        (400..500).contains(&self.status)
    }

    /// Whether a client would retry: the key is in use, or the server is busy or broken.
    pub fn is_temporary(&self) -> bool {
        matches!(self.status, 408 | 409 | 423 | 425 | 429 | 500..)
    }
}

/// The beginning of `text`, on one line and without terminal escape codes.
pub fn excerpt(text: &str) -> String {
    let words: Vec<&str> = text
        .split(|c: char| c.is_whitespace() || c.is_control())
        .filter(|w| !w.is_empty())
        .collect();
    let line = words.join(" ");
    match line.char_indices().nth(EXCERPT_CHARS) {
        Some((end, _)) => format!("{}…", &line[..end]),
        None => line,
    }
}

fn read_head(reader: &mut impl BufRead) -> io::Result<Response> {
    let mut head = Vec::new();
    loop {
        head.extend(read_line(reader)?);
        let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
        let mut parsed = httparse::Response::new(&mut headers);
        if parsed
            .parse(&head)
            .map_err(|_| invalid("response head"))?
            .is_complete()
        {
            let text = |value| String::from_utf8_lossy(value).into_owned();
            return Ok(Response {
                status: parsed.code.expect("a complete head has a status code"),
                headers: parsed
                    .headers
                    .iter()
                    .map(|header| (header.name.to_owned(), text(header.value)))
                    .collect(),
                body: Vec::new(),
            });
        }
    }
}

fn read_chunks(reader: &mut impl BufRead) -> io::Result<Vec<u8>> {
    let mut body = Vec::new();
    loop {
        match httparse::parse_chunk_size(&read_line(reader)?) {
            Ok(httparse::Status::Complete((_, 0))) => return Ok(body),
            Ok(httparse::Status::Complete((_, size))) => body.extend(read_exactly(reader, size)?),
            _ => return Err(invalid("chunk size")),
        }
        read_line(reader)?;
    }
}

fn read_line(reader: &mut impl BufRead) -> io::Result<Vec<u8>> {
    let mut line = Vec::new();
    reader.read_until(b'\n', &mut line)?;
    if line.ends_with(b"\n") {
        Ok(line)
    } else {
        Err(incomplete())
    }
}

fn read_exactly(reader: &mut impl BufRead, length: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let read = reader.take(length).read_to_end(&mut bytes)?;
    if read as u64 == length {
        Ok(bytes)
    } else {
        Err(incomplete())
    }
}

fn incomplete() -> io::Error {
    io::Error::new(
        io::ErrorKind::UnexpectedEof,
        "the connection ended before the response was complete",
    )
}

fn invalid(part: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("invalid HTTP {part}"))
}
