//! Port allocation. A port is free when allocated and stays reserved for the whole run, so that a
//! component can restart on it.
//!
//! Binding port 0 and closing the socket is not enough, because another process could take the port
//! while the component is down. Each port is instead reserved with a file lock, which is released
//! on a crash. Ports are below the kernel's ephemeral range, so outgoing connections never take
//! them.

use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;

use crate::error::{Error, Result};

const FIRST: u16 = 20_000;
const LAST: u16 = 31_999;

/// A set of ports that stay reserved until this is dropped or the process exits.
pub struct Ports {
    held: Vec<File>,
    next: u16,
    directory: PathBuf,
}

impl Ports {
    /// Creates an empty set.
    pub fn new() -> Result<Self> {
        // One directory per user, because a user cannot write to the one that another has created.
        let own_file = tempfile::tempfile().and_then(|file| file.metadata());
        let user = own_file
            .map_err(Error::io("create a temporary file"))?
            .uid();
        let directory = std::env::temp_dir().join(format!("sluice-testenv-ports-{user}"));
        fs::create_dir_all(&directory)
            .map_err(Error::io(format!("create {}", directory.display())))?;
        Ok(Self {
            held: Vec::new(),
            next: fastrand::u16(FIRST..=LAST),
            directory,
        })
    }

    /// Reserves a free port on 127.0.0.1.
    pub fn take(&mut self) -> Result<u16> {
        for _ in FIRST..=LAST {
            let port = self.next;
            self.next = if port == LAST { FIRST } else { port + 1 };
            if let Some(lock) = self.lock(port) {
                self.held.push(lock);
                return Ok(port);
            }
        }
        Err(Error::NoPort {
            first: FIRST,
            last: LAST,
        })
    }

    /// Reserves a free port and returns it as a loopback address.
    pub fn take_address(&mut self) -> Result<SocketAddr> {
        Ok((Ipv4Addr::LOCALHOST, self.take()?).into())
    }

    fn lock(&self, port: u16) -> Option<File> {
        let file = File::options()
            .create(true)
            .truncate(false)
            .write(true)
            .open(self.directory.join(port.to_string()))
            .ok()?;
        file.try_lock().ok()?;
        is_free(port).then_some(file)
    }
}

impl Drop for Ports {
    fn drop(&mut self) {
        // It is not enough to close the file: a child that another thread is starting may still have a copy of it.
        for lock in &self.held {
            let _ = lock.unlock();
        }
    }
}

/// Returns whether a listener on this port of 127.0.0.1 could start now.
pub(crate) fn is_free(port: u16) -> bool {
    TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok()
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::*;

    #[test]
    fn reserved_port_is_exclusive_until_released() {
        let mut first = Ports::new().unwrap();
        let mut second = Ports::new().unwrap();
        let port = first.take().unwrap();
        second.next = port;
        assert_ne!(second.take().unwrap(), port);
        drop(first);
        // A child that another test is spawning may briefly hold a copy of the socket that `is_free` opened.
        let deadline = Instant::now() + Duration::from_secs(10);
        loop {
            second.next = port;
            if second.take().unwrap() == port {
                break;
            }
            assert!(Instant::now() < deadline, "port {port} was not released");
            std::thread::yield_now();
        }
    }

    #[test]
    fn bound_port_is_not_free() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        assert!(!is_free(listener.local_addr().unwrap().port()));
    }
}
