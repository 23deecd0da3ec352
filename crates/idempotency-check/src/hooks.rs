//! What HTTP cannot do: count the API's effects, break it and restart it.

use std::fs::File;
use std::io::{self, Read, Seek};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use crate::pause::pause;

/// An action on the system under test. It returns its output.
pub type Hook<'a> = Box<dyn Fn() -> io::Result<String> + 'a>;

/// The available hooks. A rule that lacks its hook is not tested.
#[derive(Default)]
pub struct Hooks<'a> {
    /// Returns the number of effects so far, for both credentials.
    pub count: Option<Hook<'a>>,
    /// Kills the API with SIGKILL and starts it again. It need not wait until the API is ready.
    pub restart: Option<Hook<'a>>,
    /// Makes the endpoint return 5xx until `recover` is called.
    pub fail: Option<Hook<'a>>,
    /// Undoes `fail`.
    pub recover: Option<Hook<'a>>,
}

/// A hook that runs `command` with `sh -c`. It fails unless the command succeeds within `timeout`.
pub fn shell(command: String, timeout: Duration) -> Hook<'static> {
    Box::new(move || {
        // Files, because a server that the command starts would keep a pipe open.
        let stdout = tempfile::tempfile()?;
        let stderr = tempfile::tempfile()?;
        let mut child = Command::new("sh")
            .args(["-c", &command])
            .stdin(Stdio::null())
            .stdout(stdout.try_clone()?)
            .stderr(stderr.try_clone()?)
            .spawn()?;
        let deadline = Instant::now() + timeout;
        while Instant::now() < deadline {
            match child.try_wait()? {
                Some(status) if status.success() => return read(stdout),
                Some(status) => {
                    return Err(io::Error::other(format!(
                        "{status}\n{}",
                        read(stderr)?.trim_end()
                    )));
                }
                None => pause(Duration::from_millis(5)),
            }
        }
        child.kill()?;
        child.wait()?;
        Err(io::Error::other(format!(
            "still running after {timeout:?}. Start a server in the background, with &"
        )))
    })
}

fn read(mut file: File) -> io::Result<String> {
    let mut bytes = Vec::new();
    file.rewind()?;
    file.read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy_owned(bytes))
}
