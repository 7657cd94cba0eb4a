//! Values with schemas into columns, which are declared by those schemas.

use iceberg::spec::{MapType, NestedField, PrimitiveType, Type};
use ottla_formats::bigdecimal::RoundingMode;
use ottla_formats::topic::{Exact, Meaning, is_unsigned, to_json, to_text};
use ottla_formats::{Logical, Schema, Type as Kind, Value};

use super::VALUE;
use super::column::{Column, Data, last_offset};
use super::fields::{
    DEPTH_MAX, Fields, SchemaEvolution, add_to_rest, is_valid_name, list_of, struct_of, suffix,
};

/// Iceberg's widest decimal.
const PRECISION_MAX: u32 = 38;
/// The scale of a column whose decimals each have their own scale.
const VARIABLE_SCALE: u32 = 18;
const AVRO_UNION: &str = "io.confluent.connect.avro.Union";

/// `None` if a column cannot take a value; else the JSON of the parts that found no place.
type StoreOutcome = Option<Option<String>>;

/// The nesting depth and the options in force while a record's schema is mapped to columns.
#[derive(Clone, Copy)]
struct MappingContext {
    depth: usize,
    /// The values will come as JSON, which has only its own types. The others are inferred.
    is_json: bool,
    has_logical_types: bool,
}

/// A field of a record, with its schema and its value.
#[derive(Clone, Copy)]
struct NamedValue<'a> {
    name: &'a str,
    schema: &'a Schema,
    value: &'a Value,
}

impl MappingContext {
    /// Creates the context for mapping a schema to columns at this nesting depth.
    fn at_depth(depth: usize, growth: &SchemaEvolution) -> Self {
        Self {
            depth,
            is_json: false,
            has_logical_types: growth.has_logical_types,
        }
    }

    /// Returns a copy of this context with its nesting depth increased by one.
    fn nested(self) -> Self {
        Self {
            depth: self.depth + 1,
            ..self
        }
    }
}

impl Fields {
    /// Adds or widens the lake table's columns so that they can hold records with this `schema`. A
    /// struct gets a column for each field, and any other schema a single column.
    pub(super) fn declare_record(
        &mut self,
        schema: &Schema,
        is_json: bool,
        growth: &mut SchemaEvolution,
    ) {
        let level = MappingContext {
            is_json,
            ..MappingContext::at_depth(0, growth)
        };
        match schema.kind() {
            Kind::Struct => self.declare_members(schema, level, growth),
            _ => self.declare(VALUE, schema, level, growth),
        }
    }

    /// Ensures that the lake table has a wide enough column for each field of the struct `schema`.
    /// Does nothing if the struct merely encodes one value of a logical type.
    fn declare_members(
        &mut self,
        schema: &Schema,
        level: MappingContext,
        growth: &mut SchemaEvolution,
    ) {
        if Meaning::of(schema).is_none() {
            for field in schema.fields() {
                self.declare(field.name(), field.schema(), level, growth);
            }
        }
    }

    /// Adds a table column for the record field `name`, or widens the existing one to fit `schema`.
    /// `depth` is the field's nesting depth.
    pub(super) fn declare_field(
        &mut self,
        name: &str,
        schema: &Schema,
        depth: usize,
        growth: &mut SchemaEvolution,
    ) {
        self.declare(
            name,
            schema,
            MappingContext::at_depth(depth, growth),
            growth,
        );
    }

    /// Makes sure that the table has a column `name` for values of `schema`, adding or widening the
    /// column where possible.
    fn declare(
        &mut self,
        name: &str,
        schema: &Schema,
        level: MappingContext,
        growth: &mut SchemaEvolution,
    ) {
        let index = self
            .find(name, 0)
            .or_else(|| self.add(name, iceberg_type(schema, level)?, level.depth, growth));
        if let Some(index) = index {
            self.columns[index].declare(schema, level, growth);
        }
    }

    /// Spreads a Kafka record's decoded value over the table's columns, at row number `row`.
    /// Returns any fields that fit no column, as JSON.
    pub(super) fn set_record(
        &mut self,
        row: usize,
        schema: &Schema,
        value: &Value,
        growth: &mut SchemaEvolution,
    ) -> Option<String> {
        match value {
            Value::Struct(values) => self.set(row, members(schema, values), 0, growth),
            _ => self.set(row, [(VALUE, schema, value)].into_iter(), 0, growth),
        }
    }

    /// Stores a struct's `members` in the columns of the same names, at `row`. Returns, as JSON,
    /// the members that no column could hold.
    pub(super) fn set<'a>(
        &mut self,
        row: usize,
        members: impl Iterator<Item = (&'a str, &'a Schema, &'a Value)>,
        depth: usize,
        growth: &mut SchemaEvolution,
    ) -> Option<String> {
        let mut rest = None;
        let mut expected = 0;
        for (name, mut schema, mut value) in members {
            let index = self
                .find(name, expected)
                .inspect(|index| expected = index + 1);
            let column = index.map(|index| &mut self.columns[index]);
            // A type may have become a member of a union.
            if let Value::Struct(values) = value
                && schema.name() == Some(AVRO_UNION)
                && column
                    .as_ref()
                    .is_some_and(|column| !column.field.field_type.is_struct())
                && let Some(member) =
                    self::members(schema, values).find(|(.., value)| !value.is_null())
            {
                (_, schema, value) = member;
            }

            let placed = if value.is_null() {
                Some(None)
            } else {
                column.and_then(|column| column.set(row, schema, value, depth, growth))
            };
            if placed.is_none()
                && depth == 0
                && (growth.is_captured || growth.is_mirror && index.is_some())
            {
                growth.record_mismatched_field(name);
                if let Some(index) = index {
                    self.columns[index].set_rounded(row, schema, value);
                }
            }

            let member = NamedValue {
                name,
                schema,
                value,
            };
            let placed = placed.or_else(|| self.set_fallback(row, index, member, depth, growth));
            if let Some(json) = placed.unwrap_or_else(|| Some(to_json(Some(schema), value))) {
                add_to_rest(&mut rest, name, &json);
            }
        }
        rest
    }

    /// Stores a value that does not fit its field's column, `first`, in an extra column of another
    /// type. Tries the type that `schema` declares, then a decimal with the value's own scale, then
    /// text.
    #[cold]
    fn set_fallback(
        &mut self,
        row: usize,
        first: Option<usize>,
        member: NamedValue<'_>,
        depth: usize,
        growth: &mut SchemaEvolution,
    ) -> StoreOutcome {
        if growth.is_captured {
            return None;
        }

        let NamedValue {
            name,
            schema,
            value,
        } = member;
        let level = MappingContext::at_depth(depth, growth);
        let meaning = Meaning::of(schema);
        let exact = match meaning {
            Some(meaning) => meaning.read(schema, value),
            None => Exact::Other(value.clone()),
        };
        let own = match exact {
            Exact::Other(Value::Decimal(number)) => decimal_for(&number),
            _ => None,
        };
        let tried = first.map(|index| suffix(&self.columns[index].field.field_type));

        for kind in iceberg_type(schema, level)
            .into_iter()
            .chain(own)
            .filter(|kind| Some(suffix(kind)) != tried)
        {
            let column = self.fallback_column(name, kind, depth, growth)?;
            column.declare(schema, level, growth);
            if let Some(placed) = column.set(row, schema, value, depth, growth) {
                return Some(placed);
            }
        }

        let text =
            (schema.kind().is_primitive() || meaning.is_some()).then(|| to_text(schema, value))?;
        self.fallback_column(name, PrimitiveType::String.into(), depth, growth)?
            .set(row, &Schema::string(), &text.into(), depth, growth)
    }
}

/// Yields the name, schema and value of each field of a struct.
fn members<'a>(
    schema: &'a Schema,
    values: &'a [Value],
) -> impl Iterator<Item = (&'a str, &'a Schema, &'a Value)> {
    schema
        .fields()
        .iter()
        .zip(values)
        .map(|(field, value)| (field.name(), field.schema(), value))
}

impl Column {
    /// Evolves the lake column so that it can hold values of `schema`, by adding struct fields or
    /// widening its type where that is allowed.
    fn declare(&mut self, schema: &Schema, level: MappingContext, growth: &mut SchemaEvolution) {
        match (&mut self.data, schema.value_schema()) {
            (Data::Struct(members), _) => members.declare_members(schema, level.nested(), growth),
            (Data::List(_, element), Some(inner)) => element.declare(inner, level.nested(), growth),
            (Data::Map(_, entry), Some(inner)) => entry[1].declare(inner, level.nested(), growth),
            _ if growth.fixed_ids.contains(&self.field.id) => {}
            _ => {
                growth.has_changed |= primitive(schema, level)
                    .is_some_and(|wanted| !level.is_json && self.widen(wanted));
            }
        }
    }

    /// Promotes the column to `wanted` if Iceberg lets old files be read in that type, as from
    /// `int` to `long`. Returns whether it did.
    fn widen(&mut self, wanted: PrimitiveType) -> bool {
        let data = match (
            &mut self.data,
            self.field.field_type.as_primitive_type(),
            &wanted,
        ) {
            (Data::Int(values), _, PrimitiveType::Long) => {
                Data::Long(values.iter().map(|value| (*value).into()).collect())
            }
            (Data::Float(values), _, PrimitiveType::Double) => {
                Data::Double(values.iter().map(|value| (*value).into()).collect())
            }
            (
                Data::Decimal(values),
                Some(PrimitiveType::Decimal { precision, scale }),
                PrimitiveType::Decimal {
                    precision: wider,
                    scale: same,
                },
            ) if wider > precision && same == scale => Data::Decimal(std::mem::take(values)),
            _ => return false,
        };
        self.retype(wanted, data);
        true
    }

    /// Writes a decimal into `row`, rounded half up to the column's scale. Does nothing if this is
    /// no decimal column or its precision is too small.
    #[cold]
    fn set_rounded(&mut self, row: usize, schema: &Schema, value: &Value) {
        let exact = Meaning::of(schema).map_or_else(
            || value.clone(),
            |meaning| meaning.read(schema, value).into_plain(),
        );
        if let (Value::Decimal(number), Some(PrimitiveType::Decimal { scale, .. })) =
            (exact, self.field.field_type.as_primitive_type())
            && self.len() == row
        {
            self.push_scalar(
                &number
                    .with_scale_round((*scale).into(), RoundingMode::HalfUp)
                    .into(),
            );
        }
    }

    /// Stores a Connect value in this column at `row`. Returns `Some(None)` if all of it fits the
    /// column's type, and `None` if it does not fit. A partial fit returns JSON for the overflow
    /// column `_rest`: the part left over, or the whole value if it is a list or map of structs.
    fn set(
        &mut self,
        row: usize,
        schema: &Schema,
        value: &Value,
        depth: usize,
        growth: &mut SchemaEvolution,
    ) -> StoreOutcome {
        if self.len() > row {
            return None;
        }

        self.pad(row);
        let rest = |is_whole: bool| (!is_whole).then(|| to_json(Some(schema), value));
        let mut fits = true;
        let mut is_whole = true;
        let mut count = |placed: StoreOutcome| {
            fits = fits && placed.is_some();
            is_whole = is_whole && placed == Some(None);
        };

        match (
            &mut self.data,
            value,
            Meaning::of(schema),
            schema.value_schema(),
        ) {
            (_, Value::Null, ..) => return Some(None),
            (Data::Int(_), Value::Time(_), ..) | (Data::String(..), Value::String(_), ..) => {
                return self.push_scalar(value).map(rest);
            }
            (Data::Struct(_) | Data::List(..) | Data::Map(..), _, Some(Meaning::Json), _) => {
                return Some(self.read_text(row, &to_json(Some(schema), value), depth, growth));
            }
            (.., Some(meaning), _) => {
                return self.push_logical(meaning.read(schema, value)).map(rest);
            }
            (Data::Struct(fields), Value::Struct(values), ..) => {
                self.nulls.append_non_null();
                return Some(fields.set(row, members(schema, values), depth + 1, growth));
            }
            (Data::List(ends, element), Value::Array(values), _, Some(inner)) => {
                let mut row = last_offset(ends) as usize;
                for value in values {
                    let is_admitted = growth.try_reserve_element(element);
                    count(
                        is_admitted
                            .then(|| element.set(row, inner, value, depth + 1, growth))
                            .flatten(),
                    );
                    row += usize::from(is_admitted);
                }
                ends.push(row as i32);
            }
            (Data::Map(ends, entry), Value::Map(entries), _, Some(inner)) => {
                let [keys, values] = &mut **entry;
                let key_schema = schema.key_schema().unwrap_or(inner);
                for (key, value) in entries {
                    let row = keys.len();
                    count(
                        growth
                            .try_reserve_element(values)
                            .then(|| keys.set(row, key_schema, key, depth + 1, growth))
                            .flatten(),
                    );
                    count(
                        (keys.len() > row)
                            .then(|| values.set(row, inner, value, depth + 1, growth))
                            .flatten(),
                    );
                }
                ends.push(keys.len() as i32);
            }
            _ => return self.push_scalar(value).map(rest),
        }
        self.nulls.append(fits);
        fits.then(|| rest(is_whole))
    }
}

/// Maps a Connect schema to the Iceberg type of a new column; `None` if there is no equivalent. A
/// struct starts with only its first convertible field, and the caller adds the rest later.
fn iceberg_type(schema: &Schema, level: MappingContext) -> Option<Type> {
    let inner = |schema: Option<&Schema>| {
        if level.depth >= DEPTH_MAX {
            return None;
        }
        iceberg_type(schema?, level.nested())
    };
    match schema.kind() {
        _ if level.is_json && Meaning::of(schema) == Some(Meaning::Json) => None,
        _ if !level.is_json && Meaning::of(schema).is_some() => {
            primitive(schema, level).map(Type::from)
        }
        Kind::Struct => {
            let mut members = schema
                .fields()
                .iter()
                .filter(|member| is_valid_name(member.name()));
            members.find_map(|member| Some(struct_of(member.name(), inner(Some(member.schema()))?)))
        }
        Kind::Array => inner(schema.value_schema()).map(list_of),
        Kind::Bytes if level.is_json => None,
        // With other keys, JSON has a map as an array of entries.
        Kind::Map if level.is_json && schema.key_schema() != Some(&Schema::string()) => None,
        Kind::Map => {
            let key = primitive(schema.key_schema()?, level)?;
            Some(Type::Map(MapType::optional(
                0,
                key.into(),
                0,
                inner(schema.value_schema())?,
            )))
        }
        Kind::Int8 | Kind::Int16 | Kind::Int32 | Kind::Int64 if level.is_json => {
            Some(PrimitiveType::Long.into())
        }
        Kind::Float32 if level.is_json => Some(PrimitiveType::Double.into()),
        _ => primitive(schema, level).map(Type::from),
    }
}

/// Maps a schema to a primitive Iceberg type; `None` if it is nested or no such type holds it.
fn primitive(schema: &Schema, level: MappingContext) -> Option<PrimitiveType> {
    Some(match (Meaning::of(schema), schema.kind()) {
        _ if schema.logical() == Some(Logical::Decimal) => {
            let precision = schema
                .precision()
                .unwrap_or(PRECISION_MAX)
                .clamp(1, PRECISION_MAX);
            match schema.scale()? {
                ..0 => PrimitiveType::Decimal {
                    precision: PRECISION_MAX,
                    scale: 0,
                },
                scale @ ..=38 => PrimitiveType::Decimal {
                    precision: precision.max(scale as u32),
                    scale: scale as u32,
                },
                _ => return None,
            }
        }
        (Some(Meaning::Decimal), _) => PrimitiveType::Decimal {
            precision: PRECISION_MAX,
            scale: VARIABLE_SCALE,
        },
        (Some(Meaning::Date), _) => PrimitiveType::Date,
        // Spark refuses to read a table that has a column of Iceberg's `time`.
        (Some(Meaning::Time { .. }), _) if !level.has_logical_types => PrimitiveType::Int,
        (Some(Meaning::Time { .. } | Meaning::Uuid | Meaning::Json), _) => PrimitiveType::String,
        (Some(Meaning::Timestamp { is_local: true, .. }), _) => PrimitiveType::Timestamp,
        (Some(Meaning::Timestamp { .. }), _) => PrimitiveType::Timestamptz,
        _ if level.has_logical_types && is_unsigned(schema) => PrimitiveType::Decimal {
            precision: 20,
            scale: 0,
        },
        (None, Kind::Int8 | Kind::Int16 | Kind::Int32) => PrimitiveType::Int,
        (None, Kind::Int64) => PrimitiveType::Long,
        (None, Kind::Float32) => PrimitiveType::Float,
        (None, Kind::Float64) => PrimitiveType::Double,
        (None, Kind::Boolean) => PrimitiveType::Boolean,
        (None, Kind::String) => PrimitiveType::String,
        (None, Kind::Bytes) => PrimitiveType::Binary,
        (None, Kind::Array | Kind::Map | Kind::Struct) => return None,
    })
}

/// Returns the decimal type of maximum precision with the number's scale; `None` if the number has
/// too many digits.
pub(super) fn decimal_for(number: &ottla_formats::BigDecimal) -> Option<Type> {
    let scale = number.fractional_digit_count();
    let fits = (number.digits() as i64 - scale.min(0)).max(scale) <= PRECISION_MAX.into();
    fits.then(|| {
        PrimitiveType::Decimal {
            precision: PRECISION_MAX,
            scale: scale.max(0) as u32,
        }
        .into()
    })
}

/// Returns whether a column of the type `own` can hold values of the type `declared`: the types are
/// equal, or `declared` widens to `own`.
pub(super) fn can_hold(own: &Type, declared: &Type) -> bool {
    match (own, declared) {
        (Type::List(own), Type::List(declared)) => can_hold(
            &own.element_field.field_type,
            &declared.element_field.field_type,
        ),
        (Type::Map(own), Type::Map(declared)) => can_hold(
            &own.value_field.field_type,
            &declared.value_field.field_type,
        ),
        (Type::Primitive(wider), _) => {
            own == declared
                || Column::new(&NestedField::optional(0, "", declared.clone())).widen(wider.clone())
        }
        _ => false,
    }
}

/// Estimates the bytes that a decoded value takes in columns. That can far exceed its encoded size,
/// as an enum's number stands for its name.
pub(crate) fn size_in_columns(value: &Value) -> usize {
    size_of::<i64>()
        + match value {
            Value::String(text) => text.len(),
            Value::Bytes(bytes) => bytes.len(),
            Value::Array(values) | Value::Struct(values) => {
                values.iter().map(size_in_columns).sum()
            }
            Value::Map(entries) => entries
                .iter()
                .map(|(key, value)| size_in_columns(key) + size_in_columns(value))
                .sum(),
            _ => 0,
        }
}
