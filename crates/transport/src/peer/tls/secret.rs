//! Secret files, which replace a certificate for each process.
//!
//! The nodes' secret is a CA with its key, from which each node issues its own certificate. The
//! agents' secret is one agent certificate with its key, and the CA without its key.
//!
//! A file may hold several secrets. The first one identifies the process, and the CAs of all are
//! trusted, so that a secret can be rotated without downtime.

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;

use super::authority::{Authority, IssueError, Owner};
use super::certificate::{agent_name, node_name};
use super::files::BadFile;

/// The texts of the two secret files of a new cluster.
pub struct Secrets {
    /// Its holder can be any node.
    pub node: String,
    /// Its holder can read and write items, and nothing else.
    pub agent: String,
}

impl std::fmt::Debug for Secrets {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Secrets")
    }
}

impl Secrets {
    /// Creates secrets that never expire.
    ///
    /// # Errors
    ///
    /// If the system has no random numbers.
    pub fn create() -> Result<Self, IssueError> {
        let (_, ca) = Authority::create("raftcached CA", None)?;
        Self::of_nodes(&[ca.certificate_pem(), ca.key_pem()].concat())
    }

    /// Issues a new secret for agents from `pem`, the sections of a secret of the nodes.
    ///
    /// # Errors
    ///
    /// If `pem` has no CA with its key.
    pub fn of_nodes(pem: &str) -> Result<Self, IssueError> {
        let authority = Authority::open(pem.as_bytes(), pem.as_bytes())?;
        let own = authority.issue(Owner::Agent("agent"), None)?;
        // The comment also keeps a byte order mark away from the first PEM line.
        let node = format!("# raftcached: the secret of the nodes\n{pem}");
        let mut agent = "# raftcached: the secret of the agents\n".to_owned();
        agent.extend([own.certificate_pem(), own.key_pem()]);
        let certificates = pem.split(BEGIN).filter(|section| section.starts_with("CERTIFICATE-"));
        agent.extend(certificates.flat_map(|section| [BEGIN, section]));
        Ok(Self { node, agent })
    }
}

/// The credentials in a secret file.
pub(super) struct Opened {
    pub(super) roots: Vec<CertificateDer<'static>>,
    pub(super) certificate: CertificateDer<'static>,
    /// PEM text that contains the certificate's key as its first key.
    pub(super) key: Vec<u8>,
}

/// Opens `secret` for the node called `name`, or, without a name, for an agent.
pub(super) fn open(secret: &[u8], name: Option<&str>) -> Result<Opened, BadFile> {
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(secret).collect();
    let mut roots = all.map_err(|_| BadFile::NoSecret)?;
    let first = roots.first().cloned().ok_or(BadFile::NoSecret)?;
    // A trusted certificate can sign others, so an agent's must never be among them.
    roots.retain(|it| agent_name(it).is_none() && node_name(it).is_none());
    if roots.is_empty() || node_name(&first).is_some() {
        return Err(BadFile::NoSecret);
    }
    match (name, agent_name(&first)) {
        (Some(_), Some(_)) => Err(BadFile::SecretOfAgents),
        (None, None) => Err(BadFile::SecretOfNodes),
        (None, Some(_)) => Ok(Opened { roots, certificate: first, key: secret.to_vec() }),
        (Some(name), None) => {
            let authority = Authority::open(secret, secret).map_err(|_| BadFile::NoSecret)?;
            let own = authority.issue(Owner::Node(name, &[]), None);
            let own = own.map_err(|error| BadFile::Unusable(error.to_string()))?;
            Ok(Opened { roots, certificate: own.certificate_der(), key: own.key_pem().into() })
        }
    }
}

const BEGIN: &str = "-----BEGIN ";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_issues_its_own_certificate_and_agents_share_one() {
        let Secrets { node, agent } = Secrets::create().unwrap();
        let n1 = open(node.as_bytes(), Some("n1")).unwrap();
        assert_eq!(node_name(&n1.certificate).as_deref(), Some("n1"));
        let shared = open(agent.as_bytes(), None).unwrap();
        assert_eq!(agent_name(&shared.certificate).as_deref(), Some("agent"));
        assert_eq!(shared.roots, n1.roots);
        let ca_key = node.split("PRIVATE KEY-----").nth(1).unwrap();
        assert!(!agent.contains(ca_key));
    }

    #[test]
    fn during_a_rotation_a_new_secret_for_agents_has_both_cas_and_neither_key() {
        let both = [Secrets::create().unwrap().node, Secrets::create().unwrap().node].concat();
        let Secrets { agent, .. } =
            Secrets::of_nodes(&pem_text::restore(both.as_bytes()).unwrap()).unwrap();
        let roots = |text: &str, name| open(text.as_bytes(), name).unwrap().roots;
        assert_eq!(roots(&agent, None), roots(&both, Some("n1")));
        assert_eq!(agent.matches("BEGIN PRIVATE KEY").count(), 1);
    }

    #[test]
    fn the_certificate_of_agents_is_never_trusted_as_a_ca() {
        let (old, new) = (Secrets::create().unwrap(), Secrets::create().unwrap());
        let mixed = open([old.node, new.agent].concat().as_bytes(), Some("n1")).unwrap();
        assert_eq!(mixed.roots.iter().map(agent_name).collect::<Vec<_>>(), [None, None]);
    }

    #[test]
    fn other_files_are_refused_with_the_cause() {
        let Secrets { node, agent } = Secrets::create().unwrap();
        let refusal = |text: &str, name| open(text.as_bytes(), name).err().unwrap();
        assert!(matches!(refusal(&agent, Some("n1")), BadFile::SecretOfAgents));
        assert!(matches!(refusal(&node, None), BadFile::SecretOfNodes));
        for cut in ["", "password", &node[..node.len() / 2], &node[..node.len() - 40]] {
            assert!(matches!(refusal(cut, Some("n1")), BadFile::NoSecret), "{cut}");
        }
    }

    #[test]
    fn files_open_as_editors_save_them() {
        let Secrets { node, agent } = Secrets::create().unwrap();
        for (text, name) in [(node, Some("n1")), (agent, None)] {
            let saved = format!("\u{feff}{}", text.trim_end().replace('\n', "\r\n"));
            let once = open(saved.as_bytes(), name).unwrap();
            let twice = open(saved.repeat(2).as_bytes(), name).unwrap();
            assert_eq!((once.roots.len(), twice.roots.len()), (1, 2));
        }
    }
}
