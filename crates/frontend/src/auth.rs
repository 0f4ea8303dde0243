//! Users and passwords, from a file, compared in constant time.
//!
//! # Source
//!
//! memcached's `authfile.c` (`-Y`) and `sasl_defs.c` (`MEMCACHED_SASL_PWDB`). Unlike there a file
//! may have more than eight users, and a line that cannot be read is an error instead of a user
//! that silently does not exist.
//!
//! Cyrus SASL appends `@HOSTNAME` to a login name before memcached looks it up, so existing files
//! have lines `user@HOSTNAME:password`.

use std::collections::BTreeSet;
use std::io::Read as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use subtle::{Choice, ConditionallySelectable as _, ConstantTimeEq as _};
use xxhash_rust::xxh3::xxh3_64;

use crate::client_state::LoginId;

/// The users of one password file: lines `user:password`.
#[derive(Debug)]
pub struct Credentials {
    path: PathBuf,
    format: Format,
    current: Mutex<Arc<Users>>,
    /// The stamp of the file when it was last found unusable; the inner `None` means that there was
    /// no file.
    unusable: Mutex<Option<Option<Stamp>>>,
}

/// How a line of the file is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Format {
    /// `-Y`: the password is the rest of the line.
    Ascii,
    /// SASL: the password may be followed by a colon and other text. The file is read again when it
    /// has changed.
    Sasl,
}

/// The reason why a password file cannot be used, with its path.
#[derive(Debug, thiserror::Error)]
pub enum CredentialsError {
    /// The file cannot be read.
    #[error("cannot read {path}")]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The system's reason.
        source: std::io::Error,
    },
    /// A line is not `name:password`.
    #[error("{path}: line {line}: {why}")]
    Malformed {
        /// The file.
        path: PathBuf,
        /// The line number, from 1.
        line: usize,
        /// The defect, in words.
        why: &'static str,
    },
}

impl Credentials {
    /// Reads the file of `-Y`.
    ///
    /// # Errors
    ///
    /// [`CredentialsError`].
    pub fn ascii(path: &Path) -> Result<Arc<Self>, CredentialsError> {
        Self::load(path, Format::Ascii)
    }

    /// Reads the file that `MEMCACHED_SASL_PWDB` names.
    ///
    /// # Errors
    ///
    /// [`CredentialsError`].
    pub fn sasl(path: &Path) -> Result<Arc<Self>, CredentialsError> {
        Self::load(path, Format::Sasl)
    }

    fn load(path: &Path, format: Format) -> Result<Arc<Self>, CredentialsError> {
        let users = Users::read(path, format)?;
        let (path, current) = (path.to_owned(), Mutex::new(Arc::new(users)));
        Ok(Arc::new(Self { path, format, current, unusable: Mutex::default() }))
    }

    /// The path of the password file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Reads the file again; blocks. Authenticated connections stay authenticated.
    ///
    /// # Errors
    ///
    /// [`CredentialsError`]; the previous users stay in force.
    pub fn reload(&self) -> Result<(), CredentialsError> {
        let users = Users::read(&self.path, self.format)?;
        *self.current.lock() = Arc::new(users);
        Ok(())
    }

    /// The login with which an inherited connection continues; `None` if its user has been removed
    /// or has another password. An unknown user stays logged in until any user is changed.
    pub(crate) fn renew(&self, login: LoginId) -> Option<LoginId> {
        let users = self.current.lock();
        if login == LoginId::UNKNOWN || login == users.anyone {
            return Some(users.anyone);
        }
        users.logins.iter().any(|known| known.id == login).then_some(login)
    }

    /// Returns the user name of `login`, or `None` if the password file no longer has that login.
    pub(crate) fn name_of(&self, login: LoginId) -> Option<String> {
        self.name_where(|known| known.id == login)
    }

    /// Returns `name` if the password file has such a user.
    pub(crate) fn known_name(&self, name: &[u8]) -> Option<String> {
        self.name_where(|known| known.name == name)
    }

    fn name_where(&self, is_wanted: impl Fn(&&Login) -> bool) -> Option<String> {
        let users = self.current.lock();
        users.logins.iter().find(is_wanted).map(|it| String::from_utf8_lossy(&it.name).into())
    }

    /// The login of `user`, if the password is right. The running time reveals neither how much of
    /// the name or password is right nor which user matched.
    pub(crate) fn find(&self, user: &[u8], password: &[u8]) -> Option<LoginId> {
        if self.format == Format::Sasl {
            // Check the file at each login, because memcached reads it each time.
            let stamp = Stamp::of(&self.path);
            let changed = self.current.lock().stamp != stamp;
            // The error is logged once for each change, because clients may ask a hundred thousand
            // times a second.
            if changed
                && *self.unusable.lock() != Some(stamp)
                && let Err(error) = self.reload()
            {
                *self.unusable.lock() = Some(stamp);
                let kept = "cannot reload the password file; keeping the previous users";
                tracing::warn!(%error, "{kept}");
            }
        }
        let users = Arc::clone(&self.current.lock());
        users.find(user, password, self.format)
    }
}

/// The contents of a password file.
struct Users {
    logins: Vec<Login>,
    /// A digest of all users, for connections whose user is unknown.
    anyone: LoginId,
    stamp: Option<Stamp>,
}

/// A user of the file.
struct Login {
    /// The line number, from 1.
    line: usize,
    id: LoginId,
    name: Vec<u8>,
    /// The line after the first colon.
    rest: Vec<u8>,
}

impl Login {
    /// Whether the name or the password begins or ends with white space, which may be unintended.
    fn is_padded(&self) -> bool {
        let texts = [&self.name, &self.rest].map(|bytes| String::from_utf8_lossy(bytes));
        texts.iter().any(|text| text.trim() != text)
    }

    /// The parts of a name `user@realm`.
    fn user_and_realm(&self) -> Option<(&str, &str)> {
        str::from_utf8(&self.name).ok()?.split_once('@').filter(|(user, _)| !user.is_empty())
    }
}

/// Omits the logins, so that no password reaches a log.
impl std::fmt::Debug for Users {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Users").field("stamp", &self.stamp).finish_non_exhaustive()
    }
}

/// The metadata by which a changed file is noticed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Stamp {
    inode: u64,
    len: u64,
    changed: (i64, i64),
}

impl Stamp {
    fn of(path: &Path) -> Option<Self> {
        let meta = std::fs::metadata(path).ok()?;
        let changed = (meta.mtime(), meta.mtime_nsec());
        Some(Self { inode: meta.ino(), len: meta.len(), changed })
    }
}

impl Users {
    fn read(path: &Path, format: Format) -> Result<Self, CredentialsError> {
        let unreadable = |source| CredentialsError::Unreadable { path: path.to_owned(), source };
        // The stamp is taken before the text is read, so that a later change is noticed.
        let stamp = Stamp::of(path);
        let file = std::fs::File::open(path).map_err(unreadable)?;
        let mut text = Vec::new();
        file.take(FILE_LEN_MAX + 1).read_to_end(&mut text).map_err(unreadable)?;
        let mut users = Self::new(&text, stamp, path)?;
        if format == Format::Sasl {
            users
                .admit_without_realm(std::fs::read_to_string(HOST_NAME).unwrap_or_default().trim());
        }
        for warning in users.warnings(format) {
            tracing::warn!("{}: {warning}", path.display());
        }
        Ok(users)
    }

    /// Parses `text`; `path` is used in errors only.
    fn new(text: &[u8], stamp: Option<Stamp>, path: &Path) -> Result<Self, CredentialsError> {
        let malformed =
            |line, why| CredentialsError::Malformed { path: path.to_owned(), line, why };
        if let Some(why) = file_defect(text) {
            return Err(malformed(1, why));
        }
        let mut logins = Vec::new();
        for (line, text) in (1..).zip(lines(text)) {
            if text.trim_ascii().is_empty() {
                continue;
            }
            match split(text) {
                Some(([], _)) => return Err(malformed(line, "the user name is empty")),
                Some(_) if LINE_LEN_MAX < text.len() => {
                    return Err(malformed(line, "the line is longer than 255 bytes"));
                }
                Some(_) if text.contains(&0) => {
                    return Err(malformed(line, "a password must not contain a NUL byte"));
                }
                Some((name, rest)) => {
                    let id = LoginId(xxh3_64(text));
                    logins.push(Login { line, id, name: name.to_vec(), rest: rest.to_vec() });
                }
                None => return Err(malformed(line, "expected `user:password`")),
            }
        }
        if logins.is_empty() {
            return Err(malformed(1, "no users defined: every login would fail"));
        }
        let anyone = LoginId(logins.iter().fold(1, |sum, login| login.id.0.wrapping_add(sum)));
        Ok(Self { logins, anyone, stamp })
    }

    /// Admits each `user@REALM` also as `user`, if the realm is the short or full name of `host`.
    fn admit_without_realm(&mut self, host: &str) {
        let is_short_for = |short: &str, full: &str| {
            let first = full.split('.').next().unwrap_or(full);
            [full, first].iter().any(|name| name.eq_ignore_ascii_case(short))
        };
        let plain = self.logins.iter().filter_map(|login| {
            let (user, realm) = login.user_and_realm()?;
            (is_short_for(host, realm) || is_short_for(realm, host)).then(|| Login {
                line: login.line,
                id: login.id,
                name: user.into(),
                rest: login.rest.clone(),
            })
        });
        self.logins.extend(plain.collect::<Vec<_>>());
    }

    /// Names the lines that may admit or lock out a user against the operator's intention.
    fn warnings(&self, format: Format) -> Vec<String> {
        let is_known = |user: &str| self.logins.iter().any(|login| login.name == user.as_bytes());
        let warnings = self.logins.iter().filter_map(|login| {
            let needs_realm = login.user_and_realm().is_some_and(|(user, _)| !is_known(user));
            let why = if login.is_padded() {
                "the name or password begins or ends with a space, which clients must send too"
            } else if format == Format::Sasl && login.rest.contains(&b':') {
                "the password has a colon, so its part before the colon is admitted too, as in \
                 memcached"
            } else if format == Format::Sasl && needs_realm {
                "the name after @ is not this host's, so clients must send the whole user name"
            } else {
                return None;
            };
            Some(format!("line {}: {why}", login.line))
        });
        warnings.collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// Compares with every user, so that the time does not show which one matched.
    fn find(&self, user: &[u8], password: &[u8], format: Format) -> Option<LoginId> {
        let (mut found, mut found_id) = (Choice::from(0), 0);
        for Login { id, name, rest, .. } in &self.logins {
            let secret = rest.get(..password.len()).unwrap_or_default();
            let ends = match (rest.get(password.len()), format) {
                (None, _) | (Some(b':'), Format::Sasl) => Choice::from(1),
                (Some(_), _) => Choice::from(0),
            };
            let is_it = name.ct_eq(user) & secret.ct_eq(password) & ends;
            found_id.conditional_assign(&id.0, is_it);
            found |= is_it;
        }
        bool::from(found).then_some(LoginId(found_id))
    }
}

/// Why `text` as a whole is not a password file.
fn file_defect(text: &[u8]) -> Option<&'static str> {
    if text.starts_with(b"\xff\xfe") || text.starts_with(b"\xfe\xff") {
        Some("the file is UTF-16: save it as UTF-8")
    } else if text.windows(4).any(|bytes| bytes == [0; 4]) {
        Some("a binary file, such as a sasldb, is not supported: write `user:password` lines")
    } else if FILE_LEN_MAX < text.len() as u64 {
        Some("the file is longer than 64 KiB")
    } else {
        None
    }
}

/// Splits at LF, CRLF or CR. Any line may have a byte order mark, because files get concatenated.
fn lines(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    text.split(|byte| *byte == b'\n')
        .flat_map(|line| line.strip_suffix(b"\r").unwrap_or(line).split(|byte| *byte == b'\r'))
        .map(|line| line.strip_prefix(BYTE_ORDER_MARK).unwrap_or(line))
}

fn split(line: &[u8]) -> Option<(&[u8], &[u8])> {
    let colon = line.iter().position(|byte| *byte == b':')?;
    let (name, rest) = line.split_at(colon);
    Some((name, rest.get(1..)?))
}

/// Whether a file with `text` admits `user` by `-Y` and by SASL; `None` if the file is invalid.
#[cfg(fuzzing)]
pub fn accepts_login(text: &[u8], user: &[u8], password: &[u8]) -> Option<(bool, bool)> {
    let users = Users::new(text, None, Path::new("file")).ok()?;
    let has = |format| users.find(user, password, format).is_some();
    Some((has(Format::Ascii), has(Format::Sasl)))
}

const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";
const HOST_NAME: &str = "/proc/sys/kernel/hostname";
const FILE_LEN_MAX: u64 = 64 * 1024;
const LINE_LEN_MAX: usize = 255;

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    impl Credentials {
        fn check(&self, user: &[u8], password: &[u8]) -> bool {
            self.find(user, password).is_some()
        }
    }

    #[test]
    fn a_login_is_renewed_only_with_the_same_name_and_password() {
        let users = |text: &[u8]| Credentials::ascii(file(text).path()).unwrap();
        let old = users(b"ann:a\nbob:b\n");
        let (ann, anyone) = (old.find(b"ann", b"a").unwrap(), old.renew(LoginId::UNKNOWN).unwrap());
        let cases: [(&[u8], bool, bool); 4] = [
            (b"bob:b\r\nann:a", true, true),
            (b"ann:a\n", true, false),
            (b"ann:new\nbob:b\n", false, false),
            (b"bob:b\n", false, false),
        ];
        for (text, keeps_ann, keeps_anyone) in cases {
            let kept = [ann, anyone].map(|login| users(text).renew(login).is_some());
            assert_eq!(kept, [keeps_ann, keeps_anyone], "{}", text.escape_ascii());
        }
    }

    fn file(text: &[u8]) -> tempfile::NamedTempFile {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        file.write_all(text).unwrap();
        file
    }

    #[test]
    fn users_come_in_with_their_own_password_alone() {
        let file = file(b"ann:secret\r\n\nbob:a:b\ncarl:");
        let ascii = Credentials::ascii(file.path()).unwrap();
        let sasl = Credentials::sasl(file.path()).unwrap();
        let cases: &[(&[u8], &[u8], bool, bool)] = &[
            (b"ann", b"secret", true, true),
            (b"ann", b"secre", false, false),
            (b"ann", b"secrets", false, false),
            (b"ann", b"", false, false),
            (b"an", b"secret", false, false),
            (b"anna", b"secret", false, false),
            (b"", b"", false, false),
            (b"bob", b"a:b", true, true),
            (b"bob", b"a", false, true),
            (b"bob", b"secret", false, false),
            (b"carl", b"", true, true),
            (b"carl", b"x", false, false),
        ];
        for (user, password, in_ascii, in_sasl) in cases {
            let name = String::from_utf8_lossy(user);
            assert_eq!(ascii.check(user, password), *in_ascii, "-Y, {name}");
            assert_eq!(sasl.check(user, password), *in_sasl, "SASL, {name}");
        }
    }

    #[test]
    fn a_bad_file_is_refused_by_name_and_line() {
        let cases: &[(&[u8], &str)] = &[
            (b"", "no users defined"),
            (b"\n\n", "no users defined"),
            (b"ann:a\nbob\n", "line 2: expected `user:password`"),
            (b":a\n", "line 1: the user name is empty"),
            (b"ann:a\0b\n", "line 1: a password must not contain a NUL"),
            (&[&b"a:"[..], &[b'x'; 254]].concat(), "line 1: the line is longer than 255"),
            (&[b'x'; 70_000], "longer than 64 KiB"),
            (b"ann:a\rbob\r", "line 2: expected `user:password`"),
            (b"\xff\xfea\0:\0b\0", "UTF-16"),
            (b"\0\0\0\0\x01\0\0\0\0\0\0\0\x61\x15\x06\0", "sasldb"),
        ];
        for (text, want) in cases {
            let file = file(text);
            let error = Credentials::ascii(file.path()).expect_err(want).to_string();
            assert!(error.contains(want), "{error}");
            assert!(error.contains(&*file.path().to_string_lossy()), "{error}");
        }
        let error = Credentials::sasl(Path::new("no/such")).unwrap_err().to_string();
        assert_eq!(error, "cannot read no/such");
    }

    #[test]
    fn changes_come_into_force_and_bad_ones_do_not() {
        let path = file(b"ann:old\n").into_temp_path();
        let ascii = Credentials::ascii(&path).unwrap();
        let sasl = Credentials::sasl(&path).unwrap();
        std::fs::write(&path, b"ann:newer\n").unwrap();
        assert!(sasl.check(b"ann", b"newer") && !sasl.check(b"ann", b"old"));
        assert!(ascii.check(b"ann", b"old"), "only when told");
        ascii.reload().unwrap();
        assert!(ascii.check(b"ann", b"newer"));
        std::fs::write(&path, b"nonsense").unwrap();
        ascii.reload().unwrap_err();
        assert!(ascii.check(b"ann", b"newer") && sasl.check(b"ann", b"newer"));
        std::fs::remove_file(&path).unwrap();
        assert!(sasl.check(b"ann", b"newer"));
    }

    #[test]
    fn passwords_are_not_shown() {
        let file = file(b"ann:secret\n");
        let shown = format!("{:?}", Credentials::ascii(file.path()).unwrap());
        assert!(!shown.contains("secret"), "{shown}");
    }

    #[test]
    fn files_work_as_editors_save_them() {
        for text in [
            "\u{feff}ann:a\nbob:b\n",
            "ann:a\rbob:b\r",
            "ann:a\r\r\nbob:b",
            "\u{feff}ann:a\r\n\u{feff}bob:b\r\n",
        ] {
            let file = file(text.as_bytes());
            for load in [Credentials::ascii, Credentials::sasl] {
                let users = load(file.path()).unwrap();
                assert!(users.check(b"ann", b"a") && users.check(b"bob", b"b"), "{text:?}");
            }
        }
    }

    #[test]
    fn spaces_count_and_draw_a_warning() {
        let text = "ann:a \nbob:b c\n carl:c\ndora: d\nemil:e\u{a0}\n";
        let users = Users::new(text.as_bytes(), None, Path::new("file")).unwrap();
        let admits = |password: &[u8]| users.find(b"ann", password, Format::Ascii).is_some();
        assert!(admits(b"a ") && !admits(b"a"));
        let warnings = users.warnings(Format::Ascii);
        let lines: Vec<_> = warnings.iter().map(|warning| &warning[..6]).collect();
        assert_eq!(lines, ["line 1", "line 3", "line 4", "line 5"]);
    }

    #[test]
    fn sasl_takes_this_host_as_the_default_realm() {
        let host = std::fs::read_to_string(HOST_NAME).unwrap();
        let host = host.trim();
        let file = file(format!("app@{host}:a\nbob@elsewhere.invalid:b\n").as_bytes());
        let sasl = Credentials::sasl(file.path()).unwrap();
        assert!(sasl.check(b"app", b"a") && sasl.check(format!("app@{host}").as_bytes(), b"a"));
        assert!(!sasl.check(b"app", b"b") && !sasl.check(b"bob", b"b"));
        assert!(sasl.check(b"bob@elsewhere.invalid", b"b"));
        let warnings = sasl.current.lock().warnings(Format::Sasl);
        assert!(matches!(&warnings[..], [one] if one.starts_with("line 2")), "{warnings:?}");
        assert!(!Credentials::ascii(file.path()).unwrap().check(b"app", b"a"));
    }
}
