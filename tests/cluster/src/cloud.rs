//! [`Cloud`]: a server on loopback that speaks a cloud's protocol for objects, behind a [`Proxy`].

use crate::process::Process;
use crate::proxy::Proxy;
use crate::{Turn, ports, scrape, wait};
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

/// The secret key of the store. Azure wants it in Base64.
pub const SECRET: &str = "dGhlIHNlY3JldCBvZiB0aGUgdGVzdHMh";
/// The folder of the server's files, below the test's.
pub const FOLDER: &str = "cloud";
const ACCOUNT: &str = "testing";

/// An object store that ends when it is dropped.
#[derive(Debug)]
pub struct Cloud {
    /// For `--tier`.
    pub url: &'static str,
    /// For `--tier-endpoint`. It leads through the proxy.
    pub endpoint: String,
    /// The variables with the keys.
    pub env: Vec<(String, String)>,
    pub proxy: Proxy,
    _server: Process,
    /// The server's folder, if it isn't below the test's.
    _dir: Option<TempDir>,
    /// What the server leaves outside of its folder.
    leftovers: Vec<String>,
}

impl Cloud {
    /// SeaweedFS, which creates any bucket at its first PUT. `None` if the test is skipped.
    pub fn s3(turn: &Turn) -> Option<Cloud> {
        Some(Cloud::seaweedfs(Command::new(install("seaweedfs.sh")?), &folder(turn)))
    }

    /// The same for measurements. A real store has its own machines, so this one keeps its files in
    /// memory, where they delay no node's sync, and has a low priority.
    pub fn s3_apart() -> Option<Cloud> {
        let mut command = Command::new("nice");
        command.arg(install("seaweedfs.sh")?);
        let dir = TempDir::with_prefix_in("dlog-store-", "/dev/shm").expect("a folder in memory");
        let mut cloud = Cloud::seaweedfs(command, dir.path());
        cloud._dir = Some(dir);
        Some(cloud)
    }

    fn seaweedfs(mut command: Command, dir: &Path) -> Cloud {
        let keys = [
            ("AWS_ACCESS_KEY_ID", ACCOUNT),
            ("AWS_SECRET_ACCESS_KEY", SECRET),
            ("AWS_REGION", "us-east-1"),
        ];
        // Relative paths, because that of a socket must be short.
        command.current_dir(dir).envs(keys);
        command.args([
            "server",
            "-dir=.",
            "-filer",
            "-filer.localSocket=filer.sock",
            "-s3",
            "-s3.localSocket=s3.sock",
        ]);
        command.args([
            "-ip=127.0.0.1",
            "-ip.bind=127.0.0.1",
            "-master.telemetry=false",
            "-s3.port.iceberg=0",
        ]);
        command.args(["-volume.max=100", "-master.volumeSizeLimitMB=1024"]);
        // With an idle timeout, a connection often hangs for that long after an answer.
        command.args(["-s3.idleTimeout=0", "-idleTimeout=0"]);
        let mut sockets = Vec::new();
        let [master, _, _, s3] = ["master", "volume", "filer", "s3"].map(|part| {
            let (port, grpc) = (ports::free(), ports::free());
            command.args([format!("-{part}.port={port}"), format!("-{part}.port.grpc={grpc}")]);
            sockets.push(format!("/tmp/seaweedfs-{part}-grpc-{grpc}.sock"));
            port
        });
        let mut server = Process::start(&mut command, &dir.join("stderr"));
        wait_for_page(&mut server, master, "/dir/assign", 200);
        wait_for_page(&mut server, s3, "/", 403);
        // For some twenty seconds after its start it holds the first write to a bucket back.
        let mut write = Command::new("curl");
        write.args([
            "--silent",
            "--show-error",
            "--fail",
            "--noproxy",
            "*",
            "--max-time",
            "60",
            "--retry",
            "3",
        ]);
        write.args([
            "--aws-sigv4",
            "aws:amz:us-east-1:s3",
            "--user",
            &format!("{ACCOUNT}:{SECRET}"),
        ]);
        write.args([
            "--header",
            "x-amz-content-sha256: UNSIGNED-PAYLOAD",
            "--request",
            "PUT",
            "--data",
            "ready",
        ]);
        output(write.arg(format!("http://127.0.0.1:{s3}/history/ready")));
        let mut cloud = Cloud::new(server, s3, "s3://history/dlog", "", &keys);
        cloud.leftovers = sockets;
        cloud
    }

    /// Azurite, with an empty container. `None` if the test is skipped.
    pub fn azure(turn: &Turn) -> Option<Cloud> {
        let (modules, dir, port) = (install("azurite.sh")?, folder(turn), ports::free());
        let mut command = Command::new(modules.join(".bin/azurite-blob"));
        command.current_dir(&dir).env("AZURITE_ACCOUNTS", format!("{ACCOUNT}:{SECRET}"));
        command.args([
            "--blobHost",
            "127.0.0.1",
            "--blobPort",
            &port.to_string(),
            "--disableTelemetry",
            "--silent",
        ]);
        let mut server = Process::start(&mut command, &dir.join("stderr"));
        wait_for_page(&mut server, port, "/", 400);

        let create = format!(
            "const azure = require('@azure/storage-blob');
             const key = new azure.StorageSharedKeyCredential('{ACCOUNT}', '{SECRET}');
             new azure.ContainerClient('http://127.0.0.1:{port}/{ACCOUNT}/history', key).create();"
        );
        output(
            Command::new("node")
                .args(["--eval", &create])
                .env("NODE_PATH", modules)
                .env("NO_PROXY", "127.0.0.1"),
        );
        let keys = [("AZURE_STORAGE_ACCOUNT_NAME", ACCOUNT), ("AZURE_STORAGE_ACCOUNT_KEY", SECRET)];
        Some(Cloud::new(server, port, "az://history/dlog", &format!("/{ACCOUNT}"), &keys))
    }

    fn new(
        server: Process,
        port: u16,
        url: &'static str,
        path: &str,
        keys: &[(&str, &str)],
    ) -> Cloud {
        let proxy = Proxy::start(port);
        let endpoint = format!("http://127.0.0.1:{}{path}", proxy.port());
        let env = keys.iter().chain(&[("NO_PROXY", "127.0.0.1")]);
        let env = env.map(|(name, value)| (name.to_string(), value.to_string())).collect();
        Cloud { url, endpoint, env, proxy, _server: server, _dir: None, leftovers: Vec::new() }
    }
}

impl Drop for Cloud {
    fn drop(&mut self) {
        self.leftovers.iter().for_each(|path| drop(std::fs::remove_file(path)));
    }
}

/// Runs a script that installs a server and prints where it is, or else why it can't.
fn install(script: &str) -> Option<PathBuf> {
    let (path, why) =
        output(&mut Command::new(crate::repository().join("scripts/fetch").join(script)));
    if path.is_empty() {
        crate::skip(std::thread::current().name().unwrap_or(script), &why);
        return None;
    }
    Some(path.into())
}

/// Standard output and standard error of a command that must succeed.
fn output(command: &mut Command) -> (String, String) {
    let ran = command.output().unwrap_or_else(|e| panic!("can't run {command:?}: {e}"));
    let [stdout, stderr] =
        [ran.stdout, ran.stderr].map(|bytes| String::from_utf8_lossy(&bytes).trim().to_owned());
    assert!(ran.status.success(), "{command:?} failed: {stderr}");
    (stdout, stderr)
}

fn folder(turn: &Turn) -> PathBuf {
    let dir = turn.dir().join(FOLDER);
    std::fs::create_dir(&dir).unwrap_or_else(|e| panic!("can't make {}: {e}", dir.display()));
    dir
}

fn wait_for_page(server: &mut Process, port: u16, path: &str, status: u16) {
    wait::until_ok("the store is ready", wait::LONG, || {
        assert!(server.ended().is_none(), "the store has ended; it said:\n{}", server.stderr());
        let answer = scrape::get(port, path, "*/*")?;
        (answer.status == status).then_some(()).ok_or_else(|| format!("{answer:?}"))
    });
}
