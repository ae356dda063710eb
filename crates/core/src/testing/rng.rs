//! A deterministic random number generator (SplitMix64; Steele, Lea and Flood, 2014).
//!
//! One seed determines every random choice in a history or simulation.

/// A seeded random number generator.
#[derive(Clone, Debug, Default)]
pub struct Rng(u64);

impl Rng {
    /// Creates a generator with this seed.
    pub fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Returns a random `u64`.
    pub fn any(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// Returns a number in `0..sides`, or 0 if `sides` is 0.
    pub fn roll(&mut self, sides: u64) -> u64 {
        self.any() % sides.max(1)
    }

    /// Returns an index in `0..length`, or 0 if `length` is 0.
    pub fn index(&mut self, length: usize) -> usize {
        usize::try_from(self.roll(length as u64)).unwrap_or(0)
    }

    /// Returns a number in `least..=most`.
    pub fn between(&mut self, least: u64, most: u64) -> u64 {
        least.saturating_add(self.roll(most.saturating_sub(least).saturating_add(1)))
    }

    /// Returns `true` with probability `1 / sides`.
    pub fn one_in(&mut self, sides: u64) -> bool {
        self.roll(sides) == 0
    }

    /// Returns `true` with probability `chance / 1000`.
    pub fn per_mille(&mut self, chance: u64) -> bool {
        self.roll(1000) < chance
    }

    /// Returns a random element of the array.
    pub fn one_of<T: Copy, const N: usize>(&mut self, of: &[T; N]) -> T {
        of[self.index(N)]
    }

    /// Returns a random element of the slice, or `None` if it is empty.
    pub fn pick<'a, T>(&mut self, of: &'a [T]) -> Option<&'a T> {
        of.get(self.index(of.len()))
    }
}
