//! Wrong use of the program: what it says, and the exit status that scripts rely on.

use std::net::TcpListener;
use std::process::{Command, Output, Stdio};

use anyhow::{Context as _, Result, ensure};

/// Runs the program to its end with an environment of nothing but `environment`.
fn raftcached(words: &[&str], environment: &[(&str, &str)]) -> Result<(Option<i32>, String)> {
    let Output { status, stdout, stderr } = Command::new(env!("CARGO_BIN_EXE_raftcached"))
        .args(words)
        .env_clear()
        .envs(environment.iter().copied())
        .stdin(Stdio::null())
        .output()
        .with_context(|| format!("raftcached {words:?}"))?;
    let text = [stdout, stderr].concat();
    Ok((status.code(), String::from_utf8(text)?))
}

/// Method: each command line of the table must exit by itself, with the given status and text.
#[test]
fn refusals_have_a_status_and_name_the_option() -> Result<()> {
    let cases: &[(&str, i32, &str)] = &[
        ("server --frobnicate", 64, "--frobnicate"),
        ("server -p 70000", 64, "--port"),
        ("server -P=", 64, "--pidfile"),
        ("server -S", 64, "--sasl-pwdb"),
        ("server -Z", 64, "--ssl-chain-cert"),
        ("server -Z --ssl-chain-cert /no/such -p -1", 64, "/no/such"),
        ("server -B http", 64, "--protocol"),
        ("server -o frobnicate", 1, "Illegal suboption \"frobnicate\""),
        ("server --durability os", 64, "--durability needs --data-dir"),
        ("server -U 11211 -Y /no/such", 64, "-U (--udp-port) cannot be used with -S or -Y"),
        ("server -t 0", 64, "-t (--threads) 0"),
        ("server -m 2 -I 2m", 64, "-I (--max-item-size)"),
        ("server --heartbeat 60", 64, "--heartbeat 60"),
        ("server --config /no/such/file", 64, "/no/such/file"),
        ("server --peer-ca a", 64, "--peer-cert and --peer-key missing"),
        (
            "server --peer-ca /no/ca --peer-cert b --peer-key c",
            64,
            "--peer-ca /no/ca: cannot be read",
        ),
        ("server -p 0 --peer-listen 0.0.0.0:0 --admin-listen 127.0.0.1:0", 64, "--insecure-peers"),
        ("cert issue n1", 2, "--dir"),
        ("cert issue n1 --dir /no/such --host n1", 1, "/no/such/ca.key"),
        ("cert issue n1 --dir /no/such --host n1 --days 0", 2, "--days"),
        ("cert issue n/1 --dir /no/such --host n1", 1, "NAME \"n/1\""),
        ("dev --port 60000", 64, "--port 60000"),
        ("dev --with-page 8081 --port 60000", 64, "--port 60000"),
        ("memcached --frobnicate", 64, "--frobnicate"),
        ("server -S", 64, "sasldb"),
        ("dev --respawn soon", 64, "--respawn"),
        ("dev -I 1g", 64, "-I (--max-item-size)"),
        ("dev --heartbeat fast", 64, "--heartbeat"),
        ("status --cluster nowhere", 2, "--cluster"),
        ("status -o xml", 2, "xml"),
        ("server --drain-time 60001", 64, "--drain-time 60001"),
        ("health --admin nowhere", 2, "--admin"),
        ("health --ready --live", 2, "--live"),
        ("drain --admin nowhere", 2, "--admin"),
        ("member", 2, "Usage"),
        ("member add n4", 2, "--peer"),
        ("member remove", 2, "<NAME>"),
        ("member recover", 2, "--from"),
        ("agent", 64, "--cluster"),
        ("agent --cluster n1", 64, "--cluster"),
        ("agent --cluster n1:21211 --join n1:21211", 64, "--join is for nodes"),
        ("--version", 0, env!("CARGO_PKG_VERSION")),
        ("server -h", 0, "--bootstrap-expect"),
        ("server -V", 0, env!("CARGO_PKG_VERSION")),
    ];
    for (line, want, text) in cases {
        let words: Vec<_> = line.split_whitespace().collect();
        let (status, shown) = raftcached(&words, &[])?;
        ensure!(status == Some(*want), "raftcached {line}: status {status:?}: {shown}");
        ensure!(shown.contains(text), "raftcached {line}: {shown}");
    }
    Ok(())
}

#[test]
fn the_environment_is_checked_like_flags_and_loses_to_them() -> Result<()> {
    let cases = [
        ("server", "RAFTCACHED_THREADS", "0", "-t (--threads) 0"),
        ("server", "RAFTCACHED_PORT", "x", "--port"),
        ("server", "RAFTCACHED_DURABILITY", "never", "possible values: fsync, os"),
        ("server", "RAFTCACHED_DISABLE_EVICTIONS", "perhaps", "--disable-evictions"),
        ("server -t 999", "RAFTCACHED_THREADS", "0", "-t (--threads) 999"),
    ];
    for (line, name, value, text) in cases {
        let words: Vec<_> = line.split(' ').collect();
        let (status, shown) = raftcached(&words, &[(name, value)])?;
        ensure!(status == Some(64), "{line}, {name}={value}: status {status:?}: {shown}");
        ensure!(shown.contains(text), "{line}, {name}={value}: {shown}");
    }
    Ok(())
}

#[test]
fn a_command_line_means_the_same_without_its_command() -> Result<()> {
    let cases: &[(&str, &[&str], i32, &str)] = &[
        ("agent", &["--cluster", "127.0.0.1:1", "-t 2"], 0, "can be used"),
        ("agent", &["--cluster=127.0.0.1:1", "--data-dir", "d"], 64, "--data-dir is for nodes"),
        ("agent", &["--cluster", "127.0.0.1:1", "status"], 64, "write the command before"),
        ("agent", &["--take-over"], 64, "--cluster"),
        ("agent", &["--cluster", "127.0.0.1:1", "2>&1"], 0, "not options: 2>&1"),
        ("server", &["-t 2", "-c", " 10", ">>", "log", "2>&1"], 0, "not options: >> log 2>&1"),
        ("server", &["--join", "127.0.0.1:1", "127.0.0.1:2"], 64, "with commas"),
        ("server", &["--enable-ssl", "False", "-S", "no"], 0, "can be used"),
        ("server", &["--enable-ssl", "1"], 64, "needs a certificate"),
    ];
    for (command, words, want, text) in cases {
        for start in [&[*command, "--check"] as &[&str], &["--check"]] {
            let line = [start, words].concat();
            let (status, shown) = raftcached(&line, &[])?;
            ensure!(status == Some(*want) && shown.contains(text), "{line:?}: {status:?}: {shown}");
        }
    }
    Ok(())
}

#[test]
fn without_a_command_stray_words_are_ignored_as_in_memcached() -> Result<()> {
    let cases: &[(&[&str], i32, &str)] = &[
        (&["-m", "2", "g"], 0, "not options: g"),
        (&["--cluster", "127.0.0.1:1", "2>&1"], 0, "not options: 2>&1"),
        (&["-S", "0"], 64, "needs a file of users"),
    ];
    for (words, want, text) in cases {
        let (status, shown) = raftcached(&[&["--check"], *words].concat(), &[])?;
        ensure!(status == Some(*want) && shown.contains(text), "{words:?}: {status:?}: {shown}");
    }
    Ok(())
}

#[test]
fn the_environment_is_read_as_people_write_it() -> Result<()> {
    let cases = [
        ("RAFTCACHED_ENABLE_SSL", "True", 64, "needs a certificate"),
        ("RAFTCACHED_ENABLE_SSL", "1\r", 64, "needs a certificate"),
        ("RAFTCACHED_ENABLE_SSL", "OFF", 0, "can be used"),
        ("RAFTCACHED_THREADS", "999 ", 64, "-t (--threads) 999"),
        ("RAFTCACHED_NAME", "n1\r", 0, "can be used"),
        ("RAFTCACHED_DATA_DIR", "data ", 0, "warning: RAFTCACHED_DATA_DIR is \"data \""),
        ("RAFTCACHED_DATA_DIR", "\"data\" ", 64, "remove the quotation marks"),
        ("RAFTCACHED_PIDFILE", "~/pid", 0, "only a shell expands ~"),
        ("RAFTCACHED_SECRET_FILE", "s\r", 64, "warning: RAFTCACHED_SECRET_FILE is \"s\\r\""),
        ("MEMCACHED_SASL_PWDB", " users", 64, "warning: MEMCACHED_SASL_PWDB"),
        ("RAFTCACHED_AGENT_CLUSTER", "127.0.0.1:1", 64, "run raftcached agent"),
        ("RAFTCACHED_JION", "127.0.0.1:1", 64, "would run alone: set RAFTCACHED_JOIN"),
    ];
    for (name, value, want, text) in cases {
        let (status, shown) = raftcached(&["server", "--check"], &[(name, value)])?;
        ensure!(
            status == Some(want) && shown.contains(text),
            "{name}={value}: {status:?}: {shown}"
        );
    }
    Ok(())
}

/// Method: the port in the option file is taken, so both commands end as soon as they have read all
/// options.
#[test]
fn links_of_kubernetes_and_docker_are_no_options() -> Result<()> {
    let taken = TcpListener::bind("127.0.0.1:0")?;
    let address = taken.local_addr()?;
    let directory = tempfile::tempdir()?;
    let path = directory.path().join("toml");
    std::fs::write(&path, format!("port = {}\nadmin-listen = \"127.0.0.1:0\"\n", address.port()))?;
    let config = path.to_str().context("a path in UTF-8")?;
    let links = [
        ("RAFTCACHED_PORT", "tcp://10.96.12.3:11211"),
        ("RAFTCACHED_UDP_PORT", "udp://10.96.12.4:11211"),
        ("RAFTCACHED_NAME", "/shop/raftcached"),
        ("RAFTCACHED_SERVICE_HOST", "10.96.12.3"),
        ("RAFTCACHED_PORT_11211_TCP_PROTO", "tcp"),
    ];
    for command in [&["server"] as &[&str], &["agent", "--cluster", "127.0.0.1:1"]] {
        let (status, shown) = raftcached(&[command, &["--config", config]].concat(), &links)?;
        ensure!(status == Some(71), "{command:?}: status {status:?}: {shown}");
        ensure!(shown.contains(&format!("{address} is already in use")), "{command:?}: {shown}");
        let ignored = links.map(|(name, value)| shown.contains(&format!("{name}={value} ignored")));
        ensure!(ignored == [true, true, true, false, false], "{command:?}: {shown}");
    }
    Ok(())
}

#[test]
fn help_fits_100_columns_in_a_pipe() -> Result<()> {
    for command in [&[] as &[&str], &["server"], &["agent"], &["import"], &["member", "recover"]] {
        for option in ["-h", "--help"] {
            let (_, help) = raftcached(&[command, &[option]].concat(), &[])?;
            ensure!(help.lines().all(|line| line.chars().count() <= 100), "{help}");
        }
    }
    Ok(())
}

/// memcached's own test suite detects features by the help, which must not list a missing flag.
#[test]
fn help_lists_only_what_there_is() -> Result<()> {
    let (_, agent) = raftcached(&["agent", "-h"], &[])?;
    let (_, server) = raftcached(&["server", "-h"], &[])?;
    for of_nodes in ["--join", "--data-dir", "--election-timeout"] {
        ensure!(server.contains(of_nodes) && !agent.contains(of_nodes), "{of_nodes}: {agent}");
    }
    for absent in ["stdin-eof", "begin-from", "ext_path", "proxy_config", "no_drop_privileges"] {
        ensure!(!server.contains(absent), "{absent}: {server}");
    }
    for present in ["unix-socket", "sasl", "enable-ssl"] {
        ensure!(server.contains(present), "{present}: {server}");
    }
    Ok(())
}

#[test]
fn an_address_in_use_is_named_before_anything_starts() -> Result<()> {
    let taken = TcpListener::bind("127.0.0.1:0")?;
    let address = taken.local_addr()?.to_string();
    let port = taken.local_addr()?.port().to_string();
    let free = "127.0.0.1:0";
    let cases: &[(&str, &[&str])] = &[
        ("client", &["-p", &port, "--peer-listen", free, "--admin-listen", free]),
        ("peer", &["-p", "0", "--peer-listen", &address, "--admin-listen", free]),
        ("admin", &["-p", "0", "--peer-listen", free, "--admin-listen", &address]),
    ];
    for (purpose, words) in cases {
        let (status, shown) = raftcached(&[&["server"], *words].concat(), &[])?;
        ensure!(status == Some(71), "{purpose}: status {status:?}: {shown}");
        let want = format!("{purpose} address {address} is already in use");
        ensure!(shown.contains(&want), "{purpose}: {shown}");
        let option =
            if *purpose == "client" { "-p".to_owned() } else { format!("--{purpose}-listen") };
        ensure!(shown.contains(&format!("with {option}")), "{purpose}: {shown}");
    }
    Ok(())
}

#[test]
fn check_refuses_a_metrics_address_that_the_process_itself_would_hold() -> Result<()> {
    let cases = [
        ("server -p 11212", "127.0.0.1:31212", Some("--admin-listen")),
        ("server -p 11212", "[::]:31212", Some("--admin-listen")),
        ("server", "0.0.0.0:21211", Some("--peer-listen")),
        ("server -l *", "127.0.0.2:11211", Some("-p")),
        ("server --redis-listen localhost:6379", "127.0.0.1:6379", Some("--redis-listen")),
        ("agent --cluster 127.0.0.1:1", "0.0.0.0:31211", Some("--admin-listen")),
        ("agent --cluster 127.0.0.1:1", "0.0.0.0:21211", None),
        ("server", "[::]:31212", None),
        ("server", "127.0.0.2:31211", None),
        ("server -l 0.0.0.0", "[::1]:11211", None),
        ("server -l ::", "0.0.0.0:11211", None),
        ("server -l [::]", "[::]:11211", Some("-p")),
        ("server --admin-listen 127.0.0.1:0", "127.0.0.1:0", None),
    ];
    for (line, metrics, holder) in cases {
        let words: Vec<_> =
            line.split(' ').chain(["--check", "--metrics-listen", metrics]).collect();
        let (status, shown) = raftcached(&words, &[])?;
        let (want, text) = match holder {
            Some(option) => (64, format!("{metrics} is also the address of {option}:")),
            None => (0, "can be used".to_owned()),
        };
        ensure!(status == Some(want) && shown.contains(&text), "{words:?}: {status:?}: {shown}");
    }
    Ok(())
}

#[test]
fn status_and_health_of_nobody() -> Result<()> {
    // The listener is dropped at once, so the port refuses connections.
    let nobody = TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string();
    let (status, shown) = raftcached(&["status", "--cluster", &nobody], &[])?;
    ensure!(status == Some(1) && shown.starts_with("unhealthy: no node responds"), "{shown}");
    let (status, shown) = raftcached(&["status", "--cluster", &nobody, "-o", "json"], &[])?;
    ensure!(status == Some(1) && shown.contains("\"quorum\":false"), "{shown}");
    let (status, shown) = raftcached(&["health", "--admin", &nobody], &[])?;
    ensure!(status == Some(1) && shown.contains("not ready"), "{shown}");
    Ok(())
}
