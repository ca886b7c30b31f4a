//! Cost measurements: processor time and memory, of this process and of others.

use anyhow::{Context as _, Result};
use rustix::time::{ClockId, clock_gettime};
use std::fs;
use std::time::Duration;

/// Processors that this process may use.
pub fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// The processor time that this process has used, of all its threads, in user and kernel mode.
pub fn cpu() -> Duration {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    Duration::new(time.tv_sec.unsigned_abs(), time.tv_nsec.unsigned_abs() as u32)
}

/// The processor time that another process has used. The kernel reports it in ticks, usually of 10 ms.
pub fn cpu_of(pid: u32) -> Result<Duration> {
    let path = format!("/proc/{pid}/stat");
    let stat = fs::read_to_string(&path).with_context(|| format!("cannot read {path}"))?;
    let ticks = parse_process_ticks(&stat).with_context(|| format!("{path} is not understood: {stat}"))?;
    Ok(Duration::from_secs_f64(ticks as f64 / rustix::param::clock_ticks_per_second() as f64))
}

/// The processor time that the main thread of another process has used.
pub fn main_thread_cpu_of(pid: u32) -> Result<Duration> {
    Ok(Duration::from_nanos(number_in(&format!("/proc/{pid}/schedstat"), "")?))
}

/// The processor time of those children of this process that have ended.
pub fn cpu_of_ended_children() -> Result<Duration> {
    let stat = fs::read_to_string("/proc/self/stat").context("cannot read /proc/self/stat")?;
    let ticks = sum_of_two_fields(&stat, 16).context("/proc/self/stat is not understood")?;
    Ok(Duration::from_secs_f64(ticks as f64 / rustix::param::clock_ticks_per_second() as f64))
}

/// The bytes that another process has caused to be written to disks.
pub fn written_by(pid: u32) -> Result<u64> {
    number_in(&format!("/proc/{pid}/io"), "write_bytes:")
}

/// The bytes that a process and its ended children have read from files, also from the page cache.
pub fn read_by(pid: u32) -> Result<u64> {
    number_in(&format!("/proc/{pid}/io"), "rchar:")
}

/// The processor time of this process's ended children.
pub fn cpu_of_children() -> Result<Duration> {
    let stat = fs::read_to_string("/proc/self/stat")?;
    let fields = stat.rsplit(") ").take(1).flat_map(str::split_whitespace);
    let ticks = fields.skip(13).take(2).map(str::parse::<f64>).sum::<Result<f64, _>>()?;
    Ok(Duration::from_secs_f64(ticks / rustix::param::clock_ticks_per_second() as f64))
}

/// How often the current threads of another process have gone to sleep, and so have been woken.
pub fn wakeups_of(pid: u32) -> Result<u64> {
    let threads =
        fs::read_dir(format!("/proc/{pid}/task")).with_context(|| format!("there is no process {pid}"))?;
    let of_thread = |thread: fs::DirEntry| {
        number_in(&format!("{}/status", thread.path().display()), "voluntary_ctxt_switches:").ok()
    };
    // A thread may end meanwhile.
    Ok(threads.flatten().filter_map(of_thread).sum())
}

/// The most resident memory that another process has had, in bytes.
pub fn peak_resident_of(pid: u32) -> Result<u64> {
    Ok(number_in(&format!("/proc/{pid}/status"), "VmHWM:")? * 1_024)
}

/// The number after `label` in a file of `/proc`.
fn number_in(path: &str, label: &str) -> Result<u64> {
    let text = fs::read_to_string(path).with_context(|| format!("cannot read {path}"))?;
    let number =
        text.lines().find_map(|line| line.strip_prefix(label)?.split_whitespace().next()?.parse().ok());
    number.with_context(|| format!("{path} has no {label}"))
}

/// User and system time from `/proc/PID/stat`.
fn parse_process_ticks(stat: &str) -> Option<u64> {
    sum_of_two_fields(stat, 14)
}

/// The sum of field `first` of `/proc/PID/stat` and the next one.
/// The second field is the name, which may contain spaces.
fn sum_of_two_fields(stat: &str, first: usize) -> Option<u64> {
    let behind_the_name = stat.rsplit_once(')')?.1;
    let mut fields = behind_the_name.split_whitespace().skip(first - 3);
    let user: u64 = fields.next()?.parse().ok()?;
    let system: u64 = fields.next()?.parse().ok()?;
    Some(user + system)
}

/// The processor time used on this machine, on all cores, including time stolen by the host of a virtual
/// machine. `None` if the kernel doesn't report it.
pub fn cpu_of_all() -> Option<Duration> {
    let ticks = busy_ticks(&fs::read_to_string("/proc/stat").ok()?)?;
    Some(Duration::from_secs_f64(ticks as f64 / rustix::param::clock_ticks_per_second() as f64))
}

/// The sum of the first line of `/proc/stat`, except idle time and waiting for disks (fields 4 and 5) and
/// virtual machines, which are included in user time.
fn busy_ticks(stat: &str) -> Option<u64> {
    let line = stat.lines().find_map(|line| line.strip_prefix("cpu "))?;
    let fields: Vec<u64> = line.split_whitespace().map(str::parse).collect::<Result<_, _>>().ok()?;
    let busy = |(at, _): &(usize, u64)| !matches!(at, 3 | 4) && *at < 8;
    Some(fields.into_iter().enumerate().filter(busy).map(|(_, ticks)| ticks).sum())
}

/// Memory of a process in RAM.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Memory {
    /// Resident memory, including shared pages.
    pub resident_bytes: u64,
    /// Resident private memory, which would be free if the process ended.
    pub private_bytes: u64,
}

/// The memory of another process.
pub fn memory_of(pid: u32) -> Result<Memory> {
    let path = format!("/proc/{pid}/smaps_rollup");
    let text = fs::read_to_string(&path).with_context(|| format!("cannot read {path}"))?;
    parse_smaps_rollup(&text).with_context(|| format!("{path} is not understood"))
}

fn parse_smaps_rollup(rollup: &str) -> Option<Memory> {
    let kib = |name: &str| -> Option<u64> {
        let line = rollup.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))?;
        line.trim().strip_suffix("kB")?.trim().parse().ok()
    };
    Some(Memory {
        resident_bytes: kib("Rss")? * 1_024,
        private_bytes: (kib("Private_Clean")? + kib("Private_Dirty")?) * 1_024,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_time_from_procfs_follows_the_process_clock() {
        let inside = cpu();
        let outside = cpu_of(std::process::id()).unwrap();
        let mut x = 1_u64;
        while cpu() - inside < Duration::from_millis(100) {
            x = std::hint::black_box(x.wrapping_mul(31));
        }
        let seen = cpu_of(std::process::id()).unwrap() - outside;
        assert!(seen >= Duration::from_millis(80), "{seen:?} of 100 ms");
    }

    #[test]
    fn cpu_ticks_are_parsed_despite_spaces_and_brackets_in_the_process_name() {
        let stat = "7 (a b) c) S 1 2 3 4 5 6 7 8 9 10 300 4 0 0 20";
        assert_eq!(parse_process_ticks(stat), Some(304));
        assert_eq!(parse_process_ticks("nonsense"), None);
    }

    #[test]
    fn busy_ticks_exclude_idle_iowait_and_virtual_machines() {
        assert_eq!(busy_ticks("cpu  1 2 4 1000 1000 8 16 32 64 128\ncpu0 9"), Some(63));
        assert_eq!(busy_ticks("cpu x"), None);
        assert!(cpu_of_all().unwrap() > cpu());
    }

    #[test]
    fn resident_and_private_memory_are_parsed_from_smaps_rollup() {
        let rollup = "head\nRss:   20 kB\nPss: 9 kB\nPrivate_Clean:  3 kB\nPrivate_Dirty:\t5 kB\n";
        assert_eq!(parse_smaps_rollup(rollup), Some(Memory { resident_bytes: 20_480, private_bytes: 8_192 }));
        assert_eq!(parse_smaps_rollup("Rss: 20 kB"), None);
        assert!(memory_of(std::process::id()).unwrap().resident_bytes > 100_000);
    }
}
