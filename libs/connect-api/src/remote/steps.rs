//! A transform, predicate or converter of a JAR, in a pipeline that does not run in the JVM as a
//! whole. Each record is one call.

use std::sync::Arc;

use bytes::Bytes;

use super::calls::{Call, Class, PluginKind};
use super::process::Process;
use super::session::Session;
use crate::{
    Config, ConfigDef, Context, Converter, ConverterPlugin, Predicate, PredicatePlugin, Record, Result, Role,
    SchemaAndValue, Transform, TransformPlugin,
};

pub(super) fn transform(process: Arc<Process>, class: Class, definition: ConfigDef) -> TransformPlugin {
    let Class { name, version } = class.clone();
    let plugin = TransformPlugin::new(name, definition, move |config, context| {
        Ok(RemoteStep::start(&process, &class, PluginKind::Transformation, None, config, context)?)
    });
    plugin.with_version(version)
}

pub(super) fn predicate(process: Arc<Process>, class: Class, definition: ConfigDef) -> PredicatePlugin {
    let Class { name, version } = class.clone();
    let plugin = PredicatePlugin::new(name, definition, move |config, context| {
        Ok(RemoteStep::start(&process, &class, PluginKind::Predicate, None, config, context)?)
    });
    plugin.with_version(version)
}

pub(super) fn converter(process: Arc<Process>, class: Class, definition: ConfigDef) -> ConverterPlugin {
    let Class { name, version } = class.clone();
    let plugin = ConverterPlugin::new(name, definition, move |config, role, context| {
        let kind = if role == Role::Header { PluginKind::HeaderConverter } else { PluginKind::Converter };
        Ok(RemoteStep::start(&process, &class, kind, Some(role), config, context)?)
    });
    plugin.with_version(version)
}

struct RemoteStep(Session);

impl RemoteStep {
    fn start(
        process: &Arc<Process>,
        class: &Class,
        kind: PluginKind,
        role: Option<Role>,
        config: &Config,
        context: &Context,
    ) -> Result<Box<Self>> {
        let mut session = Session::begin(process, class, context)?;
        session.call::<()>(&Call::StartStep { kind, role, settings: config.originals().clone() })?;
        Ok(Box::new(Self(session)))
    }
}

impl Transform for RemoteStep {
    fn apply(&mut self, record: Record) -> Result<Option<Record>> {
        self.0.encoder.record(&record);
        let is_kept: bool = self.0.call(&Call::Apply)?;
        is_kept.then(|| self.0.decoder.record()).transpose()
    }
}

impl Predicate for RemoteStep {
    fn test(&mut self, record: &Record) -> Result<bool> {
        self.0.encoder.record(record);
        self.0.call(&Call::Test)
    }
}

impl Converter for RemoteStep {
    fn encode(&mut self, topic: &str, data: &SchemaAndValue) -> Result<Option<Bytes>> {
        self.0.encoder.data(data);
        self.0.call::<()>(&Call::Encode { topic: topic.to_owned() })?;
        self.0.decoder.bytes()
    }

    fn decode(&mut self, topic: &str, bytes: Option<&Bytes>) -> Result<SchemaAndValue> {
        self.decode_with_headers(topic, bytes, &[])
    }

    fn decode_with_headers(
        &mut self,
        topic: &str,
        bytes: Option<&Bytes>,
        headers: &[(String, Option<Bytes>)],
    ) -> Result<SchemaAndValue> {
        self.0.encoder.bytes(bytes.map(|bytes| &bytes[..]));
        self.0.encoder.raw_headers(headers);
        self.0.call::<()>(&Call::Decode { topic: topic.to_owned() })?;
        self.0.decoder.data()
    }
}
