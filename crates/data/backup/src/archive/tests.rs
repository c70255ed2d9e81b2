//! Archives of made-up backups, in memory.

use external::{ExternalDir, Store};
use keyspace::Timestamp;
use prost::Message;

use super::format::{HEADER, VERSION, frame};
use super::{Archive, DataFile, Manifest};
use crate::block::Block;
use crate::protocol::{ActiveJobs, BackupPlan};
use crate::time::backup_name;

fn second(number: u64) -> Timestamp {
    Timestamp::new(1_795_233_600_000 + number * 1000, 0)
}

fn name(at: u64) -> String {
    backup_name(second(at))
}

async fn archive() -> Archive {
    let store = Store::of_url("file:a", Some(&ExternalDir::in_memory()), true).unwrap();
    Archive::create(&kv_cluster::env(), store, None).await.unwrap()
}

async fn add(archive: &Archive, since: u64, at: u64, is_increment: bool) {
    let block = Block::compress(&Block::default().encode_to_vec()).unwrap();
    archive.save_progress(&name(at), &BackupPlan::default()).await.unwrap();
    let files = vec![archive.write_block(&name(at), DataFile::default(), block).await.unwrap()];
    let parent = is_increment.then(|| name(since));
    let manifest = Manifest { since: second(since).0, at: second(at).0, parent, files, ..Manifest::default() };
    archive.complete(&name(at), &manifest).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn every_flipped_bit_and_every_missing_file_is_named() {
    let archive = archive().await;
    add(&archive, 10, 10, false).await;
    add(&archive, 10, 20, true).await;
    let store = &archive.store;
    let mut files = vec![HEADER.to_owned()];
    for backup in [name(10), name(20)] {
        files.extend(store.files(&backup).await.unwrap().keys().map(|file| format!("{backup}/{file}")));
    }
    assert_eq!(files.len(), 5);
    let problem = async || {
        let verified = async { Archive::open(&archive.env, store.clone(), None).await?.verify().await };
        verified.await.unwrap_err().0.message
    };
    for file in files {
        let intact = store.get(&file).await.unwrap().unwrap();
        for position in 0..intact.len() {
            let mut flipped = intact.to_vec();
            flipped[position] ^= 1 << (position % 8);
            store.put(&file, flipped.into()).await.unwrap();
            assert!(problem().await.contains(&format!("\"{file}\" in \"file:a\" is damaged")));
        }
        store.delete(&file).await.unwrap();
        assert!(problem().await.contains(&format!("\"{file}\" in \"file:a\" is missing")));
        store.put(&file, intact).await.unwrap();
    }
    assert_eq!(archive.verify().await.unwrap().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_restore_passes_over_an_incomplete_backup_but_not_over_a_newer_format() {
    let archive = archive().await;
    add(&archive, 10, 10, false).await;
    add(&archive, 10, 20, true).await;
    archive.save_progress(&name(30), &BackupPlan::default()).await.unwrap();
    let owner = crate::SourceCluster::Owner { restoring_cluster: 9 };
    assert_eq!(archive.restore_point(None, owner).await.unwrap().backup, name(20));
    assert_eq!(archive.restore_point(Some(second(15)), owner).await.unwrap().at, second(15).0);
    for uncovered in [9, 21] {
        assert_eq!(archive.restore_point(Some(second(uncovered)), owner).await.unwrap_err().state(), "22023");
    }
    archive.store.put(&format!("{}/manifest", name(30)), frame(VERSION + 1, &[])).await.unwrap();
    assert!(archive.restore_point(None, owner).await.unwrap_err().0.message.contains("is too new"));
}

#[tokio::test(start_paused = true)]
async fn retention_keeps_what_a_restore_within_the_period_needs() {
    let archive = archive().await;
    for (since, at, is_increment) in [(10, 10, false), (10, 20, true), (20, 30, false), (30, 40, true)] {
        add(&archive, since, at, is_increment).await;
    }
    let backups = archive.backups().await.unwrap();
    let expired = |cutoff: u64| {
        let (first_kept, _) = backups.first_kept(0, second(cutoff).unix_ms()).unwrap();
        backups.expired(first_kept, &ActiveJobs::default())
    };
    assert!(expired(19).is_empty());
    assert_eq!(expired(20), [name(20), name(10)]);
    assert_eq!(expired(99), [name(20), name(10)]);
}
