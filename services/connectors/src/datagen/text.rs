//! Random texts: letters, or a match of a regular expression.

use ottla_base::rng::Rng;
use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, Hir, HirKind};

/// The maximum number of repetitions of `*` and `+` beyond their minimum.
const OPEN_REPEATS: u32 = 8;

/// Generates `length` random lower-case ASCII letters.
pub(super) fn random_letters(random: &mut Rng, length: u64) -> impl Iterator<Item = u8> {
    (0..length).map(|_| b'a' + random.below(26) as u8)
}

/// Generates random text that matches the regex `pattern`, and appends it to `out` as UTF-8.
/// `steps` is a work budget, from which each regex node and each literal byte takes one. Returns
/// `None` if the budget runs out.
pub(super) fn append_random_match(
    pattern: &Hir,
    random: &mut Rng,
    steps: &mut usize,
    out: &mut Vec<u8>,
) -> Option<()> {
    *steps = steps.checked_sub(1)?;
    match pattern.kind() {
        HirKind::Empty | HirKind::Look(_) => {}
        HirKind::Literal(literal) => {
            *steps = steps.checked_sub(literal.0.len())?;
            out.extend(&literal.0);
        }
        HirKind::Class(Class::Unicode(class)) => {
            out.extend(random_char(class, random)?.encode_utf8(&mut [0; 4]).bytes());
        }
        HirKind::Class(Class::Bytes(class)) => {
            out.push(random_char(&class.to_unicode_class()?, random)? as u8);
        }
        HirKind::Capture(group) => append_random_match(&group.sub, random, steps, out)?,
        HirKind::Concat(parts) => {
            parts
                .iter()
                .try_for_each(|part| append_random_match(part, random, steps, out))?;
        }
        HirKind::Alternation(parts) => {
            append_random_match(
                &parts[random.below(parts.len() as u64) as usize],
                random,
                steps,
                out,
            )?;
        }
        HirKind::Repetition(repeated) => {
            let more = repeated.max.map_or(OPEN_REPEATS, |max| max - repeated.min);
            let count = u64::from(repeated.min) + random.below(u64::from(more) + 1);
            (0..count).try_for_each(|_| append_random_match(&repeated.sub, random, steps, out))?;
        }
    }
    Some(())
}

/// Picks a random character of a class. For classes that span all scripts, such as `.`, `\d` and
/// `\w`, it picks printable ASCII.
fn random_char(class: &ClassUnicode, random: &mut Rng) -> Option<char> {
    let mut printable = ClassUnicode::new([ClassUnicodeRange::new(' ', '~')]);
    let is_universal = class.ranges().last()?.end() > '\u{ffff}';
    if is_universal {
        printable.intersect(class);
    }

    let ranges = if is_universal && !printable.ranges().is_empty() {
        printable.ranges()
    } else {
        class.ranges()
    };
    let mut index = random.below(ranges.iter().map(|range| range.len() as u64).sum()) as usize;
    let range = ranges.iter().find(|range| {
        index
            .checked_sub(range.len())
            .map(|rest| index = rest)
            .is_none()
    })?;
    Some(char::from_u32(u32::from(range.start()) + index as u32).unwrap_or(range.start()))
}
