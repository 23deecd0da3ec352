//! Finds the host that works among those of a URL. libpq tries no further host after a refusal, and waits for ever at a pooler that lets it
//! in and then hangs. Here each host has a head start on the next one, as addresses have in RFC 8305.

use std::sync::{Mutex, mpsc};
use std::thread;
use std::time::Duration;

use diesel::{ConnectionError, ConnectionResult};

use super::pool::lock;

/// How long a host is tried alone.
const HEAD_START: Duration = Duration::from_secs(1);

/// How long the hosts that have not answered are waited for, once all were tried.
const LAST_WAIT: Duration = Duration::from_secs(5);

/// The URL that worked last, without its parameters. It goes first, so that a host that hangs does not slow each new connection down.
static WORKED: Mutex<String> = Mutex::new(String::new());

/// The first connection that `connect` makes to a host of `url`.
pub(super) fn connect<T: Send + 'static>(url: &str, connect: fn(&str) -> ConnectionResult<T>) -> ConnectionResult<T> {
    let mut hosts: Vec<String> = each(url).collect();
    if hosts.len() == 1 {
        return connect(url);
    }
    let worked = lock(&WORKED).clone();
    hosts.sort_by_key(|host| without_parameters(host) != worked);
    let (tell, told) = mpsc::channel();
    let (mut silent, mut refusals) = (hosts.len(), Vec::new());
    let mut hosts = hosts.into_iter();
    while silent > 0 {
        let begun = hosts.next().map(|host| {
            let tell = tell.clone();
            thread::Builder::new().spawn(move || drop(tell.send((connect(&host), host))))
        });
        match told.recv_timeout(if begun.is_some() { HEAD_START } else { LAST_WAIT }) {
            Ok((Ok(made), host)) => {
                without_parameters(&host).clone_into(&mut lock(&WORKED));
                return Ok(made);
            }
            Ok((Err(refusal), _)) => refusals.push(refusal.to_string()),
            Err(_) if begun.is_some() => continue,
            Err(_) => break,
        }
        silent -= 1;
    }
    refusals.extend((silent > 0).then(|| format!("no answer from {silent} of the hosts")));
    Err(ConnectionError::BadConnection(refusals.join("; ")))
}

fn without_parameters(url: &str) -> &str {
    url.rsplit_once('?').map_or(url, |(before, _)| before)
}

/// A URL for each host of `postgres://user@one,two/database`.
fn each(url: &str) -> impl Iterator<Item = String> {
    let find = |from: usize, marks: [char; 2]| url[from..].find(marks).map_or(url.len(), |at| from + at);
    let authority = url.find("://").map_or(0, |at| at + 3);
    let user_end = find(authority, ['@', '/']);
    let start = if url[user_end..].starts_with('@') { user_end + 1 } else { authority };
    let end = find(start, ['/', '?']);
    url[start..end].split(',').map(move |host| [&url[..start], host, &url[end..]].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_host_gets_a_url_of_its_own() {
        let each = |url| each(url).collect::<Vec<_>>();
        assert_eq!(
            each("postgres://u:p,?@a:1,[::1]:2/d?x=,"),
            ["postgres://u:p,?@a:1/d?x=,", "postgres://u:p,?@[::1]:2/d?x=,"]
        );
        assert_eq!(each("postgres://a,b?x=1"), ["postgres://a?x=1", "postgres://b?x=1"]);
        assert_eq!(each("postgres:///d?host=/a,/b&user=u@v"), ["postgres:///d?host=/a,/b&user=u@v"]);
    }

    #[test]
    fn a_host_that_hangs_or_refuses_hides_no_other() {
        let by_name = |host: &str| match host {
            "hangs" => loop {
                thread::park();
            },
            "refuses" => Err(ConnectionError::BadConnection("full".to_owned())),
            _ => Ok(host.to_owned()),
        };
        assert_eq!(connect("hangs,refuses,second", by_name), Ok("second".to_owned()));
        assert_eq!(connect("first,second", by_name), Ok("second".to_owned()), "it worked last");
        let refusal = connect("hangs,refuses", by_name).unwrap_err();
        assert_eq!(refusal.to_string(), "full; no answer from 1 of the hosts");
    }
}
