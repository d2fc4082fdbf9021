//! `dlog apply --export`: writes the file that declares a cluster's objects.

use super::inventory::{Inventory, Queue, Topic};
use super::topics::Config;
use super::users::PATTERN_KEYS;
use dlog_core::queue::settings::{DEAD_LETTER, DELAY_MAX, REMEMBERS, Values};
use dlog_core::text::escape;
use dlog_format::users::User;
use std::collections::BTreeMap;
use toml_writer::{ToTomlKey, ToTomlValue, TomlKeyBuilder, TomlStringBuilder};

#[derive(Default)]
pub struct Export {
    pub text: String,
    /// What the file can't say. Each is also a comment in it.
    pub gaps: Vec<String>,
}

impl Export {
    pub fn of(inventory: &Inventory) -> Export {
        let mut export = Export::default();
        for unseen in &inventory.unseen {
            export.gap(format!("this login may not see {unseen}"));
        }
        if !inventory.defaults.is_empty() {
            let defaults = pairs(&inventory.defaults);
            export.gap(format!("`dlog cluster defaults` has {defaults}"));
        }
        inventory.topics.iter().for_each(|topic| export.topic(topic));
        inventory.queues.iter().for_each(|queue| export.queue(queue, &inventory.topics));
        inventory.users.iter().for_each(|user| export.user(user));
        export
    }

    fn gap(&mut self, gap: String) {
        let gap = escape(&gap).into_owned();
        self.text += &format!("# Not in this file: {gap}.\n");
        self.gaps.push(gap);
    }

    fn table(&mut self, section: &str, name: &str) {
        let gap = if self.text.is_empty() { "" } else { "\n" };
        self.text += &format!("{gap}[{section}.{}]\n", key(name));
    }

    fn line(&mut self, key: &str, value: impl std::fmt::Display) {
        self.text += &format!("{key} = {value}\n");
    }

    fn topic(&mut self, topic: &Topic) {
        if topic.is_mirror {
            // A plain topic of that name would keep the mirror from starting.
            self.gap(format!("topic {} is a mirror", topic.name));
            return;
        }
        self.table("topics", &topic.name);
        self.line("partitions", topic.partitions);
        self.line("replicas", topic.replicas);
        for (name, value) in topic.own.iter().chain(&topic.not_inherited) {
            self.line(&format!("config.{}", key(name)), quoted(value));
        }
    }

    fn queue(&mut self, queue: &Queue, all: &[Topic]) {
        let name = &queue.description.queue;
        let is_declared = |name: &str| all.iter().any(|it| it.name == name && !it.is_mirror);
        let (topics, missing): (Vec<String>, Vec<String>) =
            queue.description.topics.iter().cloned().partition(|topic| is_declared(topic));
        if topics.is_empty() {
            self.gap(format!("queue {name} has none of the file's topics"));
            return;
        }
        self.table("queues", name);
        self.line("topics", list(&topics));
        let dead_letter = queue.description.dead_letter.as_deref();
        let lost_dead_letter = dead_letter.filter(|topic| !is_declared(topic));
        for (key, setting, value) in &queue.keys {
            if lost_dead_letter.is_some() && [DEAD_LETTER, REMEMBERS].contains(&setting.name) {
                continue;
            }
            match setting.values {
                // The topic's name has its quotes already.
                Values::Topic | Values::Switch | Values::Count(..) => self.line(key, value),
                _ => self.line(key, quoted(value)),
            }
        }
        // A new queue would hold jobs back, where this one from before version 0.10 doesn't.
        let description = &queue.description;
        let has_limit = queue.keys.iter().any(|(_, setting, _)| setting.name == DELAY_MAX);
        if !has_limit && !description.has_default_limit && description.delay_max.is_zero() {
            self.line("delay_max", quoted("0s"));
        }
        match queue.from.as_deref() {
            Some(from) if crate::queue::from(from).is_ok() => self.line("from", quoted(from)),
            Some(from) => self.gap(format!("queue {name} begins new topics at {from}")),
            None => {}
        }
        for topic in missing.iter().map(String::as_str).chain(lost_dead_letter) {
            self.gap(format!("queue {name} also uses topic {topic}"));
        }
        if !queue.others.is_empty() {
            self.gap(format!("queue {name} has {}", pairs(&queue.others)));
        }
    }

    fn user(&mut self, user: &User) {
        self.table("users", &user.name);
        let mut role = None;
        let mut lists: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for grant in &user.grants {
            let kind = (grant.operation(), grant.resource());
            if let Some((key, _)) = PATTERN_KEYS.iter().find(|(_, of_key)| *of_key == kind) {
                lists.entry(key).or_default().push(grant.pattern());
            } else if role.is_none() && grant.role().is_some() {
                role = grant.role();
            } else {
                lists.entry("grants").or_default().push(grant.to_string());
            }
        }
        if let Some(role) = role {
            self.line("role", quoted(role));
        }
        if user.allows_certificate {
            self.line("certificate", true);
        }
        lists.iter().for_each(|(key, items)| self.line(key, list(items)));
        for (key, quota) in [("produce", user.produce), ("consume", user.consume)] {
            if let Some(bytes) = quota.filter(|bytes| *bytes > 0) {
                self.line(key, quoted(&bytes.to_string()));
            }
        }
        if !user.passwords.is_empty() {
            self.gap(format!("user {} has a password, which password_env can set", user.name));
        }
        if !user.tokens.is_empty() {
            self.gap(format!("user {} has tokens", user.name));
        }
    }
}

fn pairs(config: &Config) -> String {
    Vec::from_iter(config.iter().map(|(key, value)| format!("{key}={value}"))).join(", ")
}

fn quoted(text: &str) -> String {
    TomlStringBuilder::new(text).as_basic().to_toml_value()
}

fn key(name: &str) -> String {
    let builder = TomlKeyBuilder::new(name);
    builder.as_unquoted().unwrap_or_else(|| builder.as_basic()).to_toml_key()
}

fn list(items: &[String]) -> String {
    format!("[{}]", Vec::from_iter(items.iter().map(|item| quoted(item))).join(", "))
}
