//! The machine's clock and files.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, Receiver};
use std::sync::{Arc, LazyLock, Mutex};
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::{Buf, Bytes};

use crate::{Clock, Environment, Files, Properties, locked};

/// The number of chunks of standard input that are read ahead, each of `INPUT_PIECE_BYTES`.
const INPUT_PIECES_MAX: usize = 16;
const INPUT_PIECE_BYTES: usize = 64 << 10;

/// Tells whether a connector may use the file at this real path.
type Check = Box<dyn Fn(&Path) -> bool + Send + Sync>;

/// The checks of [`restrict_file`], by the absolute path and whether it is written.
static CHECKS: Mutex<BTreeMap<(PathBuf, bool), Check>> = Mutex::new(BTreeMap::new());

/// Has `check` decide whenever the file connectors open `path` or one of its rotated files. The
/// path may come to lead elsewhere while a task runs, as by a new symlink.
#[doc(hidden)]
pub fn restrict_file(path: &str, is_written: bool, check: Check) {
    if let Ok(path) = std::path::absolute(path) {
        locked(&CHECKS).insert((path, is_written), check);
    }
}

/// Fails if `path` is restricted, and must not lead to `real`.
fn check_file(path: &str, is_written: bool, real: &Path) -> io::Result<()> {
    let path = std::path::absolute(path)?;
    let name = |path: &Path| path.file_name().unwrap_or_default().display().to_string();
    let checks = locked(&CHECKS);
    let is_rotation_of =
        |named: &Path| named.parent() == path.parent() && is_rotation(&name(named), &name(&path));
    let own = checks.get(&(path.clone(), is_written));
    let of_log = || checks.iter().find(|((named, _), _)| is_rotation_of(named));
    match own.or_else(|| Some(of_log()?.1)) {
        Some(check) if !check(real) => Err(io::Error::new(
            io::ErrorKind::PermissionDenied,
            "it leads to a file that the connector's author cannot open",
        )),
        _ => Ok(()),
    }
}

/// Opens a file, and checks the very file that the system has opened.
fn open_checked(path: &str, is_written: bool) -> io::Result<File> {
    if is_written {
        // Opening may create the file.
        check_file(path, is_written, Path::new(path))?;
    }
    let mut options = OpenOptions::new();
    options
        .read(!is_written)
        .append(is_written)
        .create(is_written);
    let file = options.open(path)?;
    let real = fs::read_link(format!("/proc/self/fd/{}", file.as_raw_fd()));
    check_file(path, is_written, real.as_deref().unwrap_or(Path::new(path)))?;
    Ok(file)
}

impl Environment {
    /// Creates an environment with the system clock and the real file system.
    pub fn native(worker: Properties) -> Self {
        Self::new(Arc::new(System), Arc::new(System), worker)
    }
}

/// The machine's real clock and file system, as a plugin's `Clock` and `Files`.
#[derive(Debug)]
struct System;

impl Clock for System {
    fn now_ms(&self) -> i64 {
        let since_1970 = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        since_1970.as_millis().try_into().unwrap_or(i64::MAX)
    }
}

impl Files for System {
    fn open(&self, path: &str, position: u64) -> io::Result<Box<dyn Read>> {
        // A read of a pipe or a device could block for ever, and neither has positions.
        if !fs::metadata(path)?.is_file() {
            return Err(io::Error::new(
                io::ErrorKind::InvalidInput,
                "it is no regular file",
            ));
        }
        let mut file = open_checked(path, false)?;
        file.seek(SeekFrom::Start(position))?;
        Ok(Box::new(file))
    }

    fn append(&self, path: &str) -> io::Result<Box<dyn Write>> {
        Ok(Box::new(SyncOnFlush(open_checked(path, true)?)))
    }

    fn identity(&self, path: &str) -> Option<u64> {
        fs::metadata(path).ok().map(|file| file.ino())
    }

    fn modified(&self, path: &str) -> Option<std::time::Duration> {
        fs::metadata(path)
            .ok()?
            .modified()
            .ok()?
            .duration_since(std::time::UNIX_EPOCH)
            .ok()
    }

    fn rotated(&self, path: &str) -> Vec<String> {
        let path = Path::new(".").join(path);
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let rotation = |entry: fs::DirEntry| {
            let other = entry
                .file_name()
                .into_string()
                .ok()
                .filter(|other| is_rotation(&name, other))?;
            // If their times are equal, app.log.2 is older than app.log.1.
            let number = other.rsplit('.').next()?.parse::<u16>().ok();
            Some((
                entry.metadata().ok()?.modified().ok()?,
                Reverse(number),
                entry.path().to_str()?.to_owned(),
            ))
        };

        let mut found: Vec<_> = path
            .parent()
            .into_iter()
            .flat_map(fs::read_dir)
            .flatten()
            .flatten()
            .filter_map(rotation)
            .collect();
        found.sort();
        found.into_iter().map(|(.., path)| path).collect()
    }

    fn standard_input(&self) -> io::Result<Box<dyn Read>> {
        Ok(Box::new(StandardInput))
    }

    fn standard_output(&self) -> io::Result<Box<dyn Write>> {
        Ok(Box::new(io::stdout()))
    }
}

/// Returns whether `other` is a rotated file of the log `name`, such as `app.log.1`,
/// `app.log-20240229` or `app-2024-02-29.log`. `app-2.log` is not, since it may be another log.
fn is_rotation(name: &str, other: &str) -> bool {
    let is_stamp = |text: &str| {
        text.starts_with(['.', '-', '_'])
            && text
                .chars()
                .all(|letter| letter.is_ascii_digit() || ".-_T".contains(letter))
    };
    let inside = name
        .rsplit_once('.')
        .and_then(|(stem, ending)| other.strip_prefix(stem)?.strip_suffix(ending));
    other
        .strip_prefix(name)
        .or(inside.filter(|date| date.len() >= "-20240229.".len()))
        .is_some_and(is_stamp)
}

/// A file whose `flush` syncs its data to disk.
struct SyncOnFlush(File);

impl Write for SyncOnFlush {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.0.metadata()?.is_file() {
            self.0.sync_data()
        } else {
            Ok(())
        }
    }
}

/// A non-blocking reader of standard input. A real read cannot be interrupted, so one background
/// thread reads for all tasks.
struct StandardInput;

impl Read for StandardInput {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        static INPUT: LazyLock<Mutex<(Receiver<Bytes>, Bytes)>> = LazyLock::new(|| {
            let (sender, pieces) = mpsc::sync_channel(INPUT_PIECES_MAX);
            std::thread::spawn(move || {
                let mut piece = vec![0; INPUT_PIECE_BYTES];
                while let Ok(count @ 1..) = io::stdin().read(&mut piece) {
                    sender.send(Bytes::copy_from_slice(&piece[..count])).ok();
                }
            });
            Mutex::new((pieces, Bytes::new()))
        });

        let (pieces, rest) = &mut *locked(&INPUT);
        if rest.is_empty() {
            *rest = pieces.try_recv().unwrap_or_default();
        }
        rest.reader().read(buffer)
    }
}
