//! A frame: one record as it is stored in a segment.
//!
//! Little-endian, at offsets that are multiples of 8:
//!
//! | offset | bytes | what |
//! |---|---|---|
//! | 0 | 4 | CRC-32 of bytes 4 to 31, started from the CRC of the segment's header |
//! | 4 | 4 | CRC-32 of the payload and its padding |
//! | 8 | 4 | length of the payload |
//! | 12 | 1 | kind |
//! | 13 | 1 | register (kind 5, else 0) |
//! | 14 | 2 | 0 |
//! | 16 | 8 | index (kinds 2 to 4, else 0) |
//! | 24 | 8 | `synced`: the offset up to which this segment was durable when this was written |
//! | 32 | .. | payload, then zeros up to a multiple of 8 |
//!
//! | kind | what | index | payload |
//! |---|---|---|---|
//! | 1 | head: the state at the start of the segment, see `state.rs` | | the state |
//! | 2 | entry | its index | the body |
//! | 3 | truncate | entries from here on are gone | none |
//! | 4 | purge | entries up to here are gone | the value kept for them |
//! | 5 | register | | its latest value |
//! | 6 | mark: only carries `synced` | | none |
//! | 7 | seal: the segment ends here, there is a next one | | none |
//!
//! The two checksums have different jobs. The first checksum makes the length safe to use before
//! the payload is read, and proves `synced` even if the payload is torn. That checksum is seeded
//! with the CRC of the segment's header, so that another segment's frame is invalid, whether left
//! in reused blocks or stored as a value. A header of zeros is invalid too, because its kind is 0.

use bytes::{Buf, BufMut};

/// The header's length in bytes.
pub(crate) const FRAME_LEN: usize = 32;

/// The kind of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Head = 1,
    Entry = 2,
    Truncate = 3,
    Purge = 4,
    Register = 5,
    Mark = 6,
    Seal = 7,
}

/// A record's header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Frame {
    pub(crate) kind: Kind,
    pub(crate) register: u8,
    pub(crate) index: u64,
    pub(crate) len: u32,
    pub(crate) payload_crc: u32,
    pub(crate) synced: u64,
}

impl Frame {
    /// A record without index and payload.
    pub(crate) fn bare(kind: Kind) -> Self {
        Self { kind, register: 0, index: 0, len: 0, payload_crc: 0, synced: 0 }
    }

    /// The bytes that the frame takes in the segment, header and padding included.
    pub(crate) fn span(&self) -> u64 {
        (FRAME_LEN as u64 + u64::from(self.len)).next_multiple_of(8)
    }

    /// The number of zero bytes after the payload.
    pub(crate) fn padding(&self) -> usize {
        (self.len.next_multiple_of(8) - self.len) as usize
    }

    /// The bytes of the header, for a segment whose header has the CRC `seed`.
    pub(crate) fn encode(&self, seed: u32) -> [u8; FRAME_LEN] {
        let mut bytes = [0; FRAME_LEN];
        let (mut crc, rest) = bytes.split_at_mut(4);
        let mut fields = &mut *rest;
        fields.put_u32_le(self.payload_crc);
        fields.put_u32_le(self.len);
        fields.put_u8(self.kind as u8);
        fields.put_u8(self.register);
        fields.put_u16_le(0);
        fields.put_u64_le(self.index);
        fields.put_u64_le(self.synced);
        crc.put_u32_le(crc_from(seed, rest));
        bytes
    }

    /// Decodes a header; `None` unless it is valid for the segment whose header has the CRC `seed`.
    pub(crate) fn decode(bytes: &[u8; FRAME_LEN], seed: u32) -> Option<Self> {
        // Test the kind before the costlier CRC: recovery tries every eighth offset, and mostly
        // finds zeros.
        let kind = Kind::of(bytes[12])?;
        let (mut crc, mut fields) = bytes.split_at(4);
        if crc_from(seed, fields) != crc.get_u32_le() {
            return None;
        }
        let (payload_crc, len) = (fields.get_u32_le(), fields.get_u32_le());
        fields.advance(1);
        let register = fields.get_u8();
        fields.advance(2);
        let (index, synced) = (fields.get_u64_le(), fields.get_u64_le());
        Some(Self { kind, register, index, len, payload_crc, synced })
    }
}

impl Kind {
    fn of(code: u8) -> Option<Self> {
        Some(match code {
            1 => Self::Head,
            2 => Self::Entry,
            3 => Self::Truncate,
            4 => Self::Purge,
            5 => Self::Register,
            6 => Self::Mark,
            7 => Self::Seal,
            _ => return None,
        })
    }
}

fn crc_from(seed: u32, bytes: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new_with_initial(seed);
    hasher.update(bytes);
    hasher.finalize()
}

#[cfg(test)]
mod tests {
    use super::*;

    const FRAME: Frame = Frame {
        kind: Kind::Register,
        register: 2,
        index: 0x0506_0708_090a_0b0c,
        len: 13,
        payload_crc: 0x0d0e_0f10,
        synced: 0x1112_1314_1516_1718,
    };

    #[test]
    fn a_header_comes_back_for_its_segment_alone() {
        let bytes = FRAME.encode(7);
        assert_eq!(Frame::decode(&bytes, 7), Some(FRAME));
        assert_eq!(Frame::decode(&bytes, 8), None);
        assert_eq!(Frame::decode(&[0; FRAME_LEN], 7), None);
        assert_eq!((FRAME.span(), FRAME.padding()), (48, 3));
    }

    #[test]
    fn every_flipped_bit_is_noticed() {
        for bit in 0..FRAME_LEN * 8 {
            let mut bytes = FRAME.encode(7);
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Frame::decode(&bytes, 7), None, "bit {bit}");
        }
    }
}
