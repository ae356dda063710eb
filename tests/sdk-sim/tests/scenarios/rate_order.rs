//! Priority and fair sharing on a saturated rate limit, with and without allotments.

use super::*;

/// Returns a process whose tasks take from the limit continuously.
fn busy(start: Duration, tasks: usize, is_guest: bool, priority: i32) -> Process {
    let call = Step {
        priority,
        ..step(&[(0, 1)], Duration::ZERO)
    };
    Process {
        is_guest,
        loops: vec![task(start, call, 1); tasks],
        ..Process::default()
    }
}

/// Returns the last process's percentage of the calls from second 30 to 60.
fn share_of_last(processes: Vec<Process>, is_fair: bool) -> usize {
    let last = processes.len() - 1;
    let mut workload = Workload {
        processes,
        loops_until: SECOND * 60,
        ..workload(&[rate(50, 450, 60)], Vec::new())
    };
    workload.settings.entry(0).or_default().is_fair = is_fair;
    let mut uses = run_checked(&workload).uses;
    uses.retain(|it| (SECOND * 30..SECOND * 60).contains(&it.from));
    assert!(uses.len() >= 225 * 3 / 4, "{} of 225 calls", uses.len());
    100 * uses.iter().filter(|it| it.task.0 == last).count() / uses.len()
}

#[test]
fn allotments_of_a_lower_priority_yield() {
    for is_guest in [false, true] {
        let backfill = busy(Duration::ZERO, 8, false, -10);
        let share = share_of_last(vec![backfill, busy(SECOND * 15, 8, is_guest, 0)], false);
        assert!(share >= 95, "{share}%");
    }
}

#[test]
fn namespace_gets_half_of_a_fair_rate_beside_the_allotments_of_another() {
    let sizes = [(1, 1), (1, 16), (5, 1), (5, 16), (20, 4)];
    let shares = sizes.map(|(clients, guest_tasks)| {
        [false, true].map(|reads_limits| {
            let mut processes = vec![busy(Duration::ZERO, 4, false, 0); clients];
            processes.push(Process {
                reads_limits,
                ..busy(SECOND * 15, guest_tasks, true, 0)
            });
            share_of_last(processes, true)
        })
    });
    let is_about_half = |share: &usize| share.abs_diff(50) <= 10;
    assert!(
        shares.as_flattened().iter().all(is_about_half),
        "{shares:?}"
    );
}
