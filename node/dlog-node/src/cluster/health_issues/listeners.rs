//! The listeners that let Kafka's clients in without TLS, or without a login.

use crate::state::context::NodeContext;
use crate::state::open_listeners::{ANONYMOUS_LISTENER, PLAIN_WITHOUT_TLS, subject};
use dlog_node_runtime::base::config::{ClientListener, WithoutTls};
use dlog_protocol::v1::NodeTrouble;
use dlog_replication::access::{ANONYMOUS, Access};

pub fn issues(context: &NodeContext) -> Vec<NodeTrouble> {
    let config = &context.config;
    let catalogue = context.catalogue();
    let takes_scram = |it: &&ClientListener| {
        matches!(it.without_tls, WithoutTls::Scram | WithoutTls::ScramOrPlain)
    };
    let mut issues =
        Vec::from_iter(config.clients.iter().find(takes_scram).map(|it| scram(&config.name, it)));
    for (position, listener) in config.clients.iter().enumerate() {
        let subject = subject(position, &config.name);
        match listener.without_tls {
            WithoutTls::ScramOrPlain => issues.push(plain(subject, listener)),
            WithoutTls::Anonymous => issues.push(anonymous(subject, listener, catalogue.access())),
            WithoutTls::Refused | WithoutTls::Scram => {}
        }
    }
    issues
}

fn scram(node: &str, listener: &ClientListener) -> NodeTrouble {
    NodeTrouble {
        code: "sasl_plaintext".into(),
        subject: node.to_owned(),
        detail: format!(
            "{} takes SCRAM logins without TLS, so others on that network can read and change \
             records, and guess weak passwords",
            listener.advertise
        ),
        next:
            "move its clients to SASL_SSL, which the same port takes, then rename the listener in \
             --listen"
                .into(),
        warning: true,
    }
}

fn plain(subject: String, listener: &ClientListener) -> NodeTrouble {
    NodeTrouble {
        code: PLAIN_WITHOUT_TLS.into(),
        subject,
        detail: format!(
            "{} takes PLAIN logins without TLS, so others on that network can read the passwords",
            listener.advertise
        ),
        next:
            "move its clients to SCRAM or SASL_SSL, remove --plain-without-tls, and change their \
             passwords"
                .into(),
        warning: true,
    }
}

fn anonymous(subject: String, listener: &ClientListener, access: &Access) -> NodeTrouble {
    let address = &listener.advertise;
    let mut detail = format!(
        "whoever reaches {address} by Kafka's protocol has the grants of the user {ANONYMOUS}"
    );
    let mut next = "give its clients a login, then remove --anonymous-listener".to_owned();
    if !access.has_user(ANONYMOUS) {
        detail = format!("the clients of {address} are the user {ANONYMOUS}, who doesn't exist");
        next = format!("dlog user create {ANONYMOUS} --no-token, with the grants that they need");
    } else if access.has_role(ANONYMOUS) {
        detail += ", but not its role";
    }
    NodeTrouble { code: ANONYMOUS_LISTENER.into(), subject, detail, next, warning: true }
}
