//! Extracts the data of a ZIP archive.

use std::fs::File;
use std::io::BufReader;
use std::path::PathBuf;

use zip::ZipArchive;
use zip::result::ZipError;

use crate::error::{listed, shown};
use crate::{Contents, Error, Source, folder};

/// A temporary copy of the file that `member` names, of the archive's only file, or of all its Parquet files.
/// A workbook, and a source that is no archive, are returned as they are.
pub fn unpack(source: Source, member: Option<&str>) -> Result<Source, Error> {
    let keep = |source: Source| match member {
        Some(_) => Err(Error::Unreadable("--member applies only to a ZIP archive".to_owned())),
        None => Ok(source),
    };
    if !matches!(source.contents(), Ok(Contents::Zip)) {
        return keep(source);
    }
    let mut archive = ZipArchive::new(BufReader::new(source.open()?)).map_err(damaged)?;
    if archive.index_for_name("[Content_Types].xml").is_some() {
        return keep(source);
    }
    if archive.index_for_name("mimetype").is_some() {
        return Err(Error::Unreadable("it is an OpenDocument file; save it as .xlsx or as CSV".to_owned()));
    }
    let members = choose(data_files(&mut archive)?, member)?;
    let unpacked = Source::temporary(|folder| {
        for Member { index, path, .. } in &members {
            let path = folder.join(path);
            std::fs::create_dir_all(path.parent().unwrap_or(folder))?;
            let mut file = archive.by_index(*index).map_err(damaged)?;
            std::io::copy(&mut file, &mut File::create_new(path)?)?;
        }
        Ok(if members[0].is_parquet() { folder.to_owned() } else { folder.join(&members[0].path) })
    });
    unpacked?.seekable()
}

struct Member {
    index: usize,
    name: String,
    /// It is relative, and stays within its folder.
    path: PathBuf,
}

impl Member {
    fn is_parquet(&self) -> bool {
        self.name.ends_with(".parquet")
    }
}

fn data_files(archive: &mut ZipArchive<BufReader<File>>) -> Result<Vec<Member>, Error> {
    let mut members = Vec::new();
    for index in 0..archive.len() {
        let file = archive.by_index_raw(index).map_err(damaged)?;
        let name = file.name().map_err(damaged)?.into_owned();
        let outside = || Error::Unreadable(format!("its file {} has a path that leaves the archive", shown(&name)));
        let (path, mut is_data) = (file.enclosed_name().ok_or_else(outside)?, file.is_file());
        for part in path.iter().filter(|part| *part != ".") {
            is_data &= !folder::is_auxiliary(&part.to_string_lossy())?;
        }
        members.extend(is_data.then_some(Member { index, name, path }));
    }
    Ok(members)
}

/// Returns one file, or several Parquet files. `wanted` names a file or a folder.
fn choose(mut members: Vec<Member>, wanted: Option<&str>) -> Result<Vec<Member>, Error> {
    let names = listed(members.iter().map(|member| member.name.as_str()));
    members.retain(|member| wanted.is_none_or(|wanted| member.name == wanted || member.path.starts_with(wanted)));
    let problem = match (&members[..], wanted) {
        ([], _) if names.is_empty() => "the archive has no files".to_owned(),
        ([], Some(wanted)) => format!("the archive has no file {}, but {names}", shown(wanted)),
        ([_], _) => return Ok(members),
        _ if members.iter().all(Member::is_parquet) => return Ok(members),
        _ => format!("the archive has the files {names}; choose one with --member"),
    };
    Err(Error::Unreadable(problem))
}

fn damaged(error: ZipError) -> Error {
    Error::Unreadable(format!("the ZIP archive is damaged, encrypted or of an unsupported kind ({error})"))
}

#[cfg(test)]
pub(crate) mod tests {
    use std::io::{Cursor, Write};

    use crate::tests::{read_source, with_source};

    pub fn zipped(files: &[(&str, &str)]) -> Vec<u8> {
        let mut archive = zip::ZipWriter::new(Cursor::new(Vec::new()));
        for (name, text) in files {
            archive.start_file(*name, zip::write::SimpleFileOptions::default()).unwrap();
            archive.write_all(text.as_bytes()).unwrap();
        }
        archive.finish().unwrap().into_inner()
    }

    fn read(archive: &[u8], member: Option<&str>) -> String {
        with_source(archive, |source| match super::unpack(source.clone(), member) {
            Ok(source) => read_source(&source, &crate::Options::default(), None),
            Err(error) => error.to_string(),
        })
    }

    #[test]
    fn an_archive_gives_its_only_file_or_the_chosen_one() {
        let one = zipped(&[("out/a.csv", "a\n1\n"), ("__MACOSX/out/._a.csv", "x"), (".DS_Store", "x")]);
        assert_eq!(read(&one, None), "a bigint\n1");
        assert!(read(&one[..one.len() - 30], None).contains("damaged"));
        let two = zipped(&[("a.csv", "a\n1\n"), ("b.json", "[{\"b\":2}]")]);
        assert!(read(&two, None).ends_with("\"a.csv\", \"b.json\"; choose one with --member"));
        assert_eq!(read(&two, Some("b.json")), "b bigint\n2");
        assert!(read(&two, Some("c.csv")).contains("no file \"c.csv\""));
        assert!(read(&zipped(&[("../a.csv", "a\n1\n")]), None).contains("leaves the archive"));
    }
}
