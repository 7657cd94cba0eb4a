//! Bounds on every request and answer, whatever its API. They follow the protocol's tables.

use ottla_protocol::{Field, Kind, Mut, Records, Ref, Schema, Str, Struct, Value};

/// Elements of all arrays of a request. An element of a few bytes is hundreds in memory, until it
/// is answered.
pub(crate) const ELEMENTS_MAX: usize = 250_000;
/// No topic has a longer name, and hardly a group or a transaction.
pub(crate) const USUAL_NAME_BYTES: usize = 255;
/// The bytes by which names are longer than usual, each counted for every element below it.
const LONG_NAME_BYTES_MAX: usize = 4 << 20;
/// The error messages of one answer together.
const MESSAGE_BYTES_MAX: usize = 1 << 20;
/// A longer message does not fit a string of the protocol: it quotes a long name.
const STRING_BYTES_MAX: usize = i16::MAX as usize;

/// Refuses long names above long lists. A name is sent once, but it is compared, stored or quoted
/// for each of its partitions.
pub(crate) fn check_names(request: &dyn Struct) -> Result<(), String> {
    match long_name_bytes(request, 0) {
        ..=LONG_NAME_BYTES_MAX => Ok(()),
        _ => Err(format!(
            "names of more than {USUAL_NAME_BYTES} bytes stand above too many elements; shorten them, or \
             send several requests"
        )),
    }
}

/// `inherited` is the excess of the names in the structures around this one.
fn long_name_bytes(structure: &dyn Struct, inherited: usize) -> usize {
    let fields = || structure.schema().fields.iter().enumerate();
    let excess = fields().fold(inherited, |sum, (at, field)| match structure.get(at) {
        Ref::Str(name) if !is_pattern(field) => {
            sum.saturating_add(name.len().saturating_sub(USUAL_NAME_BYTES))
        }
        _ => sum,
    });
    let below = |value| if let Ref::Struct(inner) = value { long_name_bytes(inner, excess) } else { 0 };
    let bytes = fields().map(|(at, field)| match structure.get(at) {
        Ref::List(list) if has_below(&field.kind, is_array) => (0..list.len())
            .map(|at| below(list.get(at)))
            .fold(excess.saturating_mul(list.len()), usize::saturating_add),
        Ref::List(list) => excess.saturating_mul(list.len()),
        value => below(value),
    });
    bytes.fold(0, usize::saturating_add)
}

/// A copy of an answer in which only the first errors have a message, if they are too long
/// together, and each message fits a string. Clients show the standard sentence of an error that
/// has none.
pub(crate) fn with_fewer_messages<M: Struct + Default>(answer: &M, version: i16) -> Option<M> {
    (message_bytes(answer) > MESSAGE_BYTES_MAX).then(|| {
        let mut shorter = M::default();
        copy(Mut::Struct(&mut shorter), Ref::Struct(answer), version, &mut 0);
        shorter
    })
}

/// The greatest number if one message does not fit a string.
fn message_bytes(structure: &dyn Struct) -> usize {
    let below = |value| if let Ref::Struct(inner) = value { message_bytes(inner) } else { 0 };
    let fields = structure.schema().fields.iter().enumerate();
    let bytes = fields.map(|(at, field)| match structure.get(at) {
        Ref::Str(message) if is_message(field) && message.len() > STRING_BYTES_MAX => usize::MAX,
        Ref::Str(message) if is_message(field) => message.len(),
        Ref::List(list) if !list.is_empty() && has_below(&field.kind, is_message) => {
            (0..list.len()).map(|at| below(list.get(at))).fold(0, usize::saturating_add)
        }
        _ => 0,
    });
    bytes.fold(0, usize::saturating_add)
}

/// Copies all but the messages past the bound; `bytes` counts the messages so far.
fn copy(to: Mut<'_>, from: Ref<'_>, version: i16, bytes: &mut usize) {
    match (to, from) {
        (Mut::Optional(to), Ref::Null) => to.clear(),
        (Mut::Optional(to), from) => copy(to.fill(), from, version, bytes),
        (Mut::Struct(to), Ref::Struct(from)) => {
            for (at, field) in from.schema().fields.iter().enumerate() {
                match from.get(at) {
                    Ref::Str(message) if is_message(field) && field.versions.contains(version) => {
                        let message = shortened(message, bytes)
                            .or_else(|| (!field.nullable.contains(version)).then(Str::default));
                        copy(to.get_mut(at), Value::get(&message), version, bytes);
                    }
                    value => copy(to.get_mut(at), value, version, bytes),
                }
            }
        }
        (Mut::List(to), Ref::List(from)) => {
            to.restart(from.len());
            (0..from.len()).for_each(|at| copy(to.push(), from.get(at), version, bytes));
        }
        (Mut::Bool(to), Ref::Bool(from)) => *to = from,
        (Mut::Int8(to), Ref::Int8(from)) => *to = from,
        (Mut::Int16(to), Ref::Int16(from)) => *to = from,
        (Mut::Uint16(to), Ref::Uint16(from)) => *to = from,
        (Mut::Int32(to), Ref::Int32(from)) => *to = from,
        (Mut::Uint32(to), Ref::Uint32(from)) => *to = from,
        (Mut::Int64(to), Ref::Int64(from)) => *to = from,
        (Mut::Float64(to), Ref::Float64(from)) => *to = from,
        (Mut::Uuid(to), Ref::Uuid(from)) => *to = *from,
        (Mut::Str(to), Ref::Str(from)) => to.clone_from(from),
        (Mut::Bytes(to), Ref::Bytes(from)) => to.clone_from(from),
        (Mut::Records(to), Ref::Records(from)) => to.clone_from(from),
        (Mut::Records(to), Ref::Null) => *to = Records::Null,
        _ => {}
    }
}

fn shortened(message: &Str, bytes: &mut usize) -> Option<Str> {
    let message = match message.len() {
        ..=STRING_BYTES_MAX => message.clone(),
        _ => format!("{message:.1000}...").into(),
    };
    *bytes = bytes.saturating_add(message.len());
    (*bytes <= MESSAGE_BYTES_MAX).then_some(message)
}

/// Whether a field at any depth of a type is such a one.
fn has_below(kind: &Kind, is_meant: fn(&Field) -> bool) -> bool {
    match kind {
        Kind::Array(element) => has_below(element, is_meant),
        Kind::Struct(Schema { fields, .. }) => {
            fields.iter().any(|field| is_meant(field) || has_below(&field.kind, is_meant))
        }
        _ => false,
    }
}

fn is_array(field: &Field) -> bool {
    matches!(field.kind, Kind::Array(_))
}

fn is_message(field: &Field) -> bool {
    matches!(field.kind, Kind::String) && field.name.ends_with("ErrorMessage")
}

/// A pattern may list many names, and is compiled once.
fn is_pattern(field: &Field) -> bool {
    field.name.ends_with("Regex") || field.name.ends_with("Pattern")
}
