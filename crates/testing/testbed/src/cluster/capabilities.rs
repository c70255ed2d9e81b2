//! Finds out which faults this machine can inject, by trying each.

use std::fs::File;
use std::io::Write;

use super::disk::Disk;
use super::network::{filter, rate_limit};
use crate::error::{Error, Result, ensure};
use crate::system::job::{self, Job};
use crate::system::namespace::in_scratch_network;

pub fn network_namespaces() -> Result<()> {
    job::run(&mut in_scratch_network(job::command("ip link add probe type veth"))).map(drop)
}

fn packet_filters() -> Result<()> {
    let script = filter("probe", "ip saddr 10.212.0.1 numgen random mod 100 < 1 drop\n");
    Job::with_input(&mut in_scratch_network(job::command("nft -f -")), &script)?.finish().map(drop)
}

/// It counts as a loss of power only if a write that was not synced is lost.
pub fn power_loss() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let disk = Disk { mount_point: folder.path().join("disk") };
    let path = disk.mount_point.join("file");
    let probe = || -> Result<String> {
        disk.mount(16)?;
        let mut file = File::create(&path)?;
        file.write_all(b"synced")?;
        file.sync_all()?;
        File::open(&disk.mount_point)?.sync_all()?;
        file.write_all(b" and not synced")?;
        drop(file);
        disk.cut_power()?;
        disk.unmount()?;
        disk.mount(16)?;
        Ok(std::fs::read_to_string(&path)?)
    };
    let survivor = probe();
    disk.unmount()?;
    ensure(survivor? == "synced", "ext4 kept a write that was not synced")
}

pub fn print() -> Result<()> {
    let succeeds = |mut command| job::run(&mut command).map(drop);
    let probes = [
        ("kill, pause, restart", Ok(())),
        ("--netns", network_namespaces()),
        ("partition, loss", packet_filters()),
        ("rate", succeeds(in_scratch_network(rate_limit("lo", 1000)))),
        ("delay", succeeds(in_scratch_network(job::command("ip tuntap add mode tun")))),
        ("disk slow, disk fail", succeeds(job::command("strace -qq -e trace=none true"))),
        ("power-loss, disk fill", power_loss()),
    ];
    for (faults, outcome) in probes {
        match outcome {
            Ok(()) => println!("{faults:28} yes"),
            Err(Error::Interrupted) => return Err(Error::Interrupted),
            Err(why) => println!("{faults:28} no: {why}"),
        }
    }
    Ok(())
}
