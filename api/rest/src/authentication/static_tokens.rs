//! The static token file: CSV, `token,user,uid,"group,group"`.
//!
//! kube-apiserver keeps the spaces around a value, and takes a comment or the columns' names for a
//! token. Here they do not count, and an ambiguous line is refused.

use std::collections::HashMap;
use std::str::FromStr;

use csv::{ReaderBuilder, StringRecord, Trim};

use crate::Identity;
use crate::access::config_file::ConfigError;
use crate::access::ttl_cache::{Fingerprint, fingerprint};

/// Tokens that are valid for as long as the process runs.
#[derive(Clone, Default)]
pub struct StaticTokens(HashMap<Fingerprint, Identity>);

impl StaticTokens {
    pub(super) fn get(&self, token: &Fingerprint) -> Option<&Identity> {
        self.0.get(token)
    }
}

impl FromStr for StaticTokens {
    type Err = ConfigError;

    fn from_str(file: &str) -> Result<Self, ConfigError> {
        // The reader counts lines and ends comments only at a line feed. Files that were joined
        // have brought their byte order marks along.
        let file = file.replace("\r\n", "\n").replace('\r', "\n").replace('\u{feff}', "");
        let mut reader = ReaderBuilder::new()
            .has_headers(false)
            .flexible(true)
            .comment(Some(b'#'))
            .trim(Trim::All)
            .from_reader(file.as_bytes());

        let mut tokens = HashMap::new();
        for record in reader.records() {
            let record = record.map_err(|error| ConfigError::Invalid(error.to_string()))?;
            let line = line_of(&file, &record);
            let invalid = |fault: &str| ConfigError::Invalid(format!("line {line} {fault}"));
            let Some((token, identity)) = entry(&record).map_err(invalid)? else { continue };
            if token.is_empty() {
                tracing::warn!(line, "a line of the token file has no token, and is skipped");
                continue;
            }

            let earlier = tokens.insert(fingerprint(token.as_bytes()), identity.clone());
            if earlier.is_some_and(|earlier| earlier != identity) {
                return Err(invalid("gives the token of an earlier line to another user or group"));
            }
        }
        Ok(Self(tokens))
    }
}

/// The number of a record's line. Its position is before the empty lines and comments above it.
fn line_of(file: &str, record: &StringRecord) -> usize {
    let Some(position) = record.position() else { return 1 };
    let rest = file.get(position.byte() as usize..).unwrap_or_default();
    let skipped = rest.lines().take_while(|line| line.is_empty() || line.starts_with('#'));
    position.line() as usize + skipped.count()
}

/// The token and the user of a record. `None` for an empty row, a comment, or the columns' names.
/// An error quotes nothing, because any column may be a misplaced token.
fn entry(record: &StringRecord) -> Result<Option<(&str, Identity)>, &'static str> {
    let columns: Vec<&str> = record.iter().collect();
    if columns.iter().any(|column| column.contains('\n')) {
        return Err("has a quote that is not closed");
    }
    if columns.iter().any(|column| column.contains(|it: char| it.is_control() && it != '\t')) {
        return Err("has a control character");
    }
    if columns.iter().all(|column| column.is_empty()) || columns[0].starts_with('#') {
        return Ok(None);
    }

    let [token, user, uid, rest @ ..] = &columns[..] else {
        return Err("must have at least 3 columns (token, user name, user uid), between commas");
    };
    let names = format!("{token},{user}").to_ascii_lowercase();
    if names.starts_with("token,user") || names == "token,name" {
        return Ok(None);
    }
    if columns.iter().any(|column| column.starts_with('"')) {
        return Err("has a space before a quote: remove it");
    }
    if columns[1..].iter().any(|column| column.contains(" #") || column.contains("\t#")) {
        return Err("has a comment after its columns: give the comment a line of its own");
    }
    // kube-apiserver ignores further columns. They may be groups or a note, so to read them as
    // groups could grant more than was meant.
    if rest.iter().skip(1).any(|column| !column.is_empty()) {
        return Err("has more than 4 columns: put all groups into one pair of quotes, \"a,b\"");
    }
    if user.is_empty() && !token.is_empty() {
        return Err("has an empty user name");
    }

    let groups = rest.first().unwrap_or(&"").split(',').map(str::trim);
    let groups = groups.filter(|group| !group.is_empty()).map(str::to_owned).collect();
    Ok(Some((*token, Identity { uid: (*uid).to_owned(), ..Identity::new(*user, groups) })))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bad_line_is_named_without_its_token() {
        for (line, expected) in [
            ("secret,jane", "at least 3 columns"),
            ("secret;jane;1", "between commas"),
            ("secret,jane,1,\"a\nother,joe,2", "not closed"),
            ("secret,jane,1, \"a,b\"", "a space before a quote"),
            ("secret,jane,1,a,system:masters", "more than 4 columns"),
            ("secret,jane,1,\"a\" # until May", "a comment after"),
            ("\u{1b}[0msecret,jane,1", "a control character"),
            ("secret,,1", "empty user name"),
            ("first,jane,1", "the token of an earlier line"),
        ] {
            for end in ["\n", "\r\n", "\r"] {
                let file = ["first,ann,0", "", "# staff", line].join(end);
                let error = file.parse::<StaticTokens>().err().unwrap().to_string();
                assert!(error.starts_with("line 4 ") && error.contains(expected), "{error}");
                assert!(!error.contains("secret"), "{error}");
            }
        }
    }

    #[test]
    fn a_file_is_read_as_it_was_meant() {
        let groups = vec!["a".to_owned(), "b c".to_owned()];
        let jane = Identity { uid: "1".to_owned(), ..Identity::new("jane", groups) };
        for file in [
            "secret,jane,1,\"a,b c\"",
            " secret , jane, 1,\"a, b c\" \n  \n",
            "#old,joe,2,\"a\rsecret,jane,1,\"a,b c\"\r# last",
            "  # old,joe,2\n\"#old\",joe,2\n\u{feff}secret,jane,1,\"a,b c\"\n",
            "Token,User,UID,Groups,\r\n,,,,\r\n,joe,2\r\nsecret,jane,1,\"a,b c\",\r\n",
            "secret,jane,1,\"a,b c\"\nsecret,jane,1,\"a,b c\"\n",
        ] {
            let tokens: StaticTokens = file.parse().unwrap();
            assert_eq!(tokens.0.len(), 1, "{file:?}");
            assert_eq!(tokens.get(&fingerprint(b"secret")), Some(&jane), "{file:?}");
        }
    }
}
