//! `dlog user`: manages users, their permissions and their quotas.

pub mod password;
pub mod show;

use super::access::{self, CHECK_COMMAND, ChangeArgs};
use super::token;
use anyhow::ensure;
use dlog_client::v1::{
    ChangeAccessRequest, DescribeAccessResponse, Grant, Operation, Quota, Resource,
};
use dlog_core::grant::EVERY_USER;
use dlog_format::cli::args::{Confirm, ShowArgs};
use dlog_format::cli::runtime;
use dlog_format::exit::{Exit, ExitError};
use dlog_format::users::User;
use dlog_format::{out, units};
use serde_json::{Value, json};

#[derive(clap::Subcommand, Debug)]
pub enum UserCommand {
    /// Create a user with the given permissions, and write its login file to USER.login
    Create(CreateArgs),
    /// Set a user's password for Kafka's clients from standard input, or delete it
    Password(password::PasswordArgs),
    /// Grant permissions to a user
    Grant(GrantArgs),
    /// Revoke permissions on every node; exits with code 3 if a node doesn't confirm
    Revoke(GrantArgs),
    /// Limit a user's write and read throughput on each node
    Quota(QuotaArgs),
    /// List users and their permissions
    #[command(visible_alias = "ls")]
    List(ShowArgs),
    /// Show a user's permissions, quotas and tokens
    Describe(DescribeArgs),
    /// Delete users with their tokens and permissions
    #[command(visible_alias = "rm")]
    Delete(DeleteArgs),
}

/// Permissions. A pattern is a name, or a prefix followed by `*`.
#[derive(clap::Args, Debug)]
pub(super) struct Permissions {
    /// Permission to read these topics: a name, or a prefix like 'orders*'; can be repeated
    #[arg(long, value_name = "PATTERN", value_delimiter = ',')]
    pub read: Vec<String>,
    /// Permission to write to these topics; can be repeated
    #[arg(long, value_name = "PATTERN", value_delimiter = ',')]
    pub write: Vec<String>,
    /// Permission to read, write, create, alter and delete these topics; can be repeated
    #[arg(long, value_name = "PATTERN", value_delimiter = ',')]
    pub admin: Vec<String>,
    /// Permission to use these consumer groups, in addition to USER and USER.*; can be repeated
    #[arg(long, value_name = "PATTERN")]
    pub group: Vec<String>,
    /// Permission to use, alter and delete these groups and queues; can be repeated
    #[arg(long, value_name = "PATTERN")]
    pub group_admin: Vec<String>,
    /// Permission to use these transactional ids, in addition to USER and USER.*; can be repeated
    #[arg(long, value_name = "PATTERN")]
    pub transactional_id: Vec<String>,
    /// Cluster-wide role
    #[arg(long, value_enum)]
    pub role: Option<Role>,
    /// Permission to log in with a certificate of the users' CA, which only a user with a role needs
    #[arg(long)]
    pub certificate: bool,
}

#[derive(clap::ValueEnum, Clone, Copy, Debug)]
pub(super) enum Role {
    /// View nodes, topics and groups, but not records
    Viewer,
    /// Like viewer, and also manage nodes and move partitions
    Operator,
    /// Full access, including user management
    Admin,
}

#[derive(clap::Args, Debug)]
#[group(skip)]
pub struct CreateArgs {
    #[command(flatten)]
    permissions: Permissions,
    /// Create no token and no login file: the user logs in by password, OIDC or certificate
    #[arg(long, conflicts_with_all = ["expires", "note", "save"])]
    no_token: bool,
    #[command(flatten)]
    token: token::CreateArgs,
}

#[derive(clap::Args, Debug)]
pub struct GrantArgs {
    /// Name of the user, or '*' for all users
    user: String,
    #[command(flatten)]
    permissions: Permissions,
    #[command(flatten)]
    change: ChangeArgs,
}

#[derive(clap::Args, Debug)]
pub struct QuotaArgs {
    /// Name of the user, or '*' for all users without their own quota
    user: String,
    /// Write limit in bytes per second, like 10MiB; 0 removes the limit
    #[arg(long, value_name = "SIZE", value_parser = byte_rate, required_unless_present = "consume")]
    produce: Option<u64>,
    /// Read limit in bytes per second; 0 removes the limit
    #[arg(long, value_name = "SIZE", value_parser = byte_rate)]
    consume: Option<u64>,
    #[command(flatten)]
    change: ChangeArgs,
}

#[derive(clap::Args, Debug)]
pub struct DescribeArgs {
    /// Name of the user
    user: String,
    #[command(flatten)]
    show: ShowArgs,
}

#[derive(clap::Args, Debug)]
pub struct DeleteArgs {
    /// Names of the users
    #[arg(value_name = "USER", required = true)]
    users: Vec<String>,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    change: ChangeArgs,
}

pub(super) fn byte_rate(text: &str) -> Result<u64, String> {
    units::size(text.trim_end_matches("/s"))
}

impl Permissions {
    /// The user, if `--certificate` is given.
    fn certificate_users(&self, user: &str) -> Vec<String> {
        Vec::from_iter(self.certificate.then(|| user.to_owned()))
    }

    pub fn grants(&self, user: &str) -> Vec<Grant> {
        let grant = |operation: Operation, resource: Resource, pattern: &str| Grant {
            user: user.to_owned(),
            operation: operation.into(),
            resource: resource.into(),
            pattern: pattern.to_owned(),
        };
        let role = self.role.map(|role| match role {
            Role::Viewer => Operation::Describe,
            Role::Operator => Operation::Alter,
            Role::Admin => Operation::All,
        });
        let mut grants =
            Vec::from_iter(role.map(|operation| grant(operation, Resource::Cluster, "")));
        grants.extend(
            self.read.iter().map(|pattern| grant(Operation::Read, Resource::Topic, pattern)),
        );
        grants.extend(
            self.write.iter().map(|pattern| grant(Operation::Write, Resource::Topic, pattern)),
        );
        grants.extend(
            self.admin.iter().map(|pattern| grant(Operation::All, Resource::Topic, pattern)),
        );
        grants.extend(
            self.group.iter().map(|pattern| grant(Operation::Read, Resource::Group, pattern)),
        );
        grants.extend(
            self.group_admin.iter().map(|pattern| grant(Operation::All, Resource::Group, pattern)),
        );
        let ids = self.transactional_id.iter();
        grants
            .extend(ids.map(|pattern| grant(Operation::Write, Resource::TransactionalId, pattern)));
        grants
    }
}

impl GrantArgs {
    fn grants(&self) -> anyhow::Result<Vec<Grant>> {
        let grants = self.permissions.grants(&self.user);
        if grants.is_empty() && !self.permissions.certificate {
            return Err(ExitError::usage(
                "specify a permission: --read, --write, --admin, --group, --group-admin, \
                 --transactional-id, --role or --certificate",
            ));
        }
        Ok(grants)
    }
}

pub fn run(command: UserCommand) -> anyhow::Result<Exit> {
    let none = ChangeAccessRequest::default();
    let (change, args) = match command {
        UserCommand::List(args) => return runtime::run_until_interrupted(list(args)),
        UserCommand::Describe(args) => return runtime::run_until_interrupted(describe(args)),
        UserCommand::Delete(args) => return runtime::run_change(CHECK_COMMAND, delete(args)),
        UserCommand::Password(args) => return password::run(&args),
        UserCommand::Create(CreateArgs { permissions, no_token, token }) => {
            let change = ChangeAccessRequest {
                create_users: vec![token.user.clone()],
                create_grants: permissions.grants(&token.user),
                allow_certificates: permissions.certificate_users(&token.user),
                ..none
            };
            if !no_token {
                return runtime::run_change(CHECK_COMMAND, token::create(&token, change));
            }
            (change, token.change)
        }
        UserCommand::Grant(args) => {
            let allow_certificates = args.permissions.certificate_users(&args.user);
            (
                ChangeAccessRequest { create_grants: args.grants()?, allow_certificates, ..none },
                args.change,
            )
        }
        UserCommand::Revoke(args) => {
            let forbid_certificates = args.permissions.certificate_users(&args.user);
            (
                ChangeAccessRequest { revoke_grants: args.grants()?, forbid_certificates, ..none },
                args.change,
            )
        }
        UserCommand::Quota(QuotaArgs { user, produce, consume, change }) => (
            ChangeAccessRequest { set_quotas: vec![Quota { user, produce, consume }], ..none },
            change,
        ),
    };
    runtime::run_change(CHECK_COMMAND, args.apply(change))
}

async fn delete(args: DeleteArgs) -> anyhow::Result<Exit> {
    let question = format!("Delete {}, and revoke all their tokens?", args.users.join(", "));
    super::confirm::consent(args.confirm.yes || args.change.dry_run, &question).await?;
    args.change
        .apply(ChangeAccessRequest { delete_users: args.users, ..ChangeAccessRequest::default() })
        .await
}

pub(super) fn check_known(all: &DescribeAccessResponse, user: &str) -> anyhow::Result<()> {
    ensure!(
        user == EVERY_USER || all.users.iter().any(|known| known == user),
        "there is no user {user}; `dlog user list` shows the users"
    );
    Ok(())
}

async fn list(args: ShowArgs) -> anyhow::Result<Exit> {
    let all = access::describe(&args.client).await?;
    let users = User::all(&all);
    if args.output.is_json() {
        out::json(
            &json!({"closed": all.closed, "users": Value::from_iter(users.iter().map(show::user_json))}),
        )?;
    } else {
        out::print(&show::users_text(&users))?;
    }
    if !all.closed {
        out::note(
            "the cluster is open (authentication is off), so these permissions aren't enforced: \
             see dlog cluster close --dry-run",
        );
    }
    Ok(Exit::Done)
}

async fn describe(args: DescribeArgs) -> anyhow::Result<Exit> {
    let security = args.show.client.connect().await?.security();
    let own = security.who_am_i().await?;
    let all = if own.user == args.user && own.role != "admin" {
        // A user may see its own permissions.
        DescribeAccessResponse { users: vec![own.user], grants: own.grants, ..Default::default() }
    } else {
        security.describe().await?
    };
    check_known(&all, &args.user)?;
    let users = User::all(&all);
    let find = |name: &str| {
        users.iter().find(|user| user.name == name).cloned().unwrap_or_else(|| User::named(name))
    };
    if args.show.output.is_json() {
        out::json(&show::user_json(&find(&args.user)))?;
    } else {
        out::print(&show::user_text(&find(&args.user), &find(EVERY_USER)))?;
    }
    Ok(Exit::Done)
}
