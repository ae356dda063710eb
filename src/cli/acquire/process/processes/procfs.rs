//! Reads the process table from `/proc` (Linux).

use super::{Pid, Process, ProcessTable};

/// The process table in `/proc`.
pub(super) struct Procfs;

impl ProcessTable for Procfs {
    fn process(&self, pid: Pid) -> Option<Process> {
        let stat = std::fs::read(format!("/proc/{pid}/stat")).ok()?;
        parse(pid, &String::from_utf8_lossy(&stat))
    }

    fn processes(&self) -> Vec<Process> {
        pids().filter_map(|pid| self.process(pid)).collect()
    }

    fn with_variable(&self, variable: &str) -> Vec<Pid> {
        let has = |pid: &Pid| {
            self.environment(*pid)
                .iter()
                .any(|entry| entry == variable.as_bytes())
        };
        pids().filter(has).collect()
    }

    fn name(&self, pid: Pid) -> Option<String> {
        let name = std::fs::read_to_string(format!("/proc/{pid}/comm")).ok()?;
        Some(name.trim().to_owned())
    }

    fn arguments(&self, pid: Pid) -> Vec<Vec<u8>> {
        strings(pid, "cmdline")
    }

    fn environment(&self, pid: Pid) -> Vec<Vec<u8>> {
        strings(pid, "environ")
    }
}

fn strings(pid: Pid, file: &str) -> Vec<Vec<u8>> {
    let bytes = std::fs::read(format!("/proc/{pid}/{file}")).unwrap_or_default();
    bytes
        .split(|byte| *byte == 0)
        .filter(|string| !string.is_empty())
        .map(<[u8]>::to_vec)
        .collect()
}

/// Returns the IDs of all processes.
pub(super) fn pids() -> impl Iterator<Item = Pid> {
    std::fs::read_dir("/proc")
        .into_iter()
        .flatten()
        .flatten()
        .filter_map(|entry| entry.file_name().to_str()?.parse().ok().map(Pid::from_raw))
}

fn parse(pid: Pid, stat: &str) -> Option<Process> {
    // These fields follow the program name, which is in parentheses and may contain any character.
    let (_, rest) = stat.rsplit_once(')')?;
    let fields: Vec<&str> = rest.split_whitespace().collect();
    let number = |at: usize| fields.get(at)?.parse::<i32>().ok().map(Pid::from_raw);
    Some(Process {
        pid,
        state: fields.first()?.chars().next()?,
        parent: number(1)?,
        group: number(2)?,
        foreground: number(5).filter(|group| group.as_raw() > 0),
        started: fields.get(19)?.parse().ok(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stat_parser_accepts_any_command_name() {
        let stat = "7 (a) Z 1 (b) T 4 3 3 34816 3 4194304 0 0 0 0 0 0 0 0 20 0 1 0 9911 0 0";
        let parsed = parse(Pid::from_raw(7), stat).unwrap();
        assert!(parsed.is_stopped());
        assert_eq!(parsed.foreground, Some(parsed.group));
        assert_eq!(
            (parsed.parent, parsed.started),
            (Pid::from_raw(4), Some(9911))
        );
    }
}
