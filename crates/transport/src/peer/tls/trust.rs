//! Names the secrets or CAs of a process, so that `status` can compare those of all processes.

use std::sync::Arc;
use std::time::Duration;

use rustls::RootCertStore;
use rustls::crypto::CryptoProvider;
use rustls::crypto::ring::cipher_suite::TLS13_AES_128_GCM_SHA256;
use rustls::pki_types::{CertificateDer, TrustAnchor, UnixTime};
use time::Date;
use yasna::{BERReader, Tag};

use super::verifier::NodeVerifier;
use crate::pb;

/// Describes the certificate `own` with its `intermediates`, which `roots` accept at `now`.
pub(super) fn describe(
    roots: &RootCertStore,
    (own, intermediates): (&CertificateDer<'_>, &[CertificateDer<'_>]),
    provider: &Arc<CryptoProvider>,
    now: UnixTime,
) -> pb::Trust {
    let mut trust = pb::Trust { expires: expiry(own).unwrap_or_default(), ..Default::default() };
    for root in &roots.roots {
        let id = id_of(root);
        let alone = Arc::new(RootCertStore { roots: vec![root.clone()] });
        if trust.uses.is_empty()
            && let Ok(verifier) = NodeVerifier::new(alone, provider)
            && verifier.verify(own, intermediates, now).is_ok()
        {
            trust.uses.clone_from(&id);
            // The file may have intermediates that the chain does not need.
            let ends_chain = |date: &u64| {
                let after = UnixTime::since_unix_epoch(Duration::from_secs(date + 1));
                now < after && verifier.verify(own, intermediates, after).is_err()
            };
            let dates = intermediates.iter().filter_map(|it| expiry(it));
            trust.expires = dates.filter(ends_chain).fold(trust.expires, u64::min);
        }
        if !trust.trusts.contains(&id) {
            trust.trusts.push(id);
        }
    }
    trust
}

/// The start of a hash of the CA's public key, which a renewal of the CA's certificate keeps.
fn id_of(root: &TrustAnchor<'_>) -> String {
    let suite = TLS13_AES_128_GCM_SHA256.tls13();
    let hash = suite.map(|it| it.common.hash_provider.hash(&root.subject_public_key_info));
    hash.iter().flat_map(AsRef::as_ref).take(ID_LEN).map(|byte| format!("{byte:02x}")).collect()
}

/// When a certificate in DER expires, in seconds since 1970; `None` if it is malformed.
pub fn expiry(certificate: &[u8]) -> Option<u64> {
    let skip = |reader: BERReader<'_, '_>| reader.read_der().map(drop);
    let not_after = yasna::parse_der(certificate, |reader| {
        reader.read_sequence(|certificate| {
            let not_after = certificate.next().read_sequence(|fields| {
                fields.read_optional(|version| version.read_tagged(Tag::context(0), skip))?;
                for _before in ["serial number", "signature", "issuer"] {
                    skip(fields.next())?;
                }
                let not_after = fields.next().read_sequence(|validity| {
                    skip(validity.next())?;
                    validity.next().read_tagged_der()
                })?;
                while fields.read_optional(skip)?.is_some() {}
                Ok(not_after)
            })?;
            while certificate.read_optional(skip)?.is_some() {}
            Ok(not_after)
        })
    });
    unix_s(str::from_utf8(not_after.ok()?.value()).ok()?)
}

/// Reads `YYMMDDHHMMSSZ` or `YYYYMMDDHHMMSSZ` (RFC 5280, 4.1.2.5).
fn unix_s(text: &str) -> Option<u64> {
    let (year, rest) = text.split_at_checked(text.len().checked_sub("MMDDHHMMSSZ".len())?)?;
    let year = match (year.len(), year.parse().ok()?) {
        (2, year @ 0..50) => 2000 + year,
        (2, year) => 1900 + year,
        (_, year) => year,
    };
    let pair = |at: usize| rest.get(at..at + 2)?.parse::<u8>().ok();
    let date = Date::from_calendar_date(year, pair(0)?.try_into().ok()?, pair(2)?).ok()?;
    let at = date.with_hms(pair(4)?, pair(6)?, pair(8)?).ok()?;
    at.assume_utc().unix_timestamp().try_into().ok()
}

const ID_LEN: usize = 4;

#[cfg(test)]
mod tests {
    use super::unix_s;

    #[test]
    fn both_forms_of_dates_are_read() {
        assert_eq!(unix_s("380119031407Z"), Some((1 << 31) - 1));
        assert_eq!(unix_s("21060207062816Z"), Some(1 << 32));
        assert_eq!(unix_s("700101000001Z"), Some(1));
        assert_eq!([unix_s(""), unix_s("381319031407Z")], [None; 2]);
    }
}
