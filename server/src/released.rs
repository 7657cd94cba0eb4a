//! The paths of earlier releases, for programs that were written against them.

pub use ottla_broker::driver::{self, dispatcher, mailbox, outbox, service};
pub use ottla_broker::http::{self, page, tunnel, visitors, websocket};
pub use ottla_broker::listeners::{frames, kafka as kafka_listener, zookeeper};
pub use ottla_broker::node::{joining, znodes};
pub use ottla_broker::store::{self, lock};
pub use ottla_broker::{logging, memory};
pub use ottla_kafka as client;
pub use ottla_link::{compressors, link, links, text, tls, transport};

pub mod events {
    pub use ottla_broker::driver::events::{Events, Watched};
    pub use ottla_broker::http::events::serve;
}

pub mod metrics {
    pub use ottla_broker::driver::metrics::{Metered, Process, begin};
    pub use ottla_broker::http::metrics::respond;
}

pub mod providers {
    pub use ottla_link::providers::{Providers, expanded, property_line};

    pub use crate::serve::is_of_a_provider as have_heeded;
}

pub mod security {
    pub use ottla_broker::security::{Security, credentials, identity_provider};

    pub mod doors {
        pub use ottla_broker::security::listeners::{
            HTTPS, ListenerSecurity as Door, SecuritySettings as Doors, to_brokers, to_controllers,
        };
    }

    pub mod strangers {
        pub use ottla_broker::security::pending_logins::{
            PendingLogin as Stranger, PendingLogins as Strangers,
        };
    }
}

pub mod server {
    pub use crate::serve::run;
}
