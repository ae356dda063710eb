//! Tests of the admission rules.

use super::*;

fn at(milliseconds: u64) -> Stamp {
    let time = Duration::from_millis(milliseconds);
    Stamp {
        monotonic: time,
        wall: time,
    }
}

fn demand(amounts: &[(&str, i32)]) -> Demand {
    let amounts = amounts.iter().map(|(key, it)| ((*key).to_owned(), *it));
    Demand {
        amounts: amounts.collect(),
        ..Demand::default()
    }
}

fn fill(queue: &mut AdmissionQueue, amounts: &[(&str, i32)], priority: i32) -> Vec<Rank> {
    let enqueue = |_| queue.enqueue(demand(amounts), priority, at(0));
    (0..100).map(enqueue).collect()
}

fn with_status(queue: &AdmissionQueue, ranks: &[Rank], status: Status) -> Vec<Rank> {
    let ranks = ranks.iter().copied();
    ranks
        .filter(|it| queue.status(*it) == Some(status))
        .collect()
}

#[test]
fn equal_requests_are_admitted_in_order() {
    let mut queue = AdmissionQueue::default();
    let ranks = fill(&mut queue, &[("db", 1)], 0);
    assert_eq!(queue.take_changed(), ranks[..PIPELINE_DEPTH]);
    queue.remove(ranks[PIPELINE_DEPTH], at(0));
    queue.remove(ranks[0], at(0));
    assert_eq!(queue.take_changed(), [ranks[PIPELINE_DEPTH + 1]]);
}

#[test]
fn request_that_might_be_granted_first_is_admitted() {
    let mut queue = AdmissionQueue::default();
    fill(&mut queue, &[("db", 2), ("gpu", 1)], 0);
    let mut once = demand(&[("db", 2), ("gpu", 1)]);
    once.terms.tries_once = true;
    for (demand, priority, status) in [
        (demand(&[("db", 3), ("gpu", 1)]), 0, Status::Queued),
        (demand(&[("db", 2), ("gpu", 1)]), -1, Status::Queued),
        (demand(&[("db", 2), ("gpu", 1)]), 1, Status::Admitted),
        (demand(&[("db", 1), ("gpu", 1)]), 0, Status::Admitted),
        (demand(&[("db", 2)]), -1, Status::Admitted),
        (demand(&[("other", 9)]), -1, Status::Admitted),
        (once, -1, Status::Admitted),
    ] {
        let rank = queue.enqueue(demand.clone(), priority, at(0));
        assert_eq!(queue.status(rank), Some(status), "{demand:?}, {priority}");
    }
}

#[test]
fn higher_priority_preempts_the_last_claim() {
    let mut queue = AdmissionQueue::default();
    let low = fill(&mut queue, &[("db", 1)], 0);
    fill(&mut queue, &[("db", 1)], 1);
    let high = queue.enqueue(demand(&[("db", 1)]), 2, at(0));
    let victim = low[PIPELINE_DEPTH - 1];
    assert_eq!(with_status(&queue, &low, Status::Preempted), [victim]);
    assert_eq!(queue.status(high), Some(Status::Promoted));
    queue.requeue(victim, at(10));
    assert_eq!(queue.status(high), Some(Status::Admitted));
    assert_eq!(with_status(&queue, &low, Status::Preempted), []);
}

#[test]
fn incomparable_requests_rotate_while_older_claims_stay() {
    let mut queue = AdmissionQueue::default();
    let enqueue = |n| queue.enqueue(demand(&[("db", 1), (&format!("lock {n}"), 1)]), 0, at(0));
    let ranks: Vec<Rank> = (0..40).map(enqueue).collect();
    let mut seen: BTreeSet<Rank> = queue.take_changed().into_iter().collect();
    for second in 1..=8 {
        queue.reconsider(ranks[0], at(second * 1_000 - 1));
        assert_eq!(queue.take_changed(), []);
        queue.reconsider(ranks[0], at(second * 1_000));
        let victim = queue.take_changed()[0];
        assert!(victim >= ranks[PENDING_MAX - 1]);
        queue.requeue(victim, at(second * 1_000));
        seen.extend(queue.take_changed());
    }
    assert_eq!(seen.len(), ranks.len());
}

/// Enqueues a request for a shared limit and for the limit of a tenant.
fn enqueue_for(queue: &mut AdmissionQueue, tenant: &str) -> Rank {
    queue.enqueue(demand(&[("all", 1), (tenant, 1)]), 0, at(0))
}

#[test]
fn blocked_claims_leave_the_shared_window_up_to_a_bound() {
    let mut queue = AdmissionQueue::default();
    for tenant in (0..PARKED_MAX + PENDING_MAX).map(|number| number.to_string()) {
        let rank = enqueue_for(&mut queue, &tenant);
        assert_eq!(queue.status(rank), Some(Status::Admitted), "{tenant}");
        queue.report_blocked_by(rank, &tenant, at(0));
    }
    let last = enqueue_for(&mut queue, "last");
    assert_eq!(queue.status(last), Some(Status::Queued));
}

#[test]
fn claims_that_the_shared_limit_blocks_stay_in_its_window() {
    let mut queue = AdmissionQueue::default();
    let parked = enqueue_for(&mut queue, "parked");
    queue.report_blocked_by(parked, "parked", at(0));
    let ranks: Vec<Rank> = (0..=PENDING_MAX)
        .map(|tenant| enqueue_for(&mut queue, &tenant.to_string()))
        .collect();
    for rank in ranks.iter().chain([&parked]) {
        queue.report_blocked_by(*rank, "all", at(0));
        queue.report_blocked_by(*rank, "unrelated", at(0));
    }
    assert_eq!(queue.windows["all"].pending.len(), PENDING_MAX);
    assert_eq!(queue.status(ranks[PENDING_MAX]), Some(Status::Queued));

    queue.report_blocked_by(ranks[0], "0", at(0));
    assert_eq!(queue.status(ranks[PENDING_MAX]), Some(Status::Admitted));
}

#[test]
fn backlog_of_a_blocked_tenant_waits_in_the_process_but_an_idle_tenant_does_not() {
    let mut queue = AdmissionQueue::default();
    for tenant in (0..100).map(|number| number.to_string()) {
        let rank = enqueue_for(&mut queue, &tenant);
        queue.report_blocked_by(rank, &tenant, at(0));
    }
    let backlog = enqueue_for(&mut queue, "7");
    assert_eq!(queue.status(backlog), Some(Status::Queued));

    let idle = fill(&mut queue, &[("all", 1), ("idle", 1)], 0);
    let admitted = with_status(&queue, &idle, Status::Admitted);
    assert_eq!(admitted, idle[..PIPELINE_DEPTH]);
}

#[test]
fn random_operations_preserve_the_admission_invariants() {
    check_random_operations([0, 19]);
}

/// A higher seed also uses more locks.
fn check_random_operations(seeds: impl IntoIterator<Item = u64>) {
    for seed in seeds {
        let mut random = fastrand::Rng::with_seed(seed);
        let (mut queue, mut ranks) = (AdmissionQueue::default(), Vec::new());
        for step in 0..600 {
            let now = at(step * 20);
            if ranks.is_empty() || random.u8(0..3) > 0 {
                let lock = format!("lock {}", random.u64(0..=seed * 3));
                let all = [("a", random.i32(1..4)), ("b", 1), (lock.as_str(), 1)];
                let some = &all[random.usize(0..2)..random.usize(2..=3)];
                ranks.push(queue.enqueue(demand(some), random.i32(0..4), now));
            } else {
                queue.remove(ranks.swap_remove(random.usize(..ranks.len())), now);
            }
            if let Some(rank) = random.choice(with_status(&queue, &ranks, Status::Admitted)) {
                let demand = Arc::clone(&queue.requests[&rank].demand);
                let key = random.choice(demand.amounts.keys()).unwrap();
                queue.report_blocked_by(rank, key, now);
            }
            for victim in with_status(&queue, &ranks, Status::Preempted) {
                queue.requeue(victim, now);
            }
            let claims = |window: &Window| window.pending.len() - window.promoted.len();
            let largest = queue.windows.values().map(claims).max();
            assert!(largest <= Some(PENDING_MAX), "seed {seed}");
            let waiting = queue
                .windows
                .keys()
                .find_map(|key| queue.next_for(key, now));
            assert_eq!(waiting, None, "seed {seed}, step {step}");
        }
        ranks.into_iter().for_each(|it| queue.remove(it, at(0)));
        assert!(queue.windows.is_empty() && queue.queued.is_empty());
    }
}

#[test]
fn request_on_two_full_windows_is_not_starved() {
    let mut queue = AdmissionQueue::default();
    // Decreasing sizes are never covered, so they fill the windows.
    let mut sizes = (1..10_000).rev();
    let mut enqueue = |queue: &mut AdmissionQueue, keys: &[&str]| {
        let size = sizes.next().unwrap();
        let amounts: Vec<_> = keys.iter().map(|key| (*key, size)).collect();
        queue.enqueue(demand(&amounts), 0, at(0))
    };
    let first = ["a", "b"].map(|key| {
        let ranks = (0..PENDING_MAX).map(|_| enqueue(&mut queue, &[key]));
        ranks.min().unwrap()
    });
    let both = enqueue(&mut queue, &["a", "b"]);
    let later = ["a", "b"].map(|key| enqueue(&mut queue, &[key]));
    queue.remove(first[0], at(0));
    assert_eq!(queue.status(both), Some(Status::Promoted));
    queue.remove(first[1], at(0));
    assert_eq!(queue.status(both), Some(Status::Admitted));
    assert_eq!(with_status(&queue, &later, Status::Queued), later);
}

fn try_once(queue: &mut AdmissionQueue, key: &str, milliseconds: u64) -> Rank {
    let mut once = demand(&[(key, 1)]);
    once.terms.tries_once = true;
    queue.enqueue(once, 0, at(milliseconds))
}

fn refuse(queue: &mut AdmissionQueue, rank: Rank, milliseconds: u64) -> Vec<Rank> {
    let failed = queue.report_full(rank);
    queue.remove(rank, at(milliseconds));
    failed
}

#[test]
fn timed_out_try_once_claim_fails_only_earlier_requests() {
    let mut queue = AdmissionQueue::default();
    let ranks: Vec<_> = (0..100).map(|_| try_once(&mut queue, "db", 0)).collect();
    let admitted = with_status(&queue, &ranks, Status::Admitted).len();
    // The first claim was created before the queued requests began.
    assert_eq!(refuse(&mut queue, ranks[0], 200), []);

    let later = try_once(&mut queue, "db", 210);
    assert_eq!(
        refuse(&mut queue, ranks[admitted], 250),
        ranks[admitted + 1..]
    );
    assert_eq!(queue.status(later), Some(Status::Queued));
}

#[test]
fn probes_after_a_refusal_are_paced_until_a_grant() {
    let mut queue = AdmissionQueue::default();
    let first = try_once(&mut queue, "db", 0);
    refuse(&mut queue, first, 40);

    let ranks: Vec<_> = (0..20).map(|_| try_once(&mut queue, "db", 50)).collect();
    let other = try_once(&mut queue, "other", 50);
    assert_eq!(with_status(&queue, &ranks, Status::Admitted), []);
    assert_eq!(queue.status(other), Some(Status::Admitted));
    assert_eq!(
        queue.poll_pace(ranks[0], at(50)),
        Some(Duration::from_millis(100))
    );

    // A slow probe does not delay the next one.
    queue.poll_pace(ranks[0], at(150));
    assert_eq!(
        queue.poll_pace(ranks[1], at(299)),
        Some(Duration::from_millis(1))
    );
    queue.poll_pace(ranks[1], at(300));
    assert_eq!(with_status(&queue, &ranks, Status::Admitted), ranks[..2]);

    queue.report_granted(ranks[0]);
    queue.remove(ranks[0], at(301));
    assert_eq!(with_status(&queue, &ranks, Status::Admitted), ranks[1..]);
}

#[test]
fn timed_out_try_once_claim_fails_requests_whose_earlier_attempt_was_waiting() {
    let mut queue = AdmissionQueue::default();
    let mut once = demand(&[("db", 1)]);
    once.terms.tries_once = true;
    let enqueue = |queue: &mut AdmissionQueue| queue.enqueue(once.clone(), 0, at(20_000));
    let ranks: Vec<_> = (0..100).map(|_| enqueue(&mut queue)).collect();

    queue.backdate(ranks[99], Duration::from_secs(20));
    queue.report_full(ranks[0]);
    assert_eq!(with_status(&queue, &ranks, Status::Full), [ranks[99]]);
}

mod long {
    use super::*;

    #[test]
    #[ignore = "is slow; .ci/long runs it"]
    fn random_operations_preserve_the_admission_invariants_for_more_seeds() {
        check_random_operations(1..19);
    }
}
