//! Random numbers that are the same on every machine.

/// SplitMix64: same seed, same sequence, in every release.
#[derive(Debug, Clone, Copy)]
pub struct Random(pub u64);

impl Random {
    /// The next number below `bound`, which is at least 1.
    pub fn below(&mut self, bound: usize) -> usize {
        // The bound is far below 2^32, so neither the bias nor the narrowing matters.
        usize::try_from(self.next() >> 32).unwrap_or_default() % bound
    }

    /// The next number below `bound`, by Zipf's law: rank k has a frequency of roughly 1/k.
    pub(crate) fn skewed_below(&mut self, bound: usize) -> usize {
        let (share, span) = (self.fraction(), (bound + 1) as f64);
        #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "0..=bound")]
        let rank = span.powf(share) as usize;
        rank.saturating_sub(1).min(bound - 1)
    }

    /// The next gap between the events of a Poisson process whose mean gap is 1.
    pub(crate) fn gap(&mut self) -> f64 {
        -(1.0 - self.fraction()).ln()
    }

    fn fraction(&mut self) -> f64 {
        (self.next() >> 11) as f64 / (1_u64 << 53) as f64
    }

    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_skewed_choice_follows_zipfs_law() {
        let mut random = Random(1);
        let mut counts = [0_u32; 1000];
        for _ in 0..200_000 {
            counts[random.skewed_below(1000)] += 1;
        }
        // The share of rank k is about 1 / (k + 1.5) / ln 1001.
        for (rank, want) in [(0, 20_068), (1, 11_739), (9, 2_760), (99, 286)] {
            let have = counts[rank];
            assert!(have.abs_diff(want) < want / 5, "rank {rank}: {have}, not {want}");
        }
        assert!(0 < counts[990..].iter().sum::<u32>());
    }
}
