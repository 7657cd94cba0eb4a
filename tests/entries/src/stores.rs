//! Any bytes as a key store, a trust store or a peer's certificate.
//!
//! Random bytes end at the first field, so most inputs change a sample instead. The samples' keys
//! protect nothing; their password is `sample`, with few iterations.

use ottla_link::tls::fuzz::{usable_keys, validate};

use super::Choices;

const PASSWORD: &str = "sample";
/// In 2030, when the samples are valid.
const NOW: i64 = 1_900_000_000;

pub(crate) fn run_pkcs12(input: &[u8]) {
    run_store(
        input,
        &[
            include_bytes!("samples/plain.p12"),
            include_bytes!("samples/pbes2.p12"),
            include_bytes!("samples/legacy.p12"),
            include_bytes!("samples/pbmac1.p12"),
        ],
    );
}

pub(crate) fn run_jks(input: &[u8]) {
    run_store(
        input,
        &[
            include_bytes!("samples/entries.jks"),
            include_bytes!("samples/entries.jceks"),
        ],
    );
}

pub(crate) fn run_pem(input: &[u8]) {
    run_store(
        input,
        &[
            include_bytes!("samples/traditional.pem"),
            include_bytes!("samples/pkcs8.pem"),
        ],
    );
}

fn run_store(input: &[u8], samples: &[&[u8]]) {
    let mut choices = Choices(input);
    let sample = samples[choices.below(samples.len())];
    // Without the store's password no MAC stops a changed file.
    let password = choices.one_in(2).then_some(PASSWORD);

    // keytool writes no JCEKS with fewer than 10,000 rounds, which would make most runs slow.
    let rounds_max = if choices.one_in(8) { 10_000 } else { 100 };
    let file = choices.changed(sample);
    match usable_keys(&file, password, PASSWORD, rounds_max) {
        outcome if file == sample && password.is_some() && rounds_max > 100 => {
            assert_eq!(outcome, Ok(1));
        }
        Ok(_) => {}
        Err(sentence) => assert!(!sentence.is_empty() && !sentence.contains('\n')),
    }
}

/// A chain with constraints on names and policies. A changed one is valid only if its issuers have
/// signed the same.
pub(crate) fn run_der(input: &[u8]) {
    let samples: [&[u8]; 3] = [
        include_bytes!("samples/leaf.der"),
        include_bytes!("samples/issuer.der"),
        include_bytes!("samples/root.der"),
    ];
    let mut choices = Choices(input);
    let at = choices.below(samples.len());
    let mut chain = samples;
    let changed = choices.changed(samples[at]);
    chain[at] = &changed;

    match validate(&chain[..2], chain[2], NOW) {
        Ok(()) if at < 2 => {
            let signed = &samples[at]
                [4..8 + usize::from(u16::from_be_bytes([samples[at][6], samples[at][7]]))];
            assert!(changed.windows(signed.len()).any(|part| part == signed));
        }
        Ok(()) => {}
        Err(sentence) => assert!(
            changed != samples[at] && !sentence.contains('\n'),
            "{sentence}"
        ),
    }
}
