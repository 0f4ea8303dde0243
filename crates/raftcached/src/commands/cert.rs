//! `raftcached secret` and `raftcached cert`: the files for TLS between nodes and agents.

use std::fs::{self, OpenOptions};
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use anyhow::{Context as _, bail, ensure};
use replication::tls::{Authority, Issued, Owner, PeerTls, PeerTlsFiles, Secrets};

use crate::commands::cli::{CertCommand, CertInitOptions, CertIssueOptions, SecretOptions};
use crate::config::is_node_name;
use crate::streams::print_line;

/// Creates the secret of the nodes and the secret of the agents.
///
/// # Errors
///
/// If the files cannot be created. No file is left behind then.
pub(crate) fn secret(SecretOptions { dir }: &SecretOptions) -> anyhow::Result<u8> {
    replication::create_dir(dir).with_context(|| format!("--dir {}", dir.display()))?;
    let Secrets { node, agent } = Secrets::create()?;
    let paths = ["node.secret", "agent.secret"].map(|name| dir.join(name));
    let [node_path, agent_path] = &paths;
    let advice = "to rotate the secrets, create the new ones with another --dir";
    write_both([(node_path, PRIVATE, &node), (agent_path, PRIVATE, &agent)], advice)?;
    print_line(format_args!(
        "created {} for the nodes and {} for the agents.\n\
         Copy one file to each machine, keep its mode 0600, and name it with --secret-file.",
        node_path.display(),
        agent_path.display()
    ));
    Ok(0)
}

/// Creates a CA or issues a certificate.
///
/// # Errors
///
/// If the files cannot be created. No file is left behind then.
pub(crate) fn run(command: &CertCommand) -> anyhow::Result<u8> {
    match command {
        CertCommand::Init(options) => init(options)?,
        CertCommand::Issue(options) => issue(options)?,
    }
    Ok(0)
}

fn init(options: &CertInitOptions) -> anyhow::Result<()> {
    let CertInitOptions { dir, cluster } = options;
    let shown = dir.display();
    replication::create_dir(dir).with_context(|| format!("--dir {shown}"))?;
    let (_, ca) = Authority::create(&format!("{cluster} CA"), Some(CA_DAYS))?;
    write_pair(dir, "ca", &ca, "the directory already has a CA")?;
    print_line(format_args!(
        "created {shown}/ca.crt and {shown}/ca.key. Keep ca.key secret: anybody who has it can\n\
         issue certificates for nodes. Next, for each node:\n\n  \
         raftcached cert issue NODE --dir {shown} --host HOST"
    ));
    Ok(())
}

fn issue(options: &CertIssueOptions) -> anyhow::Result<()> {
    let CertIssueOptions { name: node, agent, dir, host, days } = options;
    let shown = dir.display();
    ensure!(
        is_node_name(node) && node != "ca",
        "NAME {node:?}: must be 1 to 64 letters, digits or .-_, and not `ca`"
    );
    let read = |name: &str| {
        let path = dir.join(name);
        let context = || {
            let path = path.display();
            if dir.join("ca.crt").exists() {
                format!(
                    "{path}: run this command on the machine that has ca.key, and copy the new files here"
                )
            } else {
                format!(
                    "{path}: the directory has no CA: use the one of `raftcached cert init`; a new \
                     cluster needs that command first"
                )
            }
        };
        fs::read(&path).map(|pem| pem_text::unescape(&pem)).with_context(context)
    };
    let (key, ca) = (read("ca.key")?, read("ca.crt")?);
    let authority = Authority::open(ca.as_bytes(), key.as_bytes())
        .with_context(|| format!("{shown}/ca.crt and {shown}/ca.key"))?;
    let owner = if *agent { Owner::Agent(node) } else { Owner::Node(node, host) };
    let issued = authority.issue(owner, Some(*days))?;
    let until = issued.until.date();
    let advice =
        format!("to renew the certificate of {node}, delete {node}.crt and {node}.key first");
    write_pair(dir, node, &issued, &advice)?;
    check(dir, node, *agent)?;
    let owner = if *agent { "agent" } else { "node" };
    print_line(format_args!(
        "created {shown}/{node}.crt and {shown}/{node}.key, valid until {until}. Copy them and\n\
         {shown}/ca.crt to the {owner}. Let only the user that runs the {owner} read the key (mode\n\
         0600), and configure the {owner} with:\n\n  \
         peer-ca = \"{shown}/ca.crt\"\n  \
         peer-cert = \"{shown}/{node}.crt\"\n  \
         peer-key = \"{shown}/{node}.key\"\n\n\
         A running {owner} loads new files within seconds."
    ));
    Ok(())
}

fn write_pair(dir: &Path, name: &str, issued: &Issued, advice: &str) -> anyhow::Result<()> {
    let [key, certificate] =
        ["key", "crt"].map(|extension| dir.join(format!("{name}.{extension}")));
    let (key_pem, certificate_pem) = (issued.key_pem(), issued.certificate_pem());
    write_both([(&key, PRIVATE, &key_pem), (&certificate, 0o644, &certificate_pem)], advice)
}

/// Writes two files with their modes, both or neither. If one exists, the error gives `advice`.
fn write_both(files: [(&Path, u32, &str); 2], advice: &str) -> anyhow::Result<()> {
    let write = |(path, mode, text): (&Path, u32, &str)| {
        let shown = || path.display().to_string();
        let file = OpenOptions::new().write(true).create_new(true).mode(mode).open(path);
        if file.as_ref().is_err_and(|error| error.kind() == ErrorKind::AlreadyExists) {
            bail!("{} already exists: {advice}", shown());
        }
        let mut file = file.with_context(shown)?;
        let written = file.write_all(text.as_bytes()).and_then(|()| file.sync_all());
        let written = written.and_then(|()| replication::sync_parent(path));
        written.with_context(shown).inspect_err(|_| drop(fs::remove_file(path)))
    };
    let [first, second] = files;
    write(first)?;
    // Without the second file the first is useless, and in the way of the next try.
    write(second).inspect_err(|_| drop(fs::remove_file(first.0)))
}

/// Loads the new files as the node will, so that errors show early. Deletes unusable files.
fn check(dir: &Path, node: &str, is_agent: bool) -> anyhow::Result<()> {
    let file = |name: &str, extension: &str| dir.join(format!("{name}.{extension}"));
    let files = PeerTlsFiles {
        ca: file("ca", "crt"),
        certificate: file(node, "crt"),
        key: file(node, "key"),
        is_secret: false,
        text: None,
    };
    if let Err(error) = PeerTls::load(files, (!is_agent).then_some(node)) {
        for extension in ["crt", "key"] {
            drop(fs::remove_file(file(node, extension)));
        }
        return Err(error.into());
    }
    Ok(())
}

const CA_DAYS: u32 = 3652;
const PRIVATE: u32 = 0o600;
