//! Files with a token or PEM blocks, in any encoding that an editor writes.

use std::path::Path;

pub(crate) fn read_text(path: &Path) -> std::io::Result<String> {
    Ok(api_text::decode_lossy(&std::fs::read(path)?).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_file_may_be_utf16() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, b"\xff\xfea\0b\0\r\0\n\0").unwrap();
        assert_eq!(read_text(file.path()).unwrap(), "ab\r\n");
    }
}
