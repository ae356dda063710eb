//! Runs more workers through a family than its `maxWorkers`.

use sluice_sim::directed::fleet::pass_through;

#[test]
fn hundreds_of_workers_pass_through_a_default_family() {
    pass_through(400).unwrap();
}

mod long {
    use super::*;

    #[test]
    fn ten_thousand_workers_pass_through_a_default_family() {
        println!("{} s of virtual time", pass_through(10_000).unwrap());
    }
}
