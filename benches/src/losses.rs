//! Part `losses`: the pause and the lost writes when the leader fails, for the replicated systems
//! of the part `pages`. Each trial gets a new deployment.

mod system;

use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use cluster_tests::{Bed, Link, RespClient, RespValue, in_parallel, pause, wait_every, wait_for};
use serde::Serialize;

use self::system::System;
use crate::cluster::NODE_COUNT;
use crate::interrupt;
use crate::options::Options;
use crate::pages::rivals::{Redis, Rival};
use crate::pages::stores::{Deployment, Durability};
use crate::summary::Spread;

#[derive(Debug, Default, Serialize)]
pub(crate) struct Losses(Vec<Row>);

#[derive(Debug, Serialize)]
struct Row {
    case: String,
    trials: Vec<Trial>,
}

#[derive(Debug, Serialize)]
struct Trial {
    /// A client's longest time without an acknowledged write; `None` if writes cannot resume.
    pause_ms: Option<f64>,
    /// The time from the fault until the first client is served again.
    resumed_ms: Option<f64>,
    acknowledged: usize,
    /// The acknowledged writes that the new leader lacks.
    lost: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    /// `kill -9`, after which the kernel resets the connections of the process.
    Killed,
    /// The machine goes silent.
    Dead,
    /// The machine is cut off together with the clients.
    Partitioned,
}

/// The key and the time of each write that one client has seen acknowledged.
type Writes = Vec<(String, Instant)>;

/// Measures each case that `--case` selects. The table is empty without root.
///
/// # Errors
///
/// If a system does not start or recover, or raftcached loses a write.
pub(crate) fn run(options: &Options) -> Result<Losses> {
    let (mut losses, has_redis) = (Losses::default(), options.has_redis());
    let rounds = if options.quick { 1 } else { options.rounds };
    for fault in [Fault::Killed, Fault::Dead, Fault::Partitioned] {
        let mut add = |durability: Durability, name, start: &dyn Fn() -> Result<System>| {
            let case = format!("{fault:?}-{}-{name}", durability.name()).to_lowercase();
            if options.selects(&case) && Bed::is_possible() {
                eprintln!("{case}");
                let trials = (0..rounds).map(|_| trial(start()?, fault));
                let trials = trials.collect::<Result<_>>().context(case.clone())?;
                losses.0.push(Row { case, trials });
            }
            anyhow::Ok(())
        };
        for durability in [Durability::Fsync, Durability::Memory] {
            for build in options.builds()? {
                let start = || Deployment::start(&build, durability, 1, "").map(Box::new);
                add(durability, build.0, &|| start().map(System::Ours))?;
            }
        }
        let fenced = (fault == Fault::Partitioned).then_some(Redis::FENCED);
        for redis in Redis::ALL.into_iter().chain(fenced).filter(|_| has_redis) {
            let start = || Rival::redis(&options.redis, redis).map(System::Redis);
            add(redis.durability, redis.name, &start)?;
        }
    }
    Ok(losses)
}

fn trial(system: System, fault: Fault) -> Result<Trial> {
    let old = system.leader(0)?;
    let survivor = (old + 1) % NODE_COUNT;
    let is_partition = fault == Fault::Partitioned;
    let resumes = !is_partition && system.replicas_awaited() < NODE_COUNT - 1;
    let (host, guide) = if is_partition { (old, old) } else { (APPLICATION, survivor) };
    let mut failed = Instant::now();
    let writes = write_during(&system, (host, guide), |wait_for_writes| {
        wait_for_writes()?;
        // The fault must not always meet the servers' timers in the same phase.
        interrupt::sleep(CALM.mul_f64(0.5 + rand::random::<f64>()))?;
        ensure!(system.leader(survivor)? == old, "the leader has changed without a fault");
        failed = Instant::now();
        if fault != Fault::Killed {
            system.way().hosts.set_link(old, Link::CUT)?;
        }
        if !is_partition {
            system.kill(old)?;
        }
        wait_every(LOOK_EVERY, "a new leader", PATIENCE, || {
            ensure!(system.leader(survivor)? != old, "no failover yet");
            Ok(())
        })?;
        if resumes { wait_for_writes() } else { interrupt::sleep(AFTER_FAILOVER) }
    })?;
    let gaps = writes.iter().filter(|_| resumes).filter_map(|it| longest_gap(it, failed));
    let (pause, resumed) = (gaps.clone().map(|it| it.0).max(), gaps.map(|it| it.1 - failed).min());
    let [pause_ms, resumed_ms] = [pause, resumed].map(|time| Some(time?.as_secs_f64() * 1e3));
    let writes = writes.concat();
    let lost = count_missing(system.connect(APPLICATION, survivor)?, &writes)?;
    if let System::Ours(deployment) = system {
        ensure!(lost == 0, "raftcached has lost {lost} acknowledged writes");
        deployment.finish()?;
    }
    Ok(Trial { pause_ms, resumed_ms, acknowledged: writes.len(), lost })
}

/// The length and the end of the longest gap between two writes that ends after `failed`.
fn longest_gap(writes: &Writes, failed: Instant) -> Option<(Duration, Instant)> {
    let gaps = writes.iter().zip(writes.iter().skip(1)).map(|(one, next)| (next.1 - one.1, next.1));
    gaps.filter(|(_, end)| failed < *end).max()
}

/// Lets clients write new keys while `work` runs. `work` gets a function that waits until each
/// client has written more.
fn write_during(
    system: &System,
    (host, guide): (usize, usize),
    work: impl FnOnce(&dyn Fn() -> Result<()>) -> Result<()>,
) -> Result<Vec<Writes>> {
    let (stop, counts) = (AtomicBool::new(false), <[AtomicUsize; CLIENT_COUNT]>::default());
    let write = |writer: usize| {
        let (mut writes, mut connection) = (Writes::new(), None);
        for number in (0..).take_while(|_| !stop.load(Ordering::SeqCst)) {
            let key = format!("sess:{writer}:{number}");
            let connect = || system.connect(host, guide).ok();
            connection = connection.or_else(connect).and_then(|mut client| {
                system.set(&mut client, &key).ok()?;
                writes.push((key, Instant::now()));
                counts.get(writer)?.fetch_add(1, Ordering::SeqCst);
                Some(client)
            });
            pause();
        }
        Ok(writes)
    };
    let wait_for_writes = || {
        counts.iter().try_for_each(|count| {
            let goal = count.load(Ordering::SeqCst) + 5;
            wait_for("more writes", PATIENCE, || {
                ensure!(goal <= count.load(Ordering::SeqCst), "a client is not served");
                Ok(())
            })
        })
    };
    thread::scope(|scope| {
        let clients = scope.spawn(|| in_parallel(CLIENT_COUNT, write));
        let worked = work(&wait_for_writes);
        stop.store(true, Ordering::SeqCst);
        worked.and(clients.join().map_err(|_| anyhow!("a client has panicked"))?)
    })
}

fn count_missing(mut client: RespClient, writes: &Writes) -> Result<usize> {
    let mut missing = 0;
    for some in writes.chunks(100) {
        let keys: Vec<_> = some.iter().map(|(key, _)| key.as_str()).collect();
        let reply = client.ask(&format!("EXISTS {}", keys.join(" ")))?;
        let RespValue::Integer(found) = reply else { return Err(anyhow!("EXISTS: {reply:?}")) };
        missing += some.len() - usize::try_from(found)?;
    }
    Ok(missing)
}

impl fmt::Display for Losses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:50} acknowledged   lost  {:20}  resumed ms", "losses", "pause ms")?;
        self.0.iter().try_for_each(|Row { case, trials }| {
            let sum = |count: fn(&Trial) -> usize| trials.iter().map(count).sum::<usize>();
            write!(f, "{case:50} {:12} {:6}", sum(|it| it.acknowledged), sum(|it| it.lost))?;
            let times: [fn(&Trial) -> Option<f64>; 2] = [|it| it.pause_ms, |it| it.resumed_ms];
            let [pause, resumed] = times.map(|time| {
                let all = trials.iter().map(time).collect::<Option<Vec<_>>>();
                all.map_or("-".to_owned(), |all| Spread::of(&all, |it| *it).to_string())
            });
            writeln!(f, "  {pause:20}  {resumed}")
        })
    }
}

/// The host of the application.
const APPLICATION: usize = NODE_COUNT;
const CLIENT_COUNT: usize = 4;
const CALM: Duration = Duration::from_secs(1);
const AFTER_FAILOVER: Duration = Duration::from_secs(1);
const LOOK_EVERY: Duration = Duration::from_millis(100);
const PATIENCE: Duration = Duration::from_secs(90);
