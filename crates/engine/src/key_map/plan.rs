//! Plans moves, and measures shares of the keys.

use super::{ALL_PPM, HolderId, KeyMap, LANES, Transfer};

impl KeyMap {
    /// Plans that each cluster gives the same fraction of its keys to `new`, which then holds a
    /// share in proportion to its `weight`. No move may be under way.
    pub fn plan_growth(&mut self, new: HolderId, weight: impl Fn(HolderId) -> u64) {
        let sum: u128 = self.holders.iter().map(|it| u128::from(weight(it.id))).sum();
        for giver in self.others(new) {
            let width = self.width_of(giver) * u128::from(weight(new)) / sum.max(1);
            self.plan(giver, [(new, width)]);
        }
    }

    /// Plans that `leaver` gives all its keys to the other clusters, in proportion to their
    /// `weight`. No move may be under way.
    pub fn plan_departure(&mut self, leaver: HolderId, weight: impl Fn(HolderId) -> u64) {
        let (others, width) = (self.others(leaver), self.width_of(leaver));
        let sum: u128 = others.iter().map(|id| u128::from(weight(*id))).sum();
        // Rounded up, so that no hash is left over.
        let share = |id| (id, (width * u128::from(weight(id))).div_ceil(sum.max(1)));
        self.plan(leaver, others.into_iter().map(share));
        self.holders.iter_mut().for_each(|holder| holder.leaves |= holder.id == leaver);
    }

    /// The map as it will be when the move has ended.
    #[must_use]
    pub fn after_move(&self) -> Self {
        let mut map = self.clone();
        self.transfers.iter().for_each(|_| map.give(LANES));
        map
    }

    /// Whether both maps give each key to the same cluster when their moves have ended.
    pub fn has_goal_of(&self, other: &Self) -> bool {
        self.whole == other.whole && self.after_move().places_keys_as(&other.after_move())
    }

    /// Whether the rest of the move brings keys to this cluster.
    pub fn moves_keys_to(&self, id: HolderId) -> bool {
        self.transfers.iter().any(|transfer| transfer.to == id)
    }

    /// The share of all keys that a cluster holds, in millionths.
    pub fn share_ppm(&self, id: HolderId) -> u64 {
        let moved = |is_party| if is_party { self.width_moved() } else { 0 };
        let width = self.width_of(id) + moved(self.receiver() == Some(id));
        to_ppm(width.saturating_sub(moved(self.author() == id)))
    }

    /// The part of the move that is left, in millionths.
    pub fn left_ppm(&self) -> u64 {
        (to_ppm(self.width_left()) * ALL_PPM / self.planned_ppm.max(1)).min(ALL_PPM)
    }

    /// Plans transfers of the given number of hashes to each receiver, taken from the ends of the
    /// giver's ranges.
    fn plan(&mut self, giver: HolderId, widths: impl IntoIterator<Item = (HolderId, u128)>) {
        let mut spans: Vec<_> = self.spans_of(giver).collect();
        for (to, mut wanted) in widths {
            while wanted != 0
                && let Some((start, last)) = spans.pop()
            {
                let taken = wanted.min(width(start, last));
                let first = last - u64::try_from(taken - 1).unwrap_or_default();
                self.transfers.push_back(Transfer { first, last, to });
                spans.extend((start < first).then(|| (start, first - 1)));
                wanted -= taken;
            }
        }
        self.planned_ppm = to_ppm(self.width_left());
    }

    fn others(&self, id: HolderId) -> Vec<HolderId> {
        let staying = self.holders.iter().filter(|holder| holder.id != id && !holder.leaves);
        staying.map(|holder| holder.id).collect()
    }

    /// The first and the last hash of each range of a cluster.
    fn spans_of(&self, id: HolderId) -> impl Iterator<Item = (u64, u64)> {
        let lasts = self.ranges.keys().skip(1).map(|next| next - 1).chain([u64::MAX]);
        let ranges = self.ranges.iter().zip(lasts);
        ranges.filter_map(move |((first, holder), last)| (*holder == id).then_some((*first, last)))
    }

    fn width_of(&self, id: HolderId) -> u128 {
        self.spans_of(id).map(|(first, last)| width(first, last)).sum()
    }

    fn width_moved(&self) -> u128 {
        let whole = self.transfers.front().map_or(0, |it| width(it.first, it.last));
        whole * u128::from(self.lanes_moved) / u128::from(LANES)
    }

    fn width_left(&self) -> u128 {
        self.transfers.iter().map(|it| width(it.first, it.last)).sum::<u128>() - self.width_moved()
    }
}

/// The number of hashes from `first` to `last`.
fn width(first: u64, last: u64) -> u128 {
    u128::from(last - first) + 1
}

fn to_ppm(width: u128) -> u64 {
    u64::try_from((width * u128::from(ALL_PPM) + (1 << 63)) >> 64).unwrap_or(ALL_PPM)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Part;
    use crate::testing::{Rng, holder};

    #[test]
    fn the_first_map_leaves_each_key_in_its_part() {
        for count in [1, 2, 3, 7] {
            let map = KeyMap::new(9, (0..count).map(u64::from).map(holder).collect());
            for key in (0..5_000_u32).map(u32::to_le_bytes) {
                assert_eq!(map.holder_of(&key), u64::from(Part::number_of(&key, count)));
            }
        }
    }

    #[test]
    fn shares_follow_the_weights_and_no_key_moves_needlessly() {
        let (mut rng, mut map) = (Rng(3), KeyMap::new(9, vec![holder(0)]));
        let weight = |id| (1 + id % 3) << 30;
        for new in 1..200 {
            let grows = rng.index(8) + 1 >= map.holders.len();
            let party = if grows { new } else { map.holders[rng.index(map.holders.len())].id };
            if grows {
                map.holders.push(holder(party));
                map.plan_growth(party, weight);
            } else {
                map.plan_departure(party, weight);
            }
            assert_eq!(map.left_ppm(), ALL_PPM);
            assert_eq!(KeyMap::decode(&map.encode()).as_ref(), Some(&map));
            let after = map.after_move();
            for key in (0..200_u32).map(u32::to_le_bytes) {
                let (from, to) = (map.holder_of(&key), after.holder_of(&key));
                assert!(from == to || party == if grows { to } else { from });
            }
            map = after;
            assert!(grows || map.width_of(party) == 0);
            map.holders.retain(|holder| !holder.leaves);
            let sum: u64 = map.holders.iter().map(|holder| weight(holder.id)).sum();
            for id in map.holders.iter().map(|holder| holder.id) {
                assert!(map.share_ppm(id).abs_diff(ALL_PPM * weight(id) / sum) <= 1, "{map:?}");
            }
        }
    }
}
