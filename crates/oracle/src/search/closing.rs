//! Processes one return: tries the operations that may take effect before it, and prunes configs.

use std::collections::BTreeMap;

use super::config::{Config, Slot, Slots};
use super::pending::{Open, Pending};
use super::{Failure, Trail};
use crate::action::{Action, Op, When};
use crate::model::{Model, State};

/// The return of one operation.
pub(super) struct Closing<'a> {
    pub(super) op: Op,
    pub(super) slot: Slot,
    /// The event number of the return. Values that are not read from this event on count as equal.
    pub(super) event: u32,
    /// The other open operations.
    pub(super) others: Vec<Open>,
    pub(super) pending: &'a Pending,
    pub(super) model: &'a mut Model,
    pub(super) trail: &'a mut Trail,
    pub(super) steps_left: &'a mut u64,
    /// Configs in which the operation has taken effect.
    pub(super) done: Vec<Config>,
}

impl Closing<'_> {
    /// Fills `done` with the configs that must be kept after the return.
    pub(super) fn run(&mut self, configs: &[Config]) -> Result<(), Failure> {
        let mut levels = Levels::default();
        for config in configs {
            self.arrive(*config, &mut levels)?;
            // An unknown operation may also have had no effect.
            if self.op.unknown && !config.has(self.slot) {
                self.done.push(config.after(self.slot, config.state));
            }
        }
        let mut deepest: Option<Config> = None;
        let mut seen = self.seen();
        while let Some(config) = levels.pop() {
            if !seen.add(&config, self.model) {
                continue;
            }
            if deepest.is_none_or(|deepest| deepest.count() < config.count()) {
                deepest = Some(config);
            }
            self.expand(&config, &mut levels)?;
        }
        match deepest {
            Some(deepest) if self.done.is_empty() => Err(Failure::Stuck(deepest)),
            _ => self.reduce(),
        }
    }

    /// Applies the legal reads to `config`, and adds the result to `done` or `levels`.
    fn arrive(&mut self, config: Config, levels: &mut Levels) -> Result<(), Failure> {
        let config = self.absorbing(config)?;
        if config.has(self.slot) {
            self.done.push(config);
        } else {
            levels.push(config);
        }
        Ok(())
    }

    /// Applies all open known operations that are legal in `config` and never change the state.
    fn absorbing(&mut self, config: Config) -> Result<Config, Failure> {
        let mut config = config;
        config.state = self.settled(config.state, self.event);
        for open in self.known() {
            if !config.has(open.slot)
                && is_read(&open.op.action, &config.state)
                && self.step(&config, &open.op)?.is_some()
            {
                config = self.after(&config, &open, config.state);
            }
        }
        Ok(config)
    }

    /// Tries each open known operation, directly and after chains of unknown operations.
    fn expand(&mut self, config: &Config, levels: &mut Levels) -> Result<(), Failure> {
        let mut next = self.known();
        next.retain(|open| !config.has(open.slot));
        let mut wanting = Vec::new();
        for open in next {
            let state = self.step(config, &open.op)?;
            if let Some(state) = state {
                let after = self.after(config, &open, state);
                self.arrive(after, levels)?;
            }
            // An operation whose result does not depend on the old state needs no predecessor.
            if state.is_none() || !overwrites_state(&open.op.action) {
                wanting.push(open);
            }
        }
        if wanting.is_empty() || !self.others.iter().any(|other| other.op.unknown) {
            return Ok(());
        }
        let numbers = self.numbers(&wanting);
        let mut seen = self.seen();
        seen.add(config, self.model);
        let mut chains = vec![*config];
        while !chains.is_empty() {
            let mut longer = Vec::new();
            for chain in chains {
                for index in 0..self.others.len() {
                    let Some(last) = self.others.get(index).copied() else { break };
                    if !last.op.unknown || !last.is_next(&chain) {
                        continue;
                    }
                    let Some(state) = self.step(&chain, &last.op)? else { continue };
                    let state = self.settled(state, self.event);
                    let counts = matches!(last.op.action, Action::Count { .. });
                    let number = self.model.values.number(state.value);
                    if let (true, Some(numbers), Some(number)) = (counts, numbers, number)
                        && numbers.exclude(number)
                    {
                        continue;
                    }
                    let link = self.after(&chain, &last, state);
                    if seen.add(&link, self.model) {
                        self.behind(&chain, &last, &link, &wanting, levels)?;
                        longer.push(link);
                    }
                }
            }
            chains = longer;
        }
        Ok(())
    }

    /// Tries each operation of `wanting` after `link`, which is `chain` plus the unknown operation
    /// `last`. Skips an operation if `last` could as well follow it or be left out.
    fn behind(
        &mut self,
        chain: &Config,
        last: &Open,
        link: &Config,
        wanting: &[Open],
        levels: &mut Levels,
    ) -> Result<(), Failure> {
        for open in wanting {
            let Some(state) = self.step(link, &open.op)? else { continue };
            let state = self.settled(state, self.event);
            if let Some(without) = self.step(chain, &open.op)? {
                let later = self.after(chain, open, without);
                let later = self.step(&later, &last.op)?;
                let later = later.map(|later| self.settled(later, self.event));
                let without = Some(self.settled(without, self.event));
                let covers = |instead: Option<State>| {
                    instead.is_some_and(|instead| {
                        self.model.covers(&instead, &state, self.event, self.op.ret)
                    })
                };
                if covers(later) || covers(without) {
                    continue;
                }
            }
            let after = self.after(link, open, state);
            self.arrive(after, levels)?;
        }
        Ok(())
    }

    /// Drops each config of `done` that another config covers, with fewer unknown operations or by
    /// applying an open operation later.
    fn reduce(&mut self) -> Result<(), Failure> {
        if self.done.len() < 2 {
            return Ok(());
        }
        let mut configs = std::mem::take(&mut self.done);
        for config in &mut configs {
            config.state = self.settled(config.state, self.event + 1);
        }
        configs.sort_by_key(Config::count);
        let mut seen = self.seen();
        configs.sort_by_key(|config| config.unknown.count());
        configs.retain(|config| seen.add(config, self.model));
        if REDUCED_MAX < configs.len() {
            self.done = configs;
            return Ok(());
        }
        let mut led = self.seen();
        for config in &configs {
            for index in 0..self.others.len() {
                let Some(open) = self.others.get(index).copied() else { break };
                if !open.is_next(config) {
                    continue;
                }
                if let Some(state) = self.step(config, &open.op)? {
                    let after = self.after(config, &open, state);
                    let mut after = self.absorbing(after)?;
                    after.state = self.settled(after.state, self.event + 1);
                    led.add(&after, self.model);
                }
            }
        }
        configs.retain(|config| !led.covers(config, self.model));
        self.done = configs;
        Ok(())
    }

    /// The returning operation, and then the open operations with known outcomes.
    fn known(&self) -> Vec<Open> {
        let returning = self.pending.get(self.slot);
        let others = self.others.iter().filter(|other| !other.op.unknown);
        returning.into_iter().chain(others).copied().collect()
    }

    fn seen(&self) -> VisitedConfigs {
        VisitedConfigs { configs: BTreeMap::new(), event: self.event, now: self.op.ret }
    }

    fn after(&mut self, config: &Config, open: &Open, state: State) -> Config {
        let trail = self.trail.push(config.trail, open.op.index);
        Config { trail, ..*config }.after(open.slot, state)
    }

    fn step(&mut self, config: &Config, op: &Op) -> Result<Option<State>, Failure> {
        *self.steps_left = self.steps_left.checked_sub(1).ok_or(Failure::Steps)?;
        let before = op.after.and_then(|index| self.pending.slot_of(index));
        if before.is_some_and(|slot| !config.has(slot)) {
            return Ok(None);
        }
        Ok(self.model.step(config.state, op, |token| self.pending.shown(config, token)))
    }

    /// Normalizes `state` if unknown operations are open, because only those multiply the values.
    fn settled(&mut self, state: State, event: u32) -> State {
        if self.others.iter().any(|other| other.op.unknown) {
            self.model.settled(state, event)
        } else {
            state
        }
    }

    /// The numbers that can matter before one of `wanting`; `None` if any may.
    fn numbers(&self, wanting: &[Open]) -> Option<Numbers> {
        let mut numbers = Numbers { min: u64::MAX, max: 0, up: 0, down: 0 };
        let mut texts = false;
        for open in wanting {
            let number = match open.op.action {
                Action::Count { by, up: true, number } => number?.wrapping_sub(by),
                // A decr to 0 may start from any number up to `by`.
                Action::Count { by, up: false, number: Some(0) } => {
                    numbers.min = 0;
                    by
                }
                Action::Count { by, up: false, number } => number?.checked_add(by)?,
                Action::Read { value, .. } | Action::ReadRenew { value, .. } => {
                    let Some(number) = self.model.values.number(value) else {
                        texts = true;
                        continue;
                    };
                    number
                }
                Action::NotANumber => {
                    texts = true;
                    continue;
                }
                // These actions do not depend on the number.
                Action::Gone
                | Action::Stays
                | Action::Remove
                | Action::Renew { .. }
                | Action::Put { when: When::Always | When::Gone | When::Alive, .. } => continue,
                Action::Differs { .. }
                | Action::Put { when: When::Token(_), .. }
                | Action::Extend { .. }
                | Action::Edit { .. }
                | Action::Impossible => return None,
            };
            numbers.min = numbers.min.min(number);
            numbers.max = numbers.max.max(number);
        }
        for other in self.others.iter().filter(|other| other.op.unknown) {
            match other.op.action {
                Action::Count { by, up: true, .. } => numbers.up = numbers.up.checked_add(by)?,
                Action::Count { by, .. } => numbers.down = numbers.down.checked_add(by)?,
                Action::Put { when: When::Token(_), .. } if self.model.guesses() => return None,
                Action::Edit { .. } => return None,
                Action::Extend { piece, .. } => {
                    if texts || !self.model.values.never_counts(piece) {
                        return None;
                    }
                }
                // No other action derives a value from the previous number.
                Action::Put { .. }
                | Action::Remove
                | Action::Renew { .. }
                | Action::Read { .. }
                | Action::ReadRenew { .. }
                | Action::Gone
                | Action::Stays
                | Action::Differs { .. }
                | Action::NotANumber
                | Action::Impossible => {}
            }
        }
        Some(numbers)
    }
}

/// The range of relevant numbers, and the sums of all open unknown increments and decrements.
#[derive(Clone, Copy)]
struct Numbers {
    min: u64,
    max: u64,
    up: u64,
    down: u64,
}

impl Numbers {
    /// Whether no open increments and decrements lead from `number` into the relevant range.
    fn exclude(&self, number: u64) -> bool {
        let wraps = number.checked_add(self.up).is_none();
        let reach = number.saturating_sub(self.down)..=number.saturating_add(self.up);
        !wraps && (*reach.end() < self.min || self.max < *reach.start())
    }
}

/// Configs to be looked at, those that used fewest unknown operations first.
#[derive(Default)]
struct Levels(BTreeMap<u32, Vec<Config>>);

impl Levels {
    fn push(&mut self, config: Config) {
        self.0.entry(config.unknown.count()).or_default().push(config);
    }

    fn pop(&mut self) -> Option<Config> {
        let mut level = self.0.first_entry()?;
        let config = level.get_mut().pop();
        if level.get().is_empty() {
            level.remove();
        }
        config
    }
}

/// Configs, by the known operations that took effect.
struct VisitedConfigs {
    configs: BTreeMap<u64, Vec<(State, Slots)>>,
    event: u32,
    now: u64,
}

impl VisitedConfigs {
    /// Adds `config` unless an earlier config covers it, and returns whether it was added.
    fn add(&mut self, config: &Config, model: &Model) -> bool {
        let covered = self.covers(config, model);
        if !covered {
            self.configs.entry(config.known).or_default().push((config.state, config.unknown));
        }
        !covered
    }

    fn covers(&self, config: &Config, model: &Model) -> bool {
        self.configs.get(&config.known).into_iter().flatten().any(|(state, unknown)| {
            unknown.minus(&config.unknown).is_empty()
                && model.covers(state, &config.state, self.event, self.now)
        })
    }
}

/// Whether `action`, if legal in `state`, changes no state in which it is legal. Such an action can
/// take effect at once, whatever else is open.
fn is_read(action: &Action, state: &State) -> bool {
    match *action {
        Action::Stays | Action::Differs { .. } | Action::NotANumber => true,
        // A token that is known already belongs to no version that could come in between.
        Action::Read { token, .. } => token == 0 || state.is_token(token),
        Action::ReadRenew { .. }
        | Action::Gone
        | Action::Put { .. }
        | Action::Extend { .. }
        | Action::Remove
        | Action::Renew { .. }
        | Action::Count { .. }
        | Action::Edit { .. }
        | Action::Impossible => false,
    }
}

/// Whether the state after a legal `action` is independent of the state before.
fn overwrites_state(action: &Action) -> bool {
    match action {
        Action::Gone | Action::Put { .. } | Action::Remove => true,
        Action::Read { .. }
        | Action::ReadRenew { .. }
        | Action::Stays
        | Action::Differs { .. }
        | Action::NotANumber
        | Action::Extend { .. }
        | Action::Renew { .. }
        | Action::Count { .. }
        | Action::Edit { .. }
        | Action::Impossible => false,
    }
}

/// Above this many configs, comparing each with each costs more than it saves.
const REDUCED_MAX: usize = 4096;
