//! Rejects the use of a client in a forked child.
//!
//! The child inherits the client but none of its threads. It would wait forever for responses, and
//! count the slots of embedded limits in its own copy.

use crate::data::AcquireError;

/// Fails in every process other than `owner`.
pub(super) fn check(owner: u32) -> Result<(), AcquireError> {
    let this = std::process::id();
    if owner == this {
        return Ok(());
    }
    Err(AcquireError::Invalid(format!(
        "this client was created in process {owner} and cannot be used in its forked child \
         {this}; connect a new client after the fork"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forked_child_is_rejected() {
        assert_eq!(check(std::process::id()), Ok(()));
        let error = check(1).unwrap_err().to_string();
        assert!(error.contains("process 1 and cannot be used in its forked child"));
    }
}
