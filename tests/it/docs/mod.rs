//! Tests of the manual: runs the commands of its pages, and checks its links and citations.

mod consistency;
mod deleting_pods;
mod guides;
mod holds;
mod named_slots;
mod recipes;
mod workers;
