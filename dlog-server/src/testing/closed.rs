//! A real, closed cluster of one node in this process, and a check of a row of permissions.

use crate::startup::serve_args::ServeArgs;
use crate::startup::server::Server;
use dlog_client::{Client, ClientOptions, Login, NewTopic, Token, v1};
use dlog_protocol::tls::TlsClient;
use dlog_replication::access::{Grant, Operation, Resource};
use dlog_tools::cert::folder::{FIRST_ADMIN, Folder};

/// A grant without its user.
pub(crate) type Right = (Operation, Resource, &'static str);

pub(crate) const VIEWER: Right = (Operation::Describe, Resource::Cluster, "");
pub(crate) const OPERATOR: Right = (Operation::Alter, Resource::Cluster, "");
pub(crate) const ADMIN: Right = (Operation::All, Resource::Cluster, "");

/// A permission on the topic `a`, which has the id 2.
pub(crate) const fn topic(operation: Operation) -> Right {
    (operation, Resource::Topic, "a")
}

/// A permission on all groups.
pub(crate) const fn group(operation: Operation) -> Right {
    (operation, Resource::Group, "*")
}

/// For each needed permission: all the others, and the most that still isn't that permission.
pub(crate) fn near_misses(needed: &[Right]) -> Vec<Vec<Right>> {
    let nearly = |right: Right| match right {
        ADMIN => vec![OPERATOR],
        OPERATOR => vec![VIEWER],
        VIEWER => vec![(Operation::All, Resource::Topic, "*")],
        (Operation::Describe | Operation::DescribeConfigs, resource, _) => {
            vec![(Operation::All, resource, "other*")]
        }
        (wanted, resource, name) => {
            let others = Operation::all().filter(|held| ![wanted, Operation::All].contains(held));
            others.map(|held| (held, resource, name)).chain([OPERATOR]).collect()
        }
    };
    let without = |missing: &Right| {
        needed.iter().copied().filter(|right| right != missing).chain(nearly(*missing)).collect()
    };
    needed.iter().map(without).collect()
}

pub(crate) struct ClosedNode {
    pub(crate) node: Server,
    pub(crate) admin: Client,
    /// Trusts the node, and shows no certificate.
    pub(crate) tls: TlsClient,
    pub(crate) address: String,
    _dir: tempfile::TempDir,
}

impl ClosedNode {
    /// Starts the node, with the topics `hidden` and `a` and the group `g`.
    pub(crate) async fn start() -> ClosedNode {
        ClosedNode::start_with(ServeArgs {
            listen: Some(vec!["127.0.0.1:0".into()]),
            ..ServeArgs::default()
        })
        .await
    }

    /// The same with other listeners, of which the first is for the admin.
    pub(crate) async fn start_with(listeners: ServeArgs) -> ClosedNode {
        let dir = tempfile::tempdir().expect("a folder");
        let any = || Some("127.0.0.1:0".to_owned());
        let folder =
            Folder::create(dir.path(), &[("n1".to_owned(), "127.0.0.1:2".to_owned())].into(), &[])
                .expect("a CA");
        let args = ServeArgs {
            name: Some("n1".into()),
            data_dir: Some(dir.path().join("data")),
            certs: Some(dir.path().join("n1")),
            peer_listen: any(),
            ops_listen: any(),
            disk_reserve: Some("16MiB".into()),
            ..listeners
        };
        let node = Server::start(args.into_config().expect("valid")).await.expect("it starts");
        assert!(node.node().ready().await);
        let address = node.node().context().config().clients[0].advertise.clone();
        let login = Login::read(folder.login_path(FIRST_ADMIN)).expect("a login");
        let tls = TlsClient::new(login.ca().as_bytes(), None).expect("a CA");
        let options =
            ClientOptions::new([&address]).with_timeout(std::time::Duration::from_secs(90));
        let admin = Client::connect_with(options, login).await.expect("admins get in");
        for name in ["hidden", "a"] {
            admin
                .admin()
                .create_topic(NewTopic { name: name.into(), ..NewTopic::default() })
                .await
                .expect("made");
        }
        let positions = ["hidden", "a"]
            .map(|name| v1::GroupPosition { topic: name.into(), ..Default::default() });
        admin.admin().set_positions("g", positions.into()).await.expect("a group");
        ClosedNode { node, admin, tls, address, _dir: dir }
    }

    pub(crate) fn id_of(&self, topic: &str) -> dlog_core::TopicId {
        self.node.node().context().catalogue().topic_by_name(topic).expect("it exists").topic
    }

    /// Makes a user with these permissions. Its name is its token's id.
    pub(crate) async fn user(&self, rights: &[Right]) -> Token {
        let token = Token::draw();
        let user = token.id().to_owned();
        let hash = token.hash().to_vec().into();
        let grant = |&(operation, resource, pattern): &Right| {
            v1::Grant::from(Grant::new(&user, operation, resource, pattern))
        };
        self.change(v1::ChangeAccessRequest {
            create_grants: rights.iter().map(grant).collect(),
            create_tokens: vec![v1::NewToken {
                id: user.clone(),
                user: user.clone(),
                hash,
                ..Default::default()
            }],
            create_users: vec![user],
            ..Default::default()
        })
        .await;
        token
    }

    pub(crate) async fn change(&self, change: v1::ChangeAccessRequest) {
        self.admin.security().change(change).await.expect("an admin may");
    }

    pub(crate) async fn delete_user(&self, token: &Token) {
        self.change(v1::ChangeAccessRequest {
            delete_users: vec![token.id().to_owned()],
            ..Default::default()
        })
        .await;
    }

    pub(crate) async fn stop(self) {
        drop(self.admin);
        self.node.stop_with_cluster().await.expect("it stops");
    }
}
