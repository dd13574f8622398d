//! The keyring: the keys that encrypt Secrets, and other configured resources, in log, state,
//! snapshots and backups (AES-256-GCM).
//!
//! Every master holds the same keyring in its TLS directory, readable by its owner only. A joining
//! master gets it with its certificates. Backups carry ciphertext and the key ids. They carry the
//! keys only on request, wrapped by a passphrase.

use std::fs;
use std::num::NonZeroU32;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::hkdf::{HKDF_SHA256, Salt};
use aws_lc_rs::rand::{SecureRandom, SystemRandom};
use aws_lc_rs::{hmac, pbkdf2};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use parking_lot::Mutex;
use raft_backup::WrappedKeys;
use raft_state::Payload;

use crate::encryption::{EncryptedResources, Envelope, KmsPlugin, WrappedFile};

const KEY_BYTES: usize = 32;

/// Rounds of PBKDF2 over a passphrase, as OWASP recommends for SHA-256; about a third of a second.
const ROUNDS: NonZeroU32 = NonZeroU32::new(600_000).expect("above 0");
/// A backup that names more rounds is damaged, or made to keep a restore busy.
const ROUNDS_MAX: u32 = 10_000_000;
/// The associated data of a wrapped keyring: it opens as nothing else.
const WRAPPING: &[u8] = b"trireme keyring";
/// The salt of all derived keys. Tokens and stored digests depend on it.
const DERIVATION_SALT: &[u8] = b"trireme keyring";

/// Ends the line of a retired key.
const RETIRED: &str = " retired";

struct Key {
    id: u32,
    bytes: [u8; KEY_BYTES],
    cipher: LessSafeKey,
    digest_key: hmac::Key,
    /// It signs and verifies no tokens. It still opens the history, snapshots and backups of its
    /// time.
    is_retired: bool,
}

impl Key {
    fn new(id: u32, bytes: [u8; KEY_BYTES]) -> Self {
        let cipher = LessSafeKey::new(
            UnboundKey::new(&AES_256_GCM, &bytes).expect("AES-256 takes 32 bytes"),
        );
        let secret = Salt::new(HKDF_SHA256, DERIVATION_SALT).extract(&bytes);
        let digest_key = secret
            .expand(&[b"keyed digests"], hmac::HMAC_SHA256)
            .expect("one block of output")
            .into();
        Self { id, bytes, cipher, digest_key, is_retired: false }
    }

    fn generate(id: u32) -> Result<Self> {
        let mut bytes = [0; KEY_BYTES];
        SystemRandom::new().fill(&mut bytes).ok().context("cannot generate random bytes")?;
        Ok(Self::new(id, bytes))
    }

    fn parse(line: &str) -> Option<Self> {
        let (id, bytes) = line.trim_end_matches(RETIRED).split_once(' ')?;
        let key = Self::new(id.parse().ok()?, STANDARD.decode(bytes.trim()).ok()?.try_into().ok()?);
        Some(Self { is_retired: line.ends_with(RETIRED), ..key })
    }

    fn line(&self) -> String {
        let suffix = if self.is_retired { RETIRED } else { "" };
        format!("{} {}{suffix}\n", self.id, STANDARD.encode(self.bytes))
    }
}

/// Why the last check of the KMS plugin failed. The message includes all causes.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0:#}")]
pub struct KmsCheckError(pub(crate) Arc<anyhow::Error>);

/// The keys, in the order of their file. The last one is active and seals; all of them open.
pub struct Keyring {
    keys: Vec<Key>,
    random: SystemRandom,
    resources: EncryptedResources,
    /// Set if a KMS plugin protects the file.
    pub(crate) envelope: Mutex<Option<Envelope>>,
    pub(crate) kms_health: Mutex<Option<Result<(), KmsCheckError>>>,
}

impl Keyring {
    fn new(keys: Vec<Key>, envelope: Option<Envelope>) -> Self {
        Self {
            keys,
            random: SystemRandom::new(),
            resources: EncryptedResources::default(),
            envelope: Mutex::new(envelope),
            kms_health: Mutex::default(),
        }
    }

    /// The same keys, for these resources besides Secrets.
    #[must_use]
    pub fn with_resources(self, resources: EncryptedResources) -> Self {
        Self { resources, ..self }
    }

    /// What it encrypts, and how its file is protected. Masters must agree on this.
    pub fn settings(&self) -> String {
        let kms = self
            .envelope()
            .map(|envelope| format!(" with the KMS plugin {}", envelope.file.kms.name));
        format!("{}{}", self.resources, kms.unwrap_or_default())
    }

    /// The result of a master's last check of its KMS plugin; `None` without one.
    pub fn kms_health(&self) -> Option<Result<(), KmsCheckError>> {
        self.kms_health.lock().clone()
    }

    pub(crate) fn envelope(&self) -> Option<Envelope> {
        self.envelope.lock().clone()
    }

    /// Protects its file as the other keyring's is: by the same KMS key, or by none.
    pub fn wrap_like(&self, other: &Self) {
        let envelope = other.envelope();
        *self.envelope.lock() = envelope;
    }

    /// Reads a keyring, or makes one with a new key.
    pub fn open_or_generate(path: &Path) -> Result<Self> {
        if path.exists() {
            return Self::open(path);
        }
        let keyring = Self::generate()?;
        keyring.write(path)?;
        Ok(keyring)
    }

    /// A keyring with a new key.
    pub fn generate() -> Result<Self> {
        Ok(Self::new(vec![Key::generate(1)?], None))
    }

    pub fn count(&self) -> usize {
        self.keys.len()
    }

    /// Reads a keyring, which has one line for each key: `<id> <base64>`. If a KMS plugin protects
    /// the file, this blocks on a call to it.
    pub fn open(path: &Path) -> Result<Self> {
        Self::parse(&crate::read_file(path)?, &path.display().to_string())
    }

    /// Parses the text of a keyring's file. Errors call it `what`.
    pub fn parse(text: &str, what: &str) -> Result<Self> {
        Self::parse_with(text, what, &[], None)
    }

    /// As [`Self::parse`], with the arguments of [`Envelope::open`].
    pub(crate) fn parse_with(
        text: &str,
        what: &str,
        plugins: &[KmsPlugin],
        known: Option<Envelope>,
    ) -> Result<Self> {
        let wrapped = api_json::from_slice::<WrappedFile>(text.as_bytes()).ok();
        let opened = wrapped.map(|file| Envelope::open(file, plugins, known)).transpose();
        let (envelope, plain) = opened.with_context(|| format!("cannot decrypt {what}"))?.unzip();
        let text = plain.as_deref().unwrap_or(text);

        let keys: Option<Vec<Key>> =
            text.lines().map(str::trim).filter(|line| !line.is_empty()).map(Key::parse).collect();
        let keys = keys.with_context(|| format!("{what} contains a damaged key"))?;
        let active = keys.last().with_context(|| format!("{what} contains no key"))?;
        ensure!(
            !active.is_retired,
            "the last key of {what} is the active one, and cannot be retired"
        );
        Ok(Self::new(keys, envelope))
    }

    fn active(&self) -> &Key {
        self.keys.last().expect("a keyring is never empty")
    }

    /// The position of a key that is newer than the active one.
    fn staged(&self) -> Option<usize> {
        self.keys.iter().position(|key| key.id > self.active().id)
    }

    /// Adds a key that opens, but does not seal until all masters have it.
    pub fn add(&mut self) -> Result<()> {
        ensure!(self.staged().is_none(), "a new key is waiting to be promoted");
        let id = self.active().id.checked_add(1).context("all key ids are used")?;
        self.keys.insert(0, Key::generate(id)?);
        Ok(())
    }

    /// Makes the added key the active one.
    pub fn promote(&mut self) -> Result<()> {
        let key = self.keys.remove(self.staged().context("no key has been added")?);
        self.keys.push(key);
        Ok(())
    }

    /// Retires the keys that are older than the active one.
    pub fn retire(&mut self) -> Result<()> {
        let active = self.active().id;
        ensure!(
            self.keys.iter().any(|key| key.id < active && !key.is_retired),
            "no older key is in use"
        );
        self.keys.iter_mut().for_each(|key| key.is_retired = key.id < active);
        Ok(())
    }

    /// Whether this keyring decrypts everything that the other one does.
    pub fn has_keys_of(&self, other: &Self) -> bool {
        other.keys.iter().all(|theirs| {
            self.keys.iter().any(|own| own.id == theirs.id && own.bytes == theirs.bytes)
        })
    }

    /// A hash that is equal for equal keyrings. It is not secret.
    pub fn fingerprint(&self) -> String {
        STANDARD.encode(&digest(&SHA256, self.text().as_bytes()).as_ref()[..12])
    }

    /// Derives a key for another purpose from each key that is not retired, the active one first.
    /// Every master that has the keyring derives the same keys. They reveal nothing of the keyring.
    pub fn derived(&self, purpose: &str) -> Result<Vec<[u8; KEY_BYTES]>> {
        let salt = Salt::new(HKDF_SHA256, DERIVATION_SALT);
        let derive = |key: &Key| {
            let mut derived = [0; KEY_BYTES];
            let info = [purpose.as_bytes()];
            let filled = salt
                .extract(&key.bytes)
                .expand(&info, HKDF_SHA256)
                .and_then(|okm| okm.fill(&mut derived));
            filled.ok().context("the derived key has the wrong length")?;
            Ok(derived)
        };
        self.keys.iter().rev().filter(|key| !key.is_retired).map(derive).collect()
    }

    /// Writes the keyring to a file that only its owner can read.
    pub fn write(&self, path: &Path) -> Result<()> {
        if let Some(directory) = path.parent() {
            fs::create_dir_all(directory)
                .with_context(|| format!("making {}", directory.display()))?;
        }
        let _lock = lock_directory(path);
        crate::write_private(path, self.file_text().as_bytes())
    }

    /// The text of its file, which is encrypted if a KMS plugin protects it.
    pub fn file_text(&self) -> String {
        match self.envelope.lock().as_mut() {
            Some(envelope) => envelope.wrap(&self.text()),
            None => self.text(),
        }
    }

    /// The keys in plain text.
    pub fn text(&self) -> String {
        self.keys.iter().map(Key::line).collect()
    }

    /// Encrypts the keyring under a passphrase, for a backup. Takes a third of a second, so that
    /// guessing is slow.
    pub fn wrap(&self, passphrase: &[u8]) -> Result<WrappedKeys> {
        let mut salt = [0; 16];
        let mut nonce = [0; 12];
        self.random
            .fill(&mut salt)
            .and_then(|()| self.random.fill(&mut nonce))
            .ok()
            .context("no randomness")?;

        let mut text = self.text().into_bytes();
        wrapping(passphrase, &salt, ROUNDS)?
            .seal_in_place_append_tag(
                Nonce::assume_unique_for_key(nonce),
                Aad::from(WRAPPING),
                &mut text,
            )
            .ok()
            .context("the keyring is too large")?;
        Ok(WrappedKeys {
            iterations: ROUNDS.get(),
            salt: salt.to_vec().into(),
            nonce: nonce.to_vec().into(),
            ciphertext: text.into(),
        })
    }

    /// Opens what [`Keyring::wrap`] made.
    pub fn unwrap(wrapped: &WrappedKeys, passphrase: &[u8]) -> Result<Self> {
        let rounds =
            NonZeroU32::new(wrapped.iterations).filter(|rounds| rounds.get() <= ROUNDS_MAX);
        let rounds = rounds
            .context("the backup's keys are wrapped in a way that this build does not know")?;
        let nonce = wrapped.nonce[..].try_into().ok().context("the nonce has the wrong length")?;

        let mut buffer = wrapped.ciphertext.to_vec();
        let text = wrapping(passphrase, &wrapped.salt, rounds)?
            .open_in_place(Nonce::assume_unique_for_key(nonce), Aad::from(WRAPPING), &mut buffer)
            .ok()
            .context("the passphrase is not the one that the backup's keys are wrapped with")?;
        Self::parse(std::str::from_utf8(text)?, "the backup")
    }

    /// Encrypts with the key that was added last, even if it is not promoted yet.
    pub fn seal_with_newest(&self, purpose: &[u8], plain: &[u8]) -> Payload {
        let newest = self.staged().map_or(self.active(), |index| &self.keys[index]);
        self.seal_with(newest, purpose, plain, 0)
    }

    fn seal_with(&self, sealing: &Key, key: &[u8], json: &[u8], splice_at: u32) -> Payload {
        let mut nonce = [0; 12];
        self.random
            .fill(&mut nonce)
            .expect("the system's randomness does not fail once it has begun");

        let ciphertext = sealing.encrypt(key, nonce, json);
        Payload::Sealed { key_id: sealing.id, nonce, ciphertext, splice_at }
    }
}

impl Key {
    fn encrypt(&self, key: &[u8], nonce: [u8; 12], json: &[u8]) -> Bytes {
        let mut buffer = json.to_vec();
        let nonce = Nonce::assume_unique_for_key(nonce);
        self.cipher
            .seal_in_place_append_tag(nonce, Aad::from(key), &mut buffer)
            .expect("an object is far below the cipher's limit");
        buffer.into()
    }
}

impl raft_state::Keyring for Keyring {
    fn encrypts(&self, key: &[u8]) -> bool {
        self.resources.contains(key)
    }

    fn open(&self, key: &[u8], key_id: u32, nonce: &[u8; 12], ciphertext: &[u8]) -> Option<Bytes> {
        let cipher = &self.keys.iter().find(|key| key.id == key_id)?.cipher;
        let mut buffer = ciphertext.to_vec();
        let plain = cipher
            .open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(key), &mut buffer)
            .ok()?;
        let length = plain.len();
        buffer.truncate(length);
        Some(buffer.into())
    }

    fn seal(&self, key: &[u8], json: &[u8], splice_at: u32) -> Payload {
        self.seal_with(self.active(), key, json, splice_at)
    }

    fn seal_again(&self, key: &[u8], key_id: u32, nonce: &[u8; 12], json: &[u8]) -> Option<Bytes> {
        Some(self.keys.iter().find(|key| key.id == key_id)?.encrypt(key, *nonce, json))
    }

    fn keyed_digests(&self, message: &[u8]) -> Vec<[u8; 16]> {
        let tags = self.keys.iter().rev().map(|key| hmac::sign(&key.digest_key, message));
        tags.map(|tag| std::array::from_fn(|index| tag.as_ref()[index])).collect()
    }
}

/// Keeps a master that wraps the file from overwriting a step of `trireme keys`. `None` where the
/// file system has no such locks.
pub(crate) fn lock_directory(path: &Path) -> Option<fs::File> {
    let directory = fs::File::open(path.with_file_name(".")).ok()?;
    directory.lock().ok()?;
    Some(directory)
}

/// Reads a passphrase: the first line of a file, without the spaces around it.
pub fn passphrase(path: &Path) -> Result<Vec<u8>> {
    Ok(passphrase_line(path)?.trim().as_bytes().to_vec())
}

/// The line of a file that has the passphrase.
pub fn passphrase_line(path: &Path) -> Result<String> {
    let read = || anyhow::Ok(api_text::decode(&fs::read(path)?)?.into_owned());
    let text = read().with_context(|| format!("reading {}", path.display()))?;
    match text.lines().next() {
        Some(line) if !line.trim().is_empty() => Ok(line.to_owned()),
        _ => bail!("{} contains no passphrase", path.display()),
    }
}

/// Derives the key that wraps a keyring.
fn wrapping(passphrase: &[u8], salt: &[u8], rounds: NonZeroU32) -> Result<LessSafeKey> {
    let mut key = [0; KEY_BYTES];
    pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, rounds, salt, passphrase, &mut key);
    Ok(LessSafeKey::new(
        UnboundKey::new(&AES_256_GCM, &key).ok().context("the key has the wrong length")?,
    ))
}

#[cfg(test)]
mod tests {
    use raft_state::Keyring as _;

    use super::*;

    #[test]
    fn sealing_again_gives_the_same_ciphertext() {
        let directory = tempfile::tempdir().unwrap();
        let keyring = Keyring::open_or_generate(&directory.path().join("keys")).unwrap();
        let Payload::Sealed { key_id, nonce, ciphertext, .. } = keyring.seal(b"/a", b"secret", 0)
        else {
            panic!("it is not sealed");
        };
        assert_eq!(keyring.seal_again(b"/a", key_id, &nonce, b"secret"), Some(ciphertext));
        assert_eq!(keyring.seal_again(b"/a", key_id ^ 1, &nonce, b"secret"), None);
    }

    #[test]
    fn what_is_sealed_opens_under_its_own_key_alone() {
        let directory = tempfile::tempdir().unwrap();
        let keyring = Keyring::open_or_generate(&directory.path().join("keys")).unwrap();
        let again = Keyring::open(&directory.path().join("keys")).unwrap();
        let Payload::Sealed { key_id, nonce, ciphertext, .. } = keyring.seal(b"/a", b"secret", 0)
        else {
            panic!()
        };
        assert_eq!(again.open(b"/a", key_id, &nonce, &ciphertext).as_deref(), Some(&b"secret"[..]));
        assert_eq!(again.open(b"/b", key_id, &nonce, &ciphertext), None);
        assert_eq!(again.open(b"/a", key_id + 1, &nonce, &ciphertext), None);
    }

    #[test]
    fn a_rotation_keeps_old_values_and_ends_old_tokens() {
        let mut keyring = Keyring::generate().unwrap();
        let old = keyring.derived("tokens").unwrap()[0];
        let Payload::Sealed { key_id, nonce, ciphertext, .. } = keyring.seal(b"/a", b"secret", 0)
        else {
            panic!()
        };
        assert!(keyring.promote().is_err() && keyring.retire().is_err());
        keyring.add().unwrap();
        assert!(keyring.add().is_err() && keyring.retire().is_err());
        assert_eq!((keyring.active().id, keyring.derived("tokens").unwrap()[0]), (1, old));
        keyring.promote().unwrap();
        assert_eq!((keyring.active().id, keyring.derived("tokens").unwrap()[1]), (2, old));
        keyring.retire().unwrap();
        let keyring = Keyring::parse(&keyring.text(), "").unwrap();
        assert!(!keyring.derived("tokens").unwrap().contains(&old));
        assert!(keyring.open(b"/a", key_id, &nonce, &ciphertext).is_some());
    }

    #[test]
    fn keyed_digests_match_through_a_rotation() {
        let mut keyring = Keyring::generate().unwrap();
        let first = keyring.keyed_digests(b"a")[0];
        assert_ne!(keyring.keyed_digests(b"b")[0], first);
        for step in [Keyring::add, Keyring::promote, Keyring::retire] {
            let not_restarted = Keyring::parse(&keyring.text(), "").unwrap();
            step(&mut keyring).unwrap();
            assert!(not_restarted.keyed_digests(b"a").contains(&keyring.keyed_digests(b"a")[0]));
            assert!(keyring.keyed_digests(b"a").contains(&first));
        }
        assert_ne!(keyring.keyed_digests(b"a")[0], first);
    }

    #[test]
    fn a_wrapped_keyring_opens_with_its_passphrase_alone() {
        let directory = tempfile::tempdir().unwrap();
        let keyring = Keyring::open_or_generate(&directory.path().join("keys")).unwrap();
        let wrapped = keyring.wrap(b"a passphrase").unwrap();
        assert_eq!(Keyring::unwrap(&wrapped, b"a passphrase").unwrap().text(), keyring.text());
        assert!(Keyring::unwrap(&wrapped, b"another").is_err());
        let altered = WrappedKeys { iterations: 0, ..wrapped };
        assert!(Keyring::unwrap(&altered, b"a passphrase").is_err());
    }
}
