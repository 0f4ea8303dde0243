//! The page of the admin API.
//!
//! A router cannot list its paths, so [`ROUTES`] describes them, and a test compares that list with
//! the routers' source. The JSON fields come from the doc comments of the serialized structs.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use super::{check, table};

#[test]
fn the_page_of_the_admin_api_is_up_to_date() {
    let source = source(&SOURCES);
    let mut page = INTRODUCTION.to_owned();
    let mut objects = Vec::new();
    let rows = ROUTES.map(|(request, body, text)| {
        let body = link(body, &source, &mut objects);
        [format!("`{request}`"), body, link(text, &source, &mut objects)]
    });
    page += &table(["Request", "Body", "Effect and reply"], rows);
    page += "\n## Objects\n\nA field that does not apply may be `null` or absent.\n";
    // Describing an object appends the objects that it contains.
    let mut done = 0;
    while let Some(name) = objects.get(done).cloned() {
        let rows = fields(&name, &source).unwrap().into_iter().map(|[field, kind, text]| {
            [format!("`{field}`"), link(&json_type(&kind), &source, &mut objects), text]
        });
        let fields = table(["Field", "Type", "Meaning"], rows);
        write!(page, "\n### {name}\n{fields}").unwrap();
        done += 1;
    }
    check("reference/admin-api.md", &page);
}

#[test]
fn every_route_is_described() {
    let source = source(&SOURCES[..1]);
    // Both `.route("/path", ...)` and the rows of `RESIZE_ROUTES` begin in this way.
    let routed = source.split("(\"/").skip(1).filter_map(|rest| rest.split_once("\", "));
    let routed: BTreeSet<_> = routed.map(|(path, _)| format!("/{path}")).collect();
    let described = ROUTES.map(|(request, ..)| request.split_once(' ').unwrap().1.to_owned());
    assert_eq!(routed, BTreeSet::from(described));
}

/// The text of these modules and their submodules, without their tests.
fn source(modules: &[&str]) -> String {
    let crates = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut files: Vec<PathBuf> = Vec::new();
    for module in modules {
        files.push(crates.join(format!("{module}.rs")));
        let inner = fs::read_dir(crates.join(module)).into_iter().flatten();
        files.extend(inner.map(|entry| entry.unwrap().path()));
    }
    files.retain(|path| path.extension().is_some_and(|it| it == "rs"));
    files.retain(|path| !path.ends_with("tests.rs"));
    files.sort();
    let texts = files.iter().map(|path| fs::read_to_string(path).unwrap());
    texts.map(|text| text.split("\nmod tests {").next().unwrap().to_owned()).collect()
}

/// The name, Rust type and doc comment of each field of the struct `name`.
fn fields(name: &str, source: &str) -> Option<Vec<[String; 3]>> {
    let (_, body) = source.split_once(&format!("struct {name} {{\n"))?;
    let (mut fields, mut comment) = (Vec::new(), Vec::new());
    for line in body.lines().take_while(|line| *line != "}").map(str::trim) {
        if let Some(text) = line.strip_prefix("/// ") {
            comment.push(text);
        } else if let Some((field, kind)) = line.trim_start_matches("pub ").split_once(": ") {
            assert!(!comment.is_empty(), "{name}::{field} needs a doc comment for the manual");
            let text = for_json(&std::mem::take(&mut comment).join(" "));
            fields.push([field.to_owned(), kind.trim_end_matches(',').to_owned(), text]);
        }
    }
    Some(fields)
}

/// Removes from a doc comment what only readers of Rust can use.
fn for_json(comment: &str) -> String {
    let text = comment.split_once("; see [`").map_or(comment.into(), |it| format!("{}.", it.0));
    text.replace("`None`", "absent or `null`")
        .replace("[`", "`")
        .replace("`]", "`")
        .replace("::", ".")
}

/// Names a Rust type as JSON has it. A struct becomes `{Name}`, for [`link`].
fn json_type(kind: &str) -> String {
    match kind.strip_suffix('>').and_then(|kind| kind.split_once('<')) {
        Some(("Option", inner)) => json_type(inner),
        Some(("Vec", inner)) => format!("array of {}", json_type(inner)),
        _ => match kind {
            "String" | "HostPort" => "string".to_owned(),
            "Severity" => "`ok`, `degraded`, `read_only`, `failing` or `no_quorum`".to_owned(),
            "RefusedCommands" => "object: a count for each name".to_owned(),
            "KeyBytes" => "string, or array of bytes".to_owned(),
            "KeyState" => {
                "`exists`, `expired`, `evicted`, `deleted`, `flushed` or `unknown`".to_owned()
            }
            "bool" => "boolean".to_owned(),
            "f64" | "u32" | "u64" | "usize" | "NonZeroU16" => "number".to_owned(),
            _ => format!("{{{kind}}}"),
        },
    }
}

/// Turns `{Name}` into a link to that object's section, and adds the name to `objects`.
fn link(text: &str, source: &str, objects: &mut Vec<String>) -> String {
    let Some((before, rest)) = text.split_once('{') else { return text.to_owned() };
    let (name, after) = rest.split_once('}').unwrap();
    assert!(fields(name, source).is_some(), "{name} is not in SOURCES, and not in json_type");
    if !objects.iter().any(|known| known == name) {
        objects.push(name.to_owned());
    }
    format!("{before}[{name}](#{}){after}", name.to_lowercase())
}

/// The modules with the serialized structs, below `crates/`. The first one has the routers.
const SOURCES: [&str; 7] = [
    "raftcached/src/run/admin",
    "client/src/agent/report",
    "client/src/link/explanation",
    "replication/src/facts",
    "replication/src/recover/survivor",
    "replication/src/resize/request",
    "replication/src/status",
];

/// Each request with its body, and its effect and reply.
#[rustfmt::skip]
const ROUTES: [(&str, &str, &str); 24] = [
    ("GET /", "", "The web console."),
    ("GET /livez", "", "Status 200 while the process runs."),
    ("GET /readyz", "", "Status 200 if the process can read and write, else 503 with the reason. With the query `exclude=write`, reads are enough."),
    ("GET /metrics", "", "The [metrics](metrics.md)."),
    ("GET /v1/status", "", "{ClusterStatus}, as from `raftcached status -o json`."),
    ("POST /v1/drain", "", "As `drain`. The query `force=true` stands for `--force`. Replies with `draining`."),
    ("POST /v1/certs/reload", "", "Reloads the secret or the certificates for peers. Replies with `changed`, `ca`, `certificate` and `key`."),
    ("POST /v1/operator-socket", "", "Names the local socket of `backup`, `restore` and `import`."),
    ("POST /v1/explain", "{Explain}", "As [`explain`](../explain.md). Replies with an {Explanation}."),
    ("POST /v1/leader", "", "As `member move-leader`: transfers leadership to the voter in the query `to=NAME`, or else to the fittest one. Replies with the text `NAME leads`. The new leader ignores higher priorities for its term, which the status shows as `priorities_suspended`."),
    ("GET /v1/history", "", "{Samples} of the last ten minutes, for the console."),
    ("POST /v1/members/add", "{Add}", "As `member add`. Replies with `steps`, an array of lines."),
    ("POST /v1/members/remove", "{Remove}", "As `member remove`. Replies with `steps`."),
    ("POST /v1/members/replace", "{Replace}", "As `member replace`. Replies with `steps`."),
    ("POST /v1/members/recover", "{Recover}", "As `member recover`. Replies with `begun`, and with a {Survivor} in `survivor`."),
    ("POST /v1/members/open", "", "As `member open`. Replies with `steps`."),
    ("POST /v1/members/finish-upgrade", "", "As `member finish-upgrade`. Replies with `steps`."),
    ("POST /v1/grow", "{MoveKeys}", "As `grow`. Replies with a {ResizePlan}."),
    ("POST /v1/shrink", "{MoveKeys}", "As `shrink`. Replies with a {ResizePlan}."),
    ("POST /v1/shards/rebalance", "{MoveKeys}", "As `shard rebalance`. Replies with a {ResizePlan}."),
    ("POST /v1/shards/cancel", "{MoveKeys}", "As `shard cancel`. Replies with a {ResizePlan}."),
    ("POST /v1/shards/write-off", "{MoveKeys}", "As `shard write-off`. Replies with a {ResizePlan}."),
    ("POST /v1/shards/locate", "{MoveKeys}", "As `shard locate`. Replies with a {ResizePlan}."),
    ("POST /v1/shards/forget", "{MoveKeys}", "As `shard forget`. Replies with a {ResizePlan}."),
];

const INTRODUCTION: &str = "\
# Admin API

Nodes and agents serve HTTP on their [admin port](../security.md#ports), and the
[commands](commands.md) use it. Agents lack `/v1/leader` and the paths below it in the table. The port
of `--metrics-listen` has only `/metrics`, `/livez` and `/readyz`.

A `POST` is accepted only from root or the process's own user, on the same machine. Its body is a JSON
object of at most 16 KiB, in which booleans, arrays and `rate_mib` are optional.

A failure has a JSON object with the field `error`. Its status is 400 for a malformed request, 403 for
a caller that is not allowed, 404 for an unknown path or node, 409 for a refusal, 503 without a leader,
and 504 if the outcome is unknown.

## Requests
";
