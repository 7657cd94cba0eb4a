//! Seeded schemas and values.

use ottla_base::rng::Rng;
use ottla_formats::{Logical, Schema, Type, Value, decimal, java};

pub struct Random {
    rng: Rng,
    names: u32,
    /// Only what Avro, Protobuf and JSON Schema can all hold.
    is_portable: bool,
}

impl Random {
    pub fn new(seed: u64, is_portable: bool) -> Self {
        Self {
            rng: Rng::from_seed(seed),
            names: 0,
            is_portable,
        }
    }

    pub fn below(&mut self, bound: u64) -> u64 {
        self.rng.below(bound)
    }

    pub fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len() as u64) as usize]
    }

    pub fn structure(&mut self, depth: u32) -> Schema {
        let fields: Vec<_> = (0..=self.below(5))
            .map(|_| (self.name("f"), self.schema(depth)))
            .collect();
        let schema = Schema::structure(fields);
        if self.below(2) == 0 {
            schema
        } else {
            schema.with_name(self.name("shop.Type"))
        }
    }

    pub fn schema(&mut self, depth: u32) -> Schema {
        let mut schema = match self.below(if depth == 0 { 13 } else { 19 }) {
            9 => Schema::decimal(self.pick(&[0, 2, 9])),
            10 => Schema::date(),
            11 => Schema::time(),
            12 => Schema::timestamp(),
            13 | 14 => Schema::array(self.element(depth - 1)),
            15 | 16 => Schema::map(
                Schema::of(self.pick(&[Type::String, Type::Int32])),
                self.element(depth - 1),
            ),
            17 | 18 => self.structure(depth - 1),
            index => {
                use Type::*;
                Schema::of(
                    [
                        Int8, Int16, Int32, Int64, Float32, Float64, Boolean, String, Bytes,
                    ][index as usize],
                )
            }
        };

        if self.below(5) == 0 && schema.kind().is_primitive() {
            let default = self.value(&schema);
            schema = schema.with_default(default);
        }
        if self.below(8) == 0 {
            schema = schema
                .with_doc(self.text())
                .with_parameter("unit", self.text());
        }
        schema.with_optional(self.below(3) == 0)
    }

    /// Protobuf has no null in a list, and no list in a list.
    fn element(&mut self, depth: u32) -> Schema {
        match self.schema(depth) {
            schema if !self.is_portable => schema,
            schema if matches!(schema.kind(), Type::Array | Type::Map) => self.structure(depth),
            schema => schema.with_optional(false),
        }
    }

    pub fn value(&mut self, schema: &Schema) -> Value {
        let integer = self.rng.next_u64().cast_signed() >> self.below(64);
        match (schema.kind(), schema.logical()) {
            _ if schema.is_optional() && self.below(3) == 0 => Value::Null,
            (_, Some(Logical::Decimal)) => decimal::parse(&format!(
                "{integer}{}e-{}",
                self.pick(&["", "0000000007"]),
                schema.scale().unwrap()
            ))
            .unwrap()
            .into(),
            (_, Some(Logical::Date)) => Value::Date((integer % 40_000) as i32),
            (_, Some(Logical::Time)) => Value::Time(self.below(86_400_000) as i32),
            (_, Some(Logical::Timestamp)) => Value::Timestamp(integer % 4_000_000_000_000),
            (Type::Int8, _) => (integer as i8).into(),
            (Type::Int16, _) => (integer as i16).into(),
            (Type::Int32, _) => (integer as i32).into(),
            (Type::Int64, _) => integer.into(),
            (Type::Float32, _) => (self.float(1) as f32).into(),
            (Type::Float64, _) => self.float(10).into(),
            (Type::Boolean, _) => (integer < 0).into(),
            (Type::String, _) => self.text().into(),
            (Type::Bytes, _) => (0..self.below(6))
                .map(|_| self.below(256) as u8)
                .collect::<Vec<_>>()
                .into(),
            (Type::Array, _) => Value::Array(
                (0..self.below(4))
                    .map(|_| self.value(schema.value_schema().unwrap()))
                    .collect(),
            ),
            (Type::Map, _) => {
                let keys = schema.key_schema().unwrap();
                let values = schema.value_schema().unwrap();
                let count =
                    self.pick(&[0, 1, 3, if values.kind().is_primitive() { 20 } else { 2 }]);
                Value::Map(java::hash_map(
                    (0..count)
                        .map(|_| (self.value(keys), self.value(values)))
                        .collect(),
                ))
            }
            (Type::Struct, _) => Value::Struct(
                schema
                    .fields()
                    .iter()
                    .map(|field| self.value(field.schema()))
                    .collect(),
            ),
        }
    }

    /// Short and not large, since Java 17 prints more digits than later versions for some others.
    fn float(&mut self, max_exponent: u64) -> f64 {
        match self.below(12) {
            0 if !self.is_portable => {
                self.pick(&[f64::NAN, f64::INFINITY, f64::NEG_INFINITY, -0.0])
            }
            _ => format!(
                "{}e{}",
                self.below(200_000) as i64 - 100_000,
                self.below(12 + max_exponent) as i64 - 12
            )
            .parse()
            .unwrap(),
        }
    }

    fn text(&mut self) -> String {
        let pieces = [
            "a",
            "Kafka",
            " ",
            "카프카",
            "😀",
            "\"",
            "\\",
            "/",
            "\n",
            "\u{1}",
            "\u{7f}",
            "é",
            "1",
            ":",
            "{",
        ];
        (0..self.below(5)).map(|_| self.pick(&pieces)).collect()
    }

    fn name(&mut self, start: &str) -> String {
        self.names += 1;
        format!("{start}{}", self.names)
    }
}
