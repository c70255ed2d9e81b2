//! An archive: all backups at one destination. This file opens it, and reads and writes its single files.

mod chain;
mod cipher;
mod format;
mod lifecycle;
mod ownership;
mod retention;
#[cfg(test)]
mod tests;
mod verify;

use bytes::Bytes;
use env::Env;
use external::{ExternalDir, Store};
use prost::Message;
use sqlstate::{SqlError, SqlResult};

pub(crate) use self::chain::Backups;
pub use self::chain::RestorePoint;
use self::cipher::Cipher;
#[cfg(test)]
pub use self::format::Origin;
pub use self::format::{DataFile, Delta, Layer, Manifest};
use self::format::{Encryption, FIRST_VERSION, HEADER, Header, VERSION, checksum, frame, unframe};
pub use self::ownership::SourceCluster;
pub use self::verify::BackupSummary;
use crate::time::is_backup_name;

/// Cheap to clone.
#[derive(Clone)]
pub struct Archive {
    env: Env,
    store: Store,
    cipher: Option<Cipher>,
}

/// What another node needs to open an archive. Both fields are secret.
#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
pub struct Access {
    #[prost(string, tag = "1")]
    url: String,
    /// The derived key. The passphrase is never stored.
    #[prost(bytes = "bytes", optional, tag = "2")]
    key: Option<Bytes>,
}

impl std::fmt::Debug for Access {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Access")
    }
}

impl Archive {
    /// Opens the archive, and makes an empty one first if there is none.
    pub async fn create(env: &Env, store: Store, passphrase: Option<&str>) -> SqlResult<Archive> {
        if store.get(HEADER).await?.is_some() || has_backups(&store).await? {
            return Archive::open(env, store, passphrase).await;
        }
        let (mut header, mut cipher) = (Header::default(), None);
        if let Some(passphrase) = passphrase {
            let (salt, iterations) = (Bytes::copy_from_slice(&cipher::random::<16>()?), cipher::ITERATIONS);
            let mut encryption = Encryption { salt, iterations, check: Bytes::new() };
            encryption.check = cipher.insert(derive(env, passphrase, &encryption).await?).seal(HEADER, &[])?;
            header.encryption = Some(encryption);
        }
        store.put_once(HEADER, frame(FIRST_VERSION, &header.encode_to_vec())).await?;
        // A concurrent backup may have written another header first.
        let stored = read_header(&store).await?;
        Archive { env: env.clone(), store, cipher }.checked(&stored)
    }

    pub async fn open(env: &Env, store: Store, passphrase: Option<&str>) -> SqlResult<Archive> {
        let header = read_header(&store).await?;
        let cipher = match passphrase {
            Some(passphrase) => Some(derive(env, passphrase, &header.encryption.clone().unwrap_or_default()).await?),
            None => None,
        };
        Archive { env: env.clone(), store, cipher }.checked(&header)
    }

    pub(crate) async fn reopen(env: &Env, access: &Access, external_dir: Option<&ExternalDir>) -> SqlResult<Archive> {
        let store = Store::of_url(&access.url, external_dir, false)?;
        let header = read_header(&store).await?;
        Archive { env: env.clone(), store, cipher: access.key.clone().map(|key| Cipher { key }) }.checked(&header)
    }

    /// Fails unless the archive has the key that its header asks for.
    fn checked(self, header: &Header) -> SqlResult<Archive> {
        let problem = match (&header.encryption, &self.cipher) {
            (None, None) => return Ok(self),
            (Some(encryption), Some(cipher)) if cipher.open(HEADER, &encryption.check).is_some() => return Ok(self),
            (Some(_), Some(_)) => "are encrypted with another passphrase",
            (Some(_), None) => "are encrypted, and no passphrase was given",
            (None, Some(_)) => "are not encrypted, but a passphrase was given",
        };
        Err(SqlError::new(sqlstate::INVALID_PASSWORD, format!("the backups in \"{}\" {problem}", self.name())))
    }

    /// `url` is the one that the archive was opened with.
    pub fn access(&self, url: &str) -> Access {
        Access { url: url.to_owned(), key: self.cipher.as_ref().map(|cipher| cipher.key.clone()) }
    }

    /// The location without secrets.
    pub fn name(&self) -> &str {
        self.store.name()
    }

    fn seal(&self, file: &str, plain: Bytes) -> SqlResult<Bytes> {
        match &self.cipher {
            Some(cipher) => cipher.seal(file, &plain),
            None => Ok(plain),
        }
    }

    fn unseal(&self, file: &str, sealed: Bytes) -> SqlResult<Bytes> {
        match &self.cipher {
            Some(cipher) => cipher.open(file, &sealed).ok_or_else(|| damaged(&self.store, file, "it does not decrypt")),
            None => Ok(sealed),
        }
    }

    fn encode_metadata(&self, file: &str, version: u32, content: &impl Message) -> SqlResult<Bytes> {
        Ok(frame(version, &self.seal(file, content.encode_to_vec().into())?))
    }

    /// `None` if the file does not exist.
    async fn read_metadata<M: Message + Default>(&self, file: &str) -> SqlResult<Option<M>> {
        let Some(payload) = read_payload(&self.store, file).await? else { return Ok(None) };
        decode(&self.store, file, self.unseal(file, payload)?).map(Some)
    }

    /// Stores a block under a new name, and completes its entry for the manifest. Names are random, so an attempt that
    /// was presumed dead cannot overwrite the file of a later one.
    pub(crate) async fn write_block(&self, backup: &str, mut entry: DataFile, block: Bytes) -> SqlResult<DataFile> {
        entry.name = format!("{:016x}.data", self.env.random_u64());
        let file = format!("{backup}/{}", entry.name);
        let (archive, name) = (self.clone(), file.clone());
        let seal = move || archive.seal(&name, block).map(|sealed| (checksum(&sealed), sealed));
        let (sha256, sealed) = self.env.blocking(seal).await?;
        (entry.sha256, entry.bytes) = (sha256, sealed.len() as u64);
        self.require_folder(backup).await?;
        self.store.put(&file, sealed).await?;
        Ok(entry)
    }

    pub(crate) async fn read_block(&self, backup: &str, entry: &DataFile) -> SqlResult<Bytes> {
        let file = format!("{backup}/{}", entry.name);
        let sealed = self.store.get(&file).await?.ok_or_else(|| missing(&self.store, &file))?;
        let (archive, expected) = (self.clone(), entry.sha256.clone());
        let unseal = move || match checksum(&sealed) == expected {
            true => archive.unseal(&file, sealed),
            false => Err(damaged(&archive.store, &file, WRONG_CHECKSUM)),
        };
        self.env.blocking(unseal).await
    }
}

const WRONG_CHECKSUM: &str = "its checksum does not match";

async fn derive(env: &Env, passphrase: &str, encryption: &Encryption) -> SqlResult<Cipher> {
    if passphrase.is_empty() {
        return Err(SqlError::invalid_parameter("the passphrase is empty"));
    }
    let (passphrase, salt, iterations) = (passphrase.to_owned(), encryption.salt.clone(), encryption.iterations);
    Ok(env.blocking(move || Cipher::derive(&passphrase, &salt, iterations)).await)
}

async fn has_backups(store: &Store) -> SqlResult<bool> {
    Ok(store.folders().await?.iter().any(|name| is_backup_name(name)))
}

async fn read_header(store: &Store) -> SqlResult<Header> {
    match read_payload(store, HEADER).await? {
        Some(payload) => decode(store, HEADER, payload),
        None if has_backups(store).await? => Err(missing(store, HEADER)),
        None => Err(no_backups(store)),
    }
}

async fn read_payload(store: &Store, file: &str) -> SqlResult<Option<Bytes>> {
    let Some(bytes) = store.get(file).await? else { return Ok(None) };
    let (version, payload) = unframe(&bytes).ok_or_else(|| damaged(store, file, WRONG_CHECKSUM))?;
    if version > VERSION {
        let problem = format!("is too new: its format is version {version}, and this release reads up to {VERSION}");
        return Err(bad_file(store, sqlstate::FEATURE_NOT_SUPPORTED, file, &problem).with_hint("Upgrade Cairn."));
    }
    Ok(Some(bytes.slice_ref(payload)))
}

fn decode<M: Message + Default>(store: &Store, file: &str, payload: Bytes) -> SqlResult<M> {
    M::decode(payload).map_err(|_| damaged(store, file, "it cannot be decoded"))
}

fn damaged(store: &Store, file: &str, why: &str) -> SqlError {
    bad_file(store, sqlstate::DATA_CORRUPTED, file, &format!("is damaged: {why}"))
}

fn missing(store: &Store, file: &str) -> SqlError {
    bad_file(store, sqlstate::UNDEFINED_FILE, file, "is missing")
}

fn no_backups(store: &Store) -> SqlError {
    SqlError::new(sqlstate::UNDEFINED_FILE, format!("there is no complete backup in \"{}\"", store.name()))
}

/// An error about the content of a file.
fn bad_file(store: &Store, state: &'static str, file: &str, problem: &str) -> SqlError {
    SqlError::new(state, format!("backup file \"{file}\" in \"{}\" {problem}", store.name()))
}
