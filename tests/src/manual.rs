//! The commands and outputs that a page of the manual shows.

use std::fs;

use anyhow::{Context, Result, ensure};

use crate::under_test::workspace;

/// One page of the manual, or another file that users get.
#[derive(Debug)]
pub struct Manual {
    path: String,
    text: String,
}

impl Manual {
    /// Reads the file at `path`, which starts at the top of the repository.
    ///
    /// # Errors
    ///
    /// When the file cannot be read.
    pub fn read(path: &str) -> Result<Self> {
        let text = fs::read_to_string(workspace().join(path)).with_context(|| path.to_owned())?;
        Ok(Self { path: path.to_owned(), text: text.replace("\\\n", "") })
    }

    /// The page whose commands start nodes and agents without systemd.
    ///
    /// # Errors
    ///
    /// As [`Self::read`].
    pub fn by_hand() -> Result<Self> {
        Self::read("docs/reference/manual-setup.md")
    }

    /// The lines of all code blocks in `language`. Continued lines are joined.
    pub fn lines_in(&self, language: &str) -> Vec<String> {
        let blocks = self.text.split("```").skip(1).step_by(2);
        let blocks = blocks.filter_map(|block| block.strip_prefix(language)?.strip_prefix('\n'));
        blocks.flat_map(|block| block.trim_end().lines()).map(str::to_owned).collect()
    }

    /// The first command that contains `part`, from a shell block or else from inline code.
    ///
    /// # Errors
    ///
    /// When the page has no such command.
    pub fn command(&self, part: &str) -> Result<String> {
        let prose = self.text.split("```").step_by(2);
        let inline = prose.flat_map(|prose| prose.split('`').skip(1).step_by(2));
        let mut commands = self.lines_in("sh").into_iter().chain(inline.map(str::to_owned));
        let command = commands.find(|command| command.contains(part));
        let command = command.with_context(|| format!("{} has no `{part}`", self.path))?;
        Ok(command.split_whitespace().collect::<Vec<_>>().join(" "))
    }

    /// The command in a step of the page's first numbered list.
    ///
    /// # Errors
    ///
    /// When the step does not exist, or has no inline code.
    pub fn step(&self, number: u32) -> Result<String> {
        let line = self.text.lines().find(|line| line.starts_with(&format!("{number}. ")));
        let command = line.and_then(|line| line.split('`').nth(1)).map(str::to_owned);
        command.with_context(|| format!("{} has no command in step {number}", self.path))
    }

    /// Checks that the page still gives an instruction that a test follows by its own means.
    ///
    /// # Errors
    ///
    /// When the page lacks `words`.
    pub fn check_says(&self, words: &str) -> Result<()> {
        ensure!(self.text.contains(words), "{} lacks {words:?}: adapt the test", self.path);
        Ok(())
    }
}
