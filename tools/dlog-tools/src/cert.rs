//! `dlog cert`: creates, shows and revokes the certificates of a cluster.

pub mod folder;
mod issue;
mod read;

use super::access::{CHECK_COMMAND, ChangeArgs};
use anyhow::{Context, bail, ensure};
use dlog_client::v1::ChangeAccessRequest;
use dlog_core::text;
use dlog_format::addresses::parse_initial_cluster;
use dlog_format::cli::{Output, runtime};
use dlog_format::exit::{Exit, ExitError};
use dlog_format::out;
use dlog_protocol::tls::certificates::{CERTIFICATE, Fields};
use dlog_protocol::tls::{Chain, Fingerprint};
use folder::{CA_KEY, FIRST_ADMIN, Folder};
use std::path::{Path, PathBuf};

#[derive(clap::Subcommand, Debug)]
pub enum CertCommand {
    /// Create a CA, a directory with certificates and settings for each node, and an admin login
    New(NewArgs),
    /// Create the directory for an additional node, or renew a node's certificate
    Node(NodeArgs),
    /// Create or renew a certificate for `dlog sql serve`, which gives no access to the cluster
    Server(ServerArgs),
    /// Create or renew an admin login, which has full access and is valid for one year
    Admin(AdminArgs),
    /// Show the names and validity period of a certificate, from a file or a running node
    Show(ShowArgs),
    /// Revoke the certificate of a node or an admin; exits with code 3 if a node doesn't confirm
    Revoke(RevokeArgs),
}

#[derive(clap::Args, Debug)]
pub struct NewArgs {
    /// Output directory; created if it doesn't exist
    dir: PathBuf,
    /// The nodes, as for `dlog serve`: NAME=HOST:PEERPORT,…
    #[arg(long, value_name = "LIST")]
    initial_cluster: String,
    /// Additional host name or IP address at which Kafka and other third-party clients reach a
    /// node; can be repeated
    #[arg(long, value_name = "NAME=HOST", value_parser = host)]
    host: Vec<(String, String)>,
}

#[derive(clap::Args, Debug)]
pub struct NodeArgs {
    /// Directory created by `dlog cert new`
    dir: PathBuf,
    /// NAME=HOST:PEERPORT for a new node, or NAME to renew the certificate of an existing one
    node: String,
    /// Additional host name or IP address at which Kafka and other third-party clients reach the
    /// node; can be repeated
    #[arg(long, value_name = "HOST")]
    host: Vec<String>,
}

#[derive(clap::Args, Debug)]
pub struct ServerArgs {
    /// Directory created by `dlog cert new`; the files are written to DIR/NAME
    dir: PathBuf,
    /// Name of the server, such as sql
    name: String,
    /// Host name or IP address at which clients reach the server, besides localhost; can be
    /// repeated
    #[arg(long, value_name = "HOST")]
    host: Vec<String>,
}

#[derive(clap::Args, Debug)]
pub struct ShowArgs {
    /// A PEM certificate file, an admin login file, or the HOST:PORT of a node
    of: String,
    #[command(flatten)]
    output: Output,
}

#[derive(clap::Args, Debug)]
pub struct AdminArgs {
    /// Directory created by `dlog cert new`; the login is written to DIR/NAME.login
    dir: PathBuf,
    /// Name of the admin, as shown by `dlog audit`
    name: String,
}

#[derive(clap::Args, Debug)]
pub struct RevokeArgs {
    /// A node's tls.crt, an admin login file, or a fingerprint from `dlog cert show`
    #[arg(value_name = "FILE|FINGERPRINT")]
    certificate: String,
    #[command(flatten)]
    change: ChangeArgs,
}

fn host(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, host)) if !name.is_empty() && !host.is_empty() => {
            Ok((name.to_owned(), host.to_owned()))
        }
        _ => Err(format!(
            "{text:?} is not a valid host entry: write NAME=HOST, like n1=db1.example.com"
        )),
    }
}

pub fn run(command: CertCommand) -> anyhow::Result<Exit> {
    match command {
        CertCommand::New(args) => new(&args),
        CertCommand::Node(args) => node(&args),
        CertCommand::Server(args) => server(&args),
        CertCommand::Admin(args) => admin(&args),
        CertCommand::Show(args) => {
            runtime::run_until_interrupted(read::show(&args.of, args.output))
        }
        CertCommand::Revoke(args) => {
            let revoke_certificates = vec![fingerprint(&args.certificate)?.0.to_vec().into()];
            runtime::run_change(
                CHECK_COMMAND,
                args.change
                    .apply(ChangeAccessRequest { revoke_certificates, ..Default::default() }),
            )
        }
    }
}

fn new(args: &NewArgs) -> anyhow::Result<Exit> {
    let dir = &args.dir;
    let nodes = parse_initial_cluster(&args.initial_cluster)?;
    if let Some((name, _)) = args.host.iter().find(|(name, _)| !nodes.contains_key(name)) {
        bail!("--host names {name}, which is not in --initial-cluster");
    }
    Folder::create(dir, &nodes, &args.host)?;
    let shown = dir.display();
    let first = nodes.keys().next().context("there is a node")?;
    let count = nodes.len();
    let nodes = if nodes.len() == 1 { "node" } else { "nodes" };
    let serve = serve_command(&dir.join(first));
    let login = format!("{shown}/{FIRST_ADMIN}.login");
    let login = text::quote(&login);
    out::note(format!(
        "created a CA and certificates for {count} {nodes} in {shown}\n\
         next: copy each node's directory to its machine, and start it: {serve}\n\
         next: export DLOG_LOGIN={login}, and create users for your applications: dlog user create \
         NAME\nkeep {shown}/{CA_KEY} away from the nodes: anyone who has it can get full access"
    ));
    Ok(Exit::Done)
}

fn node(args: &NodeArgs) -> anyhow::Result<Exit> {
    let folder = Folder::open(&args.dir)?;
    if !args.node.contains('=') {
        let dir = args.dir.join(&args.node);
        let old = read::of_file(&dir.join(CERTIFICATE)).ok();
        folder.renew_node(&args.node, old.as_ref(), &args.host)?;
        out::note(format!(
            "created a new certificate in {}\n\
             next: copy tls.crt and tls.key to the node; it needs no restart",
            dir.display()
        ));
        note_replaced(old);
        return Ok(Exit::Done);
    }
    for (name, address) in &parse_initial_cluster(&args.node)? {
        folder.add_node(name, address, &args.host)?;
        let dir = args.dir.join(name);
        out::note(format!(
            "created certificates for {name} in {}\n\
             next: copy the directory to the node's machine, and start it: {}",
            dir.display(),
            serve_command(&dir)
        ));
    }
    Ok(Exit::Done)
}

fn server(args: &ServerArgs) -> anyhow::Result<Exit> {
    let dir = args.dir.join(&args.name);
    let old = read::of_file(&dir.join(CERTIFICATE)).ok();
    Folder::open(&args.dir)?.write_server(&args.name, old.as_ref(), &args.host)?;
    let flag = text::flag("--certs", &dir.to_string_lossy());
    out::note(format!("created a certificate in {}\nnext: dlog sql serve {flag}", dir.display()));
    Ok(Exit::Done)
}

fn admin(args: &AdminArgs) -> anyhow::Result<Exit> {
    let folder = Folder::open(&args.dir)?;
    let path = folder.login_path(&args.name);
    let old = path.exists().then(|| read::of_file(&path)).transpose()?;
    folder.write_admin(&args.name)?;
    out::note(format!(
        "wrote {}\nnext: export DLOG_LOGIN={}",
        path.display(),
        text::quote(&path.to_string_lossy())
    ));
    note_replaced(old);
    Ok(Exit::Done)
}

/// The command that starts the node with this directory.
fn serve_command(dir: &Path) -> String {
    format!("dlog serve {}", text::flag("--config", &dir.join("dlog.toml").to_string_lossy()))
}

fn note_replaced(old: Option<Chain>) {
    if let Some(old) = old {
        out::note(format!(
            "copies of the old certificate stay valid until you run: dlog cert revoke {}",
            old.fingerprint()
        ));
    }
}

fn fingerprint(given: &str) -> anyhow::Result<Fingerprint> {
    if !Path::new(given).exists() {
        return given.parse().map_err(|_| {
            ExitError::usage(format!(
                "{given} is neither a file nor a fingerprint of 64 hex digits"
            ))
        });
    }
    let chain = read::of_file(Path::new(given))?;
    ensure!(
        !Fields::of(&chain)?.is_ca,
        "{given} is a CA certificate and can't be revoked: create a new CA, and remove the old one \
         from every ca.crt"
    );
    Ok(chain.fingerprint())
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_protocol::tls::certificates::{CA, KEY, name_of};
    use dlog_protocol::tls::{self, NODE_NAME};

    #[test]
    fn what_is_made_fits_together_and_nothing_else() {
        let dir = tempfile::tempdir().expect("a folder");
        let certs = dir.path().join("certs");
        let list = "n1=127.0.0.1:7412,n_2=db.example:7422".to_owned();
        let hosts = vec![("n1".to_owned(), "db1.example.com".to_owned())];
        new(&NewArgs { dir: certs.clone(), initial_cluster: list.clone(), host: hosts })
            .expect("made");
        node(&NodeArgs { dir: certs.clone(), node: "n4=[::1]:7442".to_owned(), host: Vec::new() })
            .expect("one more");
        for name in ["n1", "n_2", "n4"] {
            let file = |file| std::fs::read(certs.join(name).join(file)).expect("written");
            tls::check(&file(CA), &file(CERTIFICATE), NODE_NAME).expect(name);
            tls::TlsServer::new(&file(CA), &file(CERTIFICATE), &file(KEY), tls::Callers::Nodes)
                .expect(name);
            assert!(
                read::of_file(&certs.join(name).join(CERTIFICATE))
                    .expect("written")
                    .is_for(&name_of(name))
            );
        }
        let again = new(&NewArgs { dir: certs.clone(), initial_cluster: list, host: Vec::new() });
        assert!(format!("{:#}", again.expect_err("there is one")).contains("has a CA already"));
        let settings = std::fs::read_to_string(certs.join("n4/dlog.toml")).expect("written");
        assert!(
            settings.contains("join = \"127.0.0.1:7412,db.example:7422\"")
                && settings.contains("\"[::1]:7441\"")
        );
        let login = dlog_client::Login::read(certs.join("admin.login")).expect("a login");
        assert_eq!(login.servers(), ["127.0.0.1:7411", "db.example:7421"]);
        let of_n1 = || read::of_file(&certs.join("n1").join(CERTIFICATE)).expect("written");
        let old = of_n1();
        node(&NodeArgs {
            dir: certs.clone(),
            node: "n1".to_owned(),
            host: vec!["10.0.0.1".to_owned()],
        })
        .expect("renewed");
        assert_ne!(of_n1().fingerprint(), old.fingerprint());
        for name in ["n1.node.dlog.internal", "db1.example.com", "127.0.0.1", "10.0.0.1"] {
            assert!(of_n1().is_for(name), "{name}");
        }
        std::fs::remove_file(certs.join("admin.login")).expect("lost");
        admin(&AdminArgs { dir: certs.clone(), name: "me".to_owned() })
            .expect("the CA's key is enough");
        assert_eq!(
            dlog_client::Login::read(certs.join("me.login")).expect("a login").servers().len(),
            3
        );
        assert!(admin(&AdminArgs { dir: certs, name: "../me".to_owned() }).is_err());
    }
}
