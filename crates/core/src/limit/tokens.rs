//! Allocates fencing tokens for the new leases in one write.
//!
//! Each token is higher than all earlier tokens of its limit. The tokens of a new limit start at
//! the server's clock in microseconds, and an ordinary lease gets the next token above that clock.
//! A reusable lease needs one token per use, so it gets a share of the unissued range between the
//! last token and the clock. That range grows by a million tokens for each second without a grant.
//! Also tested in `ledger/tests/reuse.rs`.

use crate::data::Token;
use crate::data::bounds::{USES_MAX, USES_MIN};

/// An allocator over the unissued tokens.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct TokenAllocator {
    /// Tokens up to this one have been issued, or may have been.
    issued: Token,
    /// The start of the second free range, above the server's clock.
    clock: Token,
    /// The number of acquisitions that each reusable lease may serve.
    uses: u32,
    last: Option<Token>,
}

impl TokenAllocator {
    /// Creates an allocator for a write with `reused` reusable leases.
    pub(super) fn new(issued: Token, clock: Token, reused: usize) -> Self {
        let free = clock.0.saturating_sub(issued.0);
        let reused = u64::try_from(reused).unwrap_or(u64::MAX);
        let each = free.checked_div(reused).unwrap_or(0);
        let uses = u32::try_from(each).unwrap_or(u32::MAX);
        Self {
            issued,
            clock,
            uses: uses.min(USES_MAX),
            last: None,
        }
    }

    /// Allocates the tokens for one lease. Returns the last token and the number of tokens.
    pub(super) fn allocate(&mut self, is_reused: bool) -> (Token, u32) {
        let (from, uses) = if !is_reused {
            (&mut self.clock, 1)
        } else if self.uses >= USES_MIN {
            (&mut self.issued, self.uses)
        } else {
            (&mut self.clock, USES_MIN)
        };
        *from = Token(from.0.saturating_add(u64::from(uses)));
        let token = *from;
        self.last = self.last.max(Some(token));
        (token, uses)
    }

    /// Returns `true` if the tokens for one more lease do not exceed [`Token::MAX`].
    pub(super) fn can_allocate(&self, is_reused: bool) -> bool {
        let mut trial = *self;
        let (last, _) = trial.allocate(is_reused);
        last <= Token::MAX
    }

    /// Returns the highest token allocated.
    pub(super) fn last(&self) -> Option<Token> {
        self.last
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reused_leases_share_the_tokens_below_the_clock() {
        let mut tokens = TokenAllocator::new(Token(1_000), Token(9_000), 2);
        assert_eq!(tokens.allocate(true), (Token(5_000), 4_000));
        assert_eq!(tokens.allocate(true), (Token(9_000), 4_000));
        assert_eq!(tokens.allocate(false), (Token(9_001), 1));
        assert_eq!(tokens.last(), Some(Token(9_001)));
    }

    #[test]
    fn reused_leases_get_a_few_tokens_above_the_clock_if_few_are_below() {
        let mut tokens = TokenAllocator::new(Token(9_000), Token(9_000), 2);
        assert_eq!(tokens.last(), None);
        let few = u64::from(USES_MIN);
        assert_eq!(tokens.allocate(true), (Token(9_000 + few), USES_MIN));
        assert_eq!(tokens.allocate(true), (Token(9_000 + 2 * few), USES_MIN));
    }
}
