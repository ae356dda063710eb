//! A minimal thread pool that processes a list in parallel. Each simulation run stays on one
//! thread; the threads share only the list index.

use std::sync::atomic::{AtomicU64, Ordering};

/// Distributes the numbers from `first` upwards to the threads, in order. A thread stops when `work` returns false.
pub fn for_each_number(threads: usize, first: u64, work: impl Fn(u64) -> bool + Sync) {
    let next = AtomicU64::new(first);
    let hand = || while work(next.fetch_add(1, Ordering::Relaxed)) {};
    std::thread::scope(|scope| {
        for _ in 0..threads.max(1) {
            scope.spawn(hand);
        }
    });
}

/// Calls `work` for each item of a list.
pub fn each<Item: Sync>(threads: usize, items: &[Item], work: impl Fn(&Item) + Sync) {
    for_each_number(threads, 0, |number| {
        let index = usize::try_from(number).unwrap_or(usize::MAX);
        let item = items.get(index);
        item.into_iter().for_each(&work);
        item.is_some()
    });
}
