//! The systemd units: those of `dist/debian`, and a template of each for further clusters.

use super::program::PACKAGED;

macro_rules! sources {
    ($($name:literal),*) => {
        [$(($name, include_str!(concat!("../../../../../dist/debian/", $name)))),*]
    };
}

/// The file name and the text of each unit, for the program at the path `program`.
pub(super) fn all(program: &str) -> Vec<(String, String)> {
    let plain = SOURCES.map(|(name, text)| (name.to_owned(), text.to_owned()));
    let templates = SOURCES.iter().filter(|(name, _)| !name.contains('@')).map(|(name, text)| {
        (name.replace('.', "@."), text.lines().filter_map(template_line).collect())
    });
    let units = plain.into_iter().chain(templates);
    units.map(|(name, text)| (name, text.replace(PACKAGED, program))).collect()
}

/// An instance refers only to units and directories of its own. Its directories have an `@`, so that
/// an instance called "backup" or "agent" takes none of the first cluster. Its admin address is an
/// argument, so that an unset variable is an error, and never the address of the first cluster.
fn template_line(line: &str) -> Option<String> {
    let mut line = line.replace("/etc/raftcached/", "/etc/raftcached/%i/");
    for name in ["raftcached", "raftcached-agent", "raftcached-retry", "raftcached-agent-retry"] {
        line = line.replace(&format!("{name}.service"), &format!("{name}@%i.service"));
        line = line.replace(&format!("@{name}.target"), &format!("@{name}@%i.target"));
    }
    line = line.replace("/var/lib/raftcached-backup", "/var/lib/raftcached-backup@%i");
    let (key, value) = line.split_once('=').unwrap_or((&line, ""));
    let command = value.strip_prefix(PACKAGED).and_then(|words| words.split_whitespace().next());
    let (before, after) = match (key, command) {
        ("Description", _) => ("", " (%i)"),
        ("StateDirectory" | "RuntimeDirectory", _) => ("", "@%i"),
        ("EnvironmentFile", _) if value.ends_with("admin.env") => return None,
        (_, Some("server")) => (ADMIN_FILE, " --admin-listen ${RAFTCACHED_ADMIN}"),
        (_, Some("backup")) => (ADMIN_FILE, " --admin ${RAFTCACHED_ADMIN}"),
        (_, Some("agent")) => ("", " --admin-listen ${RAFTCACHED_ADMIN_LISTEN}"),
        _ if line.contains("systemctl edit ") => ("", "@NAME"),
        _ => ("", ""),
    };
    Some(format!("{before}{line}{after}\n"))
}

/// Parses a path that a unit needs no quotes for.
pub(super) fn program_path(text: &str) -> Result<String, &'static str> {
    let is_plain = text.bytes().all(|it| it.is_ascii_alphanumeric() || b"/._+-".contains(&it));
    let is_path = is_plain && text.starts_with('/');
    is_path.then(|| text.to_owned()).ok_or("expected an absolute path of letters, digits and /._+-")
}

const ADMIN_FILE: &str = "EnvironmentFile=/etc/raftcached/%i/admin.env\n";
const SOURCES: [(&str, &str); 7] = sources![
    "raftcached.service",
    "raftcached-retry.service",
    "raftcached-agent.service",
    "raftcached-agent-retry.service",
    "raftcached-backup.service",
    "raftcached-backup.timer",
    "raftcached-wanted@.target"
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_unit_of_the_packages_is_among_the_sources() {
        let dir = concat!(env!("CARGO_MANIFEST_DIR"), "/../../dist/debian");
        let files = std::fs::read_dir(dir).unwrap().map(|file| file.unwrap().file_name());
        let units = files.filter(|name| name.to_str().unwrap().starts_with("raftcached"));
        assert_eq!(units.count(), SOURCES.len());
    }

    #[test]
    fn an_instance_names_nothing_of_the_first_cluster() {
        let units = all("/opt/program");
        let templates = &units[SOURCES.len()..];
        assert_eq!(templates.len(), 6);
        for (name, text) in templates {
            let is_prose =
                |line: &&str| ["#", "Doc", "Desc", "User"].iter().any(|it| line.starts_with(it));
            let words =
                text.lines().filter(|line| !is_prose(line)).flat_map(|line| line.split(' '));
            for word in words.filter(|word| word.contains("raftcached")) {
                assert!(word.contains("%i") || word.contains("%N"), "{name}: {word}");
            }
        }
    }
}
