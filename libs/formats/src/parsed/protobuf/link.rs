//! Links a file with its references and with the built-in files that it imports.

use std::collections::HashSet;
use std::mem;

use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::{DescriptorPool, FileDescriptor, ReflectMessage};

use super::{built_in, checks, options, similar_names};
use crate::parsed::{Body, Origin, ParsedSchema, SchemaError};

/// The longest chain of files that import one another.
const MAX_IMPORT_DEPTH: usize = 100;

/// The name of the schema's own file in the pool, unless a reference has it.
const OWN_NAMES: [&str; 2] = [super::FILE_NAME, "default.proto/"];

/// Builds the descriptor of the parsed `.proto` file `written`, by resolving its imports and type
/// names against `references`. The returned `bool` is true if the file uses an undeclared custom
/// option, in which case its custom options are dropped.
pub(super) fn link(
    written: &FileDescriptorProto,
    references: &[(String, ParsedSchema)],
    origin: Origin,
) -> Result<(FileDescriptor, bool), SchemaError> {
    checks::check_before_linking(written)?;
    let name = OWN_NAMES[usize::from(references.iter().any(|(name, _)| name == OWN_NAMES[0]))];
    let (file, has_undeclared_options) = Linker::new(references).add(name, written, origin)?;
    checks::check_map_keys(&file)?;
    Ok((file, has_undeclared_options))
}

/// The state for resolving a Protobuf file's imports and adding the files to one descriptor pool.
pub(super) struct Linker<'a> {
    pub(super) pool: DescriptorPool,
    references: &'a [(String, ParsedSchema)],
    importing: Vec<String>,
}

impl<'a> Linker<'a> {
    /// Creates a linker with an empty descriptor pool. `references` holds the schemas that a
    /// `.proto` file may import, by name.
    pub(super) fn new(references: &'a [(String, ParsedSchema)]) -> Self {
        Self {
            pool: DescriptorPool::new(),
            references,
            importing: Vec::new(),
        }
    }

    /// Resolves the Protobuf import `path` among the schema's references and the built-in files,
    /// and adds that file to the descriptor pool. Returns `false` if there is no such file.
    pub(super) fn import(&mut self, path: &str) -> Result<bool, SchemaError> {
        if self.pool.get_file_by_name(path).is_some() {
            return Ok(true);
        }

        if self.importing.iter().any(|importing| importing == path) {
            let circle = format!("{} -> {path}", self.importing.join(" -> "));
            return Err(SchemaError::new(
                "",
                format!("the imports are circular: {circle}"),
            ));
        }

        if self.importing.len() > MAX_IMPORT_DEPTH {
            let message =
                format!("the imports are too deep: more than {MAX_IMPORT_DEPTH} files in a chain");
            return Err(SchemaError::new("", message));
        }

        let referenced = self.references.iter().find(|(name, _)| name == path);
        let added = match referenced.map(|(_, schema)| &schema.0.body) {
            Some(Body::Protobuf(schema)) => self.add(path, &schema.written, Origin::Stored),
            _ => match built_in::file(path) {
                Some(file) => self.add(path, &file, Origin::Stored),
                None => return Ok(false),
            },
        };
        added
            .map(|_| true)
            .map_err(|error| error.in_reference(path))
    }

    /// Adds the parsed `.proto` file `written` and its imports to the descriptor pool, resolving
    /// their type names. Returns its descriptor, and whether its custom options had to be dropped.
    fn add(
        &mut self,
        name: &str,
        written: &FileDescriptorProto,
        origin: Origin,
    ) -> Result<(FileDescriptor, bool), SchemaError> {
        // Linking takes time for each pair of an option and a source location, so locations are
        // dropped.
        let mut file = FileDescriptorProto {
            name: Some(name.to_owned()),
            source_code_info: None,
            ..written.clone()
        };
        self.importing.push(name.to_owned());
        self.import_all(&mut file, written, origin)?;
        self.importing.pop();
        similar_names::make_linkable(&mut file);

        let mut has_undeclared_options = false;
        // Confluent accepts undeclared options, and its own options without their import.
        if self.pool.add_file_descriptor_proto(file.clone()).is_err() {
            let mut with_meta = file.clone();
            with_meta.dependency.push(built_in::META.to_owned());
            if name == built_in::META
                || !self.import(built_in::META)?
                || self.pool.add_file_descriptor_proto(with_meta).is_err()
            {
                has_undeclared_options = true;
                self.pool
                    .add_file_descriptor_proto(without_custom_options(&file)?)
                    .map_err(|error| {
                        SchemaError::new(
                            source_location(written, error.path().unwrap_or_default()),
                            error.to_string(),
                        )
                    })?;
            }
        }

        let linked = self
            .pool
            .get_file_by_name(name)
            .map(|file| (file, has_undeclared_options));
        linked.ok_or_else(|| SchemaError::new("", "the file could not be linked"))
    }

    /// Adds the imports of `written` to the descriptor pool, and lists them in `file` without
    /// duplicates. A missing import is an error for a new schema, and is dropped for a stored one.
    fn import_all(
        &mut self,
        file: &mut FileDescriptorProto,
        written: &FileDescriptorProto,
        origin: Origin,
    ) -> Result<(), SchemaError> {
        let public: HashSet<i32> = mem::take(&mut file.public_dependency).into_iter().collect();
        file.weak_dependency.clear();
        file.dependency.clear();
        for (index, path) in (0..).zip(&written.dependency) {
            if file.dependency.contains(path) {
                continue;
            }

            if self.import(path)? {
                if public.contains(&index) {
                    file.public_dependency.push(file.dependency.len() as i32);
                }
                file.dependency.push(path.clone());
            } else if origin == Origin::New {
                let message = format!(
                    "the import \"{path}\" is not found: register it, and give a reference of that name"
                );
                return Err(SchemaError::new(
                    source_location(written, &[3, index]),
                    message,
                ));
            }
        }
        Ok(())
    }
}

/// Returns a copy of the Protobuf file descriptor without the options that extensions define.
fn without_custom_options(file: &FileDescriptorProto) -> Result<FileDescriptorProto, SchemaError> {
    options::rewrite_options(file.transcode_to_dynamic(), &mut |_, written| {
        written.retain(|option| !option.name.iter().any(|part| part.is_extension));
    })
}

/// Formats the line and column of the declaration at a `SourceCodeInfo` path. If that has no
/// location, the nearest enclosing declaration is used.
fn source_location(file: &FileDescriptorProto, path: &[i32]) -> String {
    let locations = file
        .source_code_info
        .iter()
        .flat_map(|source| &source.location);
    let around =
        locations.filter(|location| !location.path.is_empty() && path.starts_with(&location.path));
    match around
        .max_by_key(|location| location.path.len())
        .map(|location| &location.span[..])
    {
        Some([line, column, ..]) => format!("line {}, column {}", line + 1, column + 1),
        _ => String::new(),
    }
}
