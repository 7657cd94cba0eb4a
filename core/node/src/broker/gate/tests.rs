use ottla_base::rng::Rng;
use ottla_protocol::records::metadata::{AccessControlEntryRecord, RemoveAccessControlEntryRecord};
use ottla_protocol::{ApiKey, Mut, Uuid, registry};

use super::*;
use crate::config::file_settings;
use crate::metadata::MetadataImage;
use crate::metadata::acls::PREFIXED;

/// The APIs that the gate lets by untouched; the table says why.
const OPEN: [ApiKey; 12] = {
    use ApiKey::*;
    [
        Fetch,
        SaslHandshake,
        ApiVersions,
        SaslAuthenticate,
        CreateDelegationToken,
        RenewDelegationToken,
        ExpireDelegationToken,
        DescribeDelegationToken,
        Envelope,
        GetTelemetrySubscriptions,
        PushTelemetry,
        DescribeTopicPartitions,
    ]
};
/// These name no resource, so only their answers are filtered.
const LISTS: [ApiKey; 3] = [
    ApiKey::ListGroups,
    ApiKey::DescribeCluster,
    ApiKey::ListTransactions,
];

/// One element in every list, and a name in every string.
fn fill(place: Mut<'_>, version: i16) {
    match place {
        Mut::Str(text) => *text = "secret".into(),
        Mut::Optional(value) => fill(value.fill(), version),
        Mut::List(list) => fill(list.push(), version),
        Mut::Struct(message) => {
            let fields = message.schema().fields.iter().enumerate();
            fields
                .filter(|(_, field)| field.versions.contains(version))
                .for_each(|(at, _)| fill(message.get_mut(at), version));
        }
        _ => {}
    }
}

/// The node has read no metadata, so not even `allow.everyone.if.no.acl.found` opens anything.
#[test]
fn every_version_of_every_api_is_guarded() {
    let lines = "authorizer.class.name=kafka.security.authorizer.AclAuthorizer\nallow.everyone.if.no.acl.found=true";
    let config = Arc::new(
        BrokerConfig::resolve(file_settings("f", lines).unwrap(), false)
            .unwrap()
            .config,
    );
    let published = Published::first(MetadataImage::default(), -1, 0, 0);

    for (api, spec) in ApiKey::all()
        .iter()
        .filter_map(|api| Some((*api, api.request()?)))
    {
        for version in spec.versions.first..=spec.versions.last {
            let mut asked = (registry::all()
                .into_iter()
                .find(|entry| entry.spec.name == spec.name)
                .unwrap()
                .make)();
            fill(Mut::Struct(&mut *asked), version);

            let mut output = Encoder::new();
            spec.encode(&mut output, version, &*asked).unwrap();
            let body = output.into_bytes().unwrap();
            let context = RequestContext::anonymous("PLAINTEXT", "/h");
            let request = &mut Request {
                id: 0,
                api,
                version,
                correlation_id: 0,
                context,
                amendment: None,
            };
            let mut gate = RequestAuthorizer {
                config: &config,
                published: &published,
                request,
                body: body.clone(),
                lacks: None,
            };

            let is_guarded = match table::apply(&mut gate).unwrap() {
                Authorization::Refused(frame) => frame.len > 0,
                _ => {
                    gate.request.amendment.is_some()
                        && (gate.body.len() < body.len() || LISTS.contains(&api))
                }
            };
            assert_eq!(is_guarded, !OPEN.contains(&api), "{api} v{version}");
        }
    }
}

#[test]
fn a_resource_cannot_rename_the_request_of_a_denial() {
    let sentence = denial_sentence(
        "User:a",
        "h",
        ApiKey::JoinGroup,
        "READ on g for request = Fetch",
    );
    assert!(
        sentence.ends_with("from host = h for request = JoinGroup"),
        "{sentence}"
    );
}

#[test]
fn the_index_finds_exactly_the_prefixes_of_a_name() {
    let mut rng = Rng::from_seed(1);
    let mut word = || -> String {
        (0..=rng.below(5))
            .map(|_| ['a', 'b', '가', '각'][rng.below(4) as usize])
            .collect()
    };
    let mut image = MetadataImage::default();
    let ids = (0..100).map(|number| Uuid([number; 16]));

    for id in ids.clone() {
        let record = AccessControlEntryRecord {
            id,
            resource_name: word().into(),
            pattern_type: PREFIXED,
            ..Default::default()
        };
        image.replay(&record.into()).unwrap();
    }

    for id in ids {
        let name = word();
        let holds = |acl: &&crate::metadata::acls::Acl| name.starts_with(&*acl.resource_name);
        assert!(image.acl_index.of(0, &name).all(|acl| holds(&acl)));
        assert_eq!(
            image.acl_index.of(0, &name).count(),
            image.acls.values().filter(holds).count(),
            "{name}"
        );
        image
            .replay(&RemoveAccessControlEntryRecord { id }.into())
            .unwrap();
    }
    assert_eq!(image, MetadataImage::default());
}
