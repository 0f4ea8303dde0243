//! One user of a real application. `applications/run.sh` describes the requests and replies.

use std::time::Duration;

use anyhow::{Context, Result, ensure};

#[derive(Default)]
pub(super) struct Browser {
    cookie: String,
    page_count: u64,
}

impl Browser {
    pub(super) fn http(&self, work: Duration) -> Vec<u8> {
        let (work, cookie) = (work.as_micros(), &self.cookie);
        format!("GET /?{work} HTTP/1.1\r\nHost: localhost\r\nCookie: {cookie}\r\n\r\n").into()
    }

    pub(super) fn fast_cgi(&self, work: Duration) -> Result<Vec<u8>> {
        let mut parameters = Vec::new();
        for (name, value) in [
            ("REQUEST_METHOD", "GET"),
            ("SCRIPT_FILENAME", "page.php"),
            ("QUERY_STRING", &work.as_micros().to_string()),
            ("HTTP_COOKIE", &self.cookie),
        ] {
            for text in [name, value] {
                parameters.extend(i8::try_from(text.len())?.to_be_bytes());
            }
            parameters.extend([name, value].concat().bytes());
        }
        let mut request = Vec::new();
        for (kind, body) in [(BEGIN, RESPONDER), (PARAMS, &parameters), (PARAMS, &[]), (STDIN, &[])]
        {
            let [high, low] = u16::try_from(body.len())?.to_be_bytes();
            request.extend([1, kind, 0, 1, high, low, 0, 0].iter().chain(body));
        }
        Ok(request)
    }

    /// Takes the reply from `input` if it is complete, and returns the time that it reports.
    ///
    /// # Errors
    ///
    /// If the page has failed, or its session has not counted every earlier page.
    pub(super) fn accept(&mut self, input: &mut &[u8]) -> Result<Option<Duration>> {
        let reply = String::from_utf8_lossy(input);
        let Some((_, body)) = reply.split_once("\r\n\r\n") else { return Ok(None) };
        let Some((line, _)) = body.split_once(';') else { return Ok(None) };
        let words = <[&str; 3]>::try_from(line.split(' ').collect::<Vec<_>>());
        let [id, count, micros] = words.ok().with_context(|| format!("a page failed: {reply}"))?;
        self.page_count += 1;
        ensure!(count.parse() == Ok(self.page_count), "page {} got: {reply}", self.page_count);
        self.cookie = format!("id={id}");
        *input = &[];
        Ok(Some(Duration::from_micros(micros.parse()?)))
    }
}

// The record types of FastCGI, and the body of the first record.
const BEGIN: u8 = 1;
const PARAMS: u8 = 4;
const STDIN: u8 = 5;
const RESPONDER: &[u8] = &[0, 1, 0, 0, 0, 0, 0, 0];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_that_begins_again_is_a_wrong_reply() {
        let (mut browser, reply) = (Browser::default(), b"HTTP/1.1 200\r\n\r\nabc 1 2500;");
        for len in 0..reply.len() {
            assert_eq!(browser.accept(&mut reply.split_at(len).0).unwrap(), None);
        }
        assert_eq!(browser.accept(&mut &reply[..]).unwrap(), Some(Duration::from_micros(2500)));
        assert!(browser.accept(&mut &reply[..]).is_err());
    }
}
