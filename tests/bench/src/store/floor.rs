//! The floor: a replicated, durable write and nothing else. A client and three members are threads
//! that talk over loopback TCP. A member overwrites a piece of a file that is already on the disk,
//! and syncs it. The leader answers when it and one follower have done so.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use hdrhistogram::Histogram;
use rustix::event::{PollFd, PollFlags, poll};

use super::load::{Sample, sample};
use super::table::VALUE_BYTES;
use crate::usage::{self, Scheduled};

/// So many records fit into a member's file, before it begins at the start again.
const RECORDS: usize = 4096;

type Record = [u8; VALUE_BYTES];

/// Measures one client's writes for so long. Blocks.
pub(super) fn measure(duration: Duration) -> Result<Sample> {
    let ((mut client, to_client), (to_first, first), (to_second, second)) =
        (pair()?, pair()?, pair()?);
    let (own_log, first_log, second_log) = (Log::new()?, Log::new()?, Log::new()?);
    let members = [
        std::thread::spawn(move || lead(to_client, [to_first, to_second], own_log)),
        std::thread::spawn(move || follow(first, first_log)),
        std::thread::spawn(move || follow(second, second_log)),
    ];
    let (begun, mut latencies) = (Instant::now(), Histogram::<u64>::new(3)?);
    while begun.elapsed() < duration {
        let sent = Instant::now();
        client.write_all(&[1; VALUE_BYTES])?;
        client.read_exact(&mut [0])?;
        latencies.record(u64::try_from(sent.elapsed().as_micros())?)?;
    }
    drop(client);
    let mut used = Scheduled::default();
    for member in members {
        used += member.join().map_err(|_| anyhow!("a member of the floor panicked"))??;
    }
    Ok(sample(latencies.len(), duration, used, &latencies))
}

fn pair() -> Result<(TcpStream, TcpStream)> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let (near, far) = (TcpStream::connect(listener.local_addr()?)?, listener.accept()?.0);
    near.set_nodelay(true)?;
    far.set_nodelay(true)?;
    Ok((near, far))
}

struct Log {
    file: std::fs::File,
    written: usize,
}

impl Log {
    fn new() -> Result<Self> {
        let mut file = tempfile::tempfile()?;
        file.write_all(&vec![0; RECORDS * VALUE_BYTES])?;
        file.sync_all()?;
        Ok(Self { file, written: 0 })
    }

    fn append(&mut self, record: &Record) -> Result<()> {
        self.file.write_all_at(record, (self.written % RECORDS * VALUE_BYTES) as u64)?;
        self.written += 1;
        Ok(self.file.sync_data()?)
    }
}

fn lead(mut client: TcpStream, followers: [TcpStream; 2], mut log: Log) -> Result<Scheduled> {
    let (mut record, mut stored) = ([0; VALUE_BYTES], [0; 2]);
    while client.read_exact(&mut record).is_ok() {
        for mut follower in &followers {
            follower.write_all(&record)?;
        }
        log.append(&record)?;
        while stored.iter().all(|count| *count < log.written) {
            let mut sockets =
                followers.each_ref().map(|follower| PollFd::new(follower, PollFlags::IN));
            poll(&mut sockets, None)?;
            for ((socket, mut follower), count) in sockets.iter().zip(&followers).zip(&mut stored) {
                if !socket.revents().is_empty() {
                    *count += follower.read(&mut record)?;
                }
            }
        }
        client.write_all(&[1])?;
    }
    usage::of_this_thread()
}

fn follow(mut leader: TcpStream, mut log: Log) -> Result<Scheduled> {
    let mut record = [0; VALUE_BYTES];
    while leader.read_exact(&mut record).is_ok() {
        log.append(&record)?;
        if leader.write_all(&[1]).is_err() {
            break;
        }
    }
    usage::of_this_thread()
}
