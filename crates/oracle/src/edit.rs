//! The Redis commands on hashes and signed counters.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// A command, to which [`Output::Signed`](crate::Output::Signed) is the reply.
///
/// A key is used either as a hash or as a counter, and has no TTL. The value of a hash is its fields
/// as `a=1,b=2`, in the order of their names, which [`Input::Get`](crate::Input::Get) returns.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Hash)]
pub struct Edit {
    /// The command.
    pub verb: Verb,
    /// Letters only; unused for a counter.
    pub field: String,
    /// The amount or the new value. No sum may overflow.
    pub number: i64,
}

/// The name of an [`Edit`].
#[derive(Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[serde(rename_all = "lowercase")]
pub enum Verb {
    /// Adds to the counter, which begins at 0. Replies the sum.
    IncrBy,
    /// The same for a field.
    HIncrBy,
    /// Sets a field. Replies whether it is new.
    HSet,
    /// Removes a field, and the hash with its last one. Replies whether it was there.
    HDel,
}

impl Edit {
    /// The value after the command, and its reply; `None` if `before` is of another kind.
    pub fn apply(&self, before: Option<&str>) -> Option<(Option<String>, i64)> {
        let Self { verb, field, number } = self;
        if *verb == Verb::IncrBy {
            let sum = before.map_or(Some(0_i64), |it| it.parse().ok())?.checked_add(*number)?;
            return Some((Some(sum.to_string()), sum));
        }
        let mut fields = BTreeMap::new();
        for pair in before.into_iter().flat_map(|it| it.split(',')) {
            let (name, value) = pair.split_once('=')?;
            fields.insert(name, value.parse::<i64>().ok()?);
        }
        let reply = match verb {
            Verb::HSet => fields.insert(field, *number).is_none().into(),
            Verb::HDel => fields.remove(field.as_str()).is_some().into(),
            Verb::HIncrBy | Verb::IncrBy => {
                let value = fields.entry(field).or_default();
                *value = value.checked_add(*number)?;
                *value
            }
        };
        let pairs: Vec<_> = fields.iter().map(|(name, value)| format!("{name}={value}")).collect();
        Some(((!pairs.is_empty()).then(|| pairs.join(",")), reply))
    }
}
