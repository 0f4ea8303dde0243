//! Import from servers that need TLS and a password, or that lack the meta commands.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _, copy};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::thread;

use anyhow::{Context, Result, ensure};
use cluster_tests::{
    Agent, Certificates, Cluster, ClusterOptions, StockMemcached, TextClient, alone, binary, lacks,
};

/// Method: a proxy in front of a memcached refuses the probe `mn`, as versions 1.4 and 1.5 do.
#[test]
#[ignore = "run by tests/run"]
fn a_memcached_without_meta_commands() -> Result<()> {
    if lacks("memcached") {
        return Ok(());
    }
    let _alone = alone();
    let (stock, cluster) = (StockMemcached::start(1)?, Cluster::start(3)?);
    let mut old = TextClient::connect(stock.client_port(0))?;
    for number in 0..500 {
        old.set(&format!("session:{number}"), number, 1_000, b"cart=1")?;
    }
    old.set("for-ever", 0, 0, b"")?;
    let proxy = TcpListener::bind("127.0.0.1:0")?;
    let (port, server) = (proxy.local_addr()?.port(), stock.client_port(0));
    let serving = thread::spawn(move || forward(&proxy.accept()?.0, server));
    import(&cluster, &[format!("--from=127.0.0.1:{port}")])?;
    serving.join().map_err(|_| anyhow::anyhow!("the proxy panicked"))??;
    let mut new = TextClient::connect(cluster.client_port(0))?;
    for number in 0..500 {
        let item = new.get(&format!("session:{number}"))?.context("an item is missing")?;
        ensure!((item.flags, &item.value[..]) == (number, b"cart=1"), "{item:?}");
    }
    let left = new.ask("mg session:1 t")?;
    ensure!(left.starts_with("HD t9") || left == "HD t1000", "it ends at another time: {left}");
    ensure!(new.ask("mg for-ever t")? == "HD t-1", "it never ends in the memcached");
    cluster.finish()
}

/// Answers the first line, and passes everything else on.
fn forward(client: &TcpStream, server: u16) -> Result<()> {
    let (mut reader, mut writer) = (BufReader::new(client.try_clone()?), client.try_clone()?);
    let mut line = String::new();
    reader.read_line(&mut line)?;
    ensure!(line == "mn\r\n", "{line}");
    writer.write_all(b"ERROR\r\n")?;
    let server = TcpStream::connect(("127.0.0.1", server))?;
    let mut replies = server.try_clone()?;
    thread::spawn(move || copy(&mut replies, &mut writer));
    copy(&mut reader, &mut &server)?;
    Ok(())
}

/// Method: the source speaks TLS, and wants a password.
#[test]
#[ignore = "run by tests/run"]
fn a_server_with_tls_and_a_password() -> Result<()> {
    let _alone = alone();
    let cluster = Cluster::start(3)?;
    let certificates = Certificates::init(&cluster.dir().join("certificates"))?;
    certificates.issue("n1")?;
    let path = |name, extension| certificates.path(name, extension).display().to_string();
    let password = cluster.dir().join("password");
    fs::write(&password, "shop:secret\n")?;
    let files = format!("ssl_chain_cert={},ssl_key={}", path("n1", "crt"), path("n1", "key"));
    let args = format!("-Z -o {files} -Y {}", password.display());
    let options = ClusterOptions { nodes: 1, args, ..ClusterOptions::default() };
    let source = Cluster::start_with(options)?;
    let from = format!("--from=localhost:{}", source.client_port(0));
    let tls = format!("--from-ca={}", path("ca", "crt"));
    let refused =
        import(&cluster, &[from.clone(), tls.clone()]).err().context("without a password")?;
    ensure!(refused.to_string().contains("--from-password"), "{refused}");
    let login = format!("--from-password={}", password.display());
    import(&cluster, &[from, tls, login])?;

    // An agent reports a miss only if the old server has confirmed it.
    let from = format!("localhost:{}", source.client_port(0));
    let options = format!("--move-from {from} --move-from-ca {}", path("ca", "crt"));
    let (peers, port) = (cluster.peers(3), cluster_tests::free_port()?);
    let no_password =
        cluster.run_as("timeout 30", &format!("agent --cluster {peers} -p {port} {options}"))?;
    no_password.check(64, "add --move-from-password")?;
    let options = format!("{options} --move-from-password {}", password.display());
    let agent = Agent::start(&cluster.peers(3), cluster.dir(), &options)?;
    ensure!(TextClient::connect(agent.port())?.get("none")?.is_none(), "there is no such item");
    source.finish()?;
    cluster.finish()
}

fn import(cluster: &Cluster, from: &[String]) -> Result<()> {
    let to = format!("--to=127.0.0.1:{}", cluster.client_port(1));
    let output = Command::new(binary()?).arg("import").args(from).arg(to).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}
