//! The reads and writes of one connection are in flight together, and keep their order in trouble.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use cluster_tests::{
    Agent, Cluster, ClusterOptions, Durability, Fleet, Strace, lacks_root, wait_for,
};

use crate::full_disks::{NO_SPACE, PATIENT, fill, start};

#[test]
#[ignore = "run by tests/run"]
fn pairs_of_get_and_set_share_their_syncs() -> Result<()> {
    let options =
        ClusterOptions { nodes: 3, data: Some(Durability::Fsync), ..ClusterOptions::default() };
    let cluster = Cluster::start_with(options)?;
    let agent = Agent::start(&cluster.peers(3), cluster.dir(), PATIENT)?;
    let slow = |node| Strace::delay_syncs(cluster.pid(node)?, SYNC, cluster.dir());
    let tracers = (0..3).map(slow).collect::<Result<Vec<_>>>()?;
    let leader = tracers.get(cluster.leader()?).context("no leader")?;
    for port in cluster.client_ports().into_iter().chain([agent.port()]) {
        let mut shared = Shared::open(port, &[700; 200])?;
        let before = leader.sync_count()?;
        shared.play_unrefused(200)?;
        let count = leader.sync_count()? - before;
        println!("{count} syncs for 200 pairs");
        ensure!((1..=25).contains(&count), "{count} syncs on port {port}");
    }
    drop(tracers);
    cluster.finish()
}

/// Method: some items fit a logged read at once, some after one was skipped, and some never.
#[test]
#[ignore = "run by tests/run"]
fn a_failover_with_large_values_fails_no_request() -> Result<()> {
    let cluster = Cluster::start(3)?;
    let agent = Agent::start(&cluster.peers(3), cluster.dir(), PATIENT)?;
    let mixed = [&[700; 20][..], &[40_000, 200_000, 1_040_000]].concat();
    for lens in [&mixed[..], &[200_000; 20], &[1_040_000; 20]] {
        let (mut shared, leader) = (Shared::open(agent.port(), lens)?, cluster.leader()?);
        ensure!(shared.play(60, || cluster.kill(leader))? == 0);
        cluster.restart(leader)?;
        cluster.wait_healthy(SOON)?;
    }
    cluster.finish()
}

#[test]
#[ignore = "run by tests/run"]
fn disks_that_fill_fail_no_read() -> Result<()> {
    if lacks_root() {
        return Ok(());
    }
    let dir = tempfile::tempdir()?;
    let (disks, cluster) = start(dir.path(), 3)?;
    let agent = Agent::start(&cluster.peers(3), dir.path(), PATIENT)?;
    let mut shared = Shared::open(agent.port(), &[60_000; 20])?;
    let mut direct = Shared::open(cluster.client_port(0), &[700; 20])?;
    let refused = shared.play(3000, || disks.iter().try_for_each(fill))?;
    ensure!((1..3000).contains(&refused), "{refused} writes were refused");
    ensure!(direct.play(200, || Ok(()))? == 200);
    disks.iter().try_for_each(|disk| disk.fill(None))?;
    let mut client = cluster.client(0)?;
    wait_for("writes to work again", SOON, || Ok(client.set("again", 0, 0, b"")?))?;
    shared.play_unrefused(200)?;
    cluster.finish()
}

/// Method: one agent and a node play throughout. Another agent is idle until the keys have moved,
/// and asks for the map only every few seconds.
#[test]
#[ignore = "run by tests/run"]
fn a_grow_and_a_shrink_fail_no_request() -> Result<()> {
    let (first, second) = (Fleet::new(3)?, Fleet::new(3)?);
    first.form(3)?;
    second.form(3)?;
    let agent = || Agent::start(&first.peers(3), first.dir(), PATIENT);
    let (busy, idle) = (agent()?, agent()?);
    let open = |port| Shared::open(port, &[700; 50]);
    let (mut unaware, mut all) =
        (open(idle.port())?, [open(busy.port())?, open(first.client_port(1))?]);
    let parties =
        format!("--admin 127.0.0.1:{} --cluster {}", first.admin_port(0), second.peers(3));
    for command in ["grow", "shrink"] {
        thread::scope(|scope| {
            let resize = scope.spawn(|| first.run(&format!("{command} {parties}"))?.check(0, ""));
            while !resize.is_finished() {
                all.iter_mut().try_for_each(|shared| shared.play_unrefused(200))?;
            }
            resize.join().map_err(|_| anyhow!("{command} panicked"))?
        })?;
        unaware.play_unrefused(200)?;
    }
    first.finish()?;
    second.finish()
}

/// A connection that many users share.
struct Shared {
    stream: BufReader<TcpStream>,
    port: u16,
    /// The length of each user's session, and the number of the page that stored it last.
    sessions: Vec<(usize, usize)>,
    page_count: usize,
}

impl Shared {
    /// Stores a session of each length.
    fn open(port: u16, lens: &[usize]) -> Result<Self> {
        let stream = TcpStream::connect(("127.0.0.1", port))?;
        stream.set_read_timeout(Some(SOON))?;
        stream.set_write_timeout(Some(SOON))?;
        let sessions: Vec<_> = lens.iter().copied().zip(0..).collect();
        for &(len, user) in &sessions {
            (&stream).write_all(set(port, user, user, len).as_bytes())?;
        }
        let stream = BufReader::new(stream);
        let mut shared = Self { stream, port, sessions, page_count: lens.len() };
        lens.iter().try_for_each(|_| shared.expect("STORED"))?;
        Ok(shared)
    }

    fn play_unrefused(&mut self, count: usize) -> Result<()> {
        ensure!(self.play(count, || Ok(()))? == 0, "the disks are full");
        Ok(())
    }

    /// Sends `count` pairs of `get` and `set` in one pipeline, and causes `trouble` after the tenth
    /// is answered. Each read must see the last acknowledged write before it. Returns how many
    /// writes were refused for lack of space.
    fn play(&mut self, count: usize, trouble: impl FnOnce() -> Result<()>) -> Result<usize> {
        let users = self.sessions.clone().into_iter().enumerate().cycle();
        let mut pages = (self.page_count..self.page_count + count).zip(users);
        self.page_count += count;
        let (mut sender, mut sent, port) =
            (self.stream.get_ref().try_clone()?, pages.clone(), self.port);
        // If a write fails, the replies are missing.
        thread::spawn(move || {
            sent.try_for_each(|(page, (user, (len, _)))| {
                let pair = format!("get {port}:{user}\r\n{}", set(port, user, page, len));
                sender.write_all(pair.as_bytes())
            })
        });
        let mut check = |(page, (user, _))| self.check_page(page, user).map(usize::from);
        let before: usize = pages.by_ref().take(10).map(&mut check).sum::<Result<_>>()?;
        trouble()?;
        Ok(before + pages.map(check).sum::<Result<usize>>()?)
    }

    /// Returns whether the page's write was refused.
    fn check_page(&mut self, page: usize, user: usize) -> Result<bool> {
        let (len, stored_by) = *self.sessions.get(user).context("no such user")?;
        self.expect(&format!("VALUE {}:{user} 0 {len}", self.port))?;
        self.expect(&value(stored_by, len))?;
        self.expect("END")?;
        let reply = self.line()?;
        if reply.contains(NO_SPACE) {
            return Ok(true);
        }
        ensure!(reply == "STORED", "page {page}: {reply}");
        *self.sessions.get_mut(user).context("no such user")? = (len, page);
        Ok(false)
    }

    fn expect(&mut self, want: &str) -> Result<()> {
        let line = self.line()?;
        ensure!(line == want, "{line:.80} instead of {want:.80}");
        Ok(())
    }

    fn line(&mut self) -> Result<String> {
        Ok((&mut self.stream).lines().next().context("the connection is closed")??)
    }
}

fn set(port: u16, user: usize, page: usize, len: usize) -> String {
    format!("set {port}:{user} 0 0 {len}\r\n{}\r\n", value(page, len))
}

fn value(page: usize, len: usize) -> String {
    format!("{page:10}").repeat(len / 10)
}

const SYNC: Duration = Duration::from_millis(10);
const SOON: Duration = Duration::from_secs(30);
