//! The files at a destination, with errors that name the file and hide the credentials.

use std::collections::BTreeMap;
use std::os::unix::fs::DirBuilderExt;
use std::sync::Arc;

use bytes::Bytes;
use env::BoxFuture;
use futures::TryStreamExt;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{Error, ObjectStore, ObjectStoreExt, PutMode};
use sqlstate::{SqlError, SqlResult};

use crate::failure;
use crate::memory::MemoryFiles;

/// A folder or a prefix in a bucket. Cheap to clone.
#[derive(Clone)]
pub struct Store {
    objects: Arc<dyn ObjectStore>,
    prefix: Path,
    /// The path, or the URL without its parameters.
    name: String,
    secrets: Vec<String>,
    /// Set for a store in memory, whose outages are simulated.
    simulated: Option<Arc<MemoryFiles>>,
}

impl Store {
    /// The objects below `prefix`. Errors show `name`, and none of the `secrets`.
    pub(crate) fn new(objects: Arc<dyn ObjectStore>, prefix: Path, name: String, secrets: Vec<String>) -> Store {
        Store { objects, prefix, name, secrets, simulated: None }
    }

    pub(crate) fn in_memory(files: &Arc<MemoryFiles>, folder: &str, name: String) -> Store {
        let store = Store::new(files.objects.clone(), Path::from(folder), name, Vec::new());
        Store { simulated: Some(files.clone()), ..store }
    }

    /// A folder on this machine. With `create` it is made if necessary, accessible only to its owner.
    pub fn of_folder(folder: &std::path::Path, create: bool) -> SqlResult<Store> {
        Store::of_named_folder(folder, folder.display().to_string(), create)
    }

    pub(crate) fn of_named_folder(folder: &std::path::Path, name: String, create: bool) -> SqlResult<Store> {
        let failed = |error: &dyn std::error::Error| {
            SqlError::new(sqlstate::IO_ERROR, format!("could not open the folder \"{name}\": {error}"))
        };
        if create {
            std::fs::DirBuilder::new().recursive(true).mode(0o700).create(folder).map_err(|error| failed(&error))?;
        }
        std::fs::read_dir(folder).map_err(|error| failed(&error))?;
        let files = LocalFileSystem::new_with_prefix(folder).map_err(|error| failed(&error))?;
        let objects = Arc::new(files.with_fsync(true).with_automatic_cleanup(true));
        Ok(Store::new(objects, Path::default(), name, Vec::new()))
    }

    /// The location without secrets, for messages.
    pub fn name(&self) -> &str {
        &self.name
    }

    fn objects(&self) -> SqlResult<&Arc<dyn ObjectStore>> {
        match self.simulated.as_ref().is_some_and(|files| files.is_down(&self.prefix)) {
            true => Err(failure::outage(format!("could not reach \"{}\"", self.name))),
            false => Ok(&self.objects),
        }
    }

    fn path(&self, file: &str) -> Path {
        self.prefix.parts().chain(Path::from(file).parts()).collect()
    }

    /// `None` if the file does not exist.
    pub fn get<'a>(&'a self, file: &'a str) -> BoxFuture<'a, SqlResult<Option<Bytes>>> {
        Box::pin(async move {
            let objects = self.objects()?;
            match async { objects.get(&self.path(file)).await?.bytes().await }.await {
                Ok(bytes) => Ok(Some(bytes)),
                Err(Error::NotFound { .. }) => Ok(None),
                Err(error) => Err(self.failed("read", file, &error)),
            }
        })
    }

    pub async fn exists(&self, file: &str) -> SqlResult<bool> {
        match self.objects()?.head(&self.path(file)).await {
            Ok(_) => Ok(true),
            Err(Error::NotFound { .. }) => Ok(false),
            Err(error) => Err(self.failed("read", file, &error)),
        }
    }

    /// The file appears atomically.
    pub async fn put(&self, file: &str, bytes: Bytes) -> SqlResult<()> {
        let written = self.objects()?.put(&self.path(file), bytes.into()).await;
        written.map(drop).map_err(|error| self.failed("write", file, &error))
    }

    /// Writes a file unless it exists.
    pub async fn put_once(&self, file: &str, bytes: Bytes) -> SqlResult<()> {
        let error = match self.objects()?.put_opts(&self.path(file), bytes.clone().into(), PutMode::Create.into()).await
        {
            Ok(_) | Err(Error::AlreadyExists { .. }) => return Ok(()),
            Err(error) => self.failed("write", file, &error),
        };
        if failure::is_outage(&error) {
            return Err(error);
        }
        // Some stores have no conditional write, and some file systems no hard links.
        if self.exists(file).await? { Ok(()) } else { self.put(file, bytes).await }
    }

    /// A file that does not exist is no error.
    pub async fn delete(&self, file: &str) -> SqlResult<()> {
        match self.objects()?.delete(&self.path(file)).await {
            Ok(()) | Err(Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(self.failed("delete", file, &error)),
        }
    }

    /// The names of the folders at the top.
    pub async fn folders(&self) -> SqlResult<Vec<String>> {
        let listed = self.objects()?.list_with_delimiter(Some(&self.prefix)).await;
        let listed = listed.map_err(|error| self.failed("list", ".", &error))?;
        Ok(listed.common_prefixes.iter().filter_map(Path::filename).map(str::to_owned).collect())
    }

    /// The names and sizes of the files in a folder.
    pub async fn files(&self, folder: &str) -> SqlResult<BTreeMap<String, u64>> {
        let listed = self.objects()?.list(Some(&self.path(folder)));
        let named = listed.map_ok(|file| (file.location.filename().unwrap_or_default().to_owned(), file.size));
        named.try_collect().await.map_err(|error| self.failed("list", folder, &error))
    }

    fn failed(&self, action: &str, file: &str, error: &Error) -> SqlError {
        let cause = self.without_secrets(failure::cause(error));
        failure::classified(error, format!("could not {action} \"{file}\" in \"{}\": {cause}", self.name))
    }

    pub(crate) fn without_secrets(&self, text: String) -> String {
        failure::without_secrets(text, &self.secrets)
    }
}

/// The error never quotes the URL, which may hold secrets anywhere if it is malformed.
pub(crate) fn invalid_url(problem: impl std::fmt::Display) -> SqlError {
    SqlError::invalid_parameter(format!("invalid URL: {problem}"))
}
