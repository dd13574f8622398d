//! The static token file: CSV, `token,user,uid,"group,group"`.

use std::collections::HashMap;
use std::str::FromStr;

use crate::Identity;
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
    type Err = String;

    fn from_str(file: &str) -> Result<Self, String> {
        let mut tokens = HashMap::new();
        for (line, number) in file.lines().zip(1..).filter(|(line, _)| !line.trim().is_empty()) {
            let columns = columns(line).ok_or_else(|| format!("line {number} has a quote that is not closed"))?;
            let [token, user, uid, rest @ ..] = &columns[..] else {
                return Err(format!("line {number} must have at least 3 columns (token, user name, user uid)"));
            };
            if token.is_empty() || user.is_empty() {
                return Err(format!("line {number} has an empty token or user name"));
            }
            let groups = rest.iter().take(1).flat_map(|list| list.split(',')).filter(|group| !group.is_empty());
            let identity = Identity { uid: uid.clone(), ..Identity::new(user, groups.map(str::to_owned).collect()) };
            tokens.insert(fingerprint(token.as_bytes()), identity);
        }
        Ok(Self(tokens))
    }
}

/// The columns of a line (RFC 4180).
fn columns(line: &str) -> Option<Vec<String>> {
    let (mut columns, mut is_quoted) = (vec![String::new()], false);
    let mut characters = line.chars().peekable();
    while let Some(character) = characters.next() {
        match character {
            '"' if !is_quoted || characters.next_if_eq(&'"').is_none() => is_quoted = !is_quoted,
            ',' if !is_quoted => columns.push(String::new()),
            _ => columns.last_mut()?.push(character),
        }
    }
    (!is_quoted).then_some(columns)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bad_line_is_named_without_its_token() {
        for file in ["\nsecret,jane", "\nsecret,jane,1,\"a", "\n,jane,1", "\nsecret,,1"] {
            let error = file.parse::<StaticTokens>().err().unwrap();
            assert!(error.starts_with("line 2") && !error.contains("secret"), "{error}");
        }
        assert_eq!(columns(r#"a,"b,""c""",,"""#).unwrap(), ["a", "b,\"c\"", "", ""]);
    }
}
