//! Programs that the harness compiles or fetches: loads by librdkafka and franz-go, slow syncs, and
//! Kafka.

use crate::Result;
use crate::scratch::Scratch;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The same list as in `scripts/test/kafka.sh`, so that both share one folder.
const KAFKA_JARS: [&str; 3] = [
    "org.apache.kafka:kafka-tools:4.4.0",
    "org.apache.kafka:kafka_2.13:4.4.0",
    "org.slf4j:slf4j-simple:1.7.36",
];
/// The delay in `slow_sync.c`.
pub const SYNC_DELAY_MS: f64 = 2.0;

/// Compiles a C file of this folder. Returns the path of the result.
fn compile(scratch: &Scratch, name: &str, text: &str, flags: &[&str]) -> Result<PathBuf> {
    let (source, program) =
        (scratch.path(&format!("{name}.c")), std::path::absolute(scratch.path(name))?);
    std::fs::write(&source, text)?;
    if !Command::new("cc")
        .args(["-O2", "-o"])
        .args([&program, &source])
        .args(flags)
        .status()?
        .success()
    {
        return Err(
            "this part needs librdkafka (librdkafka-dev on Debian); --only can leave it out".into(),
        );
    }
    Ok(program)
}

pub fn librdkafka(scratch: &Scratch) -> Result<PathBuf> {
    compile(scratch, "librdkafka", include_str!("librdkafka.c"), &["-lrdkafka", "-pthread"])
}

pub fn pipeline(scratch: &Scratch) -> Result<PathBuf> {
    let module = dlog_cluster_tests::repository().join("tests/interop/go");
    let program = std::path::absolute(scratch.path("pipeline"))?;
    let built = Command::new("go")
        .current_dir(module)
        .args(["build", "-o"])
        .arg(&program)
        .arg("./pipeline")
        .status();
    match built.is_ok_and(|status| status.success()) {
        true => Ok(program),
        false => Err("this part needs Go 1.27 or newer; --only can leave it out".into()),
    }
}

/// The environment of a process whose syncs take [`SYNC_DELAY_MS`] longer while the file `switch`
/// exists.
pub fn slow_syncs(scratch: &Scratch, switch: &Path) -> Result<Vec<(String, String)>> {
    let library =
        compile(scratch, "slow_sync", include_str!("slow_sync.c"), &["-shared", "-fPIC"])?;
    let variables = [("LD_PRELOAD", library.as_path()), ("SLOW_SYNC_SWITCH", switch)];
    Ok(variables.map(|(name, path)| (name.to_owned(), path.display().to_string())).into())
}

/// The arguments of `java` before the name of one of Kafka's classes. The first call fetches Kafka.
pub fn java_arguments() -> Result<Vec<String>> {
    let root = dlog_cluster_tests::repository();
    let folder = root.join("target/kafka/tools");
    if !Command::new(root.join("scripts/fetch/jars.sh"))
        .arg(&folder)
        .args(KAFKA_JARS)
        .status()?
        .success()
    {
        return Err("this part needs Java and Maven to fetch Kafka; --only can leave it out".into());
    }
    // As Kafka's start scripts set them.
    let flags = "-Xms1G -Xmx1G -XX:+UseG1GC -XX:MaxGCPauseMillis=20 \
                 -XX:InitiatingHeapOccupancyPercent=35 \
                 -Dorg.slf4j.simpleLogger.defaultLogLevel=warn \
                 -Dorg.slf4j.simpleLogger.log.kafka.server.KafkaRaftServer=info -cp";
    Ok(flags.split(' ').map(str::to_owned).chain([format!("{}/*", folder.display())]).collect())
}
