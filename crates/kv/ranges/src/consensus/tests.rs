//! Scripted tests of consensus: a few replicas on in-memory disks, with explicit message delivery and syncs.
//!
//! * `replicas 1 2 3` creates a group of voters. Events: `campaign N`, `tick N [times]` (also advances its clock),
//!   `transfer N TO`, `propose N TEXT…` (in one step), `read N CONTEXT`.
//! * `poll N` takes the output, sends its messages and writes to the disk's cache.
//! * `sync N` makes the polled writes durable, and sends the messages that waited for them.
//! * `deliver [N]` delivers the messages in flight, or those for N.
//! * `drop [N]` loses them. `run` polls, syncs and delivers until nothing changes.
//! * `crash N` cycles the power, which loses unsynced writes. `status` prints each replica's role.

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::Write as _;

use storage::{Durability, MemoryDisk, MemoryEngine};

use super::*;

#[derive(Default)]
struct Fixture {
    replicas: BTreeMap<u64, Member>,
    on_the_way: Vec<Message>,
}

struct Member {
    disk: MemoryDisk,
    engine: Arc<MemoryEngine>,
    consensus: Consensus,
    /// The outputs that are polled and not synced yet: each one's number, and the messages that wait for its sync.
    unsynced: Vec<(u64, Vec<Message>)>,
    applied: Vec<String>,
    applied_index: u64,
    /// The replica's own clock, which advances with its ticks.
    now: Mono,
}

const TICK: Duration = Duration::from_millis(100);
const TIMING: Timing =
    Timing { election_ticks: 5, heartbeat_ticks: 2, silence: Duration::from_millis(500), promise_ticks: None };

/// Replica N always gets the random value N, so that elections are distinct and deterministic.
fn draw(id: u64) -> impl FnMut(u64) -> u64 {
    move |bound| id % bound
}

impl Member {
    fn open(id: u64, voters: &[u64], disk: MemoryDisk, now: Mono) -> Result<Member, Defect> {
        let engine = Arc::new(MemoryEngine::open(&disk));
        let mut log = RaftLog::open(engine.clone(), 1).map_err(|error| Defect::Unreadable(error.to_string()))?;
        if log.last_index() == 0 {
            let mut batch = Batch::new();
            begin_log(&mut log, &mut batch);
            engine.write(&batch, Durability::Logged).unwrap();
            engine.sync().unwrap();
        }
        let members = Members { voters: voters.to_vec(), ..Members::default() };
        let consensus =
            Consensus::open(ReplicaId(id), engine.clone(), log, members, INITIAL_INDEX, TIMING, now, &mut draw(id))?;
        let (unsynced, applied, applied_index) = (Vec::new(), Vec::new(), INITIAL_INDEX);
        Ok(Member { disk, engine, consensus, unsynced, applied, applied_index, now })
    }
}

fn describe(message: &Message) -> String {
    let kind = format!("{:?}", message.msg_type()).trim_start_matches("Msg").to_owned();
    let entries: Vec<String> =
        message.entries.iter().map(|entry| String::from_utf8_lossy(&entry.data).into_owned()).collect();
    let entries = if entries.is_empty() { String::new() } else { format!(" [{}]", entries.join(", ")) };
    let reject = if message.reject { " rejects" } else { "" };
    let place = if kind.starts_with("Append") { format!(" at {}", message.index) } else { String::new() };
    format!("{} → {} {kind}{place} term {}{entries}{reject}", message.from, message.to, message.term)
}

impl Fixture {
    fn member(&mut self, id: u64) -> Result<&mut Member, Box<dyn Error>> {
        self.replicas.get_mut(&id).ok_or_else(|| format!("no replica {id}").into())
    }

    fn poll(&mut self, id: u64, out: &mut String) -> Result<bool, Box<dyn Error>> {
        let member = self.member(id)?;
        let mut batch = Batch::new();
        let Some(output) = member.consensus.poll(&mut batch)? else { return Ok(false) };
        member.engine.write(&batch, Durability::Logged)?;
        if let Some(standing) = output.standing {
            let leader = standing.leader.map_or("nobody".to_owned(), |leader| leader.0.to_string());
            writeln!(out, "{id}: {:?} in term {}, leader {leader}", standing.role, standing.term)?;
        }
        if let Some(term) = output.transfers_in {
            writeln!(out, "{id}: has no lease in term {term} any more")?;
        }
        for context in &output.reads {
            writeln!(out, "{id}: a quorum confirms read {context}")?;
        }
        for entry in &output.committed {
            member.applied_index = entry.index;
            if let Content::Command(bytes) = &entry.content {
                let text = String::from_utf8_lossy(bytes).into_owned();
                writeln!(out, "{id}: applies {text}")?;
                member.applied.push(text);
            }
        }
        let index = member.applied_index;
        member.consensus.applied(index)?;
        if output.must_sync || !member.unsynced.is_empty() {
            member.unsynced.push((output.number, output.after_sync));
            self.on_the_way.extend(output.messages);
        } else {
            member.consensus.persisted(output.number)?;
            self.on_the_way.extend(output.messages);
            self.on_the_way.extend(output.after_sync);
        }
        Ok(true)
    }

    fn sync(&mut self, id: u64) -> Result<bool, Box<dyn Error>> {
        let member = self.member(id)?;
        member.engine.sync()?;
        let unsynced = std::mem::take(&mut member.unsynced);
        let any = !unsynced.is_empty();
        for (number, messages) in unsynced {
            let member = self.member(id)?;
            member.consensus.persisted(number)?;
            self.on_the_way.extend(messages);
        }
        Ok(any)
    }

    fn deliver(&mut self, to: Option<u64>, out: Option<&mut String>) -> Result<bool, Box<dyn Error>> {
        let (now, later) = std::mem::take(&mut self.on_the_way)
            .into_iter()
            .partition(|message: &Message| to.is_none_or(|to| message.to == to));
        self.on_the_way = later;
        let any = !now.is_empty();
        let mut told = String::new();
        for message in now {
            writeln!(told, "{}", describe(&message))?;
            if let Some(member) = self.replicas.get_mut(&message.to) {
                member.consensus.step(message, member.now)?;
            }
        }
        if let Some(out) = out {
            out.push_str(&told);
        }
        Ok(any)
    }

    fn run_all(&mut self, out: &mut String) -> Result<(), Box<dyn Error>> {
        let ids: Vec<u64> = self.replicas.keys().copied().collect();
        loop {
            let mut moved = false;
            for id in &ids {
                while self.poll(*id, out)? {
                    moved = true;
                }
                moved |= self.sync(*id)?;
            }
            moved |= self.deliver(None, None)?;
            if !moved {
                return Ok(());
            }
        }
    }
}

impl goldenscript::Runner for Fixture {
    type Command = goldenscript::Command;

    fn run(&mut self, command: &Self::Command, _: &goldenscript::Context) -> Result<String, Box<dyn Error>> {
        let mut args = command.consume_args();
        let mut out = String::new();
        if command.name == "replicas" {
            let ids: Vec<u64> = std::iter::from_fn(|| args.next_pos().map(str::parse)).collect::<Result<_, _>>()?;
            *self = Fixture::default();
            for id in &ids {
                self.replicas.insert(*id, Member::open(*id, &ids, MemoryDisk::new(), Mono::default())?);
            }
            return Ok(out);
        }
        let id: Option<u64> = args.next_pos().map(str::parse).transpose()?;
        let texts: Vec<&str> = std::iter::from_fn(|| args.next_pos()).collect();
        let rest = texts.first().copied();
        args.reject_next()?;
        let known = || id.ok_or("N");
        match command.name.as_str() {
            "campaign" => {
                let member = self.member(known()?)?;
                member.consensus.campaign(member.now)?;
            }
            "transfer" => self.member(known()?)?.consensus.transfer_leader(ReplicaId(rest.ok_or("TO")?.parse()?)),
            "tick" => {
                let id = known()?;
                for _ in 0..rest.unwrap_or("1").parse()? {
                    let member = self.member(id)?;
                    member.now = member.now + TICK;
                    member.consensus.tick(member.now, &mut draw(id))?;
                }
            }
            "propose" => {
                let commands: Vec<Vec<u8>> = texts.iter().map(|text| text.as_bytes().to_vec()).collect();
                match self.member(known()?)?.consensus.propose(commands) {
                    Ok(_) => {}
                    Err(error) => writeln!(out, "{error}")?,
                }
            }
            "read" => self.member(known()?)?.consensus.read_index(rest.ok_or("CONTEXT")?.parse()?),
            "forward" => {
                // What raft 0.7 would send to the leader if it were asked to propose at a follower.
                let to = known()?;
                let mut message = Message { to, from: rest.ok_or("FROM")?.parse()?, ..Message::default() };
                message.set_msg_type(MessageType::MsgPropose);
                message.entries.push(raft::prelude::Entry { data: b"forwarded".to_vec(), ..Default::default() });
                let member = self.member(to)?;
                member.consensus.step(message, member.now)?;
            }
            "poll" => drop(self.poll(known()?, &mut out)?),
            "sync" => drop(self.sync(known()?)?),
            "deliver" => drop(self.deliver(id, Some(&mut out))?),
            "drop" => self.on_the_way.retain(|message| id.is_some_and(|id| message.to != id)),
            "run" => self.run_all(&mut out)?,
            "stepdown" => self.member(known()?)?.consensus.step_down(),
            "crash" => {
                let id = known()?;
                let member = self.replicas.remove(&id).ok_or("no such replica")?;
                let voters: Vec<u64> = self.replicas.keys().copied().chain([id]).collect();
                member.disk.crash(&mut |_| 0);
                self.on_the_way.retain(|message| message.from != id);
                self.replicas.insert(id, Member::open(id, &voters, member.disk, member.now)?);
            }
            "wipe" => {
                // A faulty disk loses the newest entry although it was synced.
                let member = self.member(known()?)?;
                let last = member.consensus.last_index();
                let mut batch = Batch::new();
                let mut log = RaftLog::open(member.engine.clone(), 1)?;
                let (first, before) = (log.first_index(), log.first_index() - 1);
                let kept = log.entries(first..last, u64::MAX)?;
                log.reset(before, log.term(before)?.unwrap_or_default(), &mut batch);
                log.append(&kept, &mut batch);
                member.engine.write(&batch, Durability::Logged)?;
                member.engine.sync()?;
            }
            "status" => {
                for (id, member) in &self.replicas {
                    let standing = member.consensus.standing();
                    writeln!(
                        out,
                        "{id}: {:?} in term {}, applied [{}]",
                        standing.role,
                        standing.term,
                        member.applied.join(" ")
                    )?;
                }
            }
            other => return Err(format!("no command {other}").into()),
        }
        Ok(out)
    }
}

#[test]
fn stories() {
    for entry in std::fs::read_dir("testscripts/consensus").unwrap() {
        goldenscript::run(&mut Fixture::default(), entry.unwrap().path()).unwrap();
    }
}

fn open_group(ids: &[u64]) -> Fixture {
    let member = |id: &u64| (*id, Member::open(*id, ids, MemoryDisk::new(), Mono::default()).unwrap());
    Fixture { replicas: ids.iter().map(member).collect(), on_the_way: Vec::new() }
}

/// The bug of single-server membership changes (Ongaro, 2015): two successive leaders each change one member, and
/// commit with disjoint quorums. It requires a leader that has not yet committed an entry of its own term.
#[test]
fn a_leader_changes_members_once_it_has_committed_in_its_term() {
    let mut fixture = open_group(&[1, 2, 3]);
    let mut told = String::new();
    let first = fixture.member(1).unwrap();
    first.consensus.campaign(first.now).unwrap();
    while !fixture.member(1).unwrap().consensus.is_leader() {
        for id in 1..=3 {
            while fixture.poll(id, &mut told).unwrap() {}
            fixture.sync(id).unwrap();
        }
        fixture.deliver(None, None).unwrap();
    }
    let change = |fixture: &mut Fixture| {
        let consensus = &mut fixture.member(1).unwrap().consensus;
        consensus.change_members(&[MemberStep::AddLearner(ReplicaId(4))], b"a change".to_vec())
    };
    assert_eq!(change(&mut fixture), Err(NotProposed::Busy), "its first entry is on no other disk");
    fixture.run_all(&mut told).unwrap();
    assert!(change(&mut fixture).is_ok());
    assert_eq!(change(&mut fixture), Err(NotProposed::Busy), "one after the other");
}

#[test]
fn a_follower_gets_a_snapshot_if_its_entries_cannot_be_read() {
    let (mut fixture, mut told) = (open_group(&[1, 2, 3]), String::new());
    let leader = fixture.member(1).unwrap();
    leader.consensus.pace_backfill();
    leader.consensus.campaign(leader.now).unwrap();
    fixture.run_all(&mut told).unwrap();
    let absent = fixture.replicas.remove(&3).unwrap();
    for _ in 0..4 {
        fixture.member(1).unwrap().consensus.propose(vec![vec![b'x'; 512 << 10]; 4]).unwrap();
        fixture.run_all(&mut told).unwrap();
    }
    fixture.replicas.insert(3, absent);
    for _ in 0..2 * TIMING.heartbeat_ticks {
        let leader = fixture.member(1).unwrap();
        leader.now = leader.now + TICK;
        leader.consensus.tick(leader.now, &mut draw(1)).unwrap();
        fixture.run_all(&mut told).unwrap();
    }

    let leader = &mut fixture.member(1).unwrap().consensus;
    let wanted = leader.wanted_entries(ReplicaId(3)).expect("its entries have left the cache");
    assert!(leader.backfill(&wanted, Err(storage::Error::Corrupt("a flipped bit".to_owned()))).is_none());
    assert_eq!(leader.poll(&mut Batch::new()).unwrap().unwrap().outgoing.len(), 1);
}

/// After a crash there may be hundreds of megabytes that are committed and not applied.
#[test]
fn a_backlog_is_applied_before_an_election() {
    let mut fixture = open_group(&[1]);
    let mut told = String::new();
    let member = fixture.member(1).unwrap();
    member.consensus.campaign(member.now).unwrap();
    // The second write also records that the first one is committed.
    for _ in 0..2 {
        fixture.run_all(&mut told).unwrap();
        let entries = vec![vec![b'x'; 512 << 10]; 4];
        fixture.member(1).unwrap().consensus.propose(entries).unwrap();
    }
    fixture.run_all(&mut told).unwrap();

    let Member { disk, now, .. } = fixture.replicas.remove(&1).unwrap();
    disk.crash(&mut |_| 0);
    fixture.replicas.insert(1, Member::open(1, &[1], disk, now).unwrap());
    let member = fixture.member(1).unwrap();
    member.consensus.campaign(now).unwrap();
    assert!(!member.consensus.is_leader(), "raft would have read all of it at once");
    fixture.run_all(&mut told).unwrap();
    let member = fixture.member(1).unwrap();
    member.consensus.tick(now + TICK, &mut draw(1)).unwrap();
    assert!(member.consensus.is_leader(), "and then it waits for nothing more");
}

#[test]
fn a_sole_voter_seldom_writes_its_commit_index_and_loses_no_entry() {
    const ENTRIES: usize = 2 * WEIGHT_PER_COMMIT_INDEX + 9;
    let (mut fixture, mut told) = (open_group(&[1]), String::new());
    let member = fixture.member(1).unwrap();
    member.consensus.campaign(member.now).unwrap();
    fixture.run_all(&mut told).unwrap();
    let mut stored = Vec::new();
    for _ in 0..ENTRIES {
        fixture.member(1).unwrap().consensus.propose([b"entry".to_vec()]).unwrap();
        fixture.run_all(&mut told).unwrap();
        stored.push(fixture.member(1).unwrap().engine.logs().state(1).unwrap().hard_state);
    }
    stored.dedup();
    assert_eq!(stored.len(), 3);

    let Member { disk, now, .. } = fixture.replicas.remove(&1).unwrap();
    disk.crash(&mut |_| 0);
    fixture.replicas.insert(1, Member::open(1, &[1], disk, now).unwrap());
    fixture.member(1).unwrap().consensus.campaign(now).unwrap();
    fixture.run_all(&mut told).unwrap();
    assert_eq!(fixture.member(1).unwrap().applied.len(), ENTRIES);
}

/// A replica can become the sole voter as a follower, with entries that still wait for its disk.
#[test]
fn a_sole_voter_campaigns_once_its_log_is_durable() {
    let (mut fixture, mut told) = (open_group(&[1]), String::new());
    let member = fixture.member(1).unwrap();
    member.consensus.campaign(member.now).unwrap();
    fixture.run_all(&mut told).unwrap();
    fixture.member(1).unwrap().consensus.propose(vec![b"unsynced".to_vec()]).unwrap();
    fixture.poll(1, &mut told).unwrap();

    let member = fixture.member(1).unwrap();
    member.consensus.step_down();
    member.consensus.campaign(member.now).unwrap();
    assert!(!member.consensus.is_leader());
    fixture.run_all(&mut told).unwrap();
    let member = fixture.member(1).unwrap();
    member.consensus.tick(member.now + TICK, &mut draw(1)).unwrap();
    assert!(member.consensus.is_leader());
}

#[test]
fn no_replica_campaigns_two_membership_changes_behind() {
    for (changes, is_told_to) in [(1, false), (2, false), (1, true), (2, true)] {
        let Member { mut consensus, now, .. } =
            Member::open(2, &[1, 2, 3], MemoryDisk::new(), Mono::default()).unwrap();
        let (index, log_term, term) = (INITIAL_INDEX, INITIAL_TERM, INITIAL_TERM + 1);
        let entry_type = EntryType::EntryConfChangeV2.into();
        let change = |nth| raft::prelude::Entry { index: index + nth, term, entry_type, ..Default::default() };
        // It carries no commit index.
        let (entries, msg_type) = ((1..=changes).map(change).collect(), MessageType::MsgAppend.into());
        let append = Message { msg_type, from: 1, to: 2, term, index, log_term, entries, ..Message::default() };
        consensus.step(append, now).unwrap();
        if is_told_to {
            let msg_type = MessageType::MsgTimeoutNow.into();
            consensus
                .step(Message { msg_type, from: 1, to: 2, term, ..Message::default() }, now + TIMING.silence)
                .unwrap();
        } else {
            consensus.campaign(now + TIMING.silence).unwrap();
        }
        let standing = if is_told_to { StateRole::Candidate } else { StateRole::PreCandidate };
        assert_eq!(consensus.raft.raft.state, if changes == 1 { standing } else { StateRole::Follower });
        assert_eq!(consensus.committed_index(), index + changes - 1);
    }
}

/// A sole voter that leads, and has applied its log.
fn sole_leader() -> Fixture {
    let mut fixture = open_group(&[1]);
    let member = fixture.member(1).unwrap();
    member.consensus.campaign(member.now).unwrap();
    fixture.run_all(&mut String::new()).unwrap();
    fixture
}

#[test]
fn a_command_is_committed_after_its_sync_without_a_copy() {
    let mut fixture = sole_leader();
    let (consensus, command) = (&mut fixture.member(1).unwrap().consensus, b"command".to_vec());
    let address = command.as_ptr();
    consensus.propose([command]).unwrap();
    let appended = consensus.poll(&mut Batch::new()).unwrap().unwrap();
    assert!(appended.must_sync && appended.committed.is_empty() && !consensus.has_output());
    consensus.persisted(appended.number).unwrap();
    let output = consensus.poll(&mut Batch::new()).unwrap().unwrap();
    assert!(!output.must_sync && !consensus.has_output());
    let [Committed { content: Content::Command(bytes), .. }] = &output.committed[..] else { panic!("one command") };
    assert_eq!(bytes.as_ptr(), address);
}

#[test]
fn uncommitted_commands_count_against_the_limit() {
    let mut fixture = sole_leader();
    let consensus = &mut fixture.member(1).unwrap().consensus;
    consensus.propose([vec![b'x'; 10]]).unwrap();
    assert!(consensus.commits_alone(UNCOMMITTED_BYTES_MAX - 10));
    assert!(!consensus.commits_alone(UNCOMMITTED_BYTES_MAX - 9));
    assert_eq!(consensus.propose([vec![0; UNCOMMITTED_BYTES_MAX]]), Err(NotProposed::Busy));
    fixture.run_all(&mut String::new()).unwrap();
    assert!(fixture.member(1).unwrap().consensus.commits_alone(UNCOMMITTED_BYTES_MAX));
}
