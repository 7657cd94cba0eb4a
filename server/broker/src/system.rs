//! Everything that differs between operating systems.
//!
//! `linux` has the calls that only Linux offers. `portable` does the same jobs with POSIX alone; it
//! serves macOS, and the tests run both.

#[cfg(target_os = "linux")]
mod linux;
#[cfg(any(test, not(target_os = "linux")))]
mod portable;

#[cfg(target_os = "linux")]
pub use self::linux::*;
#[cfg(not(target_os = "linux"))]
pub use self::portable::*;

#[cfg(test)]
mod tests {
    /// Defines the tests that both implementations must pass.
    macro_rules! tests_of {
        ($way:ident $(, #[$of_processes:meta])?) => {
            mod $way {
                use std::io::{IoSlice, Read as _, Write as _};
                use std::net::{TcpListener, TcpStream};
                use std::os::fd::AsFd as _;
                use std::process::{Command, Stdio};

                use crate::system::$way::*;

                #[test]
                fn pieces_and_parts_of_a_file_arrive_in_order() {
                    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
                    let socket = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
                    let mut file = tempfile::tempfile().unwrap();
                    file.write_all(b"0123456789").unwrap();
                    begin_writing(file.as_fd(), 0..10);
                    await_writing(file.as_fd(), 0..10).unwrap();
stop_pacing(socket.as_fd());
                    assert!(is_cached(file.as_fd(), 3) && prefetch(file.as_fd(), 3..10));
                    let pieces = [IoSlice::new(b"a"), IoSlice::new(b"bc")];
                    assert_eq!(send_pieces(socket.as_fd(), &pieces, true).unwrap(), 3);
                    for (position, count, sent) in [(3, 4, 4), (8, 100, 2), (10, 1, 0)] {
                        assert_eq!(send_file(socket.as_fd(), file.as_fd(), position, count).unwrap(), sent);
                    }
                    drop(socket);
                    let mut received = String::new();
                    listener.accept().unwrap().0.read_to_string(&mut received).unwrap();
                    assert_eq!(received, "abc345689");
                }

                #[test]
                $(#[$of_processes])?
                fn a_process_is_found_with_its_command_line() {
                    let mut cat = Command::new("cat");
                    let mut child =
                        cat.arg("-u").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
                    // A process has its command line once it runs.
                    child.stdin.as_mut().unwrap().write_all(b"a").unwrap();
                    child.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
                    let pid = i32::try_from(child.id()).unwrap();
                    let found = processes().into_iter().find(|(other, _)| *other == pid);
                    let directory = working_directory(pid).and_then(|path| path.canonicalize().ok());
                    child.wait().unwrap();
                    assert_eq!(found.unwrap().1, ["cat", "-u"]);
                    // The portable way needs lsof, which macOS has and Linux may lack.
                    assert!(directory.is_none_or(|path| path == std::env::current_dir().unwrap()));
                }

                #[test]
                $(#[$of_processes])?
                fn the_process_knows_itself() {
                    keep_few_heaps();
                    assert!((1 << 20..1 << 40).contains(&resident_bytes()));
                    assert!(open_files() >= 3);
                    assert!(disk_bytes() <= disk_bytes());
                    let own = std::env::current_exe().unwrap();
                    assert_eq!(called().canonicalize().unwrap(), own.canonicalize().unwrap());
                    if let Some(sync) = file_system_sync() {
                        sync(&tempfile::tempfile().unwrap()).unwrap();
                    }
                }
            }
        };
    }

    #[cfg(target_os = "linux")]
    tests_of!(linux);
    tests_of!(portable, #[ignore = "needs ps"]);
}
