//! [`Folder`]: what `dlog cert new` writes: a CA, logins of admins, and a directory for each node.

use super::issue::{Authority, Issued};
use crate::new_file::NewFile;
use anyhow::{Context, ensure};
use dlog_client::Login;
use dlog_format::addresses::{Address, check_host_port};
use dlog_format::cli::login_file;
use dlog_protocol::tls::Chain;
use dlog_protocol::tls::certificates::{CA, CERTIFICATE, Fields, KEY};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

/// The CA's private key. Nodes don't need it, so it should not be copied to them.
pub const CA_KEY: &str = "ca.key";
/// The name of the admin that a new CA has.
pub const FIRST_ADMIN: &str = "admin";
/// A node's settings.
const SETTINGS: &str = "dlog.toml";

/// The directory of a CA.
pub struct Folder {
    dir: PathBuf,
    authority: Authority,
}

impl Folder {
    /// Creates a CA, the nodes with these addresses for peers and further hosts, and an admin.
    ///
    /// # Errors
    /// If the directory has a CA or can't be written, or a name can't stand in a certificate.
    pub fn create(
        dir: &Path,
        nodes: &BTreeMap<String, String>,
        hosts: &[(String, String)],
    ) -> anyhow::Result<Folder> {
        ensure!(
            !dir.join(CA_KEY).exists(),
            "{} has a CA already; use `dlog cert node` to add a node",
            dir.display()
        );
        let folder = Folder { dir: dir.to_owned(), authority: Authority::create()? };
        let list = Vec::from_iter(nodes.iter().map(|(name, address)| format!("{name}={address}")))
            .join(",");
        // A mistake in one node must leave no half-made directory.
        let planned = nodes.iter().map(|(name, address)| {
            let hosts = Vec::from_iter(
                hosts.iter().filter(|(of, _)| of == name).map(|(_, host)| host.clone()),
            );
            Ok((
                name,
                folder.plan_node(
                    name,
                    address,
                    &hosts,
                    &format!("initial_cluster = \"{list}\""),
                )?,
            ))
        });
        for (name, (issued, settings)) in planned.collect::<anyhow::Result<Vec<_>>>()? {
            folder.write_node(name, &issued, Some(&settings))?;
        }
        write(&dir.join(CA_KEY), &folder.authority.key_pem(), true)?;
        write(&dir.join(CA), folder.authority.certificate_pem(), false)?;
        folder.write_admin(FIRST_ADMIN)?;
        Ok(folder)
    }

    /// Reads the CA of a directory.
    ///
    /// # Errors
    /// If it has none.
    pub fn open(dir: &Path) -> anyhow::Result<Folder> {
        let read = |name: &str| {
            std::fs::read_to_string(dir.join(name))
                .with_context(|| format!("can't read {}", dir.join(name).display()))
        };
        Ok(Folder { dir: dir.to_owned(), authority: Authority::read(&read(CA_KEY)?, read(CA)?)? })
    }

    /// Gives a node without peers a new certificate for these hosts, and returns its directory. The
    /// CA is created if there is none.
    ///
    /// # Errors
    /// If the directory can't be written, or a name can't stand in a certificate.
    pub fn certify_single_node(
        dir: &Path,
        name: &str,
        hosts: &[String],
    ) -> anyhow::Result<PathBuf> {
        let folder = if dir.join(CA).exists() {
            Folder::open(dir)?
        } else {
            // A start that was killed may have left a key without its certificate.
            let _ = std::fs::remove_dir_all(dir);
            let made = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(dir);
            made.with_context(|| format!("can't create {}", dir.display()))?;
            Folder::create(dir, &BTreeMap::new(), &[])?
        };
        folder.renew_node(name, None, hosts)?;
        Ok(dir.join(name))
    }

    /// The login file of an admin.
    pub fn login_path(&self, name: &str) -> PathBuf {
        self.dir.join(format!("{name}.login"))
    }

    /// Writes an admin's login, in place of an older one.
    pub(super) fn write_admin(&self, name: &str) -> anyhow::Result<()> {
        self.write_admin_at(name, &self.servers())
    }

    /// The same for a cluster at these addresses.
    ///
    /// # Errors
    /// If the file can't be written.
    pub fn write_admin_at(&self, name: &str, servers: &[String]) -> anyhow::Result<()> {
        let Issued { certificate, key } = self.authority.issue_admin(name)?;
        let proof = [("certificate", certificate.as_str()), ("key", &key)];
        write(
            &self.login_path(name),
            &login_file::text(servers, self.authority.certificate_pem(), name, &proof),
            true,
        )
    }

    /// Writes the directory of a node that joins the others.
    pub(super) fn add_node(
        &self,
        name: &str,
        address: &str,
        hosts: &[String],
    ) -> anyhow::Result<()> {
        let others = self
            .servers()
            .iter()
            .map(|server| beside(server, 1))
            .collect::<anyhow::Result<Vec<_>>>()?;
        let (issued, settings) =
            self.plan_node(name, address, hosts, &format!("join = \"{}\"", others.join(",")))?;
        self.write_node(name, &issued, Some(&settings))
    }

    /// Writes a new key and certificate for a node, with the hosts of the `old` one and these.
    pub(super) fn renew_node(
        &self,
        name: &str,
        old: Option<&Chain>,
        hosts: &[String],
    ) -> anyhow::Result<()> {
        ensure!(
            !old.is_some_and(|old| is_server(old, name)),
            "{name} is no node; `dlog cert server` renews it"
        );
        self.write_node(name, &self.authority.issue_node(name, &with_known(old, hosts)?)?, None)
    }

    /// The same for a server that is no node.
    pub(super) fn write_server(
        &self,
        name: &str,
        old: Option<&Chain>,
        hosts: &[String],
    ) -> anyhow::Result<()> {
        ensure!(
            old.is_none_or(|old| is_server(old, name)),
            "{name} is a node; give the server another name"
        );
        self.write_node(name, &self.authority.issue_server(name, &with_known(old, hosts)?)?, None)
    }

    /// The addresses for clients: those of the first admin's login, and of the nodes' settings,
    /// which also know the nodes that have joined since.
    fn servers(&self) -> Vec<String> {
        let login = Login::read(self.login_path(FIRST_ADMIN));
        let mut servers = login.map(|login| login.servers().to_vec()).unwrap_or_default();
        let listen = |entry: std::fs::DirEntry| {
            let settings: toml::Table =
                std::fs::read_to_string(entry.path().join(SETTINGS)).ok()?.parse().ok()?;
            Some(settings.get("advertise").or(settings.get("listen"))?.as_str()?.to_owned())
        };
        let found: BTreeSet<String> = std::fs::read_dir(&self.dir)
            .into_iter()
            .flatten()
            .flatten()
            .filter_map(listen)
            .collect();
        servers.extend(Vec::from_iter(found.into_iter().filter(|it| !servers.contains(it))));
        servers
    }

    /// The certificate and the settings of a new node. `cluster` is the setting that names the
    /// others.
    fn plan_node(
        &self,
        name: &str,
        address: &str,
        hosts: &[String],
        cluster: &str,
    ) -> anyhow::Result<(Issued, String)> {
        let dir = self.dir.display();
        ensure!(
            !self.dir.join(name).join(KEY).exists(),
            "{dir}/{name} has certificates already; `{}` renews them",
            dlog_core::text::command("dlog cert node", &[dir.to_string().as_str(), name], "")
        );
        check_host_port(&format!("the address of {name}"), address)?;
        let Address { host: own, port, .. } = Address::parse(name, address)?;
        let is_here = own == "localhost" || own.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
        // The metrics port has no authentication and reveals topic names.
        let (data_dir, ops) = if is_here {
            (name, address.to_owned())
        } else {
            ("/var/lib/dlog", format!("127.0.0.1:{port}"))
        };
        let listen = beside(address, -1)?;
        let ops = beside(&ops, 1)?;
        let settings = format!(
            "name = \"{name}\"\n{cluster}\ncerts = \".\"\ndata_dir = \"{data_dir}\"\n\
             listen = \"{listen}\"\npeer_listen = \"{address}\"\nops_listen = \"{ops}\"\n"
        );
        Ok((self.authority.issue_node(name, &[&[own.to_owned()], hosts].concat())?, settings))
    }

    fn write_node(
        &self,
        name: &str,
        issued: &Issued,
        settings: Option<&str>,
    ) -> anyhow::Result<()> {
        let dir = self.dir.join(name);
        let made = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(&dir);
        made.with_context(|| format!("can't create {}", dir.display()))?;
        settings.map(|settings| write(&dir.join(SETTINGS), settings, false)).transpose()?;
        if !dir.join(CA).exists() {
            write(&dir.join(CA), self.authority.certificate_pem(), false)?;
        }
        // A running node may read this directory, so the pair changes within a moment.
        let pair = [
            NewFile::write(&dir.join(CERTIFICATE), &issued.certificate, false)?,
            NewFile::write(&dir.join(KEY), &issued.key, true)?,
        ];
        pair.into_iter().try_for_each(NewFile::keep)
    }
}

fn is_server(certificate: &Chain, name: &str) -> bool {
    certificate.covers(name) && !certificate.covers(dlog_protocol::tls::NODE_NAME)
}

/// The hosts of an old certificate, and further ones.
fn with_known(old: Option<&Chain>, hosts: &[String]) -> anyhow::Result<Vec<String>> {
    let known = old.map(Fields::of).transpose()?.map(|fields| fields.names).unwrap_or_default();
    Ok([&known, hosts].concat())
}

fn write(path: &Path, text: &str, is_secret: bool) -> anyhow::Result<()> {
    NewFile::write(path, text, is_secret)?.keep()
}

/// Adds `by` to the port of a node's address for other nodes. Clients use the port below it, HTTP
/// the port above.
fn beside(address: &str, by: i32) -> anyhow::Result<String> {
    let (host, port) =
        address.rsplit_once(':').with_context(|| format!("{address} has no port"))?;
    let port = u16::try_from(port.parse::<i32>()? + by).ok().filter(|port| *port > 0);
    let port = port.with_context(|| {
        format!("the ports below and above that of {address} must be valid too")
    })?;
    Ok(format!("{host}:{port}"))
}
