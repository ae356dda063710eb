//! The commands that run, check or switch off the installation, and generate its files.

pub(crate) mod check;
pub(crate) mod controller;
pub(crate) mod generate;
pub(crate) mod switch_off;
pub(crate) mod ungate_all;
pub(crate) mod version;
