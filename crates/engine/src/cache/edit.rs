//! Executes the commands that only Redis clients send: edits, renames and flushes of a database.

use super::{Cache, Metadata};
use crate::edit::{Draft, steps_of};
use crate::hash::hash;
use crate::item::{Data, Deadline, Marks};
use crate::shared::STRIPE_COUNT;
use crate::{CasUnique, Cause, Database, Item, Outcome, Step};

impl Cache {
    /// Runs `steps`, and stores their result as a whole or not at all.
    pub(super) fn edit(&mut self, key: &[u8], steps: &[u8]) -> Outcome {
        let found = self.live(key);
        let old = found.as_ref().and_then(|found| self.store.slot(found)).map(|slot| slot.item());
        let is_distinct = self.store.distinct.contains(key);
        let mut draft = Draft::new(old.as_ref(), is_distinct, steps, self.times.now);
        let answers = match draft.run(self.settings.item_len_max) {
            Ok(answers) => answers,
            Err(refusal) => return refusal,
        };
        let Draft { flags, deadline, .. } = draft;
        match &found {
            Some(found) if !draft.exists() => self.remove(found, draft.cause),
            _ if draft.exists() && draft.is_rewritten => {
                if let Err(refusal) = self.put(key, &draft.value(), flags, deadline) {
                    return refusal;
                }
                self.store.distinct.add(key, draft.field_count());
            }
            Some(found) if draft.is_touched => {
                let reads = |it| matches!(it, Step::Get | Step::GetField(_) | Step::Fields { .. });
                self.note_touch(key, found, deadline, steps_of(steps).any(reads));
            }
            Some(_) | None => {}
        }
        let (data, cas) = (Data::new(&mut self.buffer, key, [&answers, &[]]), CasUnique(0));
        Outcome::Value(Item { data, flags: 0, deadline: Deadline::NEVER, cas, marks: Marks::NONE })
    }

    /// The new item is stored before the old one goes, so that no reader misses both.
    pub(super) fn rename(&mut self, key: &[u8], to: &[u8]) -> Outcome {
        if !self.serves_key(to) {
            return Outcome::NotStored;
        }
        let Some(old) = self.live(key).and_then(|found| self.store.slot(&found)) else {
            return Outcome::NotFound;
        };
        if key == to {
            return Outcome::Done;
        }
        self.hash = hash(to);
        if let Err(refusal) = self.put(to, &[old.data.value()], old.flags, old.deadline) {
            return refusal;
        }
        // Making room may have moved or evicted the old item.
        self.hash = hash(key);
        self.live(key).iter().for_each(|found| self.remove(found, Cause::Renamed));
        Outcome::Done
    }

    /// Scans all keys. If no other database has any, the items are dropped lazily.
    pub(super) fn flush_database(&mut self, database: Database) {
        let is_inside = |key: &[u8]| Database::split(key).0 == database;
        let mut has_others = false;
        for stripe in self.store.shared.stripes() {
            stripe.read().scan(|slot| has_others |= !is_inside(slot.data.key()));
            if has_others {
                break;
            }
        }
        self.counters.flushes += 1;
        let flush = self.removal(Cause::Flushed);
        self.removals.lock().note_flush(Some(database), flush);
        if !has_others {
            // A delayed `flush_all` stays pending.
            self.invalidate_all(self.position, flush);
            return self.store.shared.set_times(&self.times);
        }
        for stripe in 0..STRIPE_COUNT {
            for found in self.store.select(stripe, is_inside) {
                if self.times.is_live(found.order, found.deadline, self.times.now) {
                    self.remove(&found, Cause::Flushed);
                } else {
                    self.remove_dead(&found);
                }
            }
        }
    }

    /// Stores an item in the place of any other. The error is the command's outcome.
    fn put(
        &mut self,
        key: &[u8],
        value: &[impl AsRef<[u8]>],
        flags: u32,
        deadline: Deadline,
    ) -> Result<(), Outcome> {
        let value_len = value.iter().map(|part| part.as_ref().len()).sum();
        if self.too_large(key, value_len, flags) {
            return Err(Outcome::TooLarge);
        }
        let made = self.new_metadata(Marks::NONE, None, self.position);
        let (old, made) = (self.live(key), Metadata { flags, deadline, ..made });
        let parts = value.iter().map(AsRef::as_ref);
        self.write(key, parts, old.as_ref(), &made).then_some(()).ok_or(Outcome::OutOfMemory)
    }
}
