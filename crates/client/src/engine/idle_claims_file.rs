//! The idle-claims file: lists the claims that this process owns but is not using, so that another
//! process on this host can release them if this one is killed.
//!
//! The process holds a lock on the file, which the kernel drops when it exits. A stopped process
//! keeps the lock. So an unlocked file proves that its idle claims are unused, and
//! `claim/reap_dead_process.rs` releases them. The file is on a memory file system where there is
//! one, and only its owner can read it. If it cannot be written, the claims expire instead.
//!
//! A killed process may leave children that are still working, so a claim is marked as in use
//! *before* its guard is returned. Each claim has a fixed-size line, `UID NAME`. Overwriting the
//! first byte with `#` marks it, in one system call. A reader that does not know the mark sees a
//! UID that matches no claim.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard};

use sha2::{Digest as _, Sha256};

use crate::data::{locked, random};

/// The maximum number of claims in a file. Further ones expire with their leases.
const CLAIMS_MAX: u64 = 512;
/// The size of a line, which is padded with newlines. It fits a UID and the longest name.
const LINE_BYTES: usize = 512;
/// The maximum size of a file.
const BYTES_MAX: u64 = CLAIMS_MAX * LINE_BYTES as u64;
/// Marks a line whose claim must not be released.
const NOT_IDLE: &str = "#";
/// Length of the hash of the server and namespace in a file name.
const ADDRESS_HASH_LENGTH: usize = 12;

/// The idle-claims file of one session.
#[derive(Debug)]
pub(crate) struct IdleClaimsFile {
    /// `None` for an in-process store.
    path: Option<PathBuf>,
    /// The owning process. A forked child inherits this value, but the claims remain its parent's.
    process: u32,
    is_abandoned: AtomicBool,
    state: Mutex<FileState>,
}

#[derive(Debug, Default)]
struct FileState {
    /// The locked file. It exists only while it has claims, because processes often exit without dropping their client.
    file: Option<File>,
    /// The claims by UID.
    claims: BTreeMap<String, Line>,
    /// The offsets of lines that can be reused.
    free: Vec<u64>,
}

#[derive(Debug)]
struct Line {
    offset: u64,
    /// The number of acquisitions that are using the claim.
    users: u32,
}

/// The idle claims of a process that has exited.
pub(crate) struct DeadSession {
    pub(crate) session: String,
    /// UID and name of each claim.
    pub(crate) claims: Vec<(String, String)>,
    /// Held locked, so that only one process reaps the session.
    file: File,
    path: PathBuf,
}

impl IdleClaimsFile {
    /// Creates the handle for a session whose claims are stored at `address`. The file is created
    /// lazily.
    pub(crate) fn new(address: Option<&str>, session: &str) -> Self {
        let path = address.map(|address| directory().join(format!("{}{session}", prefix(address))));
        Self {
            path,
            process: std::process::id(),
            is_abandoned: AtomicBool::new(false),
            state: Mutex::default(),
        }
    }

    /// Returns whether other processes can reach the session's claims.
    pub(crate) fn is_enabled(&self) -> bool {
        self.path.is_some()
    }

    /// Returns the file's path and state, unless this process must not write it.
    fn open(&self) -> Option<(&Path, MutexGuard<'_, FileState>)> {
        let path = self.path.as_deref()?;
        let is_own =
            self.process == std::process::id() && !self.is_abandoned.load(Ordering::Acquire);
        is_own.then(|| (path, locked(&self.state)))
    }

    /// Adds a claim that no acquisition is using.
    pub(crate) fn add(&self, uid: &str, name: &str) {
        let Some((path, mut state)) = self.open() else {
            return;
        };

        let line = format!("{:\n<LINE_BYTES$}", format!("{uid} {name}\n"));
        let count = state.claims.len() as u64;
        if state.claims.contains_key(uid) || count >= CLAIMS_MAX || line.len() > LINE_BYTES {
            return;
        }

        if state.file.is_none() {
            state.file = create(path).ok();
        }
        let offset = state.free.pop().unwrap_or(count * LINE_BYTES as u64);
        state
            .claims
            .insert(uid.to_owned(), Line { offset, users: 0 });
        state.write(path, &line, offset);
    }

    /// Marks a claim as in use by one more acquisition.
    pub(crate) fn begin_use(&self, uid: &str) {
        if let Some((path, mut state)) = self.open()
            && let Some(line) = state.claims.get_mut(uid)
        {
            line.users += 1;
            if let Line { users: 1, offset } = *line {
                state.write(path, NOT_IDLE, offset);
            }
        }
    }

    /// Undoes one [`IdleClaimsFile::begin_use`]. The claim is idle again after the last one.
    pub(crate) fn end_use(&self, uid: &str) {
        if let Some((path, mut state)) = self.open()
            && let Some(line) = state.claims.get_mut(uid)
        {
            line.users = line.users.saturating_sub(1);
            if let Line { users: 0, offset } = *line {
                state.write(path, uid, offset);
            }
        }
    }

    /// Removes a claim that was released, or that other processes must not release.
    pub(crate) fn remove(&self, uid: &str) {
        if let Some((path, mut state)) = self.open()
            && let Some(line) = state.claims.remove(uid)
        {
            state.free.push(line.offset);
            state.write(path, NOT_IDLE, line.offset);
            if state.claims.is_empty() {
                state.delete(path);
            }
        }
    }

    /// Closes the file without changing it. A forked child calls this, or its copy of the descriptor would keep the
    /// file locked after the parent's death.
    pub(crate) fn abandon(&self) {
        self.is_abandoned.store(true, Ordering::Release);
        // The thread that held the mutex during the fork does not exist in the child.
        if let Ok(mut state) = self.state.try_lock() {
            state.file = None;
        }
    }
}

impl Drop for IdleClaimsFile {
    fn drop(&mut self) {
        if let Some((path, mut state)) = self.open() {
            state.delete(path);
        }
    }
}

impl FileState {
    /// Deletes the file if the write fails, because it might list a claim as idle that is in use.
    fn write(&mut self, path: &Path, text: &str, offset: u64) {
        let written = self.file.as_ref().map(|file| write_at(file, text, offset));
        if !matches!(written, Some(Ok(()))) {
            self.delete(path);
        }
    }

    fn delete(&mut self, path: &Path) {
        // The file stays locked until it is gone.
        if let Some(file) = std::mem::take(self).file
            && fs::remove_file(path).is_err()
        {
            let _ = file.set_len(0);
        }
    }
}

#[cfg(unix)]
fn write_at(file: &File, text: &str, offset: u64) -> io::Result<()> {
    std::os::unix::fs::FileExt::write_all_at(file, text.as_bytes(), offset)
}

#[cfg(not(unix))]
fn write_at(mut file: &File, text: &str, offset: u64) -> io::Result<()> {
    io::Seek::seek(&mut file, io::SeekFrom::Start(offset))?;
    io::Write::write_all(&mut file, text.as_bytes())
}

/// Creates a file that is already locked when it appears under `path`.
fn create(path: &Path) -> io::Result<File> {
    let hidden = path.with_file_name(random::name(".sluice-"));
    let mut options = OpenOptions::new();
    options.write(true).create_new(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    let file = options.open(&hidden)?;

    let published = file.lock().and_then(|()| fs::rename(&hidden, path));
    if published.is_err() {
        let _ = fs::remove_file(&hidden);
    }
    published.map(|()| file)
}

/// Returns the sessions for `address` whose processes, run by this user on this host, have exited.
pub(crate) fn dead_sessions(address: &str) -> Vec<DeadSession> {
    let prefix = prefix(address);
    let Ok(entries) = fs::read_dir(directory()) else {
        return Vec::new();
    };

    let found = entries.flatten().filter_map(|entry| {
        let name = entry.file_name().into_string().ok()?;
        read(entry.path(), name.strip_prefix(&prefix)?)
    });
    found.collect()
}

fn read(path: PathBuf, session: &str) -> Option<DeadSession> {
    if !is_own(&path) {
        return None;
    }
    let mut file = File::open(&path).ok()?;
    file.try_lock().ok()?;

    let mut text = String::new();
    io::Read::by_ref(&mut file)
        .take(BYTES_MAX)
        .read_to_string(&mut text)
        .ok()?;

    let whole = text.rsplit_once('\n').map_or("", |(whole, _)| whole);
    let claims = whole
        .lines()
        .filter(|line| !line.starts_with(NOT_IDLE))
        .filter_map(|line| line.split_once(' '))
        .map(|(uid, name)| (uid.to_owned(), name.to_owned()));
    Some(DeadSession {
        session: session.to_owned(),
        claims: claims.collect(),
        file,
        path,
    })
}

impl DeadSession {
    /// Deletes the file, once all its claims have been released.
    pub(crate) fn delete(self) {
        let _ = fs::remove_file(&self.path);
    }
}

impl Drop for DeadSession {
    fn drop(&mut self) {
        // Closing is not enough: a child that was forked during the scan shares the lock.
        let _ = self.file.unlock();
    }
}

/// Returns whether the file belongs to this user. Other users must not control which claims we
/// release.
#[cfg(unix)]
fn is_own(path: &Path) -> bool {
    use std::os::unix::fs::MetadataExt as _;

    let own = rustix::process::geteuid().as_raw();
    fs::symlink_metadata(path).is_ok_and(|metadata| metadata.is_file() && metadata.uid() == own)
}

#[cfg(not(unix))]
fn is_own(path: &Path) -> bool {
    fs::symlink_metadata(path).is_ok_and(|metadata| metadata.is_file())
}

/// Returns the directory for the files. Prefers a memory file system, because a lock on a network
/// file system may only apply to one host.
fn directory() -> PathBuf {
    let memory = Path::new("/dev/shm");
    if memory.is_dir() {
        memory.to_owned()
    } else {
        std::env::temp_dir()
    }
}

fn prefix(address: &str) -> String {
    let hash: [u8; 32] = Sha256::digest(address).into();
    let first = hash.first_chunk().copied().unwrap_or_default();
    let address_hash = random::letters(u128::from_le_bytes(first), ADDRESS_HASH_LENGTH);
    format!("sluice-{address_hash}-")
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::*;

    fn all(address: &str) -> Vec<(String, Vec<(String, String)>)> {
        let dead_sessions = dead_sessions(address).into_iter();
        dead_sessions
            .map(|it| (it.session.clone(), it.claims.clone()))
            .collect()
    }

    /// Returns what a reader finds after the process was killed.
    fn after_kill(record: &IdleClaimsFile, address: &str) -> Vec<(String, Vec<(String, String)>)> {
        record.abandon();
        let deadline = Instant::now() + Duration::from_secs(10);
        loop {
            // A child spawned by another test briefly inherits the file descriptor.
            let sessions = all(address);
            if !sessions.is_empty() || Instant::now() > deadline {
                return sessions;
            }
        }
    }

    #[test]
    fn claim_is_idle_only_while_unused() {
        let address = random::name("https://test/");
        let record = IdleClaimsFile::new(Some(&address), "s");
        for uid in ["removed", "used", "shared", "returned"] {
            record.add(uid, "claim");
            record.begin_use(uid);
        }
        record.begin_use("shared");
        for uid in ["removed", "shared", "returned"] {
            record.end_use(uid);
        }
        record.remove("removed");
        record.add("new", "c");
        let idle = [("new", "c"), ("returned", "claim")];
        let idle = idle.map(|(uid, name)| (uid.to_owned(), name.to_owned()));
        let expected = [("s".to_owned(), idle.to_vec())];
        assert_eq!(after_kill(&record, &address), expected);
        record.end_use("used");
        drop(record);
        assert_eq!(all(&address), expected, "a forked child changes nothing");
        dead_sessions(&address)
            .into_iter()
            .for_each(DeadSession::delete);
    }

    #[test]
    fn claims_are_listed_only_after_their_process_exits() {
        let address = random::name("https://test/");
        let record = IdleClaimsFile::new(Some(&address), "s");
        record.add("u1", "claim-u1");
        record.add("u2", "claim-u2");
        record.remove("u1");
        assert_eq!(all(&address), [], "the process is still alive");
        let idle_claims = vec![("u2".to_owned(), "claim-u2".to_owned())];
        assert_eq!(
            after_kill(&record, &address),
            [("s".to_owned(), idle_claims)]
        );
        assert_eq!(all("https://other"), []);
        for left in dead_sessions(&address) {
            left.delete();
        }
        assert_eq!(all(&address), []);
    }

    #[test]
    fn inherited_descriptor_does_not_hide_a_session_from_the_next_scan() {
        let address = random::name("https://test/");
        let path = directory().join(format!("{}s", prefix(&address)));
        fs::write(&path, "u1 claim-1\n").unwrap();
        let scanned = dead_sessions(&address);
        let _inherited = scanned[0].file.try_clone().unwrap();
        assert_eq!(all(&address), [], "only one process reaps a session");
        drop(scanned);
        assert_eq!(all(&address).len(), 1);
        fs::remove_file(path).unwrap();
    }

    #[test]
    fn clean_exit_leaves_no_file() {
        let address = random::name("https://test/");
        let record = IdleClaimsFile::new(Some(&address), "s");
        record.add("u1", "claim-u1");
        drop(record);
        assert_eq!(all(&address), []);
    }

    #[test]
    fn unterminated_line_is_ignored() {
        let address = random::name("https://test/");
        let path = directory().join(format!("{}s", prefix(&address)));
        fs::write(&path, "u1 claim-1\nu2 cla").unwrap();
        let idle_claims = vec![("u1".to_owned(), "claim-1".to_owned())];
        assert_eq!(all(&address), [("s".to_owned(), idle_claims)]);
        fs::remove_file(path).unwrap();
    }
}
