//! The changes that this machine still needs, in an order that may be interrupted anywhere.

use std::fs::{self, DirBuilder, OpenOptions, Permissions};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::os::unix::fs::{PermissionsExt as _, chown, fchown};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use nix::unistd::{Group, User};

use super::configuration::{AGENT_FILE, NODE_FILE};
use super::site::{CONFIG_DIR, check_free, distinct};
use super::systemd::{self, Service, UNIT_DIR};
use super::{Setup, secret, units};
use crate::streams::print_line;

/// The changes in their order.
pub(super) struct Plan(Vec<Change>);

enum Change {
    AddUser,
    /// Creates a directory that only root and the services may enter.
    ConfigDir(PathBuf),
    Write(PathBuf, Vec<u8>, Access),
    /// No change: the operator learns that a file decides, and not the options.
    Keep(PathBuf),
    Units(Vec<(String, String)>),
    Restart(String),
    Enable(Vec<String>),
}

#[derive(Clone, Copy, PartialEq)]
enum Access {
    Public = 0o644,
    Program = 0o755,
    /// For the user of the services alone.
    Secret = 0o600,
}

impl Plan {
    pub(super) fn of(setup: &Setup) -> anyhow::Result<Self> {
        let Setup { site, secrets, node, agent, .. } = setup;
        let mut changes = installation(setup)?;
        let admin = format!("RAFTCACHED_ADMIN={}\n", site.admin());
        let wanted = [
            node.as_ref().map(|_| (secret::NODE.file, &secrets.node, Access::Secret)),
            Some((secret::AGENT.file, &secrets.agent, Access::Secret)),
            node.as_ref()
                .filter(|it| it.text.is_some())
                .map(|_| ("admin.env", &admin, Access::Public)),
        ];
        for (name, text, access) in wanted.into_iter().flatten() {
            let path = site.file(name);
            changes
                .extend((!path.exists()).then(|| Change::Write(path, text.clone().into(), access)));
        }
        let configure = |name, text: &Option<String>| match text {
            Some(text) => Change::Write(site.file(name), text.clone().into(), Access::Public),
            None => Change::Keep(site.file(name)),
        };
        changes.push(configure(AGENT_FILE, &agent.text));
        if node.as_ref().is_some_and(|node| node.text.is_some())
            && Service::ask(&site.agent_unit())?.runs
            && check_free("admin", &agent.admin, "").is_ok()
        {
            // The agent still has the admin port that the new node needs.
            changes.push(Change::Restart(site.agent_unit()));
        }
        changes.extend(node.as_ref().map(|node| configure(NODE_FILE, &node.text)));
        let of_node = node.iter().flat_map(|_| [site.node_unit(), site.backup_timer()]);
        changes.push(Change::Enable([site.agent_unit()].into_iter().chain(of_node).collect()));
        Ok(Self(changes))
    }

    pub(super) fn show(&self) {
        self.0.iter().for_each(|change| print_line(format_args!("would {}", change.text())));
    }

    pub(super) fn execute(self) -> anyhow::Result<()> {
        self.0.into_iter().try_for_each(|change| {
            let text = change.text();
            print_line(format_args!("{text}"));
            change.execute().with_context(|| format!("cannot {text}"))
        })
    }
}

/// What a package would have installed, as far as it is missing.
fn installation(Setup { site, program, .. }: &Setup) -> anyhow::Result<Vec<Change>> {
    let copy = |bytes: &Vec<u8>| Change::Write(program.path.into(), bytes.clone(), Access::Program);
    let mut changes: Vec<_> = program.missing.iter().map(copy).collect();
    let group = Group::from_name(USER)?.map(|group| group.gid.as_raw());
    if group.is_none() || User::from_name(USER)?.is_none() {
        changes.push(Change::AddUser);
    }
    for dir in distinct([CONFIG_DIR.into(), site.config_dir()]) {
        let may_enter = |it: fs::Metadata| it.mode() & 1 != 0 || Some(it.gid()) == group;
        if !fs::metadata(&dir).is_ok_and(may_enter) {
            changes.push(Change::ConfigDir(dir));
        }
    }
    let mut missing = units::all(program.path);
    missing.retain(|(name, _)| !systemd::has_unit(name));
    changes.extend((!missing.is_empty()).then_some(Change::Units(missing)));
    if !Path::new(NEEDRESTART_FILE).exists() {
        changes.push(Change::Write(NEEDRESTART_FILE.into(), NEEDRESTART.into(), Access::Public));
    }
    Ok(changes)
}

impl Change {
    fn text(&self) -> String {
        match self {
            Self::AddUser => format!("add the user {USER}"),
            Self::ConfigDir(path) => format!("create {}", path.display()),
            Self::Write(path, ..) => format!("write {}", path.display()),
            Self::Keep(path) => format!("keep {}", path.display()),
            Self::Units(units) => format!("write {} units into {UNIT_DIR}", units.len()),
            Self::Restart(unit) => format!("restart {unit}, whose clients keep their connections"),
            Self::Enable(units) => format!("enable and start {}", units.join(", ")),
        }
    }

    fn execute(self) -> anyhow::Result<()> {
        match self {
            Self::AddUser => drop(systemd::run("sh", &["-ec", &format!("{SCRIPTLETS}add_user")])?),
            Self::ConfigDir(path) => {
                DirBuilder::new().recursive(true).mode(0o750).create(&path)?;
                fs::set_permissions(&path, Permissions::from_mode(0o750))?;
                let group = Group::from_name(USER)?.context("its group is missing")?;
                chown(&path, None, Some(group.gid.as_raw()))?;
                replication::sync_parent(&path)?;
            }
            Self::Write(path, bytes, access) => write(&path, &bytes, access)?,
            Self::Keep(_) => {}
            Self::Units(units) => write_units(Path::new(UNIT_DIR), units)?,
            Self::Restart(unit) => drop(systemd::run("systemctl", &["restart", &unit])?),
            Self::Enable(units) => {
                systemd::run("systemctl", &["daemon-reload"])?;
                let words = ["enable", "--now", "--no-block"].into_iter();
                let words: Vec<_> = words.chain(units.iter().map(String::as_str)).collect();
                systemd::run("systemctl", &words)?;
                // Only this makes the links of `enable` outlast a power failure.
                rustix::fs::syncfs(fs::File::open("/etc/systemd/system")?)?;
            }
        }
        Ok(())
    }
}

/// Writes units into `dir`.
pub(super) fn write_units(dir: &Path, units: Vec<(String, String)>) -> anyhow::Result<()> {
    units.into_iter().try_for_each(|(name, text)| {
        let path = dir.join(name);
        write(&path, text.as_bytes(), Access::Public).with_context(|| path.display().to_string())
    })
}

/// Creates or replaces a file in one step. The draft has a fixed name, so that a second run removes
/// that of an interrupted one.
fn write(path: &Path, bytes: &[u8], access: Access) -> anyhow::Result<()> {
    path.parent().map(fs::create_dir_all).transpose()?;
    let name = path.file_name().unwrap_or_default().display();
    let draft = path.with_file_name(format!(".{name}.new"));
    let mut options = OpenOptions::new();
    let mut file =
        options.write(true).create(true).truncate(true).mode(access as u32).open(&draft)?;
    if access == Access::Secret {
        let user = User::from_name(USER)?.context("its user is missing")?;
        fchown(&file, Some(user.uid.as_raw()), Some(user.gid.as_raw()))?;
    }
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(draft, path)?;
    Ok(replication::sync_parent(path)?)
}

/// The content of a file. A link without a target is an error, so that it is never replaced.
pub(super) fn read_if_present(path: &Path) -> anyhow::Result<Option<Vec<u8>>> {
    let is_absent = |error: &io::Error| error.kind() == ErrorKind::NotFound && !path.is_symlink();
    match fs::read(path) {
        Err(error) if is_absent(&error) => Ok(None),
        read => read.map(Some).with_context(|| format!("cannot read {}", path.display())),
    }
}

const USER: &str = "raftcached";
const SCRIPTLETS: &str = include_str!("../../../../../dist/scriptlets.sh");
const NEEDRESTART: &str = include_str!("../../../../../dist/needrestart.conf");
const NEEDRESTART_FILE: &str = "/etc/needrestart/conf.d/raftcached.conf";
