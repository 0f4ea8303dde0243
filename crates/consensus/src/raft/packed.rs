//! Compresses chunks of snapshots with lz4, if that makes them much shorter.

use bytes::Bytes;

/// A chunk as it is sent and stored: shorter than `raw_len` means lz4 block format.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Packed {
    pub(crate) raw_len: u32,
    pub(crate) bytes: Bytes,
}

/// A chunk that cannot be packed or unpacked.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PackError {
    /// The chunk is longer than `RAW_LEN_MAX`.
    #[error("{0} bytes are more than a chunk can have")]
    TooLong(u64),
    /// The bytes are not lz4, or have another length than announced.
    #[error("does not unpack to {raw_len} bytes")]
    Corrupt { raw_len: u32 },
}

/// Packs the chunks of one snapshot.
#[derive(Debug, Default)]
pub(crate) struct Packer {
    /// The chunks since packing last paid.
    in_vain: u32,
}

impl Packer {
    /// Packs `raw` if that saves an eighth. After some failures, only a few chunks are tried,
    /// because an attempt at random bytes costs a third of the time of a snapshot.
    pub(crate) fn pack(&mut self, raw: Vec<u8>) -> Result<Packed, PackError> {
        let too_long = PackError::TooLong(raw.len() as u64);
        let raw_len =
            u32::try_from(raw.len()).ok().filter(|len| *len <= RAW_LEN_MAX).ok_or(too_long)?;
        let tries = self.in_vain < TRY_EVERY || self.in_vain.is_multiple_of(TRY_EVERY);
        let packed = tries.then(|| lz4_flex::block::compress(&raw));
        let packed = packed.filter(|packed| packed.len() < raw.len() - raw.len() / 8);
        self.in_vain = if packed.is_some() { 0 } else { self.in_vain + 1 };
        Ok(Packed { raw_len, bytes: packed.unwrap_or(raw).into() })
    }
}

impl Packed {
    /// The bytes that were packed.
    pub(crate) fn unpack(self) -> Result<Bytes, PackError> {
        let Self { raw_len, bytes } = self;
        let corrupt = PackError::Corrupt { raw_len };
        if RAW_LEN_MAX < raw_len {
            return Err(PackError::TooLong(u64::from(raw_len)));
        }
        if bytes.len() == raw_len as usize {
            return Ok(bytes);
        }
        // lz4 gains at most 255-fold: a small message cannot ask for a large buffer.
        if bytes.len().saturating_mul(255) < raw_len as usize {
            return Err(corrupt);
        }
        let raw = lz4_flex::block::decompress(&bytes, raw_len as usize);
        raw.ok().filter(|raw| raw.len() == raw_len as usize).map(Bytes::from).ok_or(corrupt)
    }
}

const TRY_EVERY: u32 = 16;
/// The longest chunk: `engine`'s 256 KiB plus one record, whose value has at most 1 GiB.
const RAW_LEN_MAX: u32 = 1100 * 1024 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    fn pack(raw: Vec<u8>) -> Result<Packed, PackError> {
        Packer::default().pack(raw)
    }

    #[test]
    fn what_repeats_gets_shorter_and_what_does_not_stays() {
        let text = b"session".repeat(1000);
        let packed = pack(text.clone()).unwrap();
        assert!(packed.bytes.len() < text.len() / 8, "{}", packed.bytes.len());
        assert_eq!(packed.unpack().unwrap(), text);

        let mut state = 1_u64;
        let noise: Vec<u8> = std::iter::repeat_with(|| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (state >> 56) as u8
        })
        .take(4096)
        .collect();
        let packed = pack(noise.clone()).unwrap();
        assert_eq!(packed.bytes, noise);
        assert_eq!(packed.unpack().unwrap(), noise);
        let mut packer = Packer::default();
        (0..40).for_each(|_| drop(packer.pack(noise.clone())));
        let raw = (0..40).filter(|_| packer.pack(text.clone()).unwrap().bytes == text).count();
        assert_eq!(raw, 8, "packing resumes with the next attempt");
        assert_eq!(pack(Vec::new()).unwrap().unpack().unwrap(), "");
    }

    #[test]
    fn what_lies_about_its_length_is_refused() {
        let packed = pack(b"session".repeat(1000)).unwrap();
        for raw_len in [packed.raw_len - 1, packed.raw_len + 1, 1 << 30, u32::MAX] {
            let lying = Packed { raw_len, bytes: packed.bytes.clone() };
            assert!(lying.unpack().is_err(), "{raw_len}");
        }
    }
}
