//! One cluster's replicated state about the map of the keys.
//!
//! # Format
//!
//! Snapshots and a node's status use this format from state version 6 on. Numbers are
//! little-endian.
//!
//! ```text
//! id u64, promised u64, cas_offset u64, pauses: count u32, each u64; is_fenced u8 (0 or 1),
//! slice: 0 | 1, attempt u64, end u32; then the map, see `key_map::codec`
//! ```

use std::ops::Range;
use std::sync::Arc;

use crate::codec::{Cursor, Put};
use crate::{HolderId, KeyMap, UnixMillis};

/// A cluster's copy of the map, and its part in the move that is under way.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Share {
    /// This cluster's name in the map.
    pub id: HolderId,
    /// The newest map in this cluster's log.
    pub map: Arc<KeyMap>,
    /// The cluster neither makes nor adopts a map of a generation below this one.
    pub promised: u64,
    /// Whether the cluster serves no key, because it may have forgotten that it gave keys away.
    pub is_fenced: bool,
    /// The slice that the giver has closed, or that the receiver takes copies of.
    pub slice: Option<Slice>,
    /// The offset from log positions to cas uniques, so that a key never gets a cas unique that it
    /// had in another cluster.
    pub(crate) cas_offset: u64,
    /// For each flush that is under way, the time at which its pause of map changes times out.
    pub(crate) pauses: Vec<UnixMillis>,
}

/// The keys that move together: some lanes of the transfer that is under way.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Slice {
    /// A number that rises each time the giver closes a slice, and is above all cas uniques that
    /// the giver has made.
    pub attempt: u64,
    /// The slice has the lanes from [`KeyMap::next_lane`] up to this one, exclusively.
    pub end: u32,
}

impl Share {
    pub(crate) fn new(id: HolderId, map: KeyMap) -> Self {
        Self {
            id,
            promised: map.version.generation,
            map: Arc::new(map),
            is_fenced: false,
            slice: None,
            cas_offset: 0,
            pauses: Vec::new(),
        }
    }

    /// Whether this cluster answers reads and executes commands for `key`.
    pub fn serves(&self, key: &[u8]) -> bool {
        !self.is_fenced && self.holds(key) && !self.is_in_slice(key)
    }

    /// Whether this cluster may make the next version of the map.
    pub fn is_author(&self) -> bool {
        self.is_settled() && self.map.author() == self.id
    }

    /// False while the clusters have to agree on the map anew.
    pub fn is_settled(&self) -> bool {
        !self.is_fenced && self.promised == self.map.version.generation
    }

    /// Whether `key` is in [`Share::slice`].
    pub fn is_in_slice(&self, key: &[u8]) -> bool {
        self.slice.is_some_and(|slice| self.map.is_in_slice(key, slice.end))
    }

    /// The lanes of the slice; empty if there is no slice.
    pub(crate) fn lanes(&self) -> Range<u32> {
        self.slice.map_or(0..0, |slice| self.map.next_lane()..slice.end)
    }

    pub(crate) fn holds(&self, key: &[u8]) -> bool {
        self.map.holder_of(key) == self.id
    }

    /// The bytes that [`Share::decode`] reads.
    pub fn encode(&self) -> Vec<u8> {
        let mut output = Vec::new();
        for word in [self.id, self.promised, self.cas_offset] {
            output.put_u64(word);
        }
        output.put_len(self.pauses.len());
        self.pauses.iter().for_each(|until| output.put_u64(until.0));
        output.extend([self.is_fenced, self.slice.is_some()].map(u8::from));
        self.slice.iter().for_each(|slice| slice.encode(&mut output));
        output.extend(self.map.encode());
        output
    }

    /// `None` if the bytes are not a share.
    pub fn decode(input: &[u8]) -> Option<Self> {
        let cursor = &mut Cursor(input);
        Some(Self {
            id: cursor.u64()?,
            promised: cursor.u64()?,
            cas_offset: cursor.u64()?,
            pauses: cursor.list(|it| it.u64().map(UnixMillis))?,
            is_fenced: cursor.bool()?,
            slice: if cursor.bool()? { Some(Slice::decode(cursor)?) } else { None },
            map: Arc::new(KeyMap::decode(cursor.0)?),
        })
    }
}

impl Slice {
    pub(crate) fn encode(self, output: &mut Vec<u8>) {
        output.put_u64(self.attempt);
        output.put_u32(self.end);
    }

    pub(crate) fn decode(cursor: &mut Cursor<'_>) -> Option<Self> {
        Some(Self { attempt: cursor.u64()?, end: cursor.u32()? })
    }
}
