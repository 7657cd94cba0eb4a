//! Sun's stores JKS and JCEKS, which differ in the cipher of their keys and in secret keys.

use bytes::Buf as _;

use super::{KeyEntry, Store, StoredKey, WRONG_PASSWORD};
use crate::tls::passwords::Budget;

const PRIVATE_KEY: u32 = 1;
const TRUSTED_CERTIFICATE: u32 = 2;
const SECRET_KEY: u32 = 3;
const NESTING_MAX: usize = 16;

/// Reads the entries of a JKS or JCEKS file into `store`. If `password` is given, also verifies the
/// file's integrity with it.
pub(crate) fn read(
    store: &mut Store,
    file: &[u8],
    password: Option<&str>,
    budget: &Budget,
) -> Result<(), String> {
    const DAMAGED: &str = "it begins as JKS or JCEKS does, but is cut short or damaged";
    store.has_aliases = true;
    let mut rest = file;
    read_entries(store, &mut rest).ok_or(DAMAGED)?;
    let Some(password) = password else {
        return Ok(());
    };
    let contents = &file[..file.len() - rest.len()];
    let check = rest.get(..20).ok_or(DAMAGED)?;
    let checked = budget.try_each(&[password], |password| password.check_jks(contents, check));
    checked.map_err(|_| WRONG_PASSWORD.to_owned())
}

/// Parses a JKS key store's header and entries into `store`, leaving private keys encrypted.
/// Returns `None` if the bytes are malformed.
fn read_entries(store: &mut Store, rest: &mut &[u8]) -> Option<()> {
    let _magic = rest.try_get_u32().ok()?;
    let version = rest.try_get_u32().ok()?;
    for _ in 0..rest.try_get_u32().ok()? {
        let kind = rest.try_get_u32().ok()?;
        let alias = read_length_prefixed(rest, 2)?;
        let _date = rest.try_get_u64().ok()?;
        let (key, count) = match kind {
            PRIVATE_KEY => (
                Some(read_length_prefixed(rest, 4)?),
                rest.try_get_u32().ok()?,
            ),
            TRUSTED_CERTIFICATE => (None, 1),
            SECRET_KEY => {
                let _header = rest.try_get_u32().ok()?;
                skip_serialized(rest, NESTING_MAX)?;
                store.others.push("a secret key".to_owned());
                continue;
            }
            _ => return None,
        };

        let mut chain = Vec::new();
        for _ in 0..count {
            let _type = if version == 1 {
                &[]
            } else {
                read_length_prefixed(rest, 2)?
            };
            chain.push(store.add_certificate(read_length_prefixed(rest, 4)?));
        }

        let chain: Vec<_> = chain
            .into_iter()
            .map_while(|certificate| certificate)
            .collect();
        store.trusted.extend(chain.first().cloned());

        if let Some(key) = key {
            let alias = String::from_utf8_lossy(alias).into_owned();
            store.keys.push(KeyEntry {
                alias,
                key: StoredKey::Encrypted(key.to_vec()),
                chain,
            });
        }
    }
    Some(())
}

/// Reads a byte string with a length prefix of `length_bytes` bytes, or returns `None` if it is cut
/// short.
fn read_length_prefixed<'a>(rest: &mut &'a [u8], length_bytes: usize) -> Option<&'a [u8]> {
    let length = usize::try_from(rest.try_get_uint(length_bytes).ok()?).ok()?;
    rest.split_off(..length)
}

/// Skips one Java-serialised value, to get past a key store's secret key, a `SealedObject` with no
/// length prefix. Only string and byte array fields are supported. Returns `None` if the value is
/// malformed. For the recursion's use, a class descriptor returns its field count and any other
/// value returns 0.
fn skip_serialized(rest: &mut &[u8], depth: usize) -> Option<usize> {
    const NULL: u8 = 0x70;
    const REFERENCE: u8 = 0x71;
    const CLASS: u8 = 0x72;
    const OBJECT: u8 = 0x73;
    const STRING: u8 = 0x74;
    const ARRAY: u8 = 0x75;

    let depth = depth.checked_sub(1)?;
    match rest.try_get_u8().ok()? {
        NULL => {}
        REFERENCE => {
            rest.try_get_u32().ok()?;
        }
        STRING => {
            read_length_prefixed(rest, 2)?;
        }
        ARRAY => {
            _ = (
                skip_serialized(rest, depth)?,
                read_length_prefixed(rest, 4)?,
            );
        }
        OBJECT => {
            (0..skip_serialized(rest, depth)?)
                .try_for_each(|_| skip_serialized(rest, depth).map(drop))?;
        }
        CLASS => {
            let _name = read_length_prefixed(rest, 2)?;
            let _version_and_flags = rest.split_off(..9)?;
            let fields = rest.try_get_u16().ok()?;
            for _ in 0..fields {
                let _kind = rest.try_get_u8().ok()?;
                let _name = read_length_prefixed(rest, 2)?;
                let _class = skip_serialized(rest, depth)?;
            }
            let _end = rest.try_get_u8().ok()?;
            return Some(usize::from(fields) + skip_serialized(rest, depth)?);
        }
        _ => return None,
    }
    Some(0)
}
