//! The schemas of Kafka Connect's data model, which SQL uses as well.

use std::collections::BTreeSet;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use crate::{DataError, Value};

/// The type of a [`Value`]. A clone shares the original; each `with_` method gives a changed copy.
///
/// ```
/// # use ottla_formats as ottla_schema;
/// use ottla_schema::Schema;
///
/// let fields = [("id", Schema::int64()), ("price", Schema::decimal(2).optional())];
/// let order = Schema::structure(fields).with_name("shop.Order");
/// assert_eq!(order.field("price").map(|field| field.index()), Some(1));
/// ```
#[derive(Clone, Eq)]
pub struct Schema(Arc<Inner>);

/// The contents of a `Schema`, which its clones share.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Inner {
    kind: Type,
    logical: Option<Logical>,
    optional: bool,
    name: Option<Arc<str>>,
    version: Option<i32>,
    doc: Option<Arc<str>>,
    default: Option<Value>,
    parameters: Vec<(String, String)>,
    fields: Vec<Field>,
    key: Option<Schema>,
    value: Option<Schema>,
}

/// The physical type of a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[allow(missing_docs)]
pub enum Type {
    Int8,
    Int16,
    Int32,
    Int64,
    Float32,
    Float64,
    Boolean,
    String,
    Bytes,
    Array,
    Map,
    Struct,
}

/// A logical type of Kafka Connect: decimal, date, time or timestamp. Each has its own variant of
/// [`Value`], and is recognised by a schema's name and physical type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Logical {
    /// `BYTES`, with the parameter `scale`.
    Decimal,
    /// `INT32`: days since 1970-01-01.
    Date,
    /// `INT32`: milliseconds since midnight.
    Time,
    /// `INT64`: milliseconds since 1970-01-01T00:00Z.
    Timestamp,
}

/// A field of a struct.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Field {
    name: Arc<str>,
    index: usize,
    schema: Schema,
}

macro_rules! primitives {
    ($($name:ident => $kind:ident),*) => {$(
        #[doc = concat!("A required [`Type::", stringify!($kind), "`].")]
        pub fn $name() -> Self {
            Self::of(Type::$kind)
        }
    )*};
}

impl Schema {
    /// The parameter of a decimal that holds its scale.
    pub const SCALE: &str = "scale";
    /// The parameter of a decimal that holds its precision, if that is known.
    pub const PRECISION: &str = "connect.decimal.precision";

    primitives!(int8 => Int8, int16 => Int16, int32 => Int32, int64 => Int64, float32 => Float32,
        float64 => Float64, boolean => Boolean, string => String, bytes => Bytes);

    /// Creates a non-optional schema of the type `kind`. For an array or map, the schemas of its
    /// elements are left unset.
    pub fn of(kind: Type) -> Self {
        Self(Arc::new(Inner {
            kind,
            logical: None,
            optional: false,
            name: None,
            version: None,
            doc: None,
            default: None,
            parameters: Vec::new(),
            fields: Vec::new(),
            key: None,
            value: None,
        }))
    }

    /// Creates the schema of a decimal with `scale` digits after the point.
    pub fn decimal(scale: i32) -> Self {
        Logical::Decimal
            .schema()
            .with_parameter(Self::SCALE, scale.to_string())
    }

    /// Creates the schema of a day without a time.
    pub fn date() -> Self {
        Logical::Date.schema()
    }

    /// Creates the schema of a time of day.
    pub fn time() -> Self {
        Logical::Time.schema()
    }

    /// Creates the schema of Connect's `Timestamp` logical type.
    pub fn timestamp() -> Self {
        Logical::Timestamp.schema()
    }

    /// Creates the schema of a non-optional array whose elements have the schema `element`.
    pub fn array(element: Schema) -> Self {
        Self::of(Type::Array).change(|inner| inner.value = Some(element))
    }

    /// Creates a non-optional map schema with these key and value schemas.
    pub fn map(key: Schema, value: Schema) -> Self {
        Self::partial_map(Some(key), Some(value))
    }

    /// Creates a non-optional map schema that may leave the type of its keys or values unspecified.
    /// `None` stands for mixed types, as in a map parsed from a header's text.
    #[doc(hidden)]
    pub fn partial_map(key: Option<Schema>, value: Option<Schema>) -> Self {
        Self::of(Type::Map).change(|inner| (inner.key, inner.value) = (key, value))
    }

    /// Creates the schema of a non-optional struct with these fields. Their names must be distinct,
    /// which the caller can check with [`Schema::repeated_field`].
    pub fn structure<N: Into<Arc<str>>>(fields: impl IntoIterator<Item = (N, Schema)>) -> Self {
        Self::of(Type::Struct).with_fields(fields)
    }

    /// Returns the schema that Connect infers for a value, or `None` for a null, array, map or
    /// struct.
    pub fn of_value(value: &Value) -> Option<Self> {
        Some(match value {
            Value::Boolean(_) => Self::boolean(),
            Value::Int8(_) => Self::int8(),
            Value::Int16(_) => Self::int16(),
            Value::Int32(_) => Self::int32(),
            Value::Int64(_) => Self::int64(),
            Value::Float32(_) => Self::float32(),
            Value::Float64(_) => Self::float64(),
            Value::String(_) => Self::string(),
            Value::Bytes(_) => Self::bytes(),
            Value::Decimal(value) => Self::decimal(value.fractional_digit_count().try_into().ok()?),
            Value::Date(_) => Self::date(),
            Value::Time(_) => Self::time(),
            Value::Timestamp(_) => Self::timestamp(),
            Value::Null | Value::Array(_) | Value::Map(_) | Value::Struct(_) => return None,
        })
    }

    /// Makes the schema optional, so that null is a valid value.
    pub fn optional(self) -> Self {
        self.with_optional(true)
    }

    /// Makes the schema optional or required.
    pub fn with_optional(self, optional: bool) -> Self {
        if self.0.optional == optional {
            self
        } else {
            self.change(|inner| inner.optional = optional)
        }
    }

    /// Sets the schema's name. A logical type's name, such as `org.apache.kafka.connect.data.Date`,
    /// also gives the schema that logical type, provided that the underlying type matches.
    pub fn with_name(self, name: impl Into<Arc<str>>) -> Self {
        let name = name.into();
        self.change(|inner| {
            inner.logical =
                Logical::from_name(&name).filter(|logical| logical.kind() == inner.kind);
            inner.name = Some(name);
        })
    }

    /// Sets or removes the version.
    pub fn with_version(self, version: impl Into<Option<i32>>) -> Self {
        self.change(|inner| inner.version = version.into())
    }

    /// Sets the documentation.
    pub fn with_doc(self, doc: impl Into<Arc<str>>) -> Self {
        self.change(|inner| inner.doc = Some(doc.into()))
    }

    /// Sets the default. [`Value::Null`] removes it.
    pub fn with_default(self, default: impl Into<Value>) -> Self {
        self.change(|inner| inner.default = Some(default.into()).filter(|value| !value.is_null()))
    }

    /// Adds or replaces a parameter.
    pub fn with_parameter(self, key: impl Into<String>, value: impl Into<String>) -> Self {
        let key = key.into();
        let value = value.into();
        self.change(
            |inner| match inner.parameters.iter_mut().find(|(name, _)| *name == key) {
                Some(parameter) => parameter.1 = value,
                None => inner.parameters.push((key, value)),
            },
        )
    }

    /// Adds or replaces several parameters.
    pub fn with_parameters(self, parameters: impl IntoIterator<Item = (String, String)>) -> Self {
        self.change(|inner| {
            let all: indexmap::IndexMap<_, _> =
                inner.parameters.drain(..).chain(parameters).collect();
            inner.parameters = all.into_iter().collect();
        })
    }

    /// Appends a field to a struct.
    pub fn with_field(self, name: impl Into<Arc<str>>, schema: Schema) -> Self {
        self.change(|inner| {
            inner.fields.push(Field {
                name: name.into(),
                index: inner.fields.len(),
                schema,
            });
        })
    }

    /// Replaces a struct's fields, and removes its default, which had the old fields.
    pub fn with_fields<N: Into<Arc<str>>>(
        self,
        fields: impl IntoIterator<Item = (N, Schema)>,
    ) -> Self {
        let field = |(index, (name, schema)): (usize, (N, Schema))| Field {
            name: name.into(),
            index,
            schema,
        };
        self.change(|inner| {
            inner.fields = fields.into_iter().enumerate().map(field).collect();
            inner.default = None;
        })
    }

    /// Copies the name, version, documentation and parameters of `other`.
    pub fn with_basics_of(self, other: &Schema) -> Self {
        let named = match &other.0.name {
            Some(name) => self.with_name(name.clone()),
            None => self,
        };
        let schema = named
            .change(|inner| (inner.version, inner.doc) = (other.0.version, other.0.doc.clone()));
        schema.with_parameters(other.parameters().iter().cloned())
    }

    /// Transforms the schema's direct children: a struct's fields, an array's elements or a map's
    /// values. `map` takes a child's name and schema, and returns their replacements. Only fields
    /// have names, so for other children the name is empty and its replacement is ignored.
    pub(crate) fn with_inner(
        self,
        mut map: impl FnMut(&str, &Schema) -> (Arc<str>, Schema),
    ) -> Self {
        self.change(|inner| {
            for field in &mut inner.fields {
                (field.name, field.schema) = map(&field.name, &field.schema);
            }
            if let Some(schema) = &mut inner.value {
                *schema = map("", schema).1;
            }
        })
    }

    /// Modifies the schema, copying it first if it is shared.
    fn change(mut self, change: impl FnOnce(&mut Inner)) -> Self {
        change(Arc::make_mut(&mut self.0));
        self
    }

    /// Returns the underlying Connect type, ignoring any logical type: a date is an `INT32`, for
    /// example.
    pub fn kind(&self) -> Type {
        self.0.kind
    }

    /// Returns the logical type, such as decimal or date, that the schema's name denotes, if any.
    pub fn logical(&self) -> Option<Logical> {
        self.0.logical
    }

    /// Whether null is a value of this schema.
    pub fn is_optional(&self) -> bool {
        self.0.optional
    }

    /// Returns the full name, such as `shop.Order`.
    pub fn name(&self) -> Option<&str> {
        self.0.name.as_deref()
    }

    /// Returns the version. A newer schema has a greater one.
    pub fn version(&self) -> Option<i32> {
        self.0.version
    }

    /// Returns the documentation.
    pub fn doc(&self) -> Option<&str> {
        self.0.doc.as_deref()
    }

    /// Returns the default, which is never [`Value::Null`].
    pub fn default_value(&self) -> Option<&Value> {
        self.0.default.as_ref()
    }

    /// Returns the parameters, in the order in which they were added.
    pub fn parameters(&self) -> &[(String, String)] {
        &self.0.parameters
    }

    /// Returns the value of a parameter.
    pub fn parameter(&self, key: &str) -> Option<&str> {
        self.0
            .parameters
            .iter()
            .find(|(name, _)| name == key)
            .map(|(_, value)| value.as_str())
    }

    /// Returns the scale of a decimal.
    pub fn scale(&self) -> Option<i32> {
        self.parameter(Self::SCALE)?.parse().ok()
    }

    /// Returns the precision of a decimal, if it is stated.
    pub fn precision(&self) -> Option<u32> {
        self.parameter(Self::PRECISION)?.parse().ok()
    }

    /// Returns the fields of a struct; none for other types.
    pub fn fields(&self) -> &[Field] {
        &self.0.fields
    }

    /// Returns the field with exactly this name.
    pub fn field(&self, name: &str) -> Option<&Field> {
        self.0.fields.iter().find(|field| field.name() == name)
    }

    /// Returns a name that two fields of this struct share, if there is one.
    pub fn repeated_field(&self) -> Option<&str> {
        let mut seen = BTreeSet::new();
        self.fields()
            .iter()
            .map(Field::name)
            .find(|name| !seen.insert(*name))
    }

    /// Returns the schema of a map's keys.
    pub fn key_schema(&self) -> Option<&Schema> {
        self.0.key.as_ref()
    }

    /// Returns the schema of an array's elements or of a map's values.
    pub fn value_schema(&self) -> Option<&Schema> {
        self.0.value.as_ref()
    }

    /// Returns `value`, or the default in place of a null.
    pub fn or_default<'a>(&'a self, value: &'a Value) -> &'a Value {
        if value.is_null() {
            self.default_value().unwrap_or(value)
        } else {
            value
        }
    }

    /// Checks that `value` is of this schema. A null field counts as its default.
    pub fn validate(&self, value: &Value) -> Result<(), DataError> {
        let inside =
            |schema: Option<&Schema>, value| schema.map_or(Ok(()), |schema| schema.validate(value));
        self.validate_outermost(value)?;
        match value {
            Value::Array(values) => values
                .iter()
                .try_for_each(|value| inside(self.value_schema(), value)),
            Value::Map(entries) => entries.iter().try_for_each(|(key, value)| {
                inside(self.key_schema(), key).and_then(|()| inside(self.value_schema(), value))
            }),
            Value::Struct(values) => self.fields().iter().zip(values).try_for_each(
                |(Field { name, schema, .. }, value)| {
                    schema
                        .validate(schema.or_default(value))
                        .map_err(|error| error.within(name))
                },
            ),
            _ => Ok(()),
        }
    }

    /// Checks a value's type, without checking the values inside it.
    pub(crate) fn validate_outermost(&self, value: &Value) -> Result<(), DataError> {
        let fits = match value {
            Value::Null => self.is_optional(),
            Value::Struct(values) => {
                self.kind() == Type::Struct && values.len() == self.fields().len()
            }
            _ => value.kind() == self.type_name(),
        };
        if fits {
            Ok(())
        } else {
            Err(DataError::mismatch(self, value))
        }
    }

    /// Returns whether two schemas have the same type and equal field, key and value schemas. Their
    /// own names, defaults and other attributes are ignored.
    #[cfg(feature = "formats")]
    pub(crate) fn has_shape_of(&self, other: &Self) -> bool {
        let a = &self.0;
        let b = &other.0;
        (a.kind, &a.fields, &a.key, &a.value) == (b.kind, &b.fields, &b.key, &b.value)
    }

    /// Checks that no two fields of this struct schema share a name, and returns the schema
    /// unchanged.
    pub(crate) fn require_distinct_fields(self) -> Result<Self, DataError> {
        match self.repeated_field() {
            Some(name) => Err(DataError::new("two fields have this name").within(name)),
            None => Ok(self),
        }
    }

    /// Converts `number` to a value of this schema's integer, date, time or timestamp type. Returns
    /// `None` for any other type, or if `number` is out of range.
    #[inline]
    pub fn integer(&self, number: i64) -> Option<Value> {
        match (self.kind(), self.logical()) {
            (Type::Int64, None) => Some(Value::Int64(number)),
            (Type::Int32, None) => number.try_into().ok().map(Value::Int32),
            (Type::Int16, _) => number.try_into().ok().map(Value::Int16),
            (Type::Int8, _) => number.try_into().ok().map(Value::Int8),
            (_, Some(Logical::Timestamp)) => Some(Value::Timestamp(number)),
            (_, Some(Logical::Date)) => number.try_into().ok().map(Value::Date),
            (_, Some(Logical::Time)) => (0..=86_400_000)
                .contains(&number)
                .then_some(Value::Time(number as i32)),
            _ => None,
        }
    }

    /// Returns the name of the schema's logical type, such as `Decimal`, or else of its base type.
    /// The names match those of [`Value::kind`].
    pub fn type_name(&self) -> &'static str {
        match self.logical() {
            Some(Logical::Decimal) => "Decimal",
            Some(Logical::Date) => "Date",
            Some(Logical::Time) => "Time",
            Some(Logical::Timestamp) => "Timestamp",
            None => self.kind().name(),
        }
    }
}

impl PartialEq for Schema {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.0 == other.0
    }
}

impl Hash for Schema {
    /// Hashes only the top level, since converters look a schema up for every record.
    fn hash<H: Hasher>(&self, state: &mut H) {
        (
            self.0.kind,
            self.0.optional,
            &self.0.name,
            self.0.version,
            self.0.fields.len(),
        )
            .hash(state);
    }
}

/// Prints as Java does: `Schema{shop.Order:STRUCT}`.
impl fmt::Display for Schema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.name() {
            Some(name) => write!(f, "Schema{{{name}:{}}}", self.kind()),
            None => write!(f, "Schema{{{}}}", self.kind()),
        }
    }
}

impl fmt::Debug for Schema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Inner {
            kind,
            optional,
            name,
            version,
            doc,
            default,
            parameters,
            fields,
            key,
            value,
            ..
        } = &*self.0;
        let mut out = f.debug_struct(&format!("{kind}{}", if *optional { "?" } else { "" }));
        name.as_ref().map(|name| out.field("name", name));
        version
            .as_ref()
            .map(|version| out.field("version", version));
        doc.as_ref().map(|doc| out.field("doc", doc));
        default
            .as_ref()
            .map(|default| out.field("default", default));
        key.as_ref().map(|key| out.field("keys", key));
        value.as_ref().map(|value| out.field("values", value));
        for (name, value) in parameters {
            out.field(name, value);
        }

        for field in fields {
            out.field(&field.name, &field.schema);
        }
        out.finish()
    }
}

impl Field {
    /// Returns the name, as it was given.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the index of this field's value among the values of a [`Value::Struct`].
    pub fn index(&self) -> usize {
        self.index
    }

    /// Returns the schema of the field's values.
    pub fn schema(&self) -> &Schema {
        &self.schema
    }
}

impl Type {
    /// Returns Connect's name, such as `INT32`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Int8 => "INT8",
            Self::Int16 => "INT16",
            Self::Int32 => "INT32",
            Self::Int64 => "INT64",
            Self::Float32 => "FLOAT32",
            Self::Float64 => "FLOAT64",
            Self::Boolean => "BOOLEAN",
            Self::String => "STRING",
            Self::Bytes => "BYTES",
            Self::Array => "ARRAY",
            Self::Map => "MAP",
            Self::Struct => "STRUCT",
        }
    }

    /// Tells whether this type is anything other than an array, a map or a struct.
    pub fn is_primitive(self) -> bool {
        !matches!(self, Self::Array | Self::Map | Self::Struct)
    }
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl Logical {
    /// Returns the Connect schema name that identifies this logical type, such as
    /// `org.apache.kafka.connect.data.Date`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Decimal => "org.apache.kafka.connect.data.Decimal",
            Self::Date => "org.apache.kafka.connect.data.Date",
            Self::Time => "org.apache.kafka.connect.data.Time",
            Self::Timestamp => "org.apache.kafka.connect.data.Timestamp",
        }
    }

    /// Returns the physical type that stores this logical type.
    pub fn kind(self) -> Type {
        match self {
            Self::Decimal => Type::Bytes,
            Self::Date | Self::Time => Type::Int32,
            Self::Timestamp => Type::Int64,
        }
    }

    /// Returns the Connect logical type, such as decimal or date, that has this schema name.
    fn from_name(name: &str) -> Option<Self> {
        [Self::Decimal, Self::Date, Self::Time, Self::Timestamp]
            .into_iter()
            .find(|logical| logical.name() == name)
    }

    /// Creates a required schema of this logical type, with version 1 and no parameters.
    fn schema(self) -> Schema {
        Schema::of(self.kind())
            .with_name(self.name())
            .with_version(1)
    }
}
