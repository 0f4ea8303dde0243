//! The named parts of a documentation page. A line `<!-- block: NAME -->`, which readers do not
//! see, names the code block below it.

use anyhow::Context as _;

/// A block of code on a page of the documentation.
pub(super) struct Block<'a> {
    pub(super) language: &'a str,
    /// The last line of text before the block.
    pub(super) sentence: &'a str,
    /// The lines of the block, each with its newline.
    pub(super) code: String,
}

pub(super) fn code<'a>(page: &'a str, name: &str) -> anyhow::Result<Block<'a>> {
    let (before, after) = split(page, name)?;
    let mut lines = after.lines();
    let language = lines.next().and_then(|fence| fence.strip_prefix("```"));
    Ok(Block {
        language: language.with_context(|| format!("the documentation's `{name}` is not code"))?,
        sentence: before.lines().next_back().unwrap_or_default(),
        code: lines.take_while(|line| *line != "```").flat_map(|line| [line, "\n"]).collect(),
    })
}

/// The text before and after the line with `name`.
fn split<'a>(page: &'a str, name: &str) -> anyhow::Result<(&'a str, &'a str)> {
    match page.split(&format!("<!-- block: {name} -->")).collect::<Vec<_>>()[..] {
        [before, after] => Ok((before.trim_end(), after.trim_start())),
        _ => anyhow::bail!("the documentation must have exactly one block `{name}`"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE: &str = "In a file:\n\n<!-- block: a -->\n```ini\nx = 1\n```\n\n\
                        <!-- block: a-note -->\nA note.\n\nMore.\n";

    #[test]
    fn other_examples_do_not_change_a_block() {
        let page = format!("```sh\nls\n```\n\n{PAGE}\n```ini\ny = 2\n```\n");
        let Block { language, sentence, code } = code(&page, "a").unwrap();
        assert_eq!((language, sentence, code.as_str()), ("ini", "In a file:", "x = 1\n"));
    }

    #[test]
    fn a_missing_repeated_or_misplaced_name_is_an_error() {
        assert!(code(PAGE, "b").is_err());
        assert!(code(&PAGE.repeat(2), "a").is_err());
        assert!(code(PAGE, "a-note").is_err());
    }
}
