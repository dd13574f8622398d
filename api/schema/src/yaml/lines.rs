//! The line of a field, for messages about files that people write.

use super::document::{self, Content, Document};
use super::file::text_of;

/// Prepends a line number to a message that begins with the path of a field (`rules[1].level: …`).
/// If the file lacks the field, the nearest parent's line is used. If it lacks all parents too, the
/// message stays as it is.
pub fn with_line(file: &[u8], message: &str) -> String {
    line_of(file, message)
        .map_or_else(|| message.to_owned(), |line| format!("line {line}: {message}"))
}

/// The line of the field at `path`, or else of its nearest parent in the file. A message may follow
/// the path: the search ends at the first word that names no child.
pub fn line_of(file: &[u8], path: &str) -> Option<usize> {
    let text = text_of(file).ok()?;
    let mut events = document::events(&text);
    let mut document = Document::next(&mut events).ok()?;
    // Empty documents may come before the settings.
    while matches!(document.nodes[document.root?].content, Content::Scalar(_)) {
        document = Document::next(&mut events).ok()?;
    }

    let mut parent = document.root?;
    let mut line = None;
    for step in path.split(['.', '[', ']', ':', ' ']).filter(|step| !step.is_empty()) {
        let Some((key, value)) = child(&document, parent, step) else { break };
        parent = document.anchored(value);
        line = Some(document.nodes[key].line);
    }
    line
}

/// The nodes of a child's key and value. An item of a sequence is its own key.
fn child(document: &Document<'_>, parent: usize, step: &str) -> Option<(usize, usize)> {
    let is_step = |key: usize| matches!(&document.nodes[key].content, Content::Scalar(name) if name.text == step);
    match &document.nodes[parent].content {
        Content::Mapping(pairs) => pairs.iter().rfind(|(key, _)| is_step(*key)).copied(),
        Content::Sequence(items) => {
            items.get(step.parse::<usize>().ok()?).map(|item| (*item, *item))
        }
        Content::Scalar(_) | Content::Alias(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_leads_to_its_line_or_to_the_nearest() {
        let file = b"kind: Policy\nrules:\n- level: None\n\n- users: []\n  level: x\n";
        assert_eq!(with_line(file, "rules[1].level: unknown"), "line 6: rules[1].level: unknown");
        assert_eq!(line_of(file, "rules[1]: level: unknown"), Some(6));
        assert_eq!(line_of(file, "rules[0].verbs: Required value"), Some(3));
        assert_eq!(line_of(b"---\n---\nkind: Policy\n", "kind"), Some(3));
        assert_eq!(with_line(file, "expected a kind"), "expected a kind");
    }
}
