//! [`Resources`]: the memory, the temporary files and the threads that statements may use.

use anyhow::Context;
use datafusion::execution::memory_pool::FairSpillPool;
use datafusion::execution::object_store::ObjectStoreUrl;
use datafusion::execution::runtime_env::{RuntimeEnv, RuntimeEnvBuilder};
use datafusion::prelude::SessionConfig;
use dlog_core::memory_limit;
use dlog_format::cli::sql::MemoryArgs;
use std::fs;
use std::sync::Arc;

/// With less for each thread, a sort can't merge what it has spilled.
const THREAD_BYTES_MIN: usize = 64 << 20;
/// The memory of a machine that doesn't tell.
const ASSUMED_BYTES: u64 = 4 << 30;

pub struct Resources {
    pub environment: Arc<RuntimeEnv>,
    /// The threads of one statement.
    pub threads: usize,
    bytes: usize,
}

impl Resources {
    pub fn new(args: &MemoryArgs) -> anyhow::Result<Resources> {
        let bytes = args.memory.unwrap_or_else(|| usable_bytes() / 4) as usize;
        let mut builder =
            RuntimeEnvBuilder::new().with_memory_pool(Arc::new(FairSpillPool::new(bytes)));
        if let Some(dir) = &args.temp_dir {
            fs::create_dir_all(dir)
                .with_context(|| format!("can't use --temp-dir {}", dir.display()))?;
            builder = builder.with_temp_file_path(dir);
        }
        let environment = builder.build_arc()?;
        // No statement may reach a file, whatever the planner lets through.
        environment.deregister_object_store(ObjectStoreUrl::local_filesystem().as_ref())?;
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Ok(Resources { environment, threads: (bytes / THREAD_BYTES_MIN).clamp(1, cores), bytes })
    }

    pub fn config(&self) -> SessionConfig {
        let share = self.bytes / self.threads;
        SessionConfig::new()
            .with_target_partitions(self.threads)
            .with_batch_size((share >> 14).clamp(256, 8_192))
            .with_sort_spill_reservation_bytes((share / 4).min(10 << 20))
    }

    pub fn remove_files(&self) {
        self.environment
            .disk_manager
            .temp_dir_paths()
            .iter()
            .for_each(|dir| drop(fs::remove_dir_all(dir)));
    }
}

/// The machine's memory, or the lowest limit of the process's control groups.
fn usable_bytes() -> u64 {
    memory_limit::of_process(|path| fs::read_to_string(path).ok()).unwrap_or(ASSUMED_BYTES)
}
