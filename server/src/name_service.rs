//! The sources in which the C library looks up hosts and users.

/// Keeps a static binary from loading the host's NSS modules, as `/etc/nsswitch.conf` would have
/// it. They are linked with the host's own C library, and those of systemd crash the process.
///
/// The sources `files` and `dns` are part of glibc since 2.34. Call this before any lookup.
pub(crate) fn use_built_in_sources() {
    #[cfg(target_env = "gnu")]
    if cfg!(target_feature = "crt-static") {
        glibc::configure(c"hosts", c"files dns");
        for database in [c"passwd", c"group", c"initgroups", c"services"] {
            glibc::configure(database, c"files");
        }
    }
}

#[cfg(target_env = "gnu")]
#[allow(unsafe_code)]
mod glibc {
    use std::ffi::{CStr, c_char, c_int};

    unsafe extern "C" {
        /// Declared in `<nss.h>`.
        fn __nss_configure_lookup(database: *const c_char, sources: *const c_char) -> c_int;
    }

    /// Replaces one line of `nsswitch.conf` for the rest of the process.
    pub(super) fn configure(database: &CStr, sources: &CStr) {
        // SAFETY: both strings end with a zero, and glibc keeps neither pointer.
        let outcome = unsafe { __nss_configure_lookup(database.as_ptr(), sources.as_ptr()) };
        assert_eq!(outcome, 0, "glibc has the database {database:?}");
    }
}
