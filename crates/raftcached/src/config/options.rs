//! The options of `raftcached server`, from the command line, the environment and a file.

mod file_mistake;

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use serde::Deserialize;

use crate::config::listen_address::{ListenAddress, RedisAddress};
use crate::config::values::{
    self, AllowedHost, Compat, Delimiter, Dialect, Durability, ElectionTimeout, HostPort,
    IdleTimeout, ItemSize, List, MemoryLimit, Millis, Port, Reserve, UnixMask,
};

/// The options as given; they are not checked against each other yet.
///
/// One struct serves flags, `RAFTCACHED_*` and TOML, so that the three cannot drift apart: the key
/// in a file is the long option without its dashes.
#[derive(Debug, Clone, Default, PartialEq, Eq, clap::Args, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields, default)]
pub(crate) struct Options {
    /// TCP port for clients; 0: no TCP, -1: any free port [default: 11211]
    #[arg(short = 'p', long, value_name = "PORT", env = "RAFTCACHED_PORT", hide_env_values = true)]
    #[arg(allow_negative_numbers = true, help_heading = "Clients")]
    #[serde(deserialize_with = "values::scalar")]
    pub(crate) port: Option<Port>,

    /// Addresses on which clients connect [default: localhost]
    ///
    /// Anybody who can reach an address can use the cache, unless there is authentication (-S or
    /// -Y) or a firewall.
    ///
    /// ADDRESS is HOST, HOST:PORT, or * for all addresses of this machine. An IPv6 address before a
    /// port stands in brackets. unix:PATH is a Unix socket in addition to the ports. Prefixes apply
    /// to one address: notls: (no TLS), btls: (TLS without a client certificate), mtls: (TLS with
    /// one), proto[ascii|binary|negotiating]: and tag_NAME_:, which has no effect.
    #[arg(short = 'l', long, value_name = "ADDRESS,...", env = "RAFTCACHED_LISTEN")]
    #[arg(hide_env_values = true, help_heading = "Clients")]
    #[serde(deserialize_with = "values::list")]
    pub(crate) listen: Option<Vec<List<ListenAddress>>>,

    /// Addresses on which Redis session stores connect [default: none]
    ///
    /// HOST may be * for all addresses of this machine. These clients get the same items as
    /// memcached clients. They need a password if -S or -Y is set, and TLS if -Z is set. Only the
    /// commands that session stores use are served.
    #[arg(long, value_name = "HOST:PORT,...", env = "RAFTCACHED_REDIS_LISTEN")]
    #[arg(hide_env_values = true, help_heading = "Clients")]
    #[serde(deserialize_with = "values::list")]
    pub(crate) redis_listen: Option<Vec<List<RedisAddress>>>,

    /// Unix socket for clients; replaces all TCP and UDP ports
    #[arg(short = 's', long, value_name = "FILE", env = "RAFTCACHED_UNIX_SOCKET")]
    #[arg(hide_env_values = true, help_heading = "Clients")]
    pub(crate) unix_socket: Option<PathBuf>,

    /// Access mode of Unix sockets, in octal [default: 700]
    #[arg(short = 'a', long, value_name = "MASK", env = "RAFTCACHED_UNIX_MASK")]
    #[arg(hide_env_values = true, help_heading = "Clients")]
    #[serde(deserialize_with = "values::scalar")]
    pub(crate) unix_mask: Option<UnixMask>,

    /// Memory for items in MiB; k, m or g after the number sets the unit [default: 64]
    #[arg(short = 'm', long, value_name = "MIB", env = "RAFTCACHED_MEMORY_LIMIT")]
    #[arg(hide_env_values = true, allow_negative_numbers = true, help_heading = "Memory")]
    #[serde(deserialize_with = "values::scalar")]
    pub(crate) memory_limit: Option<MemoryLimit>,

    /// When memory is full, refuse new items instead of evicting old ones
    #[arg(short = 'M', long, value_name = "BOOL", env = "RAFTCACHED_DISABLE_EVICTIONS")]
    #[arg(hide_env_values = true, num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "true", help_heading = "Memory")]
    pub(crate) disable_evictions: Option<bool>,

    /// Reserve memory for keys with a prefix, such as sess:=256m or sess:=25%
    ///
    /// While these keys use no more than SIZE, no other key evicts them. Other keys borrow the
    /// unused part. SIZE is in bytes, with k, m or g as the unit, or a percentage of -m. Repeat the
    /// option for up to 8 prefixes; a key counts for the longest one that matches. In PREFIX, %XX
    /// is a byte in hexadecimal: write %2C, %3B and %25 for a comma, a semicolon and a percent sign.
    #[arg(long, value_name = "PREFIX=SIZE,...", env = "RAFTCACHED_RESERVE")]
    #[arg(hide_env_values = true, help_heading = "Memory")]
    #[serde(deserialize_with = "values::list")]
    pub(crate) reserve: Option<Vec<List<Reserve>>>,

    /// Maximum number of client connections [default: 1024]
    #[arg(short = 'c', long, value_name = "COUNT", env = "RAFTCACHED_CONN_LIMIT")]
    #[arg(hide_env_values = true, allow_negative_numbers = true, help_heading = "Clients")]
    pub(crate) conn_limit: Option<u32>,

    /// Number of threads that serve clients [default: 4, and 1 for an agent]
    #[arg(short = 't', long, value_name = "COUNT", env = "RAFTCACHED_THREADS")]
    #[arg(hide_env_values = true, allow_negative_numbers = true, help_heading = "Clients")]
    pub(crate) threads: Option<u32>,

    /// Maximum size of an item in bytes; k, m or g sets the unit [default: 1m]
    #[arg(short = 'I', long, value_name = "BYTES", env = "RAFTCACHED_MAX_ITEM_SIZE")]
    #[arg(hide_env_values = true, allow_negative_numbers = true, help_heading = "Memory")]
    #[serde(deserialize_with = "values::scalar")]
    pub(crate) max_item_size: Option<ItemSize>,

    /// UDP port for clients; 0: no UDP, -1: any free port [default: 0]
    ///
    /// Without --port, the TCP port is the same.
    #[arg(short = 'U', long, value_name = "PORT", env = "RAFTCACHED_UDP_PORT")]
    #[arg(hide_env_values = true, allow_negative_numbers = true, help_heading = "Clients")]
    #[serde(deserialize_with = "values::scalar")]
    pub(crate) udp_port: Option<Port>,

    /// Maximum number of connections that wait to be accepted [default: 1024]
    #[arg(short = 'b', long, value_name = "COUNT", env = "RAFTCACHED_LISTEN_BACKLOG")]
    #[arg(hide_env_values = true, allow_negative_numbers = true, help_heading = "Clients")]
    pub(crate) listen_backlog: Option<u32>,

    /// Serve this many requests of one client before other clients [default: 1024]
    #[arg(short = 'R', long, value_name = "COUNT", env = "RAFTCACHED_MAX_REQS_PER_EVENT")]
    #[arg(hide_env_values = true, allow_negative_numbers = true, help_heading = "Clients")]
    pub(crate) max_reqs_per_event: Option<u32>,

    /// Protocol of the clients [default: auto; binary with -S, ascii with -Y]
    #[arg(short = 'B', long, value_name = "PROTOCOL", env = "RAFTCACHED_PROTOCOL")]
    #[arg(hide_env_values = true, help_heading = "Clients")]
    pub(crate) protocol: Option<Dialect>,

    /// Close connections that are idle for this many seconds; 0: never [default: 0]
    #[arg(long, value_name = "SECONDS", env = "RAFTCACHED_IDLE_TIMEOUT", hide_env_values = true)]
    #[arg(allow_negative_numbers = true, help_heading = "Clients")]
    #[serde(deserialize_with = "values::scalar")]
    pub(crate) idle_timeout: Option<IdleTimeout>,

    /// Version of memcached to imitate where versions differ [default: 1.6.18]
    #[arg(long, value_name = "VERSION", env = "RAFTCACHED_COMPAT", hide_env_values = true)]
    #[arg(help_heading = "Clients")]
    pub(crate) compat: Option<Compat>,

    /// Show 0 to clients as the cas unique of every item
    #[arg(short = 'C', long, value_name = "BOOL", env = "RAFTCACHED_DISABLE_CAS")]
    #[arg(hide_env_values = true, num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "true", help_heading = "Commands and statistics")]
    pub(crate) disable_cas: Option<bool>,

    /// Refuse the command flush_all
    #[arg(short = 'F', long, value_name = "BOOL", env = "RAFTCACHED_DISABLE_FLUSH_ALL")]
    #[arg(hide_env_values = true, num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "true", help_heading = "Commands and statistics")]
    pub(crate) disable_flush_all: Option<bool>,

    /// Refuse the commands stats cachedump and lru_crawler metadump
    #[arg(short = 'X', long, value_name = "BOOL", env = "RAFTCACHED_DISABLE_DUMPING")]
    #[arg(hide_env_values = true, num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "true", help_heading = "Commands and statistics")]
    pub(crate) disable_dumping: Option<bool>,

    /// Refuse the command watch
    #[arg(short = 'W', long, value_name = "BOOL", env = "RAFTCACHED_DISABLE_WATCH")]
    #[arg(hide_env_values = true, num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "true", help_heading = "Commands and statistics")]
    pub(crate) disable_watch: Option<bool>,

    /// Let clients stop this node with the command shutdown
    #[arg(short = 'A', long, value_name = "BOOL", env = "RAFTCACHED_ENABLE_SHUTDOWN")]
    #[arg(hide_env_values = true, num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "true", help_heading = "Commands and statistics")]
    pub(crate) enable_shutdown: Option<bool>,

    /// Character that ends the prefix of a key in stats detail [default: :]
    ///
    /// Giving this option also starts the collection of these statistics.
    #[arg(short = 'D', long, value_name = "CHAR", env = "RAFTCACHED_PREFIX_DELIMITER")]
    #[arg(hide_env_values = true, help_heading = "Commands and statistics")]
    pub(crate) prefix_delimiter: Option<Delimiter>,

    /// Refuse clients above --conn-limit; false: let them wait [default: true]
    #[arg(long, value_name = "BOOL", env = "RAFTCACHED_MAXCONNS_FAST", hide_env_values = true)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(help_heading = "Clients")]
    pub(crate) maxconns_fast: Option<bool>,

    /// Count items by size for the command stats sizes
    #[arg(long, value_name = "BOOL", env = "RAFTCACHED_TRACK_SIZES", hide_env_values = true)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(help_heading = "Commands and statistics")]
    pub(crate) track_sizes: Option<bool>,

    /// Log details and warnings of libraries; -vv: all messages of libraries
    #[arg(short = 'v', long, action = clap::ArgAction::Count, help_heading = "Logging")]
    pub(crate) verbose: u8,

    /// Require SASL authentication; clients must use the binary protocol
    #[arg(short = 'S', long, value_name = "BOOL", env = "RAFTCACHED_ENABLE_SASL")]
    #[arg(hide_env_values = true, num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "true", help_heading = "Authentication and TLS for clients")]
    pub(crate) enable_sasl: Option<bool>,

    /// File of SASL users, one user:password per line [default: $MEMCACHED_SASL_PWDB]
    #[arg(long, value_name = "FILE", env = "RAFTCACHED_SASL_PWDB", hide_env_values = true)]
    #[arg(help_heading = "Authentication and TLS for clients")]
    pub(crate) sasl_pwdb: Option<PathBuf>,

    /// Require authentication in the text protocol, by the users in this file
    ///
    /// The file has one user:password per line. A client authenticates with its first set. The
    /// binary protocol is refused.
    #[arg(short = 'Y', long, value_name = "FILE", env = "RAFTCACHED_AUTH_FILE")]
    #[arg(hide_env_values = true, help_heading = "Authentication and TLS for clients")]
    pub(crate) auth_file: Option<PathBuf>,

    /// Require TLS from clients
    #[arg(short = 'Z', long, value_name = "BOOL", env = "RAFTCACHED_ENABLE_SSL")]
    #[arg(hide_env_values = true, num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "true", help_heading = "Authentication and TLS for clients")]
    pub(crate) enable_ssl: Option<bool>,

    /// Certificate chain that this node presents to clients, as PEM
    #[arg(long, value_name = "FILE", env = "RAFTCACHED_SSL_CHAIN_CERT", hide_env_values = true)]
    #[arg(help_heading = "Authentication and TLS for clients")]
    pub(crate) ssl_chain_cert: Option<PathBuf>,

    /// Private key for --ssl-chain-cert, as PEM [default: in the same file]
    #[arg(long, value_name = "FILE", env = "RAFTCACHED_SSL_KEY", hide_env_values = true)]
    #[arg(help_heading = "Authentication and TLS for clients")]
    pub(crate) ssl_key: Option<PathBuf>,

    /// Format of the key file; only 1 (PEM) is supported [default: 1]
    #[arg(long, value_name = "FORMAT", env = "RAFTCACHED_SSL_KEYFORMAT", hide_env_values = true)]
    #[arg(allow_negative_numbers = true, help_heading = "Authentication and TLS for clients")]
    pub(crate) ssl_keyformat: Option<u8>,

    /// Client certificates; 0: ignored, 1: optional, 2 or 3: required [default: 0]
    #[arg(long, value_name = "MODE", env = "RAFTCACHED_SSL_VERIFY_MODE", hide_env_values = true)]
    #[arg(allow_negative_numbers = true, help_heading = "Authentication and TLS for clients")]
    pub(crate) ssl_verify_mode: Option<u8>,

    /// Certificates of the CAs that sign client certificates, as PEM
    #[arg(long, value_name = "FILE", env = "RAFTCACHED_SSL_CA_CERT", hide_env_values = true)]
    #[arg(help_heading = "Authentication and TLS for clients")]
    pub(crate) ssl_ca_cert: Option<PathBuf>,

    /// Allowed cipher suites, by their OpenSSL names
    #[arg(long, value_name = "NAME:...", env = "RAFTCACHED_SSL_CIPHERS", hide_env_values = true)]
    #[arg(help_heading = "Authentication and TLS for clients")]
    pub(crate) ssl_ciphers: Option<String>,

    /// Oldest allowed TLS version; 0, 1 or 2: TLS 1.2, 3: TLS 1.3 [default: 2]
    #[arg(long, value_name = "VERSION", env = "RAFTCACHED_SSL_MIN_VERSION")]
    #[arg(hide_env_values = true, allow_negative_numbers = true)]
    #[arg(help_heading = "Authentication and TLS for clients")]
    pub(crate) ssl_min_version: Option<u8>,

    /// Let clients resume TLS sessions
    #[arg(long, value_name = "BOOL", env = "RAFTCACHED_SSL_SESSION_CACHE", hide_env_values = true)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(help_heading = "Authentication and TLS for clients")]
    pub(crate) ssl_session_cache: Option<bool>,

    /// Run in the background
    #[arg(short = 'd', long, value_name = "BOOL", env = "RAFTCACHED_DAEMON")]
    #[arg(hide_env_values = true, num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "true", help_heading = "Process")]
    pub(crate) daemon: Option<bool>,

    /// Run as this user, if started as root
    #[arg(short = 'u', long, value_name = "USER", env = "RAFTCACHED_USER", hide_env_values = true)]
    #[arg(help_heading = "Process")]
    pub(crate) user: Option<String>,

    /// Write the process id to this file, and remove the file when the node stops
    #[arg(short = 'P', long, value_name = "FILE", env = "RAFTCACHED_PIDFILE")]
    #[arg(hide_env_values = true, help_heading = "Process")]
    pub(crate) pidfile: Option<PathBuf>,

    /// Raise the size limit of core files, so that a crash leaves one
    #[arg(short = 'r', long, value_name = "BOOL", env = "RAFTCACHED_ENABLE_COREDUMPS")]
    #[arg(hide_env_values = true, num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "true", help_heading = "Process")]
    pub(crate) enable_coredumps: Option<bool>,

    /// Lock all memory, so that it is never swapped out
    #[arg(short = 'k', long, value_name = "BOOL", env = "RAFTCACHED_LOCK_MEMORY")]
    #[arg(hide_env_values = true, num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "true", help_heading = "Process")]
    pub(crate) lock_memory: Option<bool>,

    /// Name of this node, unique in the cluster [default: n1 without --join]
    ///
    /// Keep the name when the node is restarted: the node then takes its old place in the cluster.
    #[arg(long, value_name = "NAME", env = "RAFTCACHED_NAME", hide_env_values = true)]
    #[arg(help_heading = "Cluster")]
    pub(crate) name: Option<String>,

    /// Address for other nodes [default: 127.0.0.1, client port + 10000]
    ///
    /// With --secret-file, the default host is 0.0.0.0.
    #[arg(long, value_name = "HOST:PORT", env = "RAFTCACHED_PEER_LISTEN", hide_env_values = true)]
    #[arg(help_heading = "Cluster")]
    pub(crate) peer_listen: Option<HostPort>,

    /// Address for health checks and operator commands [default: 127.0.0.1, client port + 20000]
    #[arg(long, value_name = "HOST:PORT", env = "RAFTCACHED_ADMIN_LISTEN", hide_env_values = true)]
    #[arg(help_heading = "Cluster")]
    pub(crate) admin_listen: Option<HostPort>,

    /// Further host names under which browsers may use --admin-listen [default: none]
    ///
    /// Accepted without this option: IP addresses, names without a dot, and the names in --join,
    /// --admin-listen, --advertise-peer and --advertise-admin. Requests for other names are refused,
    /// so that web pages of other sites cannot read the state of the cluster. HOST is a name without
    /// a port; .DOMAIN stands for all names in a domain.
    #[arg(long, value_name = "HOST,...", env = "RAFTCACHED_ADMIN_ALLOWED_HOSTS")]
    #[arg(hide_env_values = true, help_heading = "Cluster")]
    #[serde(deserialize_with = "values::list")]
    pub(crate) admin_allowed_hosts: Option<Vec<List<AllowedHost>>>,

    /// Another address for metrics and health checks, and nothing else [default: none]
    ///
    /// For monitoring systems on other machines. --admin-listen can then stay on this machine.
    #[arg(long, value_name = "HOST:PORT", env = "RAFTCACHED_METRICS_LISTEN")]
    #[arg(hide_env_values = true, help_heading = "Cluster")]
    pub(crate) metrics_listen: Option<HostPort>,

    /// Peer addresses of the nodes of the cluster
    ///
    /// A node forms a new cluster only if it is itself in the list, or if all others list it. Every
    /// other node waits until a cluster takes it in.
    #[arg(long, value_name = "HOST:PORT,...", env = "RAFTCACHED_JOIN", hide_env_values = true)]
    #[arg(help_heading = "Cluster")]
    #[serde(deserialize_with = "values::list")]
    pub(crate) join: Option<Vec<List<HostPort>>>,

    /// Number of new nodes that form a cluster; 0: only join one [default: all of --join]
    ///
    /// A new cluster is formed only when this many nodes without data see each other. The number
    /// must be more than half of --join, so that only one cluster can form. Set it when --join
    /// has one name for several machines.
    #[arg(long, value_name = "COUNT", env = "RAFTCACHED_BOOTSTRAP_EXPECT", hide_env_values = true)]
    #[arg(allow_negative_numbers = true, help_heading = "Cluster")]
    pub(crate) bootstrap_expect: Option<usize>,

    /// Serve no client until this cluster shares the keys with others
    ///
    /// For the nodes of a cluster that `raftcached grow` adds. If such a cluster comes back empty while the
    /// others cannot reach it, its clients get errors instead of false misses.
    #[arg(long, value_name = "BOOL", env = "RAFTCACHED_WAIT_FOR_MAP", hide_env_values = true)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(help_heading = "Cluster")]
    pub(crate) wait_for_map: Option<bool>,

    /// Number of nodes that hold the items, if more join [default: 5, or up to 9 if --join names them]
    ///
    /// Each further node makes every write slower. A node that joins beyond that number serves its clients
    /// without a copy of the items, as `raftcached agent` does, and says so in its log. The option of
    /// the leader counts.
    #[arg(long, value_name = "COUNT", env = "RAFTCACHED_VOTERS", hide_env_values = true)]
    #[arg(allow_negative_numbers = true, help_heading = "Cluster")]
    pub(crate) voters: Option<usize>,

    /// Client address that is shown to operators [default: the address of --listen]
    #[arg(long, value_name = "HOST:PORT", env = "RAFTCACHED_ADVERTISE_CLIENT")]
    #[arg(hide_env_values = true, help_heading = "Cluster")]
    pub(crate) advertise_client: Option<HostPort>,

    /// Peer address that other nodes use [default: own entry of --join, or --peer-listen]
    #[arg(long, value_name = "HOST:PORT", env = "RAFTCACHED_ADVERTISE_PEER")]
    #[arg(hide_env_values = true, help_heading = "Cluster")]
    pub(crate) advertise_peer: Option<HostPort>,

    /// Admin address that is shown to operators [default: the address of --admin-listen]
    #[arg(long, value_name = "HOST:PORT", env = "RAFTCACHED_ADVERTISE_ADMIN")]
    #[arg(hide_env_values = true, help_heading = "Cluster")]
    pub(crate) advertise_admin: Option<HostPort>,

    /// Directory for the log and snapshots [default: none, items are only in memory]
    ///
    /// With a directory, a restarted node still has all writes that it acknowledged. Without one,
    /// it comes back empty and receives the items from the other nodes.
    #[arg(long, value_name = "DIR", env = "RAFTCACHED_DATA_DIR", hide_env_values = true)]
    #[arg(help_heading = "Storage")]
    pub(crate) data_dir: Option<PathBuf>,

    /// When a write counts as stored on this node [default: fsync]
    #[arg(long, value_name = "MODE", env = "RAFTCACHED_DURABILITY", hide_env_values = true)]
    #[arg(help_heading = "Storage")]
    pub(crate) durability: Option<Durability>,

    /// File from `raftcached secret`; enables mutual TLS between nodes and agents
    ///
    /// A node takes node.secret, and then listens for other nodes on all addresses. An agent takes
    /// agent.secret. Other users must not be able to read the file.
    #[arg(long, value_name = "FILE", env = "RAFTCACHED_SECRET_FILE", hide_env_values = true)]
    #[arg(help_heading = "TLS between nodes")]
    pub(crate) secret_file: Option<PathBuf>,

    /// Certificate of the CA that signs node certificates; enables TLS between nodes
    #[arg(long, value_name = "FILE", env = "RAFTCACHED_PEER_CA", hide_env_values = true)]
    #[arg(help_heading = "TLS between nodes")]
    pub(crate) peer_ca: Option<PathBuf>,

    /// Certificate of this node, as issued by `raftcached cert issue`
    #[arg(long, value_name = "FILE", env = "RAFTCACHED_PEER_CERT", hide_env_values = true)]
    #[arg(help_heading = "TLS between nodes")]
    pub(crate) peer_cert: Option<PathBuf>,

    /// Private key for --peer-cert; must not be readable by other users
    #[arg(long, value_name = "FILE", env = "RAFTCACHED_PEER_KEY", hide_env_values = true)]
    #[arg(help_heading = "TLS between nodes")]
    pub(crate) peer_key: Option<PathBuf>,

    /// Listen for other nodes on any address without TLS
    ///
    /// Anybody who can reach --peer-listen can then read and change all items. Use this only on a
    /// private network.
    #[arg(long, value_name = "BOOL", env = "RAFTCACHED_INSECURE_PEERS", hide_env_values = true)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(help_heading = "TLS between nodes")]
    pub(crate) insecure_peers: Option<bool>,

    /// Milliseconds between two heartbeats of the leader [default: 20]
    #[arg(long, value_name = "MS", env = "RAFTCACHED_HEARTBEAT", hide_env_values = true)]
    #[arg(allow_negative_numbers = true, help_heading = "Timing")]
    #[serde(deserialize_with = "values::scalar")]
    pub(crate) heartbeat: Option<Millis>,

    /// Milliseconds without a heartbeat after which a follower starts an election [default: 50..75]
    ///
    /// Each follower draws a new value from this range each time. Between distant machines,
    /// increase it together with --heartbeat.
    #[arg(long, value_name = "MIN..MAX", env = "RAFTCACHED_ELECTION_TIMEOUT")]
    #[arg(hide_env_values = true, help_heading = "Timing")]
    #[serde(deserialize_with = "values::scalar")]
    pub(crate) election_timeout: Option<ElectionTimeout>,

    /// Milliseconds after which a request without an outcome fails [default: 2000]
    #[arg(long, value_name = "MS", env = "RAFTCACHED_OPERATION_BUDGET", hide_env_values = true)]
    #[arg(allow_negative_numbers = true, help_heading = "Timing")]
    #[serde(deserialize_with = "values::scalar")]
    pub(crate) operation_budget: Option<Millis>,

    /// Refuse new clients after this many milliseconds without a quorum [default: 3000]
    #[arg(long, value_name = "MS", env = "RAFTCACHED_ISOLATION_CLOSE", hide_env_values = true)]
    #[arg(allow_negative_numbers = true, help_heading = "Timing")]
    #[serde(deserialize_with = "values::scalar")]
    pub(crate) isolation_close: Option<Millis>,

    /// Ask a majority before each read, for machines that are suspended now and then
    ///
    /// Otherwise the leader trusts its clock. On some virtual machines the clock stands still while
    /// they are suspended, and the leader could return old values for a moment. Reads take one
    /// round trip more.
    #[arg(long, value_name = "BOOL", env = "RAFTCACHED_QUORUM_READS", hide_env_values = true)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(help_heading = "Timing")]
    pub(crate) quorum_reads: Option<bool>,

    /// Report nodes that are much slower than the others, and let no such node lead [default: true]
    ///
    /// The leader's setting counts. Turn it off if a node is far from the others on purpose.
    #[arg(long, value_name = "BOOL", env = "RAFTCACHED_DETECT_SLOW_NODES", hide_env_values = true)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(help_heading = "Timing")]
    pub(crate) detect_slow_nodes: Option<bool>,

    /// Milliseconds over which connections are closed when the node stops [default: 1000]
    ///
    /// Up to 64 idle connections are closed immediately. Closing more than 64 is spread over this
    /// time, so that their clients do not all reconnect at once.
    #[arg(long, value_name = "MS", env = "RAFTCACHED_DRAIN_TIME", hide_env_values = true)]
    #[arg(allow_negative_numbers = true, help_heading = "Timing")]
    #[serde(deserialize_with = "values::scalar")]
    pub(crate) drain_time: Option<Millis>,

    /// Milliseconds for which new clients are still served after SIGTERM [default: 0]
    ///
    /// /readyz fails meanwhile, so that a load balancer or Kubernetes can turn to another endpoint
    /// before this one refuses connections. At most 30000.
    #[arg(long, value_name = "MS", env = "RAFTCACHED_DRAIN_DELAY", hide_env_values = true)]
    #[arg(allow_negative_numbers = true, help_heading = "Timing")]
    #[serde(deserialize_with = "values::scalar")]
    pub(crate) drain_delay: Option<Millis>,

    /// TOML file with options; the command line and the environment take precedence
    #[arg(long, value_name = "FILE", env = "RAFTCACHED_CONFIG", hide_env_values = true)]
    #[serde(skip)]
    pub(crate) config: Option<PathBuf>,

    /// Check the options and the files that they name, and exit
    ///
    /// Exit status: 0 all can be used, 64 a bad option, 1 a file that cannot be used.
    #[arg(long)]
    #[serde(skip)]
    pub(crate) check: bool,

    /// Arguments that are not options. memcached ignores them, and service managers pass on shell
    /// syntax, such as `2>&1`.
    #[arg(hide = true)]
    #[serde(skip)]
    pub(crate) ignored: Vec<String>,

    /// End when standard input ends: `dev` must not leave its nodes behind, however it dies.
    #[arg(long, hide = true)]
    #[serde(skip)]
    pub(crate) exit_on_stdin_eof: bool,

    /// This process has replaced itself: it is in the background already, if that was asked for.
    #[arg(long, hide = true)]
    #[serde(skip)]
    pub(crate) started_again: bool,

    /// How long a voter without a data directory may be silent: tests do not wait for a minute.
    #[arg(long, hide = true)]
    #[serde(skip)]
    pub(crate) silent_max: Option<Millis>,

    /// Begin a new cluster with the state in this file: `member recover` restarts a node with it.
    #[arg(long, hide = true)]
    #[serde(skip)]
    pub(crate) begin_from: Option<PathBuf>,

    /// Serve clients without a copy of the items, as an agent of the cluster of this member: a node starts
    /// itself again with it when its cluster has enough voters.
    #[arg(long, hide = true)]
    #[serde(skip)]
    pub(crate) without_copy: Option<HostPort>,

    /// Whether the program was called as memcached is, without a command.
    #[arg(skip)]
    #[serde(skip)]
    pub(crate) as_memcached: bool,

    #[command(flatten)]
    #[serde(skip)]
    pub(crate) memcached: Memcached,
}

/// Options of memcached that raftcached does not need: accepted, checked, and without effect, but
/// for `-o` values that are options of ours and for what would be a lie.
#[derive(Debug, Clone, Default, PartialEq, Eq, clap::Args)]
#[command(next_help_heading = "Accepted for compatibility with memcached")]
pub(crate) struct Memcached {
    /// Further options of memcached; most have no effect
    ///
    /// maxconns_fast, idle_timeout, track_sizes and ssl_* set the options of the same names. The
    /// others are checked as memcached checks them, and shown in stats settings.
    #[arg(short = 'o', long, value_name = "NAME[=VALUE],...")]
    pub(crate) extended: Vec<String>,
    /// No effect, because items are not stored in slabs
    #[arg(short = 'f', long, value_name = "FACTOR", allow_negative_numbers = true)]
    pub(crate) slab_growth_factor: Option<String>,
    /// No effect, because items are not stored in slabs
    #[arg(short = 'n', long, value_name = "BYTES", allow_negative_numbers = true)]
    pub(crate) slab_min_size: Option<u32>,
    /// No effect
    #[arg(short = 'L', long)]
    pub(crate) enable_largepages: bool,
    /// No effect
    #[arg(short = 'N', long, value_name = "COUNT", allow_negative_numbers = true)]
    pub(crate) napi_ids: Option<u32>,
    /// Refused; use --data-dir
    #[arg(short = 'e', long, value_name = "FILE", hide = true)]
    pub(crate) memory_file: Option<String>,
    /// Print the licence and exit
    #[arg(short = 'i', long)]
    pub(crate) license: bool,
}

/// Merges two sources of options: the first one wins, option by option.
macro_rules! first_said {
    ($flags:ident, $file:ident: $($option:ident),*) => {
        Options {
            $($option: $flags.$option.or($file.$option),)*
            verbose: if $flags.verbose == 0 { $file.verbose } else { $flags.verbose },
            silent_max: $flags.silent_max,
            begin_from: $flags.begin_from,
            without_copy: $flags.without_copy,
            config: $flags.config,
            check: $flags.check,
            ignored: $flags.ignored,
            exit_on_stdin_eof: $flags.exit_on_stdin_eof,
            started_again: $flags.started_again,
            as_memcached: $flags.as_memcached,
            memcached: $flags.memcached,
        }
    };
}

impl Options {
    /// Takes the default of `--sasl-pwdb` from memcached's variable `MEMCACHED_SASL_PWDB`.
    pub(crate) fn with_memcacheds_environment(mut self) -> Self {
        let sasl_pwdb = || std::env::var_os("MEMCACHED_SASL_PWDB").map(PathBuf::from);
        self.sasl_pwdb = self.sasl_pwdb.or_else(sasl_pwdb);
        self
    }

    /// Fills the options that neither a flag nor the environment sets from the file of `--config`.
    ///
    /// # Errors
    ///
    /// If the file cannot be read or has an invalid option. The error names file, line and key.
    pub(crate) fn with_file(self) -> anyhow::Result<Self> {
        let Some(path) = self.config.clone() else { return Ok(self) };
        let file = Self::from_file(&path)?;
        Ok(self.or(file))
    }

    fn from_file(path: &Path) -> anyhow::Result<Self> {
        let shown = path.display();
        let text = std::fs::read(path).with_context(|| format!("--config: cannot read {shown}"))?;
        Self::from_text(&text).with_context(|| format!("--config: {shown}"))
    }

    /// The options in the bytes of a file.
    ///
    /// # Errors
    ///
    /// If the bytes are not TOML in UTF-8, or have an unknown key or an invalid value.
    pub(crate) fn from_text(text: &[u8]) -> anyhow::Result<Self> {
        // Some editors add a byte order mark. UTF-16 is refused with an error about the encoding.
        let text = text.strip_prefix(b"\xef\xbb\xbf").unwrap_or(text);
        let text = str::from_utf8(text).context("the file is not UTF-8 text")?;
        toml::from_str(text).map_err(|error| match file_mistake::explain(text, &error) {
            Some(why) => anyhow::anyhow!(why),
            None => error.into(),
        })
    }

    fn or(self, file: Self) -> Self {
        first_said! {
            self, file:
            port, listen, unix_socket, unix_mask, memory_limit, disable_evictions, conn_limit,
            threads, max_item_size, udp_port, listen_backlog, max_reqs_per_event, protocol,
            idle_timeout, compat, disable_cas, disable_flush_all, disable_dumping, disable_watch,
            enable_shutdown, prefix_delimiter, maxconns_fast, track_sizes, enable_sasl, sasl_pwdb,
            auth_file, enable_ssl, ssl_chain_cert, ssl_key, ssl_keyformat, ssl_verify_mode,
            ssl_ca_cert, ssl_ciphers, ssl_min_version, ssl_session_cache, daemon, user, pidfile,
            enable_coredumps, lock_memory, name, peer_listen, admin_listen,
            admin_allowed_hosts, metrics_listen, join, bootstrap_expect, wait_for_map,
            voters, advertise_client, advertise_peer, advertise_admin, data_dir, durability, peer_ca,
            peer_cert, peer_key, insecure_peers, heartbeat, election_timeout, operation_budget,
            isolation_close, quorum_reads, detect_slow_nodes, drain_time, drain_delay, reserve,
            redis_listen, secret_file
        }
    }
}

#[cfg(test)]
mod tests;
