//! The bytes of a [`MapCommand`] behind its tag. `key_map::codec` has `version`, `limits` and maps.
//!
//! ```text
//!  0 Join     id u64, role u8, map        7 Give     attempt u64
//!  1 Amend    map                         8 Open     attempt u64
//!  2 Limit    limits                      9 Pause    for_ms u64
//!  3 Adopt    map                        10 Flush    version, after_ms u64
//!  4 Close    version, end u32           11 Promise  generation u64
//!  5 Expect   version, attempt u64,      12 Resume   map
//!             end u32
//!  6 Copy     attempt u64, cas u64, flags u32, marks u8, protected u8, expiry, key, value
//! 13 Copy     from version 7 on: age u64, then as 6, where protected may be 2 for a used item,
//!             and from version 8 on, 3 for a rewritten one
//! 14 Cancel   from version 7 on: limits
//! 15 Remember from version 7 on: holders
//! 16 FlushDatabase from version 8 on: version, database u8
//!
//! map, value, holders  len u32, bytes
//! ```

use super::command::{decode_expiry, decode_key, encode_expiry, encode_key};
use crate::codec::{Cursor, Put};
use crate::eviction::Segment;
use crate::{
    CasUnique, Database, ItemCopy, JoinAs, MapCommand, MapVersion, Marks, MoveLimits, Slice,
};

pub(super) fn encode(command: &MapCommand<'_>, body: &mut Vec<u8>) {
    match *command {
        MapCommand::Join { id, role, map } => {
            tagged(0, body).put_u64(id);
            tagged(role as u8, body).put_sized(map);
        }
        MapCommand::Amend { map } => tagged(1, body).put_sized(map),
        MapCommand::Limit(limits) => limits.encode(tagged(2, body)),
        MapCommand::Adopt { map } => tagged(3, body).put_sized(map),
        MapCommand::Close { version, end } => {
            version.encode(tagged(4, body));
            body.put_u32(end);
        }
        MapCommand::Expect { version, slice } => {
            version.encode(tagged(5, body));
            slice.encode(body);
        }
        MapCommand::Copy(copy) => {
            match copy.age {
                Some(age) => tagged(13, body).put_u64(age),
                None => body.push(6),
            }
            body.put_u64(copy.attempt);
            body.put_u64(copy.cas.0);
            body.put_u32(copy.flags);
            body.extend_from_slice(&[copy.marks.to_byte(), copy.segment as u8]);
            encode_expiry(copy.expiry, body);
            encode_key(copy.key, body);
            body.put_sized(copy.value);
        }
        MapCommand::Give { attempt } => tagged(7, body).put_u64(attempt),
        MapCommand::Open { attempt } => tagged(8, body).put_u64(attempt),
        MapCommand::Pause { for_ms } => tagged(9, body).put_u64(for_ms),
        MapCommand::Flush { version, after_ms } => {
            version.encode(tagged(10, body));
            body.put_u64(after_ms);
        }
        MapCommand::FlushDatabase { version, database } => {
            version.encode(tagged(16, body));
            body.push(database.number());
        }
        MapCommand::Promise { generation } => tagged(11, body).put_u64(generation),
        MapCommand::Resume { map } => tagged(12, body).put_sized(map),
        MapCommand::Cancel(limits) => limits.encode(tagged(14, body)),
        MapCommand::Remember { holders } => tagged(15, body).put_sized(holders),
    }
}

pub(crate) fn tagged(tag: u8, body: &mut Vec<u8>) -> &mut Vec<u8> {
    body.push(tag);
    body
}

pub(super) fn decode<'a>(cursor: &mut Cursor<'a>) -> Option<MapCommand<'a>> {
    const ROLES: [JoinAs; 3] = [JoinAs::Founder, JoinAs::Newcomer, JoinAs::Replacement];
    Some(match cursor.u8()? {
        0 => MapCommand::Join {
            id: cursor.u64()?,
            role: *ROLES.get(usize::from(cursor.u8()?))?,
            map: cursor.sized()?,
        },
        1 => MapCommand::Amend { map: cursor.sized()? },
        2 => MapCommand::Limit(MoveLimits::decode(cursor)?),
        3 => MapCommand::Adopt { map: cursor.sized()? },
        4 => MapCommand::Close { version: MapVersion::decode(cursor)?, end: cursor.u32()? },
        5 => MapCommand::Expect {
            version: MapVersion::decode(cursor)?,
            slice: Slice::decode(cursor)?,
        },
        tag @ (6 | 13) => MapCommand::Copy(ItemCopy {
            age: if tag == 13 { Some(cursor.u64()?) } else { None },
            attempt: cursor.u64()?,
            cas: CasUnique(cursor.u64()?),
            flags: cursor.u32()?,
            marks: Marks::from_byte(cursor.u8()?)?,
            segment: *[Segment::Probation, Segment::Protected, Segment::Used, Segment::Rewritten]
                .get(usize::from(cursor.u8()?))
                .filter(|it| tag == 13 || matches!(it, Segment::Probation | Segment::Protected))?,
            expiry: decode_expiry(cursor).ok()?,
            key: decode_key(cursor).ok()?,
            value: cursor.sized()?,
        }),
        7 => MapCommand::Give { attempt: cursor.u64()? },
        8 => MapCommand::Open { attempt: cursor.u64()? },
        9 => MapCommand::Pause { for_ms: cursor.u64()? },
        10 => MapCommand::Flush { version: MapVersion::decode(cursor)?, after_ms: cursor.u64()? },
        11 => MapCommand::Promise { generation: cursor.u64()? },
        12 => MapCommand::Resume { map: cursor.sized()? },
        14 => MapCommand::Cancel(MoveLimits::decode(cursor)?),
        15 => MapCommand::Remember { holders: cursor.sized()? },
        16 => MapCommand::FlushDatabase {
            version: MapVersion::decode(cursor)?,
            database: Database::new(cursor.u8()?)?,
        },
        _ => return None,
    })
}
