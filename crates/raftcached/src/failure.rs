//! How the program ends when it cannot do what it was asked to.

use std::fmt;

/// An error with the exit status that scripts are promised.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) status: u8,
    pub(crate) error: anyhow::Error,
}

impl Failure {
    /// An invalid option: exit status 64, as in memcached and `sysexits.h`.
    pub(crate) fn bad_option(error: impl Into<anyhow::Error>) -> Self {
        Self { status: EX_USAGE, error: error.into() }
    }

    /// The system refuses something the node cannot do without: an address, file descriptors.
    pub(crate) fn system(error: impl Into<anyhow::Error>) -> Self {
        Self { status: EX_OSERR, error: error.into() }
    }

    /// A user that this system does not know.
    pub(crate) fn no_user(name: &str) -> Self {
        Self {
            status: EX_NOUSER,
            error: anyhow::anyhow!("can't find the user {name} to switch to"),
        }
    }
}

impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Self {
        Self { status: 1, error }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Join the chain of causes with colons. Skip a cause that the previous error already
        // includes in its own text.
        let mut shown = String::new();
        for cause in self.error.chain().map(ToString::to_string) {
            if !shown.ends_with(&cause) {
                let between = if shown.is_empty() { "" } else { ": " };
                shown = format!("{shown}{between}{cause}");
            }
        }
        f.write_str(&shown)
    }
}

/// Command line used wrongly, for commands that run a node.
pub(crate) const EX_USAGE: u8 = 64;
const EX_NOUSER: u8 = 67;
const EX_OSERR: u8 = 71;

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::*;

    #[test]
    fn a_cause_is_said_once() {
        let error = anyhow!("refused").context("k.pem: refused").context("-Z");
        assert_eq!(Failure::from(error).to_string(), "-Z: k.pem: refused");
    }
}
