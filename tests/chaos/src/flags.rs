//! Command-line arguments for the controllers under test.

/// Whether the controllers elect a leader or all act as leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Election {
    /// All controllers write. Only compare-and-swap and the attempts prevent conflicts.
    #[default]
    Off,
    /// One controller is the leader, with a short lease.
    On,
}

/// With this first argument, the binary of this crate runs a controller.
pub const CONTROLLER: &str = "controller";
/// The log filter.
pub(crate) const LOG: &str = "info,sluice=debug";
/// The leader election lease duration, in seconds.
pub(crate) const LEASE_SECONDS: u64 = 3;

/// Retention of denied, timed-out and revoked claims, in seconds. It is shorter than the recovery at the end of a round.
pub(crate) const ENDED_CLAIMS_SECONDS: i64 = 20;

/// Flags for an election with the shortest lease that is allowed.
const ELECTION_ON: [&str; 4] = [
    "--leader-elect=true",
    "--lease-duration-seconds=3",
    "--renew-deadline-seconds=2",
    "--retry-period-seconds=0.5",
];
/// Flags without an election.
const ELECTION_OFF: [&str; 1] = ["--leader-elect=false"];

/// The arguments of a controller that serves one namespace.
pub(crate) fn arguments(namespace: &str, election: Election) -> Vec<String> {
    let mut arguments = vec![
        CONTROLLER.to_owned(),
        format!("--namespaces={namespace}"),
        "--log-format=text".to_owned(),
        format!("--ended-claims-seconds={ENDED_CLAIMS_SECONDS}"),
    ];
    match election {
        Election::Off => arguments.extend(ELECTION_OFF.map(ToOwned::to_owned)),
        Election::On => {
            arguments.extend(ELECTION_ON.map(ToOwned::to_owned));
            arguments.push(format!("--lease-namespace={namespace}"));
        }
    }
    arguments
}
