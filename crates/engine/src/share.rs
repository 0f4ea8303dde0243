//! One cluster's replicated state about the map of the keys.
//!
//! # Format
//!
//! Snapshots and a node's status use this format from state version 6 on. Numbers are
//! little-endian.
//!
//! ```text
//! id u64, promised u64, cas_offset u64, pauses: count u32, each u64; flags u8,
//! slice: 0 | 1, attempt u64, end u32; former: a list of holders; the map
//! ```
//!
//! Flag 1 is `is_fenced`. Flag 2, from state version 7 on, says that `former` is present.
//! `key_map::codec` has the holders and the map.

use std::ops::Range;
use std::sync::Arc;

use crate::codec::{Cursor, Put};
use crate::{Holder, HolderId, KeyMap, UnixMillis};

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
    /// The last clusters that have left the map, oldest first. An empty cluster that starts at
    /// their addresses gets the map, so that its clients see no false miss.
    pub former: Vec<Holder>,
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
    /// The boundary between the lanes of the two clusters once the slice has moved.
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
            former: Vec::new(),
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
        self.slice.map_or(0..0, |slice| self.map.lanes_to(slice.end))
    }

    pub(crate) fn holds(&self, key: &[u8]) -> bool {
        self.map.holder_of(key) == self.id
    }

    /// Sets [`Share::former`] to the last of `holders` whose addresses are not on the map.
    pub(crate) fn remember(&mut self, holders: impl IntoIterator<Item = Holder>) {
        self.former.clear();
        for holder in holders {
            self.former.retain(|earlier| !earlier.is_at(&holder.peers));
            if !self.map.holders.iter().any(|it| it.id == holder.id || it.is_at(&holder.peers)) {
                self.former.push(Holder { leaves: false, ..holder });
            }
        }
        self.former.drain(..self.former.len().saturating_sub(Self::FORMER_MAX));
    }

    /// The maximum length of [`Share::former`]. Each leader keeps calling these clusters.
    pub const FORMER_MAX: usize = 8;

    /// The bytes that [`Share::decode`] reads.
    pub fn encode(&self) -> Vec<u8> {
        let mut output = Vec::new();
        for word in [self.id, self.promised, self.cas_offset] {
            output.put_u64(word);
        }
        output.put_len(self.pauses.len());
        self.pauses.iter().for_each(|until| output.put_u64(until.0));
        let has_former = !self.former.is_empty();
        let flags = u8::from(self.is_fenced) | u8::from(has_former) << 1;
        output.extend([flags, self.slice.is_some().into()]);
        self.slice.iter().for_each(|slice| slice.encode(&mut output));
        if has_former {
            Holder::encode_list(&self.former, &mut output);
        }
        output.extend(self.map.encode());
        output
    }

    /// `None` if the bytes are not a share.
    pub fn decode(input: &[u8]) -> Option<Self> {
        let cursor = &mut Cursor(input);
        let (id, promised, cas_offset) = (cursor.u64()?, cursor.u64()?, cursor.u64()?);
        let pauses = cursor.list(|it| it.u64().map(UnixMillis))?;
        let flags = cursor.u8().filter(|flags| *flags < 4)?;
        Some(Self {
            id,
            promised,
            cas_offset,
            pauses,
            is_fenced: flags & 1 != 0,
            slice: if cursor.bool()? { Some(Slice::decode(cursor)?) } else { None },
            former: if flags & 2 == 0 {
                Vec::new()
            } else {
                Holder::decode_list(cursor).filter(|it| !it.is_empty())?
            },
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
