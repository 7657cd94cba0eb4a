//! The format `KAFKA`: one value in the bytes of Kafka's own serialisers.

use ottla_formats::DataError;
use ottla_streams::Serde;

use crate::{Type, Value};

/// Decodes a primitive value in the `KAFKA` format, as Kafka's standard serialisers write it.
pub(super) fn read(bytes: &[u8], ty: &Type) -> Result<Value, DataError> {
    let value = match ty {
        Type::Integer => i32::deserialize(Some(bytes)).map(Value::from),
        Type::BigInt => i64::deserialize(Some(bytes)).map(Value::from),
        Type::Double => f64::deserialize(Some(bytes)).map(Value::from),
        Type::String => Ok(str::from_utf8(bytes).map_or_else(
            |_| String::from_utf8_lossy(bytes).as_ref().into(),
            Value::from,
        )),
        _ => Ok(bytes.to_vec().into()),
    };
    value.map_err(|_| {
        DataError::new(format_args!(
            "{} bytes are no {ty} of the format KAFKA",
            bytes.len()
        ))
    })
}

/// Appends a primitive value to `bytes` in the `KAFKA` format, and fails for a type that this
/// format lacks.
pub(super) fn write(value: &Value, bytes: &mut Vec<u8>) -> Result<(), DataError> {
    match value {
        Value::Int32(number) => bytes.extend(number.to_be_bytes()),
        Value::Int64(number) => bytes.extend(number.to_be_bytes()),
        Value::Float64(number) => bytes.extend(number.to_be_bytes()),
        Value::String(text) => bytes.extend_from_slice(text.as_bytes()),
        Value::Bytes(content) => bytes.extend_from_slice(content),
        other => {
            return Err(DataError::new(format_args!(
                "the format KAFKA has no {}",
                other.kind()
            )));
        }
    }
    Ok(())
}
