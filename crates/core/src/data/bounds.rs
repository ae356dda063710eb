//! Every bound of the ledger, by name. Whatever exceeds a bound is reported, by a cause or a condition.

use super::time::Span;

/// Most entries in `leases` of one status, and in `adopted`.
pub const LEASES_MAX: usize = 1_000;
/// Longest name of an object that the API server takes.
pub const OBJECT_NAME_BYTES_MAX: usize = 253;
/// Weight in kilobytes of a request that names one limit. Each further limit adds as much.
pub const REQUEST_KB: usize = 2;
/// Kilobytes that the requests of one namespace may take by default. Further requests are left waiting.
pub const NAMESPACE_REQUESTS_KB: usize = 50_000;
/// Kilobytes that all requests may take by default.
pub const REQUESTS_KB: usize = 500_000;
/// Age from which the report of uses outside Sluice is called old. It counts until the next one, because an old number is nearer the
/// truth than 0.
pub const REPORT_OLD_AFTER: Span = Span::seconds(600);
/// A controller counts a lease as longer by one part in so many, because clocks differ.
pub const EXPIRY_MARGIN: u64 = 20;
/// Changes (grants plus releases) in one status write.
pub const BATCH_CHANGES_MAX: usize = 1_000;
/// Attempts that recounts may be raising at the same time in one namespace.
pub const RECOUNT_RAISES_IN_FLIGHT: usize = 16;
/// After a list of all requests, wait this many times as long as it took.
pub const LIST_PAUSE_FACTOR: u64 = 9;
/// How much of such pauses may be postponed, so that a few lists can follow each other immediately.
pub const LIST_BURST: Span = Span::seconds(10);
/// Longest pause between two lists.
pub const LIST_PAUSE_MAX: Span = Span::seconds(10);
/// Attempts that recounts of one limit raise in a second, in the long run.
pub const RAISES_PER_SECOND: u64 = 100;
/// How long a recount waits for a request whose attempt cannot be raised.
pub const RECOUNT_PATIENCE: Span = Span::seconds(5);
/// Most limits that are remembered as changed since the last list of all requests; with more the next new limit needs a list.
pub const CHANGED_LIMITS_MAX: usize = 10_000;
/// Most waiting claims that are remembered as deleted since the list under way began. The list may bring back further
/// ones.
pub const GONE_CLAIMS_MAX: usize = 10_000;
/// How long a new limit waits for the watch to show it, before it asks for a list of all requests.
pub const WATCH_PATIENCE: Span = Span::seconds(1);
/// How often a waiting recount checks whether it has waited long enough.
pub const RECOUNT_LOOK_EVERY: Span = Span::seconds(1);
/// How long it takes until the server's clock is trusted: by then, a wrong answer has been followed by others.
pub const CLOCK_SETTLES_AFTER: Span = Span::seconds(15);
/// Live reads of requests that may be under way at the same time.
pub const READS_IN_FLIGHT: usize = 32;
/// Conflicts in a row, without a change that matters, after which a write tests the generation and the batch instead
/// of the resource version.
pub const CONFLICTS_BEFORE_TESTED_WRITE: u32 = 3;
/// How often an unanswered write is sent again with the same bytes before the object is read.
pub const UNKNOWN_RESENDS_MAX: u32 = 1;
/// How long the patch that opens a gate may be refused before the attempt of the request is raised, so that the next one gets
/// the slots. One refusal may be a race with another writer.
pub const OPEN_GATE_REFUSED_FOR: Span = Span(300);
/// How long that patch may go unanswered before the attempt is raised.
pub const OPEN_GATE_UNANSWERED_FOR: Span = Span::seconds(60);
/// Failed tries to raise an attempt after which an event says that slots cannot be given back.
pub const REFUSALS_BEFORE_EVENT: u32 = 3;
/// How long a request is granted nothing after the API server has refused the patch that opens its gate, or its
/// lease.
pub const OPEN_GATE_REFUSED_PARK: Span = Span::seconds(120);
/// First back-off after a refusal; doubles up to [`BACKOFF_MAX`].
pub const BACKOFF_MIN: Span = Span(100);
/// Longest back-off after a refusal.
pub const BACKOFF_MAX: Span = Span::seconds(30);
/// Longest back-off if no answer came: the API server may be back at any moment.
pub const UNANSWERED_BACKOFF_MAX: Span = Span::seconds(1);
/// Looks in one pass before the looks at each single object are counted.
pub const LOOKS_UNCOUNTED: usize = 10_000;
/// Looks at one request in one pass after which it is set aside.
pub const REQUEST_LOOKS_MAX: usize = 1_000;
/// Looks at one limit or lock in one pass after which it is set aside. The number is higher than for a request, so
/// that a request that causes a loop with its limit is set aside first.
pub const POOL_LOOKS_MAX: usize = 10_000;
/// How long an object is set aside after too many looks.
pub const ENDLESS_ASIDE: Span = Span::seconds(60);
/// How long a pod waits before an event says so.
pub const NOTICE_AFTER: Span = Span::seconds(2);
/// Events a second. Further events are summarised on the limit.
pub const EVENTS_PER_SECOND: u64 = 20;
/// Events that may be sent immediately after a quiet time.
pub const EVENTS_BURST: u64 = 40;
/// Waiting requests that are checked for a new cause in a second. The more requests there are, the longer each of
/// them waits for this.
pub const NOTICES_PER_SECOND: u64 = 100;
/// Requests ahead that are counted for a sentence; further ones are "or more".
pub const AHEAD_COUNTED_MAX: usize = 1_000;
/// How often held-back events are summarised on their limit.
pub const EVENT_SUMMARY_EVERY: Span = Span::seconds(30);
/// Longest time that a changed number of waiting requests stays unwritten.
pub const WAITING_WRITE_AFTER: Span = Span::seconds(5);
/// In how many steps, at most, people see the slots of a full limit come back with time, if nothing else is written.
pub const LEVEL_SHOWN_STEPS: u64 = 10;
/// Pause between two statuses that are written only for people, in the long run.
pub const SHOWN_EVERY: Span = Span(50);
/// How long such a change waits at least, so that a grant or a release can include it. One with 64 holders takes
/// about 60 ms.
pub const SHOWN_AFTER: Span = Span(250);
/// Number of such writes that need not wait for one another after a quiet time.
pub const SHOWN_BURST: u64 = 40;
/// Most leases of a status that is not large. No pause follows it.
pub const LARGE_STATUS_LEASES: usize = 100;
/// About how many bytes a lease takes in a status.
pub const LEASE_BYTES: u64 = 200;
/// Bytes of large statuses that one limit writes in a millisecond, in the long run: half a megabyte a second.
pub const STATUS_BYTES_PER_MS: u64 = 500;
/// The same for all limits together: a megabyte a second.
pub const STATUS_BYTES_PER_MS_ALL: u64 = 1_000;
/// A token that a running pod shows is ignored if it is further ahead of the server's clock than this.
pub const TOKEN_EVIDENCE_AHEAD_MAX: Span = Span::seconds(3600);
/// An epoch this far above all known ones is impossible: with one term a second, it would take a hundred years.
pub const EPOCH_AHEAD_MAX: u64 = 1 << 32;
/// How often a holder that the watch no longer shows is read again.
pub const RECHECK_EVERY: Span = Span::seconds(10);
/// How long a pod keeps its slots after the kubelet has refused it. A kubelet that has restarted ends the remaining
/// containers of such a pod with its next housekeeping: every two seconds, with one second of grace.
pub const REFUSED_SETTLE: Span = Span::seconds(5);
/// Shortest pause between two writes of the settling times that are left for leases of gone holders.
pub const SETTLING_NOTED_EVERY_MIN: Span = Span::seconds(1);
/// How often a node is read while a limit waits for proof that a pod has ended.
pub const NODE_CHECK_EVERY: Span = Span::seconds(15);
/// How long a blocked request reserves slots of one limit while it lacks room in another one as well.
pub const RESERVE_IN_VAIN_MAX: Span = Span::seconds(600);
/// How long after the end of a pod the next pod of its service may take the slots in spite of reservations.
pub const REPLACED_WITHIN: Span = Span::seconds(300);
/// How long a blocked request waits before it reserves a lock with `Backfill`. An exclusive request that waits for
/// the lock itself reserves it immediately.
pub const LOCK_RESERVE_AFTER: Span = Span::seconds(60);
/// How long a claim that was denied, timed out or revoked stays to be read, by default.
pub const CLAIM_ENDED_KEPT: Span = Span::seconds(300);
/// Lease of a claim if neither the claim nor any of its limits says how long.
pub const CLAIM_LEASE_DEFAULT: Span = Span::seconds(60);
/// Longest lease that a claim gets of limits that do not say how long (`leaseDurationSeconds`).
pub const CLAIM_LEASE_MAX: Span = Span::seconds(3_600);
/// How soon a grant lapses without a renewal, if the claim had waited for more than half its lease.
pub const CLAIM_LAPSE_AFTER: Span = Span::seconds(15);
/// Extra time that a claim gets after its timeout while its grant is under way, or while its cause passes by itself.
pub const CLAIM_TIMEOUT_GRACE: Span = Span::seconds(5);
/// How often a claim is looked at within that time.
pub const CLAIM_TIMEOUT_LOOK_EVERY: Span = Span(200);
/// How often the pod in the `spec.podRef` of a claim is read.
pub const CLAIM_POD_CHECK_EVERY: Span = Span::seconds(15);
/// How long a Job that has its slots may be without a pod before an event says so.
pub const JOB_PODS_PATIENCE: Span = Span::seconds(10);
/// How often the pods that a deleted Job has left are listed.
pub const JOB_PODS_CHECK_EVERY: Span = Span::seconds(3);
/// For how many acquisitions a claim may be used at most, one after the other.
pub const USES_MAX: u32 = 1_000_000;
/// For how many acquisitions a claim that is reused may be used at least.
pub const USES_MIN: u32 = 100;
/// How long a program keeps the last slot that it has of a limit, before it is asked for it.
pub const RECALL_TURN: Span = Span(100);
/// How long a program may take to give a slot back before others are asked as well.
pub const RECALL_PATIENCE: Span = Span::seconds(1);
/// How long it is remembered that a program was asked for a claim because its limit grants nothing.
pub const RECALL_FORGOTTEN_AFTER: Span = Span::seconds(10);
/// How long a request may wait for slots that come back with time, before programs are asked for their parts of the rate.
pub const RATE_PATIENCE: Span = Span::seconds(2);
/// Shortest pause between two slots of one limit that go from one program to another.
pub const RECALLS_PAUSE: Span = Span(100);
/// For how many requests one pass asks programs for slots: at most this many shapes, and this many requests of each.
pub const RECALLS_AT_ONCE: usize = 32;
/// How long a claim that is tried once waits for a pooled slot to be recalled. The client then has [`RECALL_PATIENCE`] to
/// release it.
pub const TRY_PATIENCE: Span = Span(250);
/// Refused revokes of a claim after which an operator can free its slots although its holder cannot be told.
pub const REVOKES_REFUSED_MAX: u32 = 3;
/// Most parts of a level, over fifty times what the largest limit can have: a number that every JSON reader keeps exactly.
pub const LEVEL_PARTS_MAX: u64 = 1 << 52;
/// Newest format of a status that this code reads; a limit whose status has a later one is set aside.
pub const STATUS_SCHEMA: i64 = 2;
