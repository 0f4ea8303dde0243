//! Checks memcached's options for clients.

use std::path::PathBuf;

use frontend::{FrontendConfig, TlsOptions, Verify};

use crate::config::listen_address::{ListenTls, Place};
use crate::config::option_error::{OptionError, count, file_of, refuse};
use crate::config::options::Options;
use crate::config::values::{Dialect, IdleTimeout, List, Port};

/// The client side of a node; files are named here and not read yet.
#[derive(Debug, Clone)]
pub(crate) struct Clients {
    /// The settings that need neither a file nor the rest of the configuration.
    pub(crate) frontend: FrontendConfig,
    pub(crate) auth: AuthFile,
    /// Whether `shutdown` ends the node.
    pub(crate) may_shut_down: bool,
    pub(crate) tls: Option<TlsOptions>,
    /// Whether a process that shares the network may be unable to copy the items as a client.
    pub(crate) are_restricted: bool,
}

/// How clients authenticate, and the file with their passwords.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum AuthFile {
    None,
    Sasl(PathBuf),
    Ascii(PathBuf),
}

impl Clients {
    pub(super) fn new(options: &Options) -> Result<Self, OptionError> {
        let on = |option: Option<bool>| option.unwrap_or(false);
        let threads = count("-t (--threads)", options.threads, 4, 256)?;
        without_effect(options, threads)?;
        let auth = auth(options)?;
        let backlog =
            count("-b (--listen-backlog)", options.listen_backlog, 1024, i32::MAX as u32)?;
        let default = FrontendConfig::default();
        let turn = default.requests_per_turn;
        let frontend = FrontendConfig {
            threads,
            connections_max: count("-c (--conn-limit)", options.conn_limit, 1024, 1_000_000)?,
            maxconns_fast: options.maxconns_fast.unwrap_or(true),
            backlog: i32::try_from(backlog).unwrap_or(i32::MAX),
            requests_per_turn: count(
                "-R (--max-reqs-per-event)",
                options.max_reqs_per_event,
                turn,
                u32::MAX,
            )?,
            idle_timeout: options.idle_timeout.and_then(IdleTimeout::limit),
            protocol: dialect(options, &auth)?.only(),
            cas_disabled: on(options.disable_cas),
            flush_all_refused: on(options.disable_flush_all),
            dump_refused: on(options.disable_dumping),
            watch_refused: on(options.disable_watch),
            sizes_tracked: on(options.track_sizes),
            // With a delimiter, `stats detail` is on from the beginning.
            detail_enabled: options.prefix_delimiter.is_some(),
            prefix_delimiter: options.prefix_delimiter.map_or(default.prefix_delimiter, |it| it.0),
            compat: options.compat.map_or(default.compat, Into::into),
            ..default
        };
        let may_shut_down = on(options.enable_shutdown);
        let tls = tls(options)?;
        let mut addresses = List::all(options.listen.as_deref());
        let are_restricted = auth != AuthFile::None
            || tls.as_ref().is_some_and(|tls| tls.ca.is_some())
            || frontend.dump_refused
            || options.unix_socket.is_some()
            || (options.listen.is_some() && addresses.all(|it| matches!(it.place, Place::Unix(_))));
        Ok(Self { frontend, auth, may_shut_down, tls, are_restricted })
    }

    /// The options in which endpoints should agree, because each of them serves all keys.
    pub(crate) fn visible_options(&self) -> Vec<String> {
        let options = [
            ("passwords", self.auth != AuthFile::None),
            ("TLS for clients", self.tls.is_some()),
            ("-C", self.frontend.cas_disabled),
            ("-F", self.frontend.flush_all_refused),
            ("-X", self.frontend.dump_refused),
            ("-W", self.frontend.watch_refused),
        ];
        options.map(|(name, is_on)| format!("{}{name}", if is_on { "" } else { "no " })).into()
    }
}

/// Validates, as memcached does, the options that are accepted only for compatibility.
fn without_effect(options: &Options, threads: usize) -> Result<(), OptionError> {
    let memcached = &options.memcached;
    if let Some(file) = &memcached.memory_file {
        let why = "a memory file is not supported: use --data-dir to keep items";
        return refuse("-e (--memory-file)", file, why);
    }
    if let Some(factor) = &memcached.slab_growth_factor
        && !factor.trim().parse().is_ok_and(|factor: f64| 1.0 < factor)
    {
        return refuse("-f (--slab-growth-factor)", factor, "must be more than 1");
    }
    if memcached.slab_min_size == Some(0) {
        return refuse("-n (--slab-min-size)", 0, "must be at least 1");
    }
    match memcached.napi_ids {
        Some(0) => refuse("-N (--napi-ids)", 0, "must be at least 1"),
        Some(ids) if usize::try_from(ids).is_ok_and(|ids| threads < ids) => {
            refuse("-N (--napi-ids)", ids, "must be at most the number of threads (-t)")
        }
        _ => Ok(()),
    }
}

fn auth(options: &Options) -> Result<AuthFile, OptionError> {
    let sasl = options.enable_sasl == Some(true);
    let auth = match (sasl, &options.auth_file) {
        (true, Some(_)) => {
            return Err(OptionError(
                "-S (--enable-sasl) cannot be used with -Y (--auth-file): -S is for the binary \
                 protocol, -Y for the text protocol"
                    .to_owned(),
            ));
        }
        (true, None) => match &options.sasl_pwdb {
            Some(file) => AuthFile::Sasl(file_of("--sasl-pwdb", file)?),
            None => {
                return Err(OptionError(
                    "-S (--enable-sasl) needs a file of users: set --sasl-pwdb or \
                     MEMCACHED_SASL_PWDB to a file of user:password lines; a sasldb is not supported"
                        .to_owned(),
                ));
            }
        },
        (false, Some(file)) => AuthFile::Ascii(file_of("-Y (--auth-file)", file)?),
        (false, None) if options.enable_sasl.is_none() && is_given(&options.sasl_pwdb) => {
            return Err(OptionError(
                "--sasl-pwdb or MEMCACHED_SASL_PWDB names passwords, but no client would need one: \
                 add -S (--enable-sasl), or remove the setting"
                    .to_owned(),
            ));
        }
        (false, None) => AuthFile::None,
    };
    // UDP would bypass authentication.
    let udp = options.udp_port.is_some_and(|port| port != Port::Off);
    if udp && auth != AuthFile::None {
        return Err(OptionError(
            "-U (--udp-port) cannot be used with -S or -Y: UDP has no authentication".to_owned(),
        ));
    }
    Ok(auth)
}

fn is_given(file: &Option<PathBuf>) -> bool {
    file.as_ref().is_some_and(|file| !file.as_os_str().is_empty())
}

fn dialect(options: &Options, auth: &AuthFile) -> Result<Dialect, OptionError> {
    let implied = match auth {
        AuthFile::None => None,
        AuthFile::Sasl(_) => Some(Dialect::Binary),
        AuthFile::Ascii(_) => Some(Dialect::Ascii),
    };
    let common = options.protocol.or(implied).unwrap_or(Dialect::Auto);
    let mut at =
        List::all(options.listen.as_deref()).map(|address| address.dialect.unwrap_or(common));
    let dialect = at.next().unwrap_or(common);
    if at.any(|other| other != dialect) {
        return Err(OptionError(
            "-l (--listen) proto[...]: the protocol must be the same for all addresses".to_owned(),
        ));
    }
    match (auth, dialect) {
        (AuthFile::Sasl(_), Dialect::Auto | Dialect::Ascii) => Err(OptionError(
            "-S (--enable-sasl) needs -B binary: only the binary protocol has SASL".to_owned(),
        )),
        (AuthFile::Ascii(_), Dialect::Auto | Dialect::Binary) => Err(OptionError(
            "-Y (--auth-file) needs -B ascii: clients authenticate in the text protocol".to_owned(),
        )),
        _ => Ok(dialect),
    }
}

fn tls(options: &Options) -> Result<Option<TlsOptions>, OptionError> {
    let wishes = [
        ("--ssl-chain-cert", is_given(&options.ssl_chain_cert)),
        ("--ssl-key", is_given(&options.ssl_key)),
        ("--ssl-ca-cert", is_given(&options.ssl_ca_cert)),
        ("--ssl-verify-mode", Some(0) < options.ssl_verify_mode),
        ("--ssl-ciphers", options.ssl_ciphers.as_ref().is_some_and(|names| !names.is_empty())),
    ];
    if let Some((option, _)) = wishes.iter().find(|it| it.1 && options.enable_ssl.is_none()) {
        return Err(OptionError(format!(
            "{option} asks for TLS, but clients would use none: add -Z (--enable-ssl), or remove \
             the setting"
        )));
    }
    if options.enable_ssl != Some(true) {
        return Ok(None);
    }
    if options.unix_socket.is_none() && options.port == Some(Port::Off) {
        return Err(OptionError("-Z (--enable-ssl) needs a TCP port (-p)".to_owned()));
    }
    let Some(chain) = &options.ssl_chain_cert else {
        return Err(OptionError(
            "-Z (--enable-ssl) needs a certificate: set --ssl-chain-cert".to_owned(),
        ));
    };
    let verify = match options.ssl_verify_mode.unwrap_or(0) {
        0 => Verify::None,
        1 => Verify::Request,
        2 => Verify::Require,
        3 => Verify::Once,
        mode => return refuse("--ssl-verify-mode", mode, "must be 0, 1, 2 or 3"),
    };
    let min_version = match options.ssl_min_version.unwrap_or(2) {
        version @ 0..=3 => version,
        version => return refuse("--ssl-min-version", version, "must be 0, 1, 2 or 3"),
    };
    match options.ssl_keyformat.unwrap_or(PEM) {
        PEM => {}
        format => return refuse("--ssl-keyformat", format, "must be 1, which is PEM"),
    }
    let optional = |option, file: &Option<PathBuf>| {
        file.as_deref().map(|file| file_of(option, file)).transpose()
    };
    let chain_cert = file_of("--ssl-chain-cert", chain)?;
    Ok(Some(TlsOptions {
        // Certificates and key may be in one file.
        key: optional("--ssl-key", &options.ssl_key)?.unwrap_or_else(|| chain_cert.clone()),
        chain_cert,
        verify,
        ca: optional("--ssl-ca-cert", &options.ssl_ca_cert)?,
        ciphers: options.ssl_ciphers.clone(),
        min_version,
        session_cache: options.ssl_session_cache.unwrap_or(false),
    }))
}

/// A listener cannot have rules of its own about certificates of clients.
pub(super) fn check_listener(listener: ListenTls, tls: &TlsOptions) -> Result<(), OptionError> {
    let needs_certificates = matches!(tls.verify, Verify::Require | Verify::Once);
    match listener {
        ListenTls::Basic if tls.verify != Verify::None => Err(OptionError(
            "-l btls: needs --ssl-verify-mode 0, which applies to all addresses".to_owned(),
        )),
        ListenTls::Mutual if !needs_certificates => Err(OptionError(
            "-l mtls: needs --ssl-verify-mode 2, which applies to all addresses".to_owned(),
        )),
        ListenTls::AsEverywhere | ListenTls::Basic | ListenTls::Mutual | ListenTls::Off => Ok(()),
    }
}

/// OpenSSL's number for the PEM format, which memcached's `ssl_keyformat` takes.
const PEM: u8 = 1;
