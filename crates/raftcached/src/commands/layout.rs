//! Tables, sentences and figures that fit a terminal.

use std::fmt::Write as _;

use time::OffsetDateTime;

/// The size of a terminal, in characters.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Screen {
    pub(crate) columns: usize,
    pub(crate) rows: usize,
}

impl Screen {
    /// `None` if standard output is no terminal.
    pub(crate) fn of_stdout() -> Option<Self> {
        let size = rustix::termios::tcgetwinsize(std::io::stdout()).ok()?;
        // A serial line has no size.
        let or = |size: u16, usual| if size == 0 { usual } else { usize::from(size) };
        Some(Self { columns: or(size.ws_col, COLUMNS), rows: or(size.ws_row, ROWS) })
    }
}

/// A text that is being laid out.
pub(crate) struct Page {
    pub(crate) lines: Vec<String>,
    screen: Option<Screen>,
}

impl Page {
    pub(crate) fn new(screen: Option<Screen>) -> Self {
        Self { lines: Vec::new(), screen }
    }

    /// Appends a sentence. Only a terminal gets it in several lines, because scripts search it.
    /// A command stays in one piece, so that it can be copied.
    pub(crate) fn say(&mut self, sentence: &str) {
        let columns = self.screen.map_or(usize::MAX, |screen| screen.columns);
        let mut line = String::new();
        for word in words(sentence) {
            let len = line.chars().count() + word.trim_end().chars().count();
            if !line.trim().is_empty() && columns < len {
                self.lines.push(line.trim_end().to_owned());
                line = INDENT.to_owned();
            }
            line += word;
        }
        self.lines.push(line);
    }

    /// Appends an empty line and a table, unless there are no rows.
    pub(crate) fn table<const N: usize>(&mut self, head: [&str; N], rows: Vec<[String; N]>) {
        if !rows.is_empty() {
            self.lines.push(String::new());
            self.table_below(head, rows);
        }
    }

    /// Appends a table. A terminal loses the last columns that do not fit, but never the first four.
    pub(crate) fn table_below<const N: usize>(&mut self, head: [&str; N], rows: Vec<[String; N]>) {
        let columns = self.screen.map_or(usize::MAX, |screen| screen.columns);
        self.lines.extend(table(head, rows, columns));
    }

    pub(crate) fn text(&self) -> String {
        self.lines.join("\n")
    }
}

/// The lines of a table whose columns are as wide as their widest cell. See [`Page::table_below`].
pub(crate) fn table<const N: usize>(
    head: [&str; N],
    mut rows: Vec<[String; N]>,
    columns: usize,
) -> Vec<String> {
    rows.insert(0, head.map(str::to_owned));
    let mut widths = vec![0; N];
    for row in &rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = cell.chars().count().max(*width);
        }
    }
    while KEPT < widths.len() && columns < widths.iter().map(|it| it + INDENT.len()).sum() {
        widths.pop();
    }
    let line = |row: &[String; N]| {
        let mut line = String::new();
        for (width, cell) in widths.iter().zip(row) {
            // Formatting into a string cannot fail.
            let _ = write!(line, "{INDENT}{cell:<width$}");
        }
        line.trim_end().to_owned()
    };
    rows.iter().map(line).collect()
}

/// Splits a sentence after each blank, except within a command: that follows a colon, and ends
/// with a semicolon or the sentence.
fn words(sentence: &str) -> Vec<&str> {
    let mut words = Vec::new();
    for clause in sentence.split_inclusive("; ") {
        let at = clause.find(": raftcached ").map_or(clause.len(), |at| at + ": ".len());
        let (prose, command) = clause.split_at(at);
        words.extend(prose.split_inclusive(' ').chain((!command.is_empty()).then_some(command)));
    }
    words
}

/// A cluster time, as a date and as an age.
pub(crate) fn moment(at_ms: u64, now_ms: u64) -> String {
    let ago = duration(now_ms.saturating_sub(at_ms) / 1000);
    let Ok(time) = OffsetDateTime::from_unix_timestamp((at_ms / 1000).cast_signed()) else {
        return format!("{ago} ago");
    };
    let (hour, minute, second) = time.to_hms();
    format!("{} {hour:02}:{minute:02}:{second:02} UTC, {ago} ago", time.date())
}

/// A number of bytes, with at most four digits.
pub(crate) fn bytes(count: u64) -> String {
    let units = [("TiB", 40), ("GiB", 30), ("MiB", 20), ("KiB", 10)];
    let Some((unit, shift)) = units.into_iter().find(|(_, shift)| count >> shift != 0) else {
        return format!("{count} B");
    };
    let (whole, tenths) = (count >> shift, ((count >> (shift - 10) & 1023) * 10) >> 10);
    if whole < 100 && tenths != 0 {
        format!("{whole}.{tenths} {unit}")
    } else {
        format!("{whole} {unit}")
    }
}

/// A time in its two largest units.
pub(crate) fn duration(seconds: u64) -> String {
    let (minutes, hours, days) = (seconds / 60, seconds / 3600, seconds / 86_400);
    match (days, hours, minutes) {
        (0, 0, 0) => format!("{seconds} s"),
        (0, 0, _) => format!("{minutes} min {} s", seconds % 60),
        (0, ..) => format!("{hours} h {} min", minutes % 60),
        _ => format!("{days} d {} h", hours % 24),
    }
}

const COLUMNS: usize = 80;
const ROWS: usize = 24;
const KEPT: usize = 4;
const INDENT: &str = "  ";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_terminal_gets_lines_that_fit_and_whole_commands() {
        let sentence = "it is down for a long time: raftcached member remove n3; or else wait";
        let said = |screen| {
            let mut page = Page::new(screen);
            page.say(sentence);
            page.lines
        };
        assert_eq!(said(None), [sentence]);
        let want = [
            "it is down for a",
            "  long time:",
            "  raftcached member remove n3;",
            "  or else wait",
        ];
        assert_eq!(said(Some(Screen { columns: 20, rows: 9 })), want);
    }

    #[test]
    fn a_table_loses_its_last_columns_first() {
        let lines = |columns| {
            table(
                ["a", "b", "c", "d", "e"],
                vec![["1", "22", "3", "4", "5"].map(str::to_owned)],
                columns,
            )
        };
        assert_eq!(lines(16), ["  a  b   c  d  e", "  1  22  3  4  5"]);
        assert_eq!(lines(15), ["  a  b   c  d", "  1  22  3  4"]);
        assert_eq!(lines(1), lines(15));
    }

    #[test]
    fn figures_are_short() {
        let counts = [0, 1023, 1024, 3456, 64 << 20, (100 << 20) + 900_000, u64::MAX];
        let want = ["0 B", "1023 B", "1 KiB", "3.3 KiB", "64 MiB", "100 MiB", "16777215 TiB"];
        assert_eq!(counts.map(bytes), want);
        let want = ["59 s", "1 min 1 s", "2 h 0 min", "1 d 1 h"];
        assert_eq!([59, 61, 7200, 90_000].map(duration), want);
    }
}
