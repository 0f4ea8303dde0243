//! Plans moves, and measures shares of the keys.

use std::cmp::Reverse;

use super::{ALL_PPM, HolderId, KeyMap, LANES, Transfer};

impl KeyMap {
    /// Plans that each cluster gets a share in proportion to its `weight`, with as few moves as
    /// possible. A cluster of weight 0 leaves. No move may be under way.
    pub fn plan_shares(&mut self, weight: impl Fn(HolderId) -> u64) {
        let ids: Vec<_> = self.holders.iter().map(|holder| holder.id).collect();
        let sum: u128 = ids.iter().map(|id| u128::from(weight(*id))).sum();
        let goal = |id| (u128::from(weight(id)) << 64) / sum.max(1);
        let lacks = |id: &HolderId| (*id, goal(*id).saturating_sub(self.width_of(*id)));
        let mut takers: Vec<_> = ids.iter().map(lacks).filter(|it| WIDTH_MIN < it.1).collect();
        for giver in ids.iter().copied() {
            let mut surplus = self.width_of(giver).saturating_sub(goal(giver));
            let mut widths = Vec::new();
            for (to, lacking) in takers.iter_mut().filter(|it| WIDTH_MIN < it.1) {
                if WIDTH_MIN < surplus {
                    let width = surplus.min(*lacking);
                    (surplus, *lacking) = (surplus - width, *lacking - width);
                    widths.push((*to, width));
                }
            }
            if weight(giver) == 0 && surplus != 0 {
                // The rounding error, because a cluster that leaves must keep no hash.
                let stays = ids.iter().find(|id| weight(**id) != 0).map(|id| (*id, 0));
                widths.extend(stays.filter(|_| widths.is_empty()));
                widths.iter_mut().take(1).for_each(|(_, width)| *width += surplus);
            }
            self.plan(giver, widths);
        }
        self.note_leavers();
    }

    /// Drops the rest of the plan, and reverses the transfer that is under way. Ranges that have
    /// moved whole stay where they are.
    pub fn cancel(&mut self) {
        if !self.is_reversed() {
            self.transfers.truncate(usize::from(self.lanes_moved != 0));
            let back = |it: &Transfer| Transfer { to: self.holder_of_range(it.first), ..*it };
            self.transfers.extend(self.transfers.front().map(back));
        }
        self.estimate_rest();
        self.note_leavers();
    }

    /// Takes the `lost` clusters off the map, and divides their keys among the others by `weight`,
    /// of which one must not be 0. Of a move, only a transfer that has begun between two other
    /// clusters goes on.
    pub fn write_off(&mut self, lost: &[HolderId], weight: impl Fn(HolderId) -> u64) {
        let (moved, kept) = (self.lanes_moved, 1 + usize::from(self.is_reversed()));
        self.transfers.truncate(if moved == 0 { 0 } else { kept });
        if let Some(Transfer { first, to, .. }) = self.transfers.front().copied() {
            // The cluster that is left has its half of the range, and gets the other half.
            if lost.contains(&to) {
                self.give(0);
            } else if lost.contains(&self.holder_of_range(first)) {
                self.transfers.truncate(1);
                self.give(LANES);
            }
        }
        let mut divided = Self { transfers: [].into(), lanes_moved: 0, ..self.clone() };
        self.holders.retain(|holder| !lost.contains(&holder.id));
        let sum: u128 = self.holders.iter().map(|it| u128::from(weight(it.id))).sum();
        for giver in lost {
            let width = divided.width_of(*giver);
            // Rounded up, so that no hash is left over.
            let share = |id| (id, (width * u128::from(weight(id))).div_ceil(sum.max(1)));
            divided.plan(*giver, self.holders.iter().map(|holder| share(holder.id)));
            divided = divided.after_move();
        }
        self.ranges = divided.ranges;
        self.estimate_rest();
        self.note_leavers();
    }

    /// The map as it will be when the move has ended.
    #[must_use]
    pub fn after_move(&self) -> Self {
        let mut map = self.clone();
        while map.receiver().is_some() {
            map.give(map.end_of_slice(LANES));
        }
        map
    }

    /// Whether both maps give each key to the same cluster when their moves have ended.
    pub fn has_goal_of(&self, other: &Self) -> bool {
        self.whole == other.whole && self.after_move().places_keys_as(&other.after_move())
    }

    /// Whether the rest of the move brings keys to this cluster.
    pub fn moves_keys_to(&self, id: HolderId) -> bool {
        self.transfers.iter().skip(self.is_reversed().into()).any(|transfer| transfer.to == id)
    }

    /// The share of all keys that a cluster holds, in millionths.
    pub fn share_ppm(&self, id: HolderId) -> u64 {
        let (mut width, moved) = (self.width_of(id), self.width_moved());
        if let Some(transfer) = self.transfers.front() {
            width += if transfer.to == id { moved } else { 0 };
            width -= if self.holder_of_range(transfer.first) == id { moved.min(width) } else { 0 };
        }
        to_ppm(width)
    }

    /// The share of all keys that the whole move concerns, in millionths.
    pub fn planned_ppm(&self) -> u64 {
        self.planned_ppm
    }

    /// The part of the move that is left, in millionths.
    pub fn left_ppm(&self) -> u64 {
        (to_ppm(self.width_left()) * ALL_PPM / self.planned_ppm.max(1)).min(ALL_PPM)
    }

    /// Plans transfers of the given number of hashes to each receiver, taken from the ends of the
    /// giver's ranges. No range is split within [`WIDTH_MIN`] of its ends, and the next receiver
    /// makes up for the difference.
    fn plan(&mut self, giver: HolderId, widths: impl IntoIterator<Item = (HolderId, u128)>) {
        let mut spans: Vec<_> = self.spans_of(giver).collect();
        let (mut due, mut given) = (0, 0);
        for (to, share) in widths.into_iter().filter(|it| it.1 != 0) {
            let mut transfers = Vec::new();
            due += share;
            while let Some((start, last)) = spans.last().copied() {
                let (wanted, whole) = (due.saturating_sub(given), width(start, last));
                if wanted <= WIDTH_MIN && wanted < whole {
                    break;
                }
                let taken = if whole <= wanted + WIDTH_MIN { whole } else { wanted };
                let first = last - u64::try_from(taken - 1).unwrap_or_default();
                transfers.push(Transfer { first, last, to });
                spans.pop();
                spans.extend((start < first).then(|| (start, first - 1)));
                given += taken;
            }
            // Maps of 0.5.0 have ranges of a few hashes. If one of them moved first, a cancelled
            // `grow` would keep a shard without items.
            transfers.sort_by_key(|it| Reverse(width(it.first, it.last)));
            self.transfers.extend(transfers);
        }
        self.planned_ppm = to_ppm(self.width_left());
    }

    /// Makes the transfers that are left the whole move.
    fn estimate_rest(&mut self) {
        let ppm = to_ppm(self.width_left());
        let bytes = u128::from(self.planned_bytes) * u128::from(ppm);
        let bytes = bytes.checked_div(self.planned_ppm.into()).unwrap_or(0);
        (self.planned_ppm, self.planned_bytes) = (ppm, bytes.try_into().unwrap_or(u64::MAX));
    }

    /// A cluster leaves if the move ends without a key there.
    fn note_leavers(&mut self) {
        let after = self.after_move();
        self.holders.iter_mut().for_each(|holder| holder.leaves = after.width_of(holder.id) == 0);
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
        if self.is_reversed() {
            return self.width_moved();
        }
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

/// A billionth of the keys, which is not worth a transfer.
const WIDTH_MIN: u128 = 1 << 34;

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
            }
            map.plan_shares(|id| if grows || id != party { weight(id) } else { 0 });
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

    #[test]
    fn rounding_leaves_no_sliver() {
        let check = |map: &KeyMap| {
            let spans = map.holders.iter().flat_map(|holder| map.spans_of(holder.id));
            let mut spans = spans.chain(map.transfers.iter().map(|it| (it.first, it.last)));
            assert!(spans.all(|(first, last)| WIDTH_MIN < width(first, last)), "{map:?}");
        };
        let mut map = KeyMap::new(9, vec![holder(0)]);
        for new in 1..12 {
            map.holders.push(holder(new));
            map.plan_shares(|_| 1);
            check(&map);
            map = map.after_move();
            for gone in 0..=new {
                let (mut shrunk, mut written_off) = (map.clone(), map.clone());
                shrunk.plan_shares(|id| u64::from(id != gone));
                written_off.write_off(&[gone], |_| 1);
                for map in [shrunk.after_move(), shrunk, written_off] {
                    check(&map);
                    assert_eq!(map.after_move().width_of(gone), 0);
                }
            }
        }
    }

    /// Method: the first cluster has a range of one hash at its end, as in maps that 0.5 has planned.
    #[test]
    fn a_cancelled_grow_does_not_keep_only_a_rounding_error() {
        let mut map = KeyMap::new(9, (0..2).map(holder).collect());
        map.ranges.insert(u64::MAX, 0);
        map.holders.push(holder(2));
        map.plan_shares(|_| 1);
        map.give(LANES);
        map.cancel();
        assert_eq!(map.share_ppm(2), ALL_PPM.div_ceil(6));
    }

    /// A map of four clusters somewhere in a move, which may have been cancelled.
    fn moving(rng: &mut Rng) -> KeyMap {
        let mut map = KeyMap::new(9, (0..3).map(holder).collect());
        map.holders.push(holder(3));
        let weights = [rng.below(3), 1 + rng.below(3), rng.below(3), 1 + rng.below(3)];
        map.plan_shares(|id| weights[usize::try_from(id).unwrap()]);
        for _ in 0..rng.below(6) {
            if map.receiver().is_some() {
                map = map.given(map.end_of_slice(LANES / 3 + 1));
            }
            if rng.below(6) == 0 {
                map.cancel();
            }
        }
        map
    }

    fn keys() -> impl Iterator<Item = [u8; 4]> {
        (0..500_u32).map(u32::to_le_bytes)
    }

    #[test]
    fn a_cancelled_transfer_goes_back_slice_by_slice() {
        let mut reversed = 0;
        for seed in 1..200 {
            let before = moving(&mut Rng(seed));
            let mut map = before.clone();
            map.cancel();
            assert!(map.places_keys_as(&before), "seed {seed}");
            reversed += u32::from(map.is_reversed());
            while let Some(receiver) = map.receiver() {
                let end = map.end_of_slice(10_000);
                let next = KeyMap::decode(&map.given(end).encode()).unwrap();
                for key in keys() {
                    let (from, to) = (map.holder_of(&key), next.holder_of(&key));
                    let want = map.is_in_slice(&key, end).then_some((map.author(), receiver));
                    assert_eq!((from != to).then_some((from, to)), want, "seed {seed}");
                }
                assert!(next.left_ppm() < map.left_ppm(), "seed {seed}");
                map = next;
            }
            assert_eq!(map.ranges, before.ranges, "seed {seed}");
            assert!(map.holders.iter().all(|it| it.leaves == (map.width_of(it.id) == 0)));
        }
        assert!(50 < reversed);
    }

    #[test]
    fn a_write_off_moves_only_the_keys_of_lost_clusters() {
        for seed in 1..300 {
            let rng = &mut Rng(seed);
            let (before, lost) = (moving(rng), [rng.below(4), rng.below(8)]);
            let mut map = before.clone();
            map.write_off(&lost, |id| 1 + id);
            assert_eq!(KeyMap::decode(&map.encode()).as_ref(), Some(&map), "seed {seed}");
            assert!(lost.iter().all(|id| map.holder(*id).is_none()), "seed {seed}");
            for key in keys().filter(|key| !lost.contains(&before.holder_of(key))) {
                assert_eq!(map.holder_of(&key), before.holder_of(&key), "seed {seed}");
            }
        }
    }

    #[test]
    fn shares_follow_weights_that_have_changed() {
        let mut map = KeyMap::new(9, (0..3).map(holder).collect());
        map.plan_shares(|_| 7);
        assert_eq!(map.receiver(), None);
        map.plan_shares(|id| [1, 3, 4][usize::try_from(id).unwrap()]);
        assert_eq!(map.planned_ppm, 208_333);
        assert_eq!([0, 1, 2].map(|id| map.after_move().share_ppm(id)), [125_000, 375_000, 500_000]);
    }
}
