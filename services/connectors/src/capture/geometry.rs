//! PostgreSQL's shapes and those of PostGIS, as Debezium's structs of well-known binary.

use ottla_formats::{Schema, Value};

use super::types::with_debezium_name;

const LITTLE_ENDIAN: u8 = 1;
const POINT: u32 = 1;
const LINE_STRING: u32 = 2;
const POLYGON: u32 = 3;
/// PostGIS's flag in the type: an SRID follows.
const HAS_SRID: u32 = 0x2000_0000;

/// A geometric column type of PostgreSQL or PostGIS, such as `point` or `geometry`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shape {
    Point,
    Circle,
    Line,
    Box,
    Segment,
    Path,
    Polygon,
    Geometry,
    Geography,
}

impl Shape {
    /// By the names of their types.
    pub(super) const ALL: [(&str, Self); 9] = [
        ("point", Self::Point),
        ("circle", Self::Circle),
        ("line", Self::Line),
        ("box", Self::Box),
        ("lseg", Self::Segment),
        ("path", Self::Path),
        ("polygon", Self::Polygon),
        ("geometry", Self::Geometry),
        ("geography", Self::Geography),
    ];

    /// Returns Debezium's Connect schema for this geometric type.
    pub(super) fn schema(self) -> Schema {
        let number = |name| (name, Schema::float64());
        let wkb = ("wkb", Schema::bytes());
        let srid = ("srid", Schema::int32().optional());
        let (name, doc, fields) = match self {
            Self::Point => (
                "Point",
                "Geometry (POINT)",
                vec![
                    number("x"),
                    number("y"),
                    ("wkb", Schema::bytes().optional()),
                    srid,
                ],
            ),
            Self::Circle => (
                "Circle",
                "Geometry (CIRCLE)",
                vec![("center", Self::Point.schema()), number("radius")],
            ),
            Self::Line => (
                "Line",
                "Geometry (LINE)",
                vec![number("a"), number("b"), number("c")],
            ),
            Self::Geography => ("Geography", "Geography", vec![wkb, srid]),
            _ => {
                let extensions = Schema::map(Schema::string(), Schema::string()).optional();
                (
                    "Geometry",
                    "Geometry",
                    vec![wkb, srid, ("extensions", extensions)],
                )
            }
        };
        let schema =
            with_debezium_name(Schema::structure(fields), &format!("data.geometry.{name}"))
                .with_doc(doc);
        schema.with_version(if name == "Geometry" { 2 } else { 1 })
    }

    /// Returns a placeholder value of this geometric type in PostgreSQL's text format. It fills a
    /// required field when the write-ahead log has no value for the column.
    pub(super) fn zero(self) -> &'static str {
        match self {
            Self::Point => "(0,0)",
            Self::Circle => "<(0,0),0>",
            Self::Line => "{0,1,0}",
            Self::Box => "(0,0),(1,1)",
            Self::Segment | Self::Path => "[(0,0),(1,0)]",
            Self::Polygon => "((0,0),(1,0),(0,1))",
            Self::Geometry | Self::Geography => "010700000000000000",
        }
    }

    /// Parses PostgreSQL's text for a value of this geometric type, such as `(1,2)` for a point,
    /// into the struct that Debezium emits. Returns `None` if the text is malformed.
    pub(super) fn value(self, text: &str) -> Option<Value> {
        if matches!(self, Self::Geometry | Self::Geography) {
            let wkb = hex::decode(text).ok()?;
            let word = |at: usize| {
                let bytes = wkb.get(at..at + 4)?.try_into().ok()?;
                Some(if wkb[0] == LITTLE_ENDIAN {
                    u32::from_le_bytes(bytes)
                } else {
                    u32::from_be_bytes(bytes)
                })
            };
            let has_srid = word(1).is_some_and(|kind| kind & HAS_SRID != 0);
            let srid = if has_srid {
                word(5).map(u32::cast_signed)
            } else {
                None
            };

            let extensions = (self == Self::Geometry).then_some(Value::Null);
            let fields = [wkb.into(), srid.into()].into_iter().chain(extensions);
            return Some(Value::Struct(fields.collect()));
        }

        let numbers = text.split(',').map(|number| {
            number
                .trim_matches(|letter| "()[]<>{}".contains(letter))
                .parse()
                .ok()
        });
        let numbers: Vec<f64> = numbers.collect::<Option<_>>()?;
        let point = |x: f64, y: f64| {
            Value::Struct(vec![
                x.into(),
                y.into(),
                encode_wkb(&[POINT], &[x, y]),
                Value::Null,
            ])
        };
        let (wkb, name) = match (self, &numbers[..]) {
            (Self::Point, &[x, y]) => return Some(point(x, y)),
            (Self::Circle, &[x, y, radius]) => {
                return Some(Value::Struct(vec![point(x, y), radius.into()]));
            }
            (Self::Line, &[a, b, c]) => {
                return Some(Value::Struct(vec![a.into(), b.into(), c.into()]));
            }
            (Self::Box, &[x1, y1, x2, y2]) => (
                encode_wkb(&[POLYGON, 1, 5], &[x1, y1, x1, y2, x2, y2, x2, y1, x1, y1]),
                "box",
            ),
            (Self::Segment, _) => (encode_wkb(&[LINE_STRING, 2], &numbers), "lseg"),
            (Self::Path, _) => (
                encode_wkb(&[LINE_STRING, (numbers.len() / 2) as u32], &numbers),
                "path",
            ),
            (Self::Polygon, &[x, y, ..]) => {
                let ring = if numbers.ends_with(&[x, y]) {
                    numbers
                } else {
                    [&numbers[..], &[x, y]].concat()
                };
                (
                    encode_wkb(&[POLYGON, 1, (ring.len() / 2) as u32], &ring),
                    "polygon",
                )
            }
            _ => return None,
        };

        let closed = (self == Self::Path)
            .then(|| ("closed".into(), text.starts_with('(').to_string().into()));
        Some(Value::Struct(vec![
            wkb,
            Value::Null,
            Value::Map(
                [("type".into(), name.into())]
                    .into_iter()
                    .chain(closed)
                    .collect(),
            ),
        ]))
    }
}

/// Encodes a geometry as little-endian well-known binary (WKB). `head` holds the integers that
/// precede the coordinates: the geometry's type code, then any ring and point counts.
fn encode_wkb(head: &[u32], coordinates: &[f64]) -> Value {
    let head = [LITTLE_ENDIAN]
        .into_iter()
        .chain(head.iter().flat_map(|word| word.to_le_bytes()));
    head.chain(coordinates.iter().flat_map(|number| number.to_le_bytes()))
        .collect::<Vec<u8>>()
        .into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_srid_of_postgis_is_read_in_either_byte_order() {
        for (text, srid) in [
            ("0101000020E6100000", Some(4326)),
            ("0020000001000010E6", Some(4326)),
            ("010100000000000000", None),
        ] {
            let wkb = hex::decode(text).expect("hexadecimal");
            assert_eq!(
                Shape::Geography.value(text),
                Some(Value::Struct(vec![wkb.into(), srid.into()]))
            );
        }
    }
}
