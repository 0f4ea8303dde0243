//! The whole run, with memcacheds in every place.

use std::io::{BufRead, BufReader, Read};
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

fn bench(arguments: &[&str]) -> anyhow::Result<Output> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_cluster-benches"));
    command.args(arguments).env_remove("RAFTCACHED_BIN").output().context("running the benchmark")
}

fn read_json(path: &Path) -> anyhow::Result<Value> {
    let json = std::fs::read(path).context("reading the JSON")?;
    serde_json::from_slice(&json).context("parsing the JSON")
}

/// Method: each case runs for a tenth of a second, and every figure must be present and plausible.
/// Speed is not checked, because other tests run at the same time.
#[test]
fn control_run_measures_every_case() -> anyhow::Result<()> {
    if cluster_tests::lacks("memcached") {
        return Ok(());
    }
    let directory = tempfile::tempdir()?;
    let path = directory.path().join("figures.json");
    let json = path.to_str().context("a path in UTF-8")?;
    let output = bench(&["--control", "--seconds", "0.1", "--rounds", "2", "--json", json])?;
    let (table, errors) = (text(&output.stdout), text(&output.stderr));
    ensure!(output.status.success(), "{table}{errors}");
    ensure!(table.contains("CONTROL"), "a control must not pass for a measurement:\n{table}");

    let report = read_json(&path)?;
    let rows = report["cache"]["rows"].as_array().context("rows")?;
    ensure!(rows.len() == 27, "9 cases on 3 targets, not {} rows", rows.len());
    for row in rows {
        let samples = row["samples"].as_array().context("samples")?;
        ensure!(samples.len() == 2, "two rounds: {row}");
        for sample in samples {
            for figure in ["operations_per_s", "cpu_us", "latency_us_p50", "generator_cpus"] {
                ensure!(0.0 < sample[figure].as_f64().context(figure)?, "{figure} in {row}");
            }
            let (p50, p99) = (&sample["latency_us_p50"], &sample["latency_us_p99"]);
            ensure!(p50.as_f64() <= p99.as_f64(), "{row}");
        }
    }
    Ok(())
}

#[test]
fn a_missing_binary_is_named() -> anyhow::Result<()> {
    if cluster_tests::lacks("memcached") {
        return Ok(());
    }
    let cases = [
        (&["--raftcached", "/nowhere/raftcached"][..], "no raftcached at /nowhere/raftcached"),
        (&["--memcached", "/nowhere/memcached"], "starting memcached"),
    ];
    for (arguments, want) in cases {
        let output = bench(arguments)?;
        let errors = text(&output.stderr);
        ensure!(output.status.code() == Some(1) && errors.contains(want), "{errors}");
        ensure!(!errors.contains("fsync-"), "a measurement came first: {errors}");
    }
    Ok(())
}

/// Method: `true` stands for each program, and its help names no `--count`.
#[test]
fn an_old_redis_is_refused_at_the_start() -> anyhow::Result<()> {
    if !cluster_tests::Bed::is_possible() {
        return Ok(());
    }
    let directory = tempfile::tempdir()?;
    let [server, client] = ["redis-server", "redis-cli"].map(|name| directory.path().join(name));
    [&server, &client].into_iter().try_for_each(|path| symlink("/bin/true", path))?;
    let server = server.to_str().context("a path in UTF-8")?;
    let output = bench(&["--raftcached", server, "--memcached", server, "--redis", server])?;
    let errors = text(&output.stderr);
    ensure!(output.status.code() == Some(1) && errors.contains("has no --count"), "{errors}");
    Ok(())
}

/// Method: interrupt a long run in its first case, and check that its child processes are gone.
#[test]
fn an_interrupted_run_leaves_no_process() -> anyhow::Result<()> {
    if cluster_tests::lacks("memcached") {
        return Ok(());
    }
    let mut command = Command::new(env!("CARGO_BIN_EXE_cluster-benches"));
    command.args(["--control", "--seconds", "600"]).stdout(Stdio::null()).stderr(Stdio::piped());
    let mut run = command.spawn().context("starting the benchmark")?;
    let mut errors = BufReader::new(run.stderr.take().context("standard error")?);
    let mut line = String::new();
    errors.read_line(&mut line)?;
    ensure!(line == "idle\n", "the run did not get as far as its first measurement: {line}");

    let pid = Pid::from_raw(run.id().try_into()?);
    let children = std::fs::read_dir(format!("/proc/{pid}/task"))?
        .map(|thread| std::fs::read_to_string(thread?.path().join("children")))
        .collect::<Result<String, _>>()?;
    let children: Vec<&str> = children.split_ascii_whitespace().collect();
    ensure!(children.len() == 3, "three memcacheds: {children:?}");
    kill(pid, Signal::SIGTERM)?;
    let start = Instant::now();
    while run.try_wait()?.is_none() {
        if Duration::from_secs(10) < start.elapsed() {
            run.kill()?;
            bail!("the run did not end");
        }
        std::thread::sleep(Duration::from_millis(5));
    }
    errors.read_to_string(&mut line)?;
    ensure!(run.wait()?.code() == Some(1) && line.ends_with("error: interrupted\n"), "{line}");
    for child in children {
        ensure!(!Path::new("/proc").join(child).exists(), "process {child} was left behind");
    }
    Ok(())
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
