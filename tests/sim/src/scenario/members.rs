//! Changes of membership: what the catalogue intends, who is told, and what is confirmed.

use super::stage::Stage;
use crate::harness::cluster::words;
use dlog_consensus::{Input, Intent, Membership};
use dlog_core::LogIndex;

impl Stage {
    /// The catalogue wants these members. Nobody is told yet.
    pub(super) fn intend(&mut self, version: LogIndex, wanted: Membership) -> Result<(), String> {
        if self.cluster.intents.last().is_some_and(|known| known.version >= version) {
            return Err("the catalogue has a newer intent".to_owned());
        }
        let Membership { voters, learners, .. } = wanted;
        let intent = Intent { version, voters, learners, confirmed: false };
        intent.validate()?;
        self.cluster.intents.push(intent);
        Ok(())
    }

    /// A node tells its replica what the catalogue wants.
    pub(super) fn tell(&mut self, node: &str) -> Result<(), String> {
        let intent = self.cluster.intents.last().cloned().ok_or("the catalogue intends nothing")?;
        let confirmed = self.confirmed() == Some(intent.version);
        self.cluster.step(self.awake(node)?, Input::Intend(Intent { confirmed, ..intent }));
        Ok(())
    }

    /// The last intent whose confirmation the catalogue has taken.
    fn confirmed(&self) -> Option<LogIndex> {
        self.cluster.confirmations.iter().rfind(|said| said.in_time).map(|said| said.intent)
    }

    /// The catalogue has a confirmation of just this intent.
    pub(super) fn check_confirmed(&self, version: u64, wanted: bool) -> Result<(), String> {
        let confirmed = self.confirmed();
        if (confirmed == Some(LogIndex(version))) == wanted {
            Ok(())
        } else {
            Err(format!("confirmed is {confirmed:?}"))
        }
    }

    /// These are the members, as every one of them that is up has applied it.
    pub(super) fn check_members(&self, wanted: &Membership) -> Result<(), String> {
        let mut members =
            self.cluster.machines().filter(|machine| wanted.contains(machine.id())).peekable();
        members.peek().ok_or("none of them is up")?;
        for machine in members {
            let has = machine.membership();
            if has.is_joint() || (&has.voters, &has.learners) != (&wanted.voters, &wanted.learners)
            {
                return Err(format!(
                    "{} has {}",
                    words::replica(machine.id()),
                    words::members(has)
                ));
            }
        }
        Ok(())
    }
}
