//! The meta commands and the logged reads of the reference model.

use super::{Model, ModelItem};
use crate::item::Deadline;
use crate::outcome::MetaOutcome;
use crate::{
    Arithmetic, CasUnique, Cause, Command, Delete, Expiry, Item, LogPosition, MetaGet, Outcome,
    UnixMillis,
};

impl Model {
    pub(super) fn meta_get(&mut self, get: &MetaGet<'_>, at: u64) -> Outcome {
        let Some(old) = self.items.get(get.key).cloned() else {
            let Some(expiry) = get.touch.filter(|_| get.vivify.is_some()).or(get.vivify) else {
                return Outcome::NotFound;
            };
            let deadline = self.deadline(expiry);
            let cas = get.new_cas.map_or(at, |cas| cas.0);
            let mut item = ModelItem::new(b"", cas);
            item.deadline = deadline.unwrap_or(Some(self.now));
            (item.base64, item.token) = (get.base64, true);
            if !self.put(get.key, item.clone()) {
                return Outcome::OutOfMemory;
            }
            if deadline.is_err() {
                self.remove(get.key, Cause::PastDeadline);
            }
            item.token = false;
            return self.meta_outcome(item.item(get.key), true, None);
        };
        let bound = get.recache.and_then(|expiry| self.deadline(expiry).ok().flatten());
        let left = |at: u64| (at - self.now).div_ceil(1000);
        let early =
            matches!((old.deadline, bound), (Some(ends), Some(bound)) if left(ends) < left(bound));
        let won = !old.token && (early || old.stale);
        self.items.get_mut(get.key).unwrap().token |= won;
        let shown = self.shown(get.key, get.touch, &old, true);
        self.meta_outcome(shown, won, old.deadline)
    }

    pub(super) fn read(&mut self, key: &[u8], len_max: u32, is_use: bool) -> Outcome {
        let Some(old) = self.items.get(key).cloned() else { return Outcome::NotFound };
        let item_len = u32::try_from(key.len() + old.value.len()).unwrap();
        if len_max < item_len || old.stale && !old.token {
            return self.skip_read(item_len);
        }
        if is_use {
            self.protect(key, LogPosition(old.order));
        }
        self.meta_outcome(old.item(key), false, old.deadline)
    }

    /// The outcome of a command that is skipped whatever its item is.
    pub(super) fn follow_chain(&mut self, command: &Command<'_>) -> Option<Outcome> {
        if let Command::Chain(chain) = *command {
            self.chain = chain;
            return None;
        }
        let is_broken = self.chain.is_some_and(|chain| self.broken.contains(&chain));
        let breaks = self.part.is_some() && matches!(command, Command::Read { .. });
        (is_broken || breaks).then(|| self.skip_read(0))
    }

    fn skip_read(&mut self, item_len: u32) -> Outcome {
        self.broken.extend(self.chain);
        Outcome::Skipped { item_len }
    }

    pub(super) fn delete(&mut self, delete: &Delete<'_>, at: u64) -> Outcome {
        if let Some(refusal) = self.check(delete.key, delete.cas) {
            return refusal;
        }
        let old = self.items[delete.key].clone();
        let mut new = ModelItem { token: false, stale: delete.mark_stale, ..old };
        new.cas = delete.new_cas.map_or(at, |cas| cas.0);
        if delete.drop_value {
            (new.value, new.flags, new.deadline) = (Vec::new(), 0, None);
        }
        let touch = delete.touch.filter(|_| delete.mark_stale || delete.drop_value);
        match touch.map(|expiry| self.deadline(expiry)) {
            Some(Ok(deadline)) => new.deadline = deadline,
            Some(Err(())) => {
                let cause = if delete.mark_stale { Cause::Cleared } else { Cause::Deleted };
                self.remove(delete.key, cause);
                return Outcome::Deleted;
            }
            None => {}
        }
        if delete.mark_stale || delete.drop_value {
            self.put(delete.key, new);
        } else {
            self.remove(delete.key, Cause::Deleted);
        }
        Outcome::Deleted
    }

    pub(super) fn meta_arithmetic(&mut self, ma: &Arithmetic<'_>, at: u64) -> Outcome {
        let key = ma.key;
        let is_there = self.items.contains_key(key);
        // `ma` ignores the cas unique if there is no item.
        let cas = ma.cas.filter(|_| is_there);
        let counted = self.arithmetic(&Arithmetic { cas, ..*ma }, at);
        let Outcome::Number { value, .. } = counted else { return counted };
        let cas = ma.new_cas.map_or(at, |cas| cas.0);
        let Some(item) = self.items.get_mut(key) else {
            return Outcome::Number { value, cas: CasUnique(cas) };
        };
        item.cas = cas;
        item.base64 |= ma.base64 && !is_there;
        let old = item.clone();
        let shown = self.shown(key, ma.touch, &old, false);
        self.meta_outcome(shown, !is_there, old.deadline.filter(|_| is_there))
    }

    /// `old`, with the deadline that a touch gives it.
    fn shown(&mut self, key: &[u8], touch: Option<Expiry>, old: &ModelItem, is_read: bool) -> Item {
        let touched = touch.and_then(|expiry| self.touch(key, expiry, is_read));
        let deadline = touched.map(|item| item.deadline);
        let item = old.item(key);
        Item { deadline: deadline.unwrap_or(item.deadline), ..item }
    }

    fn meta_outcome(&self, item: Item, won: bool, before: Option<u64>) -> Outcome {
        let before = before.map_or(Deadline::NEVER, Deadline);
        Outcome::Meta(MetaOutcome { item, won, before, now: UnixMillis(self.now) })
    }
}
