//! The pages of options and commands, from the definition of the command line.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use clap::{Arg, Command, CommandFactory as _};

use super::{check, table};
use crate::commands::cli::{Cli, subcommands};

#[test]
fn the_page_of_options_is_up_to_date() {
    check("options.md", &options("server", NODE, "Configuration file"));
}

#[test]
fn the_page_of_agent_options_is_up_to_date() {
    check("reference/agent-options.md", &options("agent", AGENT, "General"));
}

#[test]
fn the_page_of_commands_is_up_to_date() {
    let mut cli = Cli::command();
    // Building gives each subcommand its full name, and the options of its parents.
    cli.build();
    let mut page = COMMANDS.to_owned();
    let summary = |command: &Command| {
        let name = command.get_name();
        [format!("[`{name}`](#{name})"), format!("{}.", command.get_about().unwrap())]
    };
    page += &table(["Command", "Purpose"], subcommands(&cli).map(summary));
    subcommands(&cli).for_each(|command| describe(command, "##", &mut page));
    check("reference/commands.md", &page);
}

/// Appends the section of a command, and those of its subcommands.
fn describe(command: &Command, level: &str, page: &mut String) {
    let name = command.get_bin_name().unwrap().trim_start_matches("raftcached ");
    let about = command.get_long_about().or(command.get_about()).unwrap().to_string();
    let (summary, more) = about.split_once("\n\n").unwrap_or((&about, ""));
    let usage = command.clone().render_usage().to_string().replace("Usage: ", "");
    let text = format!("{}. {more}", summary.trim_end_matches('.'));
    writeln!(page, "\n{level} {name}\n\n`{usage}`\n\n{}", text.trim_end()).unwrap();
    match name {
        "server" => *page += "\nSee the [options of a node](../options.md).\n",
        "agent" => *page += "\nSee the [options of an agent](agent-options.md).\n",
        _ if command.has_subcommands() => {
            subcommands(command).for_each(|inner| describe(inner, "###", page));
        }
        _ => *page += &table(HEAD, shown(command).map(row)),
    }
}

/// One table for each heading of a command's help. `first` heads the options that have none.
fn options(command: &str, introduction: &str, first: &str) -> String {
    let cli = Cli::command();
    let command = cli.find_subcommand(command).unwrap();
    let mut seen = BTreeSet::new();
    let mut page = introduction.to_owned();
    for heading in shown(command).map(Arg::get_help_heading).filter(|it| seen.insert(*it)) {
        let rows = shown(command).filter(|arg| arg.get_help_heading() == heading).map(row);
        write!(page, "\n## {}\n{}", heading.unwrap_or(first), table(HEAD, rows)).unwrap();
    }
    page
}

fn shown(command: &Command) -> impl Iterator<Item = &Arg> {
    let is_common = |arg: &Arg| matches!(arg.get_long(), Some("help" | "version"));
    command.get_arguments().filter(move |arg| !arg.is_hide_set() && !is_common(arg))
}

fn row(arg: &Arg) -> [String; 4] {
    let value = arg.get_value_names().map(|names| names[0].as_str());
    let value = value.filter(|name| arg.get_action().takes_values() && *name != "BOOL");
    let short = arg.get_short().map(|short| format!("`-{short}`, ")).unwrap_or_default();
    let long = arg.get_long().map(|long| format!("--{long}"));
    let words: Vec<_> = long.as_deref().into_iter().chain(value).collect();
    let environment = arg.get_env().map(|name| format!("`{}`", name.display())).unwrap_or_default();

    let help = arg.get_help().unwrap().to_string();
    let (text, default) = match (help.split_once(" [default: "), arg.get_default_values()) {
        (Some((text, default)), _) => (text, default.trim_end_matches(']')),
        (None, [default]) if value.is_some() => (help.as_str(), default.to_str().unwrap()),
        (None, _) if arg.get_env().is_some() && value.is_none() => (help.as_str(), "false"),
        (None, _) => (help.as_str(), ""),
    };
    let mut text = format!("{text}.");
    let long_help = arg.get_long_help().map(ToString::to_string).unwrap_or_default();
    if let Some((_, more)) = long_help.split_once("\n\n") {
        write!(text, " {}", more.replace('\n', " ").replace("  ", " ")).unwrap();
    }
    for possible in arg.get_possible_values().iter().filter(|_| value.is_some()) {
        if let Some(meaning) = possible.get_help() {
            write!(text, " `{}`: {meaning}.", possible.get_name()).unwrap();
        }
    }
    [format!("{short}`{}`", words.join(" ")), environment, default.to_owned(), text]
}

const HEAD: [&str; 4] = ["Option", "Environment", "Default", "Description"];

const NODE: &str = "\
# Options of a node

These are the options of `raftcached server`. The word `server` is optional, and so is `agent` before
`--cluster`. After either word, an argument that is not an option is refused with exit status 64,
unless it is a redirection such as `2>&1`. Otherwise it is ignored with a warning, as by memcached.

The command line overrides the environment, which overrides the [TOML file](examples/raftcached.toml)
of `--config`. Its keys are the long names: `memory-limit = 1024`. Options without a variable are for
the command line only, except `verbose`. A switch also takes `true`, `false`, `yes`, `no`, `on`, `off`,
`1` or `0`, in any case.

`-vv` logs each request on the node or agent that receives it: the client, the command, up to 8 keys,
and the length and TTL of a stored value. Values, passwords and replies are never logged. **Keys are
often session ids,** so protect that log. `RUST_LOG=warn,requests=info` also shows requests.
";

const AGENT: &str = "\
# Options of an agent

These are the options of [`raftcached agent`](../agents.md). They are written like the
[options of a node](../options.md).
";

const COMMANDS: &str = "\
# Commands

`raftcached COMMAND --help` prints the same descriptions.

For another admin port, set `RAFTCACHED_ADMIN=HOST:PORT`, which every command with an admin \
address reads. Where a table names `RAFTCACHED_CLUSTER`, that variable takes precedence.
";
