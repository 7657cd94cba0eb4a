//! Linux's own calls.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, IoSlice, IoSliceMut};
use std::num::NonZero;
use std::ops::Range;
use std::os::fd::{AsRawFd as _, BorrowedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::Advice;
use rustix::io::{Errno, ReadWriteFlags};
use rustix::net::{SendAncillaryBuffer, SendFlags};

/// Writes buffers to a socket in one call, and returns the number of bytes written. `has_more` sets
/// `MSG_MORE`, so that a header can share a packet with the data that follows.
pub(crate) fn send_pieces(
    socket: BorrowedFd<'_>,
    pieces: &[IoSlice<'_>],
    has_more: bool,
) -> io::Result<usize> {
    let more = if has_more {
        SendFlags::MORE
    } else {
        SendFlags::empty()
    };
    let flags = more | SendFlags::NOSIGNAL | SendFlags::DONTWAIT;
    Ok(rustix::net::sendmsg(
        socket,
        pieces,
        &mut SendAncillaryBuffer::default(),
        flags,
    )?)
}

/// Sends up to `count` bytes of a file without copying them; 0 at its end.
pub(crate) fn send_file(
    socket: BorrowedFd<'_>,
    file: BorrowedFd<'_>,
    mut position: u64,
    count: usize,
) -> io::Result<usize> {
    Ok(rustix::fs::sendfile(
        socket,
        file,
        Some(&mut position),
        count,
    )?)
}

/// Tells whether a byte is in the page cache. Returns `true` if the file system cannot tell.
pub(crate) fn is_cached(file: BorrowedFd<'_>, position: u64) -> bool {
    let read = rustix::io::preadv2(
        file,
        &mut [IoSliceMut::new(&mut [0])],
        position,
        ReadWriteFlags::NOWAIT,
    );
    read != Err(Errno::AGAIN)
}

/// Tells whether a byte range is in the page cache, and starts to load the parts that are not.
pub(crate) fn prefetch(file: BorrowedFd<'_>, range: Range<u64>) -> bool {
    // Linux loads no more than the device's read-ahead for one call, and this is its default.
    const STEP_BYTES: u64 = 128 << 10;
    let mut is_loaded = true;
    for start in range.clone().step_by(STEP_BYTES as usize) {
        let end = range.end.min(start + STEP_BYTES);
        if !is_cached(file, end - 1) {
            _ = rustix::fs::fadvise(file, start, NonZero::new(end - start), Advice::WillNeed);
            is_loaded = false;
        }
    }
    is_loaded
}

/// Starts the writeback of a byte range without waiting. A later sync still reports a failed write.
#[allow(unsafe_code)]
pub(crate) fn begin_writing(file: BorrowedFd<'_>, part: Range<u64>) {
    let start = part.start.cast_signed();
    let bytes = (part.end - part.start).cast_signed();
    // SAFETY: it takes an open descriptor and numbers.
    unsafe { libc::sync_file_range(file.as_raw_fd(), start, bytes, libc::SYNC_FILE_RANGE_WRITE) };
}

/// Blocks until the kernel has finished the writeback already started for the byte range `part`.
/// The caller must handle any error: Linux reports a failed write to the file only once, so the
/// next fsync will not.
#[allow(unsafe_code)]
pub(crate) fn await_writing(file: BorrowedFd<'_>, part: Range<u64>) -> io::Result<()> {
    let start = part.start.cast_signed();
    let bytes = (part.end - part.start).cast_signed();
    // SAFETY: it takes an open descriptor and numbers.
    if unsafe {
        libc::sync_file_range(
            file.as_raw_fd(),
            start,
            bytes,
            libc::SYNC_FILE_RANGE_WAIT_BEFORE,
        )
    } == 0
    {
        return Ok(());
    }

    let error = io::Error::last_os_error();
    // A sandbox may lack the call or forbid it. Then it also refuses a call that does nothing.
    // SAFETY: as above.
    let is_supported = unsafe { libc::sync_file_range(file.as_raw_fd(), start, bytes, 0) } == 0;
    if is_supported && error.kind() != io::ErrorKind::Unsupported {
        Err(error)
    } else {
        Ok(())
    }
}

/// Turns off TCP packet pacing, whose timers waste CPU on a local connection, by selecting Reno
/// congestion control. A failure is ignored.
pub(crate) fn stop_pacing(socket: BorrowedFd<'_>) {
    let _ = rustix::net::sockopt::set_tcp_congestion(socket, "reno");
}

/// Returns a function that calls `syncfs` on the file system that holds a file. Returns `None`
/// before Linux 5.8, where `syncfs` does not report failed writes.
pub(crate) fn file_system_sync() -> Option<fn(&File) -> io::Result<()>> {
    let system = rustix::system::uname();
    let mut numbers = system
        .release()
        .to_str()
        .ok()?
        .split(['.', '-'])
        .map(str::parse::<u32>);
    let major = numbers.next()?.ok()?;
    let minor = numbers.next()?.ok()?;
    ((major, minor) >= (5, 8)).then_some(|file| Ok(rustix::fs::syncfs(file)?))
}

/// Tunes glibc's allocator to return freed memory to the system. By default, each thread's heap
/// would retain the memory of past large requests. A few MiB are still kept for reuse, since
/// faulting in new pages costs more than copying a request.
#[allow(unsafe_code)]
pub fn keep_few_heaps() {
    #[cfg(target_env = "gnu")]
    for (option, value) in [
        (libc::M_ARENA_MAX, 2),
        (libc::M_MMAP_THRESHOLD, 1 << 20),
        (libc::M_TRIM_THRESHOLD, 4 << 20),
    ] {
        // SAFETY: it only sets a number.
        unsafe { libc::mallopt(option, value) };
    }
}

/// Returns the resident memory of this process, or 0 if it is unknown.
pub(crate) fn resident_bytes() -> u64 {
    let pages = fs::read_to_string("/proc/self/statm").unwrap_or_default();
    let pages: Option<u64> = pages.split(' ').nth(1).and_then(|pages| pages.parse().ok());
    pages.unwrap_or(0) * rustix::param::page_size() as u64
}

/// Returns the number of this process's descriptors, or 0 if it is unknown.
pub(crate) fn open_files() -> usize {
    fs::read_dir("/proc/self/fd").map_or(0, Iterator::count)
}

/// Returns the path by which this program was started, without resolving symlinks.
pub fn called() -> &'static Path {
    Path::new(OsStr::from_bytes(rustix::param::linux_execfn().to_bytes()))
}

/// Returns the id and the command line of each process.
pub fn processes() -> Vec<(i32, Vec<String>)> {
    let process = |entry: fs::DirEntry| {
        let pid = entry.file_name().to_str()?.parse().ok()?;
        let line = fs::read(entry.path().join("cmdline")).ok()?;
        Some((
            pid,
            String::from_utf8_lossy(&line)
                .split_terminator('\0')
                .map(str::to_owned)
                .collect(),
        ))
    };
    fs::read_dir("/proc")
        .into_iter()
        .flatten()
        .flatten()
        .filter_map(process)
        .collect()
}

/// Returns a path to the working directory of a process.
pub fn working_directory(pid: i32) -> Option<PathBuf> {
    Some(format!("/proc/{pid}/cwd").into())
}

/// Returns the bytes that this process has read from disks and written to them; 0 if unknown.
pub(crate) fn disk_bytes() -> (u64, u64) {
    let counters = fs::read_to_string("/proc/self/io").unwrap_or_default();
    let counter = |name| {
        counters
            .lines()
            .find_map(|line| line.strip_prefix(name)?.parse().ok())
            .unwrap_or(0)
    };
    (counter("read_bytes: "), counter("write_bytes: "))
}
