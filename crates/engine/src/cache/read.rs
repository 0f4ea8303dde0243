//! Executes logged reads.

use super::Cache;
use crate::item::wins;
use crate::{MetaGet, Outcome};

impl Cache {
    pub(super) fn read(&mut self, key: &[u8], len_max: u32, is_use: bool) -> Outcome {
        // One log orders only its own keys, and an earlier write may be on its way to another.
        if !self.serves_all_keys() {
            return self.skip_read(0);
        }
        let Some(found) = self.live(key) else { return Outcome::NotFound };
        let (item_len, now) = (u32::try_from(found.data_len).unwrap_or(u32::MAX), self.times.now);
        // An `mg` of a stale item is a write.
        if len_max < item_len || wins(&MetaGet::default(), found.marks, found.deadline, now) {
            return self.skip_read(item_len);
        }
        let item = self.store.shared.get(key, now, |slot| {
            if is_use {
                slot.bits.fetch(now);
            }
            slot.item()
        });
        let Ok(item) = item else { return self.skip_read(0) };
        if is_use {
            self.note_read(key, found.order);
        }
        self.meta_outcome(item, false, found.deadline)
    }

    fn skip_read(&mut self, item_len: u32) -> Outcome {
        if let Some(chain) = self.chain {
            self.broken.insert(chain);
        }
        Outcome::Skipped { item_len }
    }

    fn serves_all_keys(&self) -> bool {
        match self.share.as_deref() {
            Some(share) => !share.is_fenced && share.map.holders.iter().all(|it| it.id == share.id),
            None => self.part.is_none(),
        }
    }
}
