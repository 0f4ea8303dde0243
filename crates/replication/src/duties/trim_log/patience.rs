//! Decides for which followers writers wait before the log in memory is purged.
//!
//! One long wait does not tell a slow follower from one that has stalled for a moment. The latter
//! is still half a log behind when the wait ends, and heavy writers would outrun it at once. The
//! next wait tells them apart, because only a slow follower is late again.

use std::collections::BTreeSet;

use transport::peer::member::ReplicaId;

/// What the waits so far say about the followers. A slow one costs writers at most two long waits
/// in a row.
#[derive(Default)]
pub(crate) struct Patience {
    /// The followers that were late in the last wait.
    late: BTreeSet<ReplicaId>,
    /// The followers for which writers do not wait.
    slow: BTreeSet<ReplicaId>,
}

impl Patience {
    pub(super) fn waits_for(&self, id: ReplicaId) -> bool {
        !self.slow.contains(&id)
    }

    /// Records a wait: `late` are the followers for which it was noticeable, and `lacking` are
    /// those that were still behind at its end.
    pub(super) fn record(&mut self, late: BTreeSet<ReplicaId>, lacking: &BTreeSet<ReplicaId>) {
        self.slow.extend(late.intersection(&(&self.late | lacking)));
        self.late = late;
    }

    /// Forgets the followers that have caught up by themselves. `behind` yields the others, and is
    /// called only if there is something to forget.
    pub(super) fn forgive(&mut self, behind: impl FnOnce() -> BTreeSet<ReplicaId>) {
        if self.late.is_empty() && self.slow.is_empty() {
            return;
        }
        let behind = behind();
        self.late = &self.late & &behind;
        self.slow = &self.slow & &behind;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Clone, Copy)]
    enum Event {
        Prompt,
        Late,
        InVain,
        Behind,
        CaughtUp,
    }

    #[test]
    fn writers_wait_for_a_follower_that_stalls_but_not_for_a_slow_one() {
        use Event::*;
        let cases: [(&str, &[Event], bool); 8] = [
            ("one stall", &[Late, Behind], true),
            ("stalls during a flood", &[Late, Behind, Prompt, Behind, Late], true),
            ("stalls with calm between them", &[Late, CaughtUp, Late], true),
            ("late twice in a row", &[Late, Behind, Late], false),
            ("a wait in vain", &[InVain], false),
            ("writers have not waited for it", &[InVain, Behind, Prompt], false),
            ("recovered", &[InVain, Prompt, CaughtUp], true),
            ("a stall after its recovery", &[Late, Late, CaughtUp, Late], true),
        ];
        let id = ReplicaId::default();
        let (it, none) = (|| BTreeSet::from([id]), BTreeSet::new);
        for (name, events, want) in cases {
            let mut patience = Patience::default();
            for event in events {
                match event {
                    Prompt => patience.record(none(), &none()),
                    Late => patience.record(it(), &none()),
                    InVain => patience.record(it(), &it()),
                    Behind => patience.forgive(it),
                    CaughtUp => patience.forgive(none),
                }
            }
            assert_eq!(patience.waits_for(id), want, "{name}");
        }
    }
}
