//! The secrets of this machine: the stored ones, those on standard input, or new ones.

use std::io::{self, IsTerminal as _, Read as _};

use anyhow::{Context as _, bail, ensure};
use replication::tls::{BadFile, PeerTls, PeerTlsFiles, SecretText, Secrets};

use super::Role;
use super::plan::read_if_present;
use super::site::Site;
use crate::streams::print_error;

/// The secrets to use. On an application host, that of the nodes is empty.
///
/// # Errors
///
/// If a secret is missing or damaged, or differs from a stored one.
pub(super) fn obtain(role: Role, site: &Site) -> anyhow::Result<Secrets> {
    let (node, agent) = (stored(site, NODE)?, stored(site, AGENT)?);
    let secrets = match role {
        Role::Founder(_) => node.as_deref().map_or_else(Secrets::create, Secrets::of_nodes)?,
        Role::Node => Secrets::of_nodes(&given(site, NODE, node.as_deref())?)?,
        Role::ApplicationHost => {
            Secrets { node: String::new(), agent: given(site, AGENT, agent.as_deref())? }
        }
    };
    let wanted = open(&secrets.agent, None)?.trust();
    for (kind, text) in [(NODE, node), (AGENT, agent)] {
        let Some(text) = text else { continue };
        ensure!(
            open(&text, kind.owner)?.trust().trusts.contains(&wanted.uses),
            "{} is the secret of another cluster, and setup overwrites none: if that cluster is \
             not in use, move each file *.secret of that directory away; for a further cluster, \
             use --instance",
            site.file(kind.file).display()
        );
    }
    Ok(secrets)
}

/// Loads the text of a secret for the node called `owner`, or for an agent.
pub(super) fn open(text: &str, owner: Option<&str>) -> Result<PeerTls, BadFile> {
    let files = PeerTlsFiles::secret_text("", SecretText(text.into()));
    PeerTls::load(files, owner).map_err(|error| error.why)
}

/// One of the two secrets.
#[derive(Debug, Clone, Copy)]
pub(super) struct Kind {
    pub(super) file: &'static str,
    owner: Option<&'static str>,
}

impl Kind {
    /// The PEM sections of `bytes`, which must be a secret of this kind.
    fn read(self, bytes: &[u8]) -> Result<String, BadFile> {
        let text = pem_text::restore(bytes)?;
        open(&text, self.owner).map(|_| text)
    }
}

fn stored(site: &Site, kind: Kind) -> anyhow::Result<Option<String>> {
    let path = site.file(kind.file);
    let text = read_if_present(&path)?.map(|bytes| kind.read(&bytes)).transpose();
    text.with_context(|| path.display().to_string())
}

/// The secret on standard input, or else the `stored` one.
fn given(site: &Site, kind: Kind, stored: Option<&str>) -> anyhow::Result<String> {
    let (input, path) = (io::stdin(), site.file(kind.file));
    let path = path.display();
    if input.is_terminal() {
        if let Some(stored) = stored {
            return Ok(stored.to_owned());
        }
        print_error(format_args!(
            "Paste the output of `sudo cat {path}` on a node, then press Enter and Ctrl-D:"
        ));
    }
    let mut bytes = Vec::new();
    input.take(LEN_MAX).read_to_end(&mut bytes).context("standard input")?;
    match stored {
        _ if !bytes.trim_ascii().is_empty() => kind.read(&bytes).context("standard input"),
        Some(stored) => Ok(stored.to_owned()),
        None => {
            bail!("standard input has no secret: pipe or paste a node's {path} into this command")
        }
    }
}

pub(super) const NODE: Kind = Kind { file: "node.secret", owner: Some("setup") };
pub(super) const AGENT: Kind = Kind { file: "agent.secret", owner: None };
const LEN_MAX: u64 = 1 << 20;
