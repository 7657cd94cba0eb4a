//! The functions of `linux`, which documents them, built on POSIX's calls and programs.

use std::env;
use std::fs::{self, File};
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};
use std::process::{self, Command};
use std::sync::LazyLock;

/// The most bytes that `send_file` copies at once. Bytes that a socket does not take are read
/// again, so a larger copy would often be wasted.
const COPY_BYTES_MAX: usize = 64 << 10;

/// Writes buffers to a socket with one `writev`, and returns the number of bytes written.
pub(crate) fn send_pieces(
    socket: BorrowedFd<'_>,
    pieces: &[IoSlice<'_>],
    _has_more: bool,
) -> io::Result<usize> {
    Ok(rustix::io::writev(socket, pieces)?)
}

/// Sends up to `count` bytes of a file by copying them through a buffer. Returns how many were
/// sent: 0 at the file's end.
pub(crate) fn send_file(
    socket: BorrowedFd<'_>,
    file: BorrowedFd<'_>,
    position: u64,
    count: usize,
) -> io::Result<usize> {
    let mut bytes = [0; COPY_BYTES_MAX];
    let read = rustix::io::pread(file, &mut bytes[..count.min(COPY_BYTES_MAX)], position)?;
    Ok(rustix::io::write(socket, &bytes[..read])?)
}

/// Reports every byte as being in the page cache, since there is no portable way to check.
pub(crate) fn is_cached(_file: BorrowedFd<'_>, _position: u64) -> bool {
    true
}

/// Loads nothing, and reports the range as already in the page cache. Only the Linux version reads
/// ahead.
pub(crate) fn prefetch(_file: BorrowedFd<'_>, _range: Range<u64>) -> bool {
    true
}

/// Does nothing. The Linux version starts the writeback of a byte range.
pub(crate) fn begin_writing(_file: BorrowedFd<'_>, _part: Range<u64>) {}

/// Does nothing. The Linux version waits for the writeback of a byte range.
pub(crate) fn await_writing(_file: BorrowedFd<'_>, _part: Range<u64>) -> io::Result<()> {
    Ok(())
}

/// Does nothing. The Linux version chooses a TCP congestion control that does not pace packets.
pub(crate) fn stop_pacing(_socket: BorrowedFd<'_>) {}

/// Returns `None`, since there is no portable call that syncs one whole file system.
pub(crate) fn file_system_sync() -> Option<fn(&File) -> io::Result<()>> {
    None
}

/// Does nothing on this platform. It stands in for the Linux function that tunes glibc's allocator
/// to hold on to less freed memory.
pub(crate) fn keep_few_heaps() {}

/// Returns this process's resident set size as `ps` reports it, or 0 if that fails.
pub(crate) fn resident_bytes() -> u64 {
    let kibibytes = output_of("ps", &format!("-o rss= -p {}", process::id()));
    kibibytes.trim().parse::<u64>().unwrap_or(0) << 10
}

/// Returns zeros for the bytes that this process has read from disks and written to them, which are
/// measured only on Linux.
pub(crate) fn disk_bytes() -> (u64, u64) {
    (0, 0)
}

/// Returns the number of this process's descriptors, or 0 if it is unknown.
pub(crate) fn open_files() -> usize {
    fs::read_dir("/dev/fd").map_or(0, Iterator::count)
}

/// Returns the path by which this program was started (`argv[0]`), without resolving symbolic
/// links. A bare name is looked up in `PATH`.
pub(crate) fn called() -> &'static Path {
    static CALLED: LazyLock<PathBuf> = LazyLock::new(|| {
        let name = PathBuf::from(env::args_os().next().unwrap_or_default());
        let folders = match env::var_os("PATH") {
            Some(folders) if name.components().count() == 1 => folders,
            _ => Default::default(),
        };
        env::split_paths(&folders)
            .map(|folder| folder.join(&name))
            .find(|path| path.is_file())
            .unwrap_or(name)
    });
    &CALLED
}

/// Returns the id and the command line of each process, as `ps` lists them. Command lines are split
/// at whitespace, so an argument that contains a space becomes two.
pub(crate) fn processes() -> Vec<(i32, Vec<String>)> {
    let process = |line: &str| {
        let mut words = line.split_whitespace();
        Some((
            words.next()?.parse().ok()?,
            words.map(str::to_owned).collect(),
        ))
    };
    output_of("ps", "-A -ww -o pid= -o args=")
        .lines()
        .filter_map(process)
        .collect()
}

/// Looks up a process's working directory with `lsof`.
pub(crate) fn working_directory(pid: i32) -> Option<PathBuf> {
    let fields = output_of("lsof", &format!("-a -p {pid} -d cwd -Fn"));
    fields
        .lines()
        .find_map(|line| line.strip_prefix('n'))
        .map(PathBuf::from)
}

/// Runs a program and returns its standard output, which is empty if the program is missing.
fn output_of(program: &str, arguments: &str) -> String {
    let output = Command::new(program).args(arguments.split(' ')).output();
    output
        .map(|output| String::from_utf8_lossy(&output.stdout).into_owned())
        .unwrap_or_default()
}
