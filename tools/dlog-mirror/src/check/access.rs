//! Translates a source's ACLs, quotas and users into dlog's commands. It is pure.
//!
//! No command gives a user a right that a DENY or a host restricts at the source.

use crate::kafka::{Access, Acl, Error, Quota};
use crate::verdict::{Finding, Severity, list};
use dlog_core::grant::{EVERY_USER, Grant, Operation, Resource};
use dlog_core::text::{command, flag};
use dlog_replication::LEVEL;
use dlog_replication::access::check_user_name;
use std::collections::{BTreeMap, BTreeSet};

const ADMIN: &str = "--role admin";
const VIEWER: &str = "--role viewer";
const ALLOWS_EVERYONE: &str = "allow.everyone.if.no.acl.found";

#[derive(Default)]
struct Translation {
    /// The flags of `dlog user grant` for each user.
    users: BTreeMap<String, BTreeSet<String>>,
    /// The commands that follow once the users exist.
    later: Vec<String>,
    findings: Vec<Finding>,
}

/// The commands, and what they don't cover.
pub fn translate(access: &Access) -> (Vec<String>, Vec<Finding>) {
    let mut translation = Translation::default();
    let unknown = [
        ("ACLs", access.acls.as_ref().err()),
        ("quotas", access.quotas.as_ref().err()),
        ("users", access.users.as_ref().err()),
    ];
    for (what, error) in unknown.into_iter().filter_map(|(what, error)| Some((what, error?))) {
        let next = if matches!(error, Error::Denied { .. }) {
            "check again with a login that has Describe and DescribeConfigs on the cluster, or \
             list them by hand"
        } else {
            "list them by hand"
        };
        let detail = format!("the source's {what} are unknown: {error}");
        translation.findings.push(Finding::new("access_unknown", Severity::Unknown, detail, next));
    }
    let acls = access.acls.as_deref().unwrap_or_default();
    acls.iter().for_each(|acl| translation.acl(acl, acls));
    access.quotas.iter().flatten().for_each(|quota| translation.quota(quota));
    let with_password =
        Vec::from_iter(access.users.iter().flatten().filter(|user| translation.add_user(user)));
    if !with_password.is_empty() {
        let detail = format!(
            "these users have passwords, which the source doesn't give out: {}",
            list(&with_password)
        );
        let next = "`dlog user password` reads each in clear text; or give the users tokens";
        translation.findings.push(Finding::new("passwords", Severity::Warning, detail, next));
    }
    translation
        .later
        .extend(with_password.iter().map(|user| command("dlog user password", &[user], "")));
    let Translation { mut users, later, findings } = translation;
    // A user has one role.
    for flags in users.values_mut().filter(|flags| flags.contains(ADMIN)) {
        flags.remove(VIEWER);
    }
    let create = |(user, flags): (String, BTreeSet<String>)| match user.as_str() {
        EVERY_USER => (!flags.is_empty())
            .then(|| command("dlog user grant", &[user], &Vec::from_iter(flags).join(" "))),
        _ => Some(command(
            "dlog user create",
            &[user],
            &Vec::from_iter(["--no-token".to_owned()].into_iter().chain(flags)).join(" "),
        )),
    };
    (users.into_iter().filter_map(create).chain(later).collect(), findings)
}

/// The permissions that the source gives without ACLs. A broker says that these settings are set,
/// and hides their values. `denies_by_default` says that it has refused a name without ACLs.
pub fn of_authorizer(
    broker: &BTreeMap<String, Option<String>>,
    denies_by_default: bool,
) -> Vec<Finding> {
    let mut findings = Vec::new();
    let may_allow =
        |value: &Option<String>| value.as_ref().map_or(!denies_by_default, |value| value == "true");
    if broker.get(ALLOWS_EVERYONE).is_some_and(may_allow) {
        let detail =
            format!("the source sets {ALLOWS_EVERYONE}, and dlog denies all that is not granted");
        let next = "if it is true, grant each application the names that it uses; `dlog cluster \
                    close --dry-run` lists who would be refused";
        findings.push(Finding::new("acl_default", Severity::Obstacle, detail, next));
    }
    if broker.contains_key("super.users") {
        let detail =
            "the source has super.users, who need no ACLs, and the commands leave them out"
                .to_owned();
        let next = "give --role admin to those that are no brokers";
        findings.push(Finding::new("super_users", Severity::Warning, detail, next));
    }
    findings
}

impl Translation {
    fn obstacle(&mut self, code: &'static str, detail: String, next: &str) {
        self.findings.push(Finding::new(code, Severity::Obstacle, detail, next));
    }

    /// Returns whether dlog can have this user.
    fn add_user(&mut self, user: &str) -> bool {
        if let Some(why) = check_user_name(user, LEVEL).err()
            && user != EVERY_USER
        {
            self.obstacle("user_name", why, "give that user another name");
            return false;
        }
        if user.contains('=') && !self.users.keys().any(|known| known.contains('=')) {
            let detail =
                format!("users such as {user} are named by their certificate's whole subject");
            self.findings.push(Finding::new(
                "subjects",
                Severity::Warning,
                detail,
                "start dlog's nodes with --certificate-rules DEFAULT",
            ));
        }
        self.users.entry(user.to_owned()).or_default();
        true
    }

    fn acl(&mut self, acl: &Acl, all: &[Acl]) {
        if !acl.allows {
            let next = "grant only what each user may use; the commands leave out the ACLs that it \
                        restricts";
            return self.obstacle("acl_deny", format!("dlog has no DENY: {acl}"), next);
        }
        if let Some(denial) = all.iter().find(|other| !other.allows && restricts(other, acl)) {
            return self.obstacle(
                "acl_restricted",
                format!("{acl} is left out, because of {denial}"),
                "grant its names one by one",
            );
        }
        let Some(user) = acl.principal.strip_prefix("User:") else {
            return self.obstacle(
                "acl_principal",
                format!("dlog has only users: {acl}"),
                "grant it to each member",
            );
        };
        if acl.host != "*" {
            return self.obstacle(
                "acl_host",
                format!("dlog's grants apply to every host: {acl}"),
                "grant it if that is safe",
            );
        }
        let (flags, is_exact) = match grant_flags(acl) {
            Ok(flags) => flags,
            Err(why) => {
                return self.obstacle(
                    "acl_unfit",
                    format!("{acl}: {why}"),
                    "grant its names one by one",
                );
            }
        };
        if !self.add_user(user) {
            return;
        }
        self.users.entry(user.to_owned()).or_default().extend(flags);
        let is_implied =
            |other: &Acl| other.allows && other.principal == acl.principal && covers(other, acl);
        if !is_exact && !all.iter().any(is_implied) {
            let detail = format!("no flag of `dlog user grant` gives just this: {acl}");
            let next = "if it is needed, add the same ACL to dlog with kafka-acls, or grant \
                        --admin or a --role";
            self.findings.push(Finding::new("acl_by_hand", Severity::Warning, detail, next));
        }
    }

    fn quota(&mut self, quota: &Quota) {
        let user = match &quota.entity[..] {
            [(kind, user)] if kind == "user" => user.as_deref().unwrap_or(EVERY_USER),
            _ => {
                let detail = format!("dlog has quotas only for users: {quota}");
                return self.findings.push(Finding::new(
                    "quota",
                    Severity::Warning,
                    detail,
                    "give the limit to their users",
                ));
            }
        };
        let mut flags = Vec::new();
        for (key, value) in &quota.values {
            match key.as_str() {
                "producer_byte_rate" => flags.push(format!("--produce {}", value.ceil())),
                "consumer_byte_rate" => flags.push(format!("--consume {}", value.ceil())),
                _ => {
                    let detail = format!(
                        "dlog has no quota {key}, which the source has for the user {user}"
                    );
                    self.findings.push(Finding::new("quota", Severity::Warning, detail, ""));
                }
            }
        }
        if !flags.is_empty() && self.add_user(user) {
            self.later.push(command("dlog user quota", &[user], &flags.join(" ")));
        }
    }
}

/// The flag that grants an ACL, and whether nothing is left to do.
fn grant_flags(acl: &Acl) -> Result<(Option<String>, bool), String> {
    use Operation::{All, Describe, IdempotentWrite, Read, Write};
    // The others are for Kafka's brokers, or for features that dlog lacks.
    let (Ok(resource), Ok(operation)) = (acl.resource(), acl.operation()) else {
        return Ok((None, true));
    };
    let pattern = if acl.is_prefix { format!("{}*", acl.name) } else { acl.name.clone() };
    if resource != Resource::Cluster {
        Grant::new("", operation, resource, &pattern).check()?;
        if !acl.is_prefix && acl.name != "*" && acl.name.ends_with('*') {
            return Err("dlog would take its name for a prefix".to_owned());
        }
    }
    let name = match (resource, operation) {
        (Resource::Topic, Read) => "--read",
        (Resource::Topic, Write) => "--write",
        (Resource::Topic, All) => "--admin",
        (Resource::Group, Read) => "--group",
        (Resource::Group, All) => "--group-admin",
        (Resource::TransactionalId, Write | All) => "--transactional-id",
        (Resource::Cluster, All) => return Ok((Some(ADMIN.to_owned()), true)),
        (Resource::Cluster, Describe) => return Ok((Some(VIEWER.to_owned()), true)),
        (_, IdempotentWrite) => return Ok((None, true)),
        _ => return Ok((None, false)),
    };
    Ok((Some(flag(name, &pattern)), true))
}

/// Whether the grant for `acl` includes `other`, which only describes.
fn covers(acl: &Acl, other: &Acl) -> bool {
    let describes =
        matches!(other.operation(), Ok(Operation::Describe | Operation::DescribeConfigs));
    let includes = acl.name == "*"
        || acl.name == other.name
        || (acl.is_prefix && other.name.starts_with(&acl.name));
    let is_granted = matches!(grant_flags(acl), Ok((Some(_), _)));
    is_granted
        && includes
        && acl.resource == other.resource
        && (describes || acl.operation() == Ok(Operation::All))
}

/// Whether a DENY takes away part of what a grant for `acl` would give. Roles reach all resources.
fn restricts(denial: &Acl, acl: &Acl) -> bool {
    let is_all = |acl: &Acl| acl.principal == "User:*";
    let includes = |acl: &Acl, other: &Acl| {
        acl.name == "*"
            || acl.name == other.name
            || (acl.is_prefix && other.name.starts_with(&acl.name))
    };
    let is_role = acl.resource() == Ok(Resource::Cluster)
        && matches!(acl.operation(), Ok(Operation::All | Operation::Describe));
    let overlaps = is_role
        || (denial.resource == acl.resource && (includes(denial, acl) || includes(acl, denial)));
    // Every grant lets its user describe.
    let is_implied = matches!(
        denial.operation(),
        Ok(Operation::All | Operation::Describe | Operation::DescribeConfigs)
    );
    let shares_operation =
        is_implied || denial.operation == acl.operation || acl.operation() == Ok(Operation::All);
    let is_user = denial.principal.starts_with("User:");
    (is_all(denial) || is_all(acl) || denial.principal == acl.principal || !is_user)
        && overlaps
        && shares_operation
}

#[cfg(test)]
mod tests {
    use super::*;

    fn acl(
        allows: bool,
        user: &str,
        operation: Operation,
        resource: Resource,
        pattern: &str,
    ) -> Acl {
        let prefix = pattern.strip_suffix('*').filter(|prefix| !prefix.is_empty());
        Acl {
            principal: format!("User:{user}"),
            host: "*".into(),
            allows,
            operation: operation as i8,
            resource: resource as i8,
            name: prefix.unwrap_or(pattern).into(),
            is_prefix: prefix.is_some(),
        }
    }

    fn translated(acls: Vec<Acl>) -> (Vec<String>, Vec<&'static str>) {
        let (commands, findings) = translate(&Access {
            has_authorizer: true,
            acls: Ok(acls),
            quotas: Ok(Vec::new()),
            users: Ok(Vec::new()),
        });
        (commands, findings.iter().map(|finding| finding.code).collect())
    }

    #[test]
    fn everyday_acls_become_one_command_for_each_user() {
        use Operation::*;
        let (commands, codes) = translated(vec![
            acl(true, "Order Service", Read, Resource::Topic, "orders*"),
            acl(true, "Order Service", Describe, Resource::Topic, "orders.eu"),
            acl(true, "Order Service", Read, Resource::Group, "billing"),
            acl(true, "*", Write, Resource::Topic, "logs"),
            acl(true, "ops", Delete, Resource::Topic, "logs"),
            acl(true, "root", All, Resource::Cluster, "kafka-cluster"),
            acl(true, "root", Describe, Resource::Cluster, "kafka-cluster"),
            acl(true, "root", All, Resource::Group, "q"),
        ]);
        let wanted = [
            "dlog user grant '*' --write logs",
            "dlog user create 'Order Service' --no-token --group billing --read 'orders*'",
            "dlog user create ops --no-token",
            "dlog user create root --no-token --group-admin q --role admin",
        ];
        assert_eq!((commands, codes), (wanted.map(String::from).to_vec(), vec!["acl_by_hand"]));
    }

    #[test]
    fn no_command_grants_what_a_deny_restricts() {
        use Operation::*;
        for (user, operation, pattern, is_restricted) in [
            ("shop", Read, "secret", true),
            ("*", All, "sec*", true),
            ("shop", Describe, "*", true),
            ("shop", Write, "secret", false),
            ("other", Read, "secret", false),
            ("shop", Read, "public", false),
        ] {
            let denial = acl(false, user, operation, Resource::Topic, pattern);
            let (commands, codes) =
                translated(vec![acl(true, "shop", Read, Resource::Topic, "s*"), denial]);
            assert_eq!(commands.is_empty(), is_restricted, "{user} {operation:?} {pattern}");
            assert!(codes.contains(&"acl_deny"));
        }
    }
}
