//! Reads the process table from `ps`, for systems without `/proc` (macOS).
//!
//! `ps` joins arguments and variables with spaces, so those that contain a space are split.

use jiff::civil::DateTime;
use jiff::tz::Offset;

use super::{Pid, Process, ProcessTable};
use crate::cli::acquire::process::platform;

/// The option that appends the environment to the command line.
const ENVIRONMENT: &str = if cfg!(target_os = "linux") { "e" } else { "-E" };
/// The columns that [`parse`] expects after the process ID.
const COLUMNS: [&str; 5] = ["ppid=", "pgid=", "tpgid=", "stat=", "lstart="];

/// The process table as reported by `ps`.
pub(super) struct Ps;

impl ProcessTable for Ps {
    fn process(&self, pid: Pid) -> Option<Process> {
        let rows = rows(&["-p", &pid.to_string()], &COLUMNS);
        rows.first().and_then(|(pid, row)| parse(*pid, row))
    }

    fn processes(&self) -> Vec<Process> {
        rows(&["-A"], &COLUMNS)
            .into_iter()
            .filter_map(|(pid, row)| parse(pid, &row))
            .collect()
    }

    fn with_variable(&self, variable: &str) -> Vec<Pid> {
        rows(&[ENVIRONMENT, "-A"], &["command="])
            .into_iter()
            .filter(|(_, row)| row.split(' ').any(|word| word == variable))
            .map(|(pid, _)| pid)
            .collect()
    }

    fn name(&self, pid: Pid) -> Option<String> {
        let (_, path) = rows(&["-p", &pid.to_string()], &["comm="]).pop()?;
        path.rsplit('/').next().map(str::to_owned)
    }

    fn arguments(&self, pid: Pid) -> Vec<Vec<u8>> {
        words(&["-p", &pid.to_string()])
    }

    fn environment(&self, pid: Pid) -> Vec<Vec<u8>> {
        let all = words(&[ENVIRONMENT, "-p", &pid.to_string()]);
        all.into_iter().skip(self.arguments(pid).len()).collect()
    }
}

fn words(options: &[&str]) -> Vec<Vec<u8>> {
    rows(options, &["command="])
        .pop()
        .map(|(_, row)| row)
        .unwrap_or_default()
        .split_whitespace()
        .map(Vec::from)
        .collect()
}

/// Returns the ID and `columns` of each selected process, excluding `ps` itself.
fn rows(options: &[&str], columns: &[&str]) -> Vec<(Pid, String)> {
    // `ps` treats everything after `=` as the column header, so each column needs a separate
    // option.
    let columns = ["pid="]
        .iter()
        .chain(columns)
        .flat_map(|column| ["-o", *column]);
    let options = options.iter().copied().chain(["-ww"]).chain(columns);
    let Some((own, text)) = platform::output("/bin/ps", &options.collect::<Vec<_>>()) else {
        return Vec::new();
    };

    let rows = text.lines().filter_map(|line| {
        let (pid, row) = line.trim_start().split_once(' ')?;
        Some((Pid::from_raw(pid.parse().ok()?), row.trim().to_owned()))
    });
    rows.filter(|(pid, _)| *pid != own).collect()
}

fn parse(pid: Pid, row: &str) -> Option<Process> {
    let mut fields = row.split_whitespace();
    let mut number = || fields.next()?.parse::<i32>().ok().map(Pid::from_raw);
    let parent = number()?;
    let group = number()?;
    let foreground = number()?;

    Some(Process {
        pid,
        parent,
        group,
        foreground: Some(foreground).filter(|group| group.as_raw() > 0),
        state: fields.next()?.chars().next()?,
        started: unix_seconds(&fields.collect::<Vec<_>>().join(" ")),
    })
}

fn unix_seconds(start: &str) -> Option<u64> {
    let time = DateTime::strptime("%a %b %d %H:%M:%S %Y", start).ok()?;
    u64::try_from(Offset::UTC.to_timestamp(time).ok()?.as_second()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_macos_ps_row() {
        let parsed = parse(
            Pid::from_raw(7),
            "4     3     0 T+   Fri Jan  2 00:00:05 1970",
        )
        .unwrap();
        assert!(parsed.is_stopped());
        assert_eq!((parsed.parent, parsed.foreground), (Pid::from_raw(4), None));
        assert_eq!(parsed.started, Some(86_405));
    }

    #[test]
    #[ignore = "needs ps; tests/run runs it"]
    fn ps_describes_this_process() {
        let own = Ps.process(Pid::this()).unwrap();
        assert_eq!(own.parent, Pid::parent());
        assert!(own.started.is_some() && !own.has_exited());
        assert!(
            Ps.processes()
                .iter()
                .any(|it| it.identity() == own.identity())
        );
        assert!(Ps.name(own.pid).unwrap().starts_with("sluice"));
        assert!(!Ps.arguments(own.pid).is_empty());
        let environment = Ps.environment(own.pid);
        let path = environment.iter().find(|it| it.starts_with(b"PATH="));
        let path = String::from_utf8_lossy(path.unwrap());
        assert!(Ps.with_variable(&path).contains(&own.pid));
    }
}
