//! [`Transaction`]: the settings to which a commit, a rollback and each savepoint return.

use crate::engine::settings::Settings;
use crate::error::{Kind, Result};
use std::collections::VecDeque;

/// Some drivers set one before each statement and release none, so older ones are forgotten.
const SAVEPOINTS_MAX: usize = 1_024;

pub struct Transaction {
    pub at_commit: Settings,
    pub at_rollback: Settings,
    savepoints: VecDeque<Savepoint>,
}

struct Savepoint {
    name: Option<String>,
    current: Settings,
    at_commit: Settings,
}

impl Transaction {
    pub fn begin(current: &Settings) -> Transaction {
        Transaction {
            at_commit: current.clone(),
            at_rollback: current.clone(),
            savepoints: VecDeque::new(),
        }
    }

    pub fn save(&mut self, name: &Option<String>, current: &Settings) {
        if self.savepoints.len() == SAVEPOINTS_MAX {
            self.savepoints.pop_front();
        }
        self.savepoints.push_back(Savepoint {
            name: name.clone(),
            current: current.clone(),
            at_commit: self.at_commit.clone(),
        });
    }

    pub fn release(&mut self, name: &Option<String>) -> Result<()> {
        self.find(name).map(|index| self.savepoints.truncate(index))
    }

    /// Returns the settings that were current at the savepoint, which stays.
    pub fn roll_back_to(&mut self, name: &Option<String>) -> Result<Settings> {
        let index = self.find(name)?;
        self.savepoints.truncate(index + 1);
        self.at_commit = self.savepoints[index].at_commit.clone();
        Ok(self.savepoints[index].current.clone())
    }

    fn find(&self, name: &Option<String>) -> Result<usize> {
        let missing = || {
            Kind::UnknownSavepoint
                .error(format!("there is no savepoint {:?}", name.as_deref().unwrap_or_default()))
        };
        self.savepoints.iter().rposition(|savepoint| savepoint.name == *name).ok_or_else(missing)
    }
}
