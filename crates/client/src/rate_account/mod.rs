//! This client's account on each rate limit. State machines without I/O, which `rate_charge` drives.
//!
//! | module | purpose |
//! |---|---|
//! | `rate_debt` | the balance of debts and refunds from `spent` |
//! | `credit` | the value of a refund, which expires |
//! | `back_offs` | the deadlines of the client's back-offs |

mod back_offs;
mod credit;
mod rate_debt;

pub(crate) use back_offs::{BackOffs, Extended};
pub(crate) use rate_debt::{KnownLimit, PAYER_TURN, Payer, RateDebt, Role, Spend};
