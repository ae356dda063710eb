//! Tests of the manual: runs the commands of its pages, and checks its links and citations.

mod deleting_pods;
mod guides;
mod holds;
mod named_slots;
mod reasons;
mod recipes;
mod workers;
