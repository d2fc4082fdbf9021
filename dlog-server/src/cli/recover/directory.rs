//! [`Directory`]: the steps of a recovery on one disk, in an order that survives a crash after
//! each.
//!
//! ```text
//! identity.recovering    the identity, while the node must not start
//! recovery/NAME.report   this node's report, so that every run publishes the same one
//! recovery/plan/         all reports, from which the plan follows; its own is written last
//! recovery/state-ID/     the state store from before the plan with this id
//! ```

use super::{refuse, reports};
use crate::cli::stopped_node::StoppedNode;
use anyhow::{Context, bail, ensure};
use dlog_core::{LogId, ShardId, text};
use dlog_format::out;
use dlog_node_runtime::base::clock::wall_clock;
use dlog_recovery::{Choices, Plan, Report, make_durable, survey};
use dlog_replication::bootstrap::group_zero_replica;
use dlog_storage::directory::identity::{self, FROZEN_FILE, IDENTITY_FILE};
use dlog_storage::space::space_keeper::with_room;
use dlog_storage::state_store::rocks::StateDatabase;
use dlog_storage::{Disk, Identity, StateStore, StorageError, StoreOptions};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

const FOLDER: &str = "recovery";
const PLAN: &str = "recovery/plan";
/// Where systemd keeps the directories of dynamic users. They can enter it only within a unit.
const DYNAMIC_STATE: &str = "/var/lib/private";

pub struct Directory {
    node: StoppedNode,
    pub identity: Identity,
}

impl Directory {
    pub fn open(path: &Path, journal_dirs: &[PathBuf]) -> anyhow::Result<Directory> {
        let node = StoppedNode::lock(path, journal_dirs)?;
        if let Some(error) = &node.wrong_journal {
            bail!(
                "{error}. If it is lost, save the records with `dlog cluster backup DIR --data-dir \
                 DATA`"
            );
        }
        if let [Ok((owner @ 1.., group)), Ok((0, _))] = [path.join("lock"), "/proc/self".into()]
            .map(|it| it.metadata().map(|it| (it.uid(), it.gid())))
        {
            bail!(
                "it belongs to user {owner}, whose node couldn't use the files of root; run this \
                 as that user: {} recover …",
                command_as_owner(path, owner, group)
            );
        }
        let identity = if is_frozen(path) {
            identity::load_file(&node.disk, "", FROZEN_FILE)
        } else {
            identity::load(&node.disk, "")
        };
        let identity = identity?.context(
            "it has no identity; check --data-dir, or save its records with `dlog cluster backup \
             DIR --data-dir DATA`",
        )?;
        Ok(Directory { node, identity })
    }

    pub fn is_frozen(&self) -> bool {
        is_frozen(&self.node.path)
    }

    /// This node's report in one of its folders, unless it has started since.
    fn stored(&self, folder: &str) -> anyhow::Result<Option<Report>> {
        let Identity { name, boot, .. } = &self.identity;
        // An earlier recovery may have been made by another version.
        let report = reports::of_node(&self.node.path.join(folder), name)
            .or_else(|error| if self.is_frozen() { Err(error) } else { Ok(None) });
        Ok(report?.filter(|report| report.boot == (boot.number, boot.random)))
    }

    /// The reports of a recovery that was begun since the node's last start.
    pub fn planned(&self) -> anyhow::Result<Option<Vec<Report>>> {
        let Some(own) = self.stored(PLAN)? else { return Ok(None) };
        let (others, _) = reports::read(&self.node.path.join(PLAN), &own)?;
        Ok(Some([own].into_iter().chain(others).collect()))
    }

    /// Whether other survivors may have its report.
    pub fn has_published(&self) -> bool {
        matches!(self.stored(FOLDER), Ok(Some(report)) if report.choices.survivors.len() > 1)
    }

    pub fn report(&self, choices: Choices, is_dry_run: bool) -> anyhow::Result<Report> {
        if let Some(known) =
            self.stored(FOLDER)?.filter(|known| self.is_frozen() && known.choices == choices)
        {
            return Ok(known);
        }
        let mut report = self.survey()?;
        if !is_dry_run {
            make_durable(&self.node.disk, &self.identity, StoreOptions::default())?;
        }
        (report.choices, report.at_ms) = (choices, wall_clock().0);
        Ok(report)
    }

    fn survey(&self) -> anyhow::Result<Report> {
        let states = match self.node.states(self.identity.node, false) {
            Err(error @ StorageError::Corrupt { .. }) => {
                out::note(format!(
                    "warning: the state must be rebuilt from the logs or from other survivors: \
                     {error}"
                ));
                None
            }
            states => Some(states?),
        };
        survey(&self.node.disk, &self.identity, StoreOptions::default(), states).map_err(|error| {
            match error {
                StorageError::Corrupt { .. } | StorageError::NeedsOperator { .. } => {
                    refuse(format!(
                        "this node can't be a survivor: {error}\n\
                         next: recover without it, if there are others. `dlog cluster backup DIR \
                         {}` saves every intact record that it has",
                        text::flag("--data-dir", &self.node.path.to_string_lossy())
                    ))
                }
                error => error.into(),
            }
        })
    }

    /// Keeps every version from starting, so that the report stays true.
    pub fn freeze(&self, report: &Report) -> anyhow::Result<()> {
        let disk = &self.node.disk;
        let shards = (0..self.identity.shards).map(ShardId);
        if !self.is_frozen() {
            // The identity may have come from its spare.
            with_room(disk, shards, || identity::save(disk, "", &self.identity))?;
        }
        reports::withdraw(&self.node.path.join(PLAN), &report.name)?;
        reports::publish(&self.node.path.join(FOLDER), report)?;
        if !self.is_frozen() {
            disk.rename(IDENTITY_FILE, FROZEN_FILE)?;
        }
        Ok(disk.sync_dir("")?)
    }

    pub fn unfreeze(&self) -> anyhow::Result<()> {
        if self.is_frozen() {
            self.node.disk.rename(FROZEN_FILE, IDENTITY_FILE)?;
        }
        Ok(self.node.disk.sync_dir("")?)
    }

    /// `all` begins with this node's own report.
    pub fn store_plan(&self, all: &[Report]) -> anyhow::Result<()> {
        all.iter()
            .rev()
            .try_for_each(|report| reports::publish(&self.node.path.join(PLAN), report))?;
        Ok(self.node.disk.sync_dir(FOLDER)?)
    }

    /// Carries out the stored plan, checks the result, and lets the node start.
    pub fn apply(&self, plan: &Plan) -> anyhow::Result<()> {
        let states =
            dlog_recovery::apply(&self.node.disk, &self.identity, StoreOptions::default(), plan)?;
        let database = self.new_database(plan.id)?;
        for state in states {
            let is_catalogue = state.replica == group_zero_replica(self.identity.node);
            let store =
                if is_catalogue { database.of_group_zero()? } else { database.of(state.replica)? };
            state.store(&store)?;
            store.sync()?;
        }
        drop(database);
        for replica in self
            .survey()?
            .replicas
            .iter()
            .filter(|it| it.log.is_some_and(|log| plan.logs.contains_key(&LogId(log))))
        {
            ensure!(
                replica.damage.is_none(),
                "replica {} doesn't load: {}",
                replica.id(),
                replica.damage.as_deref().unwrap_or_default()
            );
        }
        self.unfreeze()
    }

    /// The old store may be damaged, and the plan has all that is needed of it.
    fn new_database(&self, plan: u32) -> anyhow::Result<StateDatabase> {
        let path = self.node.state_path();
        let aside = self.node.path.join(format!("{FOLDER}/state-{plan:08x}"));
        std::fs::create_dir_all(&path)?;
        if aside.exists() {
            std::fs::remove_dir_all(&path)?
        } else {
            std::fs::rename(&path, &aside)?
        }
        let database = StateDatabase::open(&path)?;
        [FOLDER, ""].into_iter().try_for_each(|folder| self.node.disk.sync_dir(folder))?;
        Ok(database)
    }
}

fn is_frozen(path: &Path) -> bool {
    path.join(FROZEN_FILE).exists() && !path.join(IDENTITY_FILE).exists()
}

/// The command that runs this program as the owner of a data directory.
fn command_as_owner(path: &Path, owner: u32, group: u32) -> String {
    let real = path.canonicalize().unwrap_or_default();
    let Some(unit) = real.strip_prefix(DYNAMIC_STATE).ok().and_then(|below| below.iter().next())
    else {
        return format!("setpriv --reuid {owner} --regid {group} --clear-groups dlog");
    };
    let unit = unit.to_string_lossy();
    let mut command = format!(
        "systemd-run --pipe --wait -p DynamicUser=yes -p User={unit} -p StateDirectory={unit} -p \
         StateDirectoryMode=0700 -p UMask=0077"
    );
    if Path::new(DYNAMIC_STATE).join(format!("{unit}-journal")).is_dir() {
        command += &format!(" -p StateDirectory={unit}-journal");
    }
    let program = std::env::current_exe().unwrap_or_else(|_| "dlog".into());
    format!("{command} {}", program.display())
}
