//! Closed clusters of real processes. The tables of rights are tested in `dlog-server`.

mod certificates;
mod closing;
mod doors;
mod foreign_names;
mod listeners;
mod names;
mod oidc;
mod owners;
mod passwords;
mod peers;
mod permissions;
mod renewal;
mod revoking;
mod tls;
mod users;

use dlog_client::Login;
use dlog_cluster_tests::kafka::Kafka;
use dlog_cluster_tests::{Cluster, Node, NodeOptions, Producing, Turn, Verb, scrape};
use std::path::{Path, PathBuf};

/// A cluster with its CA.
pub(crate) struct Secured {
    pub(crate) cluster: Cluster,
    dir: PathBuf,
}

impl Secured {
    /// Starts a closed cluster. Its commands run as the admin.
    pub(crate) fn closed(turn: &Turn, count: usize) -> Secured {
        Secured::start(turn.dir(), count, true)
    }

    /// Makes certificates in `dir`, and starts nodes with or without them.
    pub(crate) fn start(dir: &Path, count: usize, is_closed: bool) -> Secured {
        let options =
            Vec::from_iter((1..=count).map(|number| NodeOptions::new(dir, &format!("n{number}"))));
        new_ca(&dir.join("certs"), count);
        let mut cluster = Cluster::form(
            options
                .into_iter()
                .map(|node| if is_closed { with_certs(dir, node) } else { node })
                .collect(),
        );
        cluster.login = is_closed.then(|| dir.join("certs/admin.login"));
        Secured { cluster, dir: dir.to_owned() }
    }

    /// A path in the cluster's folder.
    pub(crate) fn path(&self, name: &str) -> String {
        self.dir.join(name).display().to_string()
    }

    /// A command. A word that begins with `./` is a path in the cluster's folder.
    pub(crate) fn dlog(&self, line: &str) -> Verb {
        self.cluster.dlog(
            line.split(' ').map(|word| {
                word.strip_prefix("./").map_or(word.to_owned(), |name| self.path(name))
            }),
        )
    }

    /// Makes a user, whose login is then `./NAME.login`.
    pub(crate) fn user(&self, name: &str, rights: &str) -> Login {
        self.dlog(format!("user create {name} --save ./{name}.login {rights}").trim()).ok();
        Login::read(self.path(&format!("{name}.login"))).expect("a login")
    }

    /// Trusts the cluster, and names nobody.
    fn anonymous(&self) -> Login {
        Login::new(&std::fs::read_to_string(self.path("certs/ca.crt")).expect("the CA"), None)
            .expect("valid")
    }

    /// A connection before its login.
    fn kafka(&self, node: usize) -> Kafka {
        Kafka::with_login(&self.cluster.nodes[node], Some(&self.anonymous()))
    }

    /// Creates the topics `own` and `other`, and a user without a token who may read the first.
    fn tokenless_user(&self, name: &str) {
        ["own", "other"].into_iter().for_each(|topic| self.cluster.create_topic(topic, 1, &[]));
        self.dlog(&format!("user create {name} --no-token --read own")).ok();
    }

    /// Looks into the logs, the audit, the list of users, a bundle and a backup, which stays as
    /// `./backup`.
    fn assert_never_shown(&self, secrets: &[String]) {
        self.dlog("cluster backup ./backup").ok();
        self.dlog("cluster bundle ./bundle.tar.gz").ok();
        let script = "gzip -dc bundle.tar.gz && find backup -type f -exec cat {} +";
        let files = std::process::Command::new("sh")
            .args(["-c", script])
            .current_dir(&self.dir)
            .output()
            .expect("sh");
        assert!(files.status.success());
        let mut shown = String::from_utf8_lossy(&files.stdout).into_owned();
        shown.extend(
            ["audit -o json", "user list -o json"]
                .map(|line| self.dlog(line).ok().text().to_owned()),
        );
        shown.extend(self.cluster.nodes.iter().map(Node::stderr));
        assert_eq!(secrets.iter().find(|secret| shown.contains(*secret)), None);
    }

    /// A user's producer of `count` numbers, 100 a second. It holds the last one back.
    pub(crate) fn producing(&self, user: &str, topic: &str, count: usize) -> Producing {
        let (lines, login) = (
            (0..count).map(|number| number.to_string()).collect(),
            self.path(&format!("{user}.login")),
        );
        let mut producing = Producing::lines(
            &self.cluster,
            topic,
            lines,
            100,
            &["--login", &login, "--timeout", "60s"],
        );
        producing.allow(count - 1);
        producing.wait_acked(1);
        producing
    }

    pub(crate) fn restart_with_certs(&mut self, node: usize) {
        assert_eq!(self.cluster.nodes[node].terminate(), 0);
        self.cluster.nodes[node] =
            Node::new(with_certs(&self.dir, self.cluster.nodes[node].options().clone()));
        self.cluster.restart(node);
    }

    /// Stops the nodes, and checks that no secret stands in their metrics, logs, data or a backup.
    pub(crate) fn finish(self) {
        for node in self.cluster.nodes.iter().filter(|node| node.is_started()) {
            let page = scrape::get(node.options().ops, "/metrics", "").expect("metrics").body;
            std::fs::write(self.dir.join(format!("{}.metrics", node.name())), page)
                .expect("our own folder");
        }
        self.cluster.finish();
        let files = std::fs::read_dir(&self.dir).expect("our own folder").flatten();
        let logins = files.filter_map(|file| Login::read(file.path()).ok());
        let secrets = Vec::from_iter(
            logins.filter_map(|login| Some(login.token()?.reveal()[16..59].to_owned())),
        );
        if !secrets.is_empty() {
            let found = std::process::Command::new("grep")
                .args(["-rlaF", &secrets.join("\n")])
                .arg(&self.dir)
                .env("LC_ALL", "C")
                .output();
            let found = String::from_utf8(found.expect("grep runs").stdout).expect("paths");
            assert!(
                found.lines().count() >= secrets.len()
                    && found.lines().all(|path| path.ends_with(".login")),
                "{found}"
            );
        }
    }
}

/// Makes a CA for the nodes n1, n2 and so on. The tests give their real addresses by flags.
fn new_ca(dir: &Path, count: usize) {
    let list =
        Vec::from_iter((1..=count).map(|number| format!("n{number}=127.0.0.1:{}", 10 * number)))
            .join(",");
    Verb::new("", ["cert", "new", "--initial-cluster", &list]).args([dir]).ok();
}

fn with_certs(dir: &Path, mut node: NodeOptions) -> NodeOptions {
    node.flags
        .extend(["--certs".to_owned(), dir.join("certs").join(&node.name).display().to_string()]);
    node
}

pub(crate) fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Runtime::new().expect("a runtime")
}
