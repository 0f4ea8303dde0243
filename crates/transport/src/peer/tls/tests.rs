use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::task::{Context, Waker};

use rcgen::{CertificateParams, ExtendedKeyUsagePurpose, SanType, date_time_ymd};
use rustls::{HandshakeKind, NamedGroup};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::certificate::node_uri;
use super::testing::{TestCa, write_key};
use super::*;

fn refused(files: PeerTlsFiles) -> (TlsFile, String) {
    let error = PeerTls::load(files, Some("n1")).unwrap_err();
    let path = error.path.display().to_string();
    let shown = error.to_string();
    assert!(shown.starts_with(&path), "{shown}");
    (error.file, shown)
}

#[test]
fn a_good_certificate_is_taken_and_names_its_node() {
    let ca = TestCa::new();
    for name in ["n1", "n_1", "a.b-c", &"n".repeat(64)] {
        let tls = ca.tls(name);
        let certified = tls.current.lock().bytes.clone();
        let provider = crypto_provider();
        let (_, chain) = tls.files.credentials(&certified, Some(name), &provider).unwrap();
        assert_eq!(node_name(chain.cert.first().unwrap()).as_deref(), Some(name));
    }
}

#[test]
fn secrets_have_keys_on_the_fast_curve() {
    let Secrets { node, agent } = Secrets::create().unwrap();
    for key in [node, agent].map(|text| rcgen::KeyPair::from_pem(key_of(&text)).unwrap()) {
        assert_eq!(key.algorithm(), &rcgen::PKCS_ECDSA_P256_SHA256);
    }
}

#[tokio::test]
async fn peers_agree_on_the_fast_curve_in_one_round_trip() {
    let tls = TestCa::new().tls("n1");
    let (near, far) = tokio::io::duplex(1 << 16);
    let (client, _server) = tokio::try_join!(
        TlsConnector::from(tls.client()).connect("n1".try_into().unwrap(), near),
        TlsAcceptor::from(tls.server()).accept(far),
    )
    .unwrap();
    let session = client.get_ref().1;
    assert_eq!(session.negotiated_key_exchange_group().unwrap().name(), NamedGroup::X25519);
    assert_eq!(session.handshake_kind(), Some(HandshakeKind::Full));
}

fn key_of(secret: &str) -> &str {
    &secret[secret.find("-----BEGIN PRIVATE KEY").unwrap()..]
}

/// Method: one property of a good certificate is broken at a time.
#[test]
fn a_certificate_that_peers_would_refuse_is_refused_at_once() {
    type Change = fn(&mut CertificateParams);
    let cases: &[(&str, Change, &str)] = &[
        ("expired", |params| params.not_after = date_time_ymd(2020, 1, 1), "expired"),
        ("not yet valid", |params| params.not_before = date_time_ymd(2999, 1, 1), "not valid yet"),
        (
            "client's",
            |params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth],
            "does not allow extended key usage",
        ),
        (
            "server's",
            |params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth],
            "does not allow extended key usage",
        ),
        ("of nobody", |params| params.subject_alt_names.clear(), "does not belong to a node"),
        (
            "host's",
            |params| {
                params.subject_alt_names = vec![SanType::DnsName("n1".try_into().unwrap())];
            },
            "does not belong to a node",
        ),
        (
            "of two",
            |params| {
                let uri = node_uri("n2").try_into().unwrap();
                params.subject_alt_names.push(SanType::URI(uri));
            },
            "does not belong to a node",
        ),
        (
            "another's",
            |params| {
                let uri = node_uri("n2").try_into().unwrap();
                params.subject_alt_names = vec![SanType::URI(uri)];
            },
            "belongs to node `n2`, but this node is `n1`",
        ),
    ];
    let ca = TestCa::new();
    for (name, change, want) in cases {
        let (file, shown) = refused(ca.issue_with("n1", change));
        assert_eq!(file, TlsFile::Certificate, "case: {name}");
        assert!(shown.contains(want), "case: {name}: {shown}");
    }
}

#[test]
fn a_file_that_cannot_be_used_is_named() {
    use TlsFile::{Ca, Certificate, Key};
    let ca = TestCa::new();
    let good = ca.issue("n1");
    let file = |name: &str, bytes: &[u8]| {
        write_key(&ca.path(name), bytes);
        ca.path(name)
    };
    let other_key = ca.issue("n2").key;
    let other_ca = TestCa::new();
    let exposed = file("exposed", &fs::read(&good.key).unwrap());
    fs::set_permissions(&exposed, fs::Permissions::from_mode(0o644)).unwrap();
    let with = |which: TlsFile, path: PathBuf| {
        let mut files = good.clone();
        match which {
            Ca => files.ca = path,
            Certificate => files.certificate = path,
            Key => files.key = path,
        }
        files
    };
    let garbage = b"-----BEGIN CERTIFICATE-----\n!\n-----END CERTIFICATE-----\n";
    let cases = [
        (Ca, ca.path("none"), "cannot be read"),
        (Ca, file("empty", b""), "is empty"),
        (Ca, file("garbage", garbage), "section 1 is not valid base64"),
        (Ca, file("long", &vec![b'x'; 1024 * 1024 + 1]), "longer than"),
        (Ca, ca.path(""), "cannot be read"),
        (Certificate, good.key.clone(), "expected PEM"),
        (Key, file("no-key", &fs::read(&good.certificate).unwrap()), "expected PEM"),
        (Key, exposed, "can read the key (mode 0644)"),
        (Key, other_key, "the key does not belong to the certificate"),
    ];
    for (which, path, want) in cases {
        let shown_path = path.display().to_string();
        let (file, shown) = refused(with(which, path));
        assert_eq!(file, which, "case: {shown_path}: {shown}");
        assert!(shown.contains(want), "case: {shown_path}: {shown}");
    }
    let (file, shown) = refused(with(Ca, other_ca.path("ca.crt")));
    assert_eq!(file, Certificate);
    assert!(shown.contains("not signed by the CA in use"), "{shown}");
}

#[test]
fn new_files_are_taken_when_they_fit_together() {
    let ca = TestCa::new();
    let tls = ca.tls("n1");
    let first = tls.server();
    // Any second check would refuse this connection, which has no certificate.
    let admission = tls.open.add(&[], tls.judge());
    let is_open = || admission.check(&Context::from_waker(Waker::noop())).is_ok();
    assert!(!tls.reload().unwrap() && is_open(), "the same files judge a handshake twice");
    assert!(!tls.reload().unwrap(), "nothing has changed");
    let old_key = fs::read(&tls.files.key).unwrap();
    let new_key = {
        let files = ca.issue("n1");
        fs::read(files.key).unwrap()
    };
    write_key(&tls.files.key, &old_key);
    assert!(
        tls.reload()
            .unwrap_err()
            .to_string()
            .contains("the key does not belong to the certificate")
    );
    assert!(Arc::ptr_eq(&first, &tls.server()), "the old certificate stays in use");
    write_key(&tls.files.key, &new_key);
    assert!(tls.reload().unwrap());
    assert!(!Arc::ptr_eq(&first, &tls.server()));
    assert!(!is_open(), "the new files have not judged an open connection");
}

#[test]
fn a_removed_ca_is_listed_until_its_connections_are_closed() {
    let (old_ca, new_ca) = (TestCa::new(), TestCa::new());
    let (tls, renewed) = (old_ca.tls("n1"), new_ca.tls("n1"));
    let (old, new) = (tls.trust().uses, renewed.trust().uses);
    let admission = tls.open.add(&[], tls.judge());
    let is_open = || admission.check(&Context::from_waker(Waker::noop())).is_ok();
    let (from, to) = (&renewed.files, &tls.files);
    for (from, to) in
        [(&from.ca, &to.ca), (&from.certificate, &to.certificate), (&from.key, &to.key)]
    {
        fs::copy(from, to).unwrap();
    }
    tls.poll().unwrap();
    assert_eq!((tls.trust().trusts, is_open()), (vec![new.clone(), old], true));
    tls.poll().unwrap();
    assert_eq!((tls.trust().trusts, is_open()), (vec![new], false));
}
