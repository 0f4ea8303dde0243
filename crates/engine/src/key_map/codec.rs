//! The bytes of a [`KeyMap`], from state version 6 on. Numbers are little-endian.
//!
//! ```text
//! map        whole u64, version, lanes_moved u32, planned_ppm u64, planned_bytes u64, limits,
//!            list of holders, list of ranges, list of transfers
//! version    generation u64, step u64
//! limits     bytes_per_second u64, may_evict u8 (0 or 1)
//! list       count u32, elements
//! holder     id u64, leaves u8 (0 or 1), list of addresses: each len u32, UTF-8
//! range      first u64, holder u64
//! transfer   first u64, last u64, to u64
//! ```

use super::{Holder, KeyMap, LANES, MapVersion, MoveLimits, Transfer};
use crate::codec::{Cursor, Put};

impl KeyMap {
    /// The bytes that commands and snapshots carry.
    pub fn encode(&self) -> Vec<u8> {
        let mut output = Vec::new();
        output.put_u64(self.whole);
        self.version.encode(&mut output);
        output.put_u32(self.lanes_moved);
        output.put_u64(self.planned_ppm);
        output.put_u64(self.planned_bytes);
        self.limits.encode(&mut output);
        Holder::encode_list(&self.holders, &mut output);
        output.put_len(self.ranges.len());
        let words = self.ranges.iter().flat_map(|(first, holder)| [*first, *holder]);
        words.for_each(|word| output.put_u64(word));
        output.put_len(self.transfers.len());
        let words = self.transfers.iter().flat_map(|it| [it.first, it.last, it.to]);
        words.for_each(|word| output.put_u64(word));
        output
    }

    /// `None` unless the bytes are a map that gives each key to one of its clusters.
    pub fn decode(input: &[u8]) -> Option<Self> {
        let cursor = &mut Cursor(input);
        let map = Self {
            whole: cursor.u64()?,
            version: MapVersion::decode(cursor)?,
            lanes_moved: cursor.u32()?,
            planned_ppm: cursor.u64()?,
            planned_bytes: cursor.u64()?,
            limits: MoveLimits::decode(cursor)?,
            holders: Holder::decode_list(cursor)?,
            ranges: cursor.list(|it| Some((it.u64()?, it.u64()?)))?,
            transfers: cursor
                .list(|it| Some(Transfer { first: it.u64()?, last: it.u64()?, to: it.u64()? }))?,
        };
        (cursor.is_empty() && map.is_sound()).then_some(map)
    }

    fn is_sound(&self) -> bool {
        let receivers = self.transfers.iter().map(|transfer| &transfer.to);
        self.holders.len() <= Self::HOLDERS_MAX
            && self.lanes_moved < LANES
            && self.ranges.contains_key(&0)
            && self.ranges.values().chain(receivers).all(|id| self.holder(*id).is_some())
            && self.transfers.iter().all(|transfer| transfer.first <= transfer.last)
    }

    /// The maximum number of clusters in a map. Each node and agent keeps connections to all
    /// clusters.
    pub const HOLDERS_MAX: usize = 64;
}

impl Holder {
    /// Appends a list of holders.
    pub fn encode_list(holders: &[Self], output: &mut Vec<u8>) {
        output.put_len(holders.len());
        for Self { id, peers, leaves } in holders {
            output.put_u64(*id);
            output.push(u8::from(*leaves));
            output.put_len(peers.len());
            peers.iter().for_each(|peer| output.put_sized(peer.as_bytes()));
        }
    }

    pub(crate) fn decode_list(cursor: &mut Cursor<'_>) -> Option<Vec<Self>> {
        let address = |it: &mut Cursor<'_>| String::from_utf8(it.sized()?.to_vec()).ok();
        cursor.list(|it| Some(Self { id: it.u64()?, leaves: it.bool()?, peers: it.list(address)? }))
    }
}

impl MapVersion {
    pub(crate) fn encode(self, output: &mut Vec<u8>) {
        output.put_u64(self.generation);
        output.put_u64(self.step);
    }

    pub(crate) fn decode(cursor: &mut Cursor<'_>) -> Option<Self> {
        Some(Self { generation: cursor.u64()?, step: cursor.u64()? })
    }
}

impl MoveLimits {
    pub(crate) fn encode(self, output: &mut Vec<u8>) {
        output.put_u64(self.bytes_per_second);
        output.push(u8::from(self.may_evict));
    }

    pub(crate) fn decode(cursor: &mut Cursor<'_>) -> Option<Self> {
        Some(Self { bytes_per_second: cursor.u64()?, may_evict: cursor.bool()? })
    }
}
