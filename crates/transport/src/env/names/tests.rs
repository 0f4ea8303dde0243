//! Method: a scripted name server, and hosts whose addresses say how they behave, in virtual time.

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
use tokio::time::{sleep, timeout};

use super::*;

#[derive(Default)]
struct Script {
    /// The addresses of every name; none for an error.
    addresses: Vec<String>,
    delay: Duration,
    lookup_count: usize,
}

impl Resolver for Mutex<Script> {
    fn look_up(&self, _name: &str, done: OnAnswer) -> io::Result<()> {
        let mut script = self.lock();
        script.lookup_count += 1;
        let answer = Some(script.addresses.clone()).filter(|all| !all.is_empty());
        let answer = answer.ok_or_else(|| io::Error::other("no such name"));
        tokio::spawn(sleep(script.delay).map(|()| done(answer)));
        Ok(())
    }
}

struct Site {
    script: Arc<Mutex<Script>>,
    names: Names,
    far_ends: Mutex<Vec<DuplexStream>>,
}

impl Site {
    fn new(addresses: &str, delay_ms: u64) -> Self {
        let script = Arc::<Mutex<Script>>::default();
        let site = Self { names: Names::new(script.clone()), script, far_ends: Mutex::default() };
        site.answer(addresses, delay_ms);
        site
    }

    fn answer(&self, addresses: &str, delay_ms: u64) {
        let mut script = self.script.lock();
        script.addresses = addresses.split_whitespace().map(str::to_owned).collect();
        script.delay = Duration::from_millis(delay_ms);
    }

    async fn open(&self, address: String) -> io::Result<DuplexStream> {
        let (near, mut far) = tokio::io::duplex(64);
        match address.trim_end_matches(char::is_numeric) {
            "drops" => std::future::pending().await,
            "refuses" => return Err(io::ErrorKind::ConnectionRefused.into()),
            "paused" => {}
            _ => far.write_all(address.as_bytes()).await?,
        }
        self.far_ends.lock().push(far);
        Ok(near)
    }

    async fn connect(&self) -> io::Result<NamedStream<DuplexStream>> {
        self.names.connect("peer:1", |address| self.open(address)).await
    }

    /// The address that greets a caller who waits for 300 ms, or the error; and the time taken.
    async fn call(&self) -> String {
        let began = Instant::now();
        let greeting = async {
            let mut greeting = Vec::new();
            self.connect().await?.read_buf(&mut greeting).await?;
            io::Result::Ok(String::from_utf8(greeting).unwrap())
        };
        let Ok(result) = timeout(Duration::from_millis(300), greeting).await else {
            return "timeout".to_owned();
        };
        let result = result.unwrap_or_else(|error| error.to_string());
        format!("{result} after {} ms", began.elapsed().as_millis())
    }
}

#[tokio::test(start_paused = true)]
async fn a_known_name_needs_no_name_server() {
    let site = Site::new("", 1);
    assert_eq!(site.call().await, "no such name after 1 ms");
    site.answer("a", 1);
    assert_eq!(site.call().await, "a after 1 ms");
    site.answer("", 1);
    assert_eq!(site.call().await, "a after 1 ms");
    site.answer("", 30_000);
    assert_eq!(site.call().await, "a after 10 ms");
    for _ in 0..200 {
        assert_eq!(site.call().await, "a after 0 ms");
        sleep(Duration::from_millis(100)).await;
    }
    assert_eq!(site.script.lock().lookup_count, 3 + 10, "the lookups in flight are bounded");
}

#[tokio::test(start_paused = true)]
async fn a_dead_process_is_noticed_without_a_name_server() {
    let site = Site::new("refuses", 1);
    assert_eq!(site.call().await, "connection refused after 1 ms");
    site.answer("", 30_000);
    assert_eq!(site.call().await, "connection refused after 10 ms");
}

#[tokio::test(start_paused = true)]
async fn a_lookup_outlives_the_caller_that_began_it() {
    let site = Site::new("a", 400);
    assert_eq!(site.call().await, "timeout");
    assert_eq!(site.call().await, "a after 100 ms");
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_has_moved_is_found_with_the_answer() {
    let site = Site::new("drops", 1);
    assert_eq!(site.call().await, "timeout");
    site.answer("a", 200);
    assert_eq!(site.call().await, "a after 200 ms");
    site.answer("b", 5);
    assert_eq!(site.call().await, "b after 5 ms");
}

#[tokio::test(start_paused = true)]
async fn a_late_answer_does_not_replace_a_newer_one() {
    let site = Site::new("old", 5000);
    assert_eq!([site.call().await, site.call().await], ["timeout", "timeout"]);
    site.answer("new", 1);
    assert_eq!(site.call().await, "new after 1 ms");
    sleep(Duration::from_secs(6)).await;
    site.answer("", 1);
    assert_eq!(site.call().await, "new after 1 ms");
}

#[tokio::test(start_paused = true)]
async fn no_address_hides_the_others() {
    let site = Site::new("refuses drops a b", 1);
    assert_eq!([site.call().await, site.call().await], ["a after 26 ms", "a after 1 ms"]);
    let site = Site::new("paused a", 1);
    assert_eq!([site.call().await, site.call().await], ["timeout", "a after 1 ms"]);
    let many: String = (0..15).map(|number| format!("drops{number} ")).collect();
    let site = Site::new(&(many + "a"), 1);
    assert_eq!([site.call().await, site.call().await], ["timeout", "a after 101 ms"]);
}

#[tokio::test(start_paused = true)]
async fn a_connection_to_a_remembered_address_ends_if_the_name_has_moved() {
    for (later, want) in [("paused", None), ("b", Some("peer:1 is no longer at paused"))] {
        let site = Site::new("paused", 1);
        site.connect().await.unwrap();
        site.answer("", 1);
        let mut stream = site.connect().await.unwrap();
        assert!(timeout(Duration::from_secs(60), stream.read_u8()).await.is_err());
        site.answer(later, 1);
        let read = timeout(Duration::from_secs(2), stream.read_u8()).await;
        assert_eq!(read.ok().map(|read| read.unwrap_err().to_string()).as_deref(), want);
    }
}

#[tokio::test(start_paused = true)]
async fn a_confirmed_name_has_no_connection_to_another_address() {
    let cases = [("a", true, true), ("b", true, false), ("", false, true)];
    for (addresses, is_confirmed, goes_on) in cases {
        let site = Site::new("a", 1);
        let mut stream = site.connect().await.unwrap();
        site.answer(addresses, 600);
        assert_eq!(site.names.confirm("peer:1").await, is_confirmed, "{addresses:?}");
        assert_eq!(stream.read_u8().await.is_ok(), goes_on, "{addresses:?}");
    }
}
