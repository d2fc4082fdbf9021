//! Users, tokens and grants, as commands change them and as the state store keeps them.

use super::*;
use crate::catalogue::AuditEntry;
use crate::{Catalogue, Command, CommandBody, CommandId, CommandOutcome};
use dlog_core::limits::{AUDIT_ENTRIES_MAX, USERS_MAX};
use proptest::prelude::*;
use proptest::sample::select;
use std::collections::BTreeMap;

/// A catalogue, and a state store that gets its changes.
#[derive(Default)]
struct Stored {
    catalogue: Catalogue,
    store: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl Stored {
    fn apply_as(&mut self, id: u64, change: ChangeAccess) -> Result<(), String> {
        self.apply_body(id, CommandBody::ChangeAccess(change))
    }

    fn apply_body(&mut self, id: u64, body: CommandBody) -> Result<(), String> {
        let audit = Some(AuditEntry { user: "ada".into(), ..AuditEntry::default() });
        let command = Command { id: CommandId(id.into()), body, audit };
        let applied = self.catalogue.apply(self.catalogue.applied().next(), &command.encode());
        for change in applied.changes {
            match change.value {
                Some(value) => self.store.insert(change.key, value),
                None => self.store.remove(&change.key),
            };
        }
        assert_eq!(
            CommandOutcome::decode(&applied.outcome.encode()).as_ref(),
            Some(&applied.outcome)
        );
        match applied.outcome {
            CommandOutcome::Rejected(rejection) => Err(rejection.message),
            _ => Ok(()),
        }
    }

    fn apply(&mut self, change: ChangeAccess) -> Result<(), String> {
        self.apply_as(self.catalogue.applied().next().0, change)
    }

    fn assert_loads(&self) {
        assert_eq!(
            Catalogue::load(self.catalogue.applied(), &self.store).as_ref(),
            Ok(&self.catalogue)
        );
        assert_eq!(self.catalogue.entries(), Vec::from_iter(self.store.clone()));
    }
}

fn shop() -> ChangeAccess {
    let token = TokenInfo {
        id: "abcdefghij".into(),
        user: "shop".into(),
        hash: vec![b'h'; 32],
        made_ms: 5,
        ..TokenInfo::default()
    };
    ChangeAccess {
        create_users: vec!["shop".into()],
        set_quotas: vec![SetQuota { user: "shop".into(), produce: Some(7), consume: None }],
        create_grants: vec![Grant::new("shop", Operation::Write, Resource::Topic, "orders*")],
        create_tokens: vec![token],
        revoke_certificates: vec![vec![b'f'; 32]],
        closed: Some(true),
        ..ChangeAccess::default()
    }
}

/// A change here makes the state stores of closed clusters unreadable.
#[test]
fn golden_entries() {
    let golden: [(&[u8], &[u8]); 6] = [
        (b"access", b"\x08\x01\x10\x01\x1a\x00"),
        (b"change/\0\0\0\0\0\0\0\x01", b"\x0a\x03ada"),
        (b"grant/shop/\x02\x04\x01orders", b""),
        (b"revoked/ffffffffffffffffffffffffffffffff", b""),
        (
            b"token/abcdefghij",
            b"\x0a\x0aabcdefghij\x12\x04shop\x1a\x20hhhhhhhhhhhhhhhhhhhhhhhhhhhhhhhh\x20\x05",
        ),
        (b"user/shop", b"\x08\x07"),
    ];
    let mut stored = Stored::default();
    stored.apply(shop()).expect("valid");
    for (key, value) in golden {
        assert_eq!(stored.store.get(key).map(Vec::as_slice), Some(value), "{}", key.escape_ascii());
    }
    let loaded = Catalogue::load(stored.catalogue.applied(), golden).expect("a catalogue");
    assert_eq!(loaded.access(), stored.catalogue.access());
}

#[test]
fn a_rejected_command_changes_nothing() {
    let grant = |user, pattern| vec![Grant::new(user, Operation::Read, Resource::Topic, pattern)];
    let crowd = (0..USERS_MAX).map(|number| format!("u{number}")).chain(["shop".into()]).collect();
    for (change, says) in [
        (
            ChangeAccess { create_users: vec!["shop".into(), "a.b".into()], ..shop() },
            "no name for a user",
        ),
        (ChangeAccess { create_users: vec!["shop".into(); 2], ..shop() }, "exists"),
        (ChangeAccess { create_users: crowd, ..shop() }, "at most 10000 users"),
        (ChangeAccess { create_grants: grant("nobody", "t"), ..shop() }, "no user"),
        (ChangeAccess { create_grants: grant("shop", "a*b"), ..shop() }, "only at the end"),
        (
            ChangeAccess {
                create_grants: vec![Grant { user: "shop".into(), ..Grant::default() }],
                ..shop()
            },
            "operation",
        ),
        (ChangeAccess { revoke_grants: grant("shop", "t"), ..shop() }, "has no grant"),
        (ChangeAccess { revoke_certificates: vec![vec![1]], ..shop() }, "32 bytes"),
    ] {
        let mut stored = Stored::default();
        let why = stored.apply(change).expect_err(says);
        assert!(why.contains(says), "{why}");
        assert_eq!(
            (&**stored.catalogue.access(), stored.catalogue.audit().count()),
            (&Access::default(), 0)
        );
        stored.assert_loads();
    }
}

#[test]
fn a_new_user_inherits_nothing_from_a_deleted_one() {
    let mut stored = Stored::default();
    stored.apply(shop()).expect("valid");
    let names = vec!["shop".to_owned()];
    stored
        .apply(ChangeAccess {
            delete_users: names.clone(),
            create_users: names,
            ..ChangeAccess::default()
        })
        .expect("valid");
    let access = stored.catalogue.access();
    assert_eq!(
        (access.tokens().count(), access.grants().count(), access.quota("shop")),
        (0, 0, Quota::default())
    );
    stored.assert_loads();
}

#[test]
fn a_revocation_never_lengthens_a_life() {
    let mut stored = Stored::default();
    stored.apply(shop()).expect("valid");
    for (at_ms, left) in [(Some(50), Some(50)), (Some(90), Some(50)), (None, None)] {
        let end_tokens = vec![EndToken { id: "abcdefghij".into(), at_ms }];
        stored.apply(ChangeAccess { end_tokens, ..ChangeAccess::default() }).expect("valid");
        assert_eq!(
            stored.catalogue.access().token("abcdefghij").map(|token| token.expires_ms),
            left.map(Some)
        );
    }
}

#[test]
fn the_audit_has_each_change_once_and_is_bounded() {
    let mut stored = Stored::default();
    let close = |closed| ChangeAccess { closed: Some(closed), ..ChangeAccess::default() };
    stored.apply_as(1, shop()).expect("valid");
    stored.apply_as(1, shop()).expect("a retry");
    stored.apply(close(true)).expect("changes nothing");
    assert_eq!(stored.catalogue.audit().count(), 1);
    (0..AUDIT_ENTRIES_MAX).for_each(|turn| stored.apply(close(turn % 2 == 1)).expect("valid"));
    assert_eq!(stored.catalogue.audit().count(), AUDIT_ENTRIES_MAX);
    stored.assert_loads();
}

/// The rules of the manual, applied to one grant after the other.
fn naively_allows(grants: &BTreeSet<Grant>, asked: &Grant) -> bool {
    use Operation::*;
    let (wanted, user) = (asked.operation(), &asked.user);
    let is_own = asked.name == *user || asked.name.starts_with(&format!("{user}."));
    let allows = |grant: &Grant| {
        let held = grant.operation();
        let named = if grant.is_prefix {
            asked.name.starts_with(&grant.name)
        } else {
            asked.name == grant.name
        };
        let implied = matches!(
            (held, wanted),
            (All, _)
                | (Read | Write | Delete | Alter, Describe)
                | (Read | Write | AlterConfigs, DescribeConfigs)
        );
        let by_role = matches!(
            (held, wanted),
            (All, _) | (Describe | Alter, Describe | DescribeConfigs) | (Create, Create)
        );
        (grant.resource == asked.resource && named && (held == wanted || implied))
            || (grant.resource() == Resource::Cluster && by_role)
    };
    (is_own && asked.resource() == Resource::Group)
        || grants.iter().filter(|grant| grant.user == *user || grant.user == "*").any(allows)
}

fn any_grant(users: &'static [&'static str], star: &'static str) -> impl Strategy<Value = Grant> {
    let named = prop_oneof![
        6 => (Just(Resource::Topic), "[ab]{1,4}", star),
        6 => (Just(Resource::Group), "[a.äö]{1,3}", star),
        1 => (Just(Resource::Topic), "", star),
        1 => (Just(Resource::Cluster), "", ""),
    ];
    (select(users), select(Vec::from_iter(Operation::all())), named)
        .prop_map(|(user, operation, (resource, name, star))| {
            Grant::new(user, operation, resource, &(name + &star))
        })
        .prop_filter("a valid one", |grant| grant.check().is_ok())
}

#[test]
fn a_password_is_stored_unseen_and_goes_with_its_user() {
    let (mut stored, secret) = (Stored::default(), Secret(vec![199; 32]));
    let name = PasswordName { user: "shop".into(), mechanism: "M".into() };
    let password =
        Password { name: name.clone(), stored_key: secret.clone(), ..Password::default() };
    let set = ChangeAccess {
        set_passwords: vec![password],
        decoy_key: Some(secret),
        ..ChangeAccess::default()
    };
    assert!(stored.apply(set.clone()).is_err() && !format!("{set:?}").contains("199"));
    let set = ChangeAccess { ensure_users: vec!["shop".into()], ..set };
    let anew = ChangeAccess { delete_passwords: vec![name.clone()], ..set.clone() };
    let since = [set.clone(), set, anew].map(|change| {
        stored.apply(change).expect("valid");
        stored.assert_loads();
        stored.catalogue.access().passwords().get(&name).expect("it is set").since
    });
    assert_eq!(since, [0, 0, 2]);
    stored
        .apply(ChangeAccess { delete_users: vec!["shop".into()], ..ChangeAccess::default() })
        .expect("valid");
    stored.assert_loads();
    assert!(stored.catalogue.access().passwords().is_empty());
    assert!(
        !Access::default().allows("shop.eu", Operation::Read, Resource::Group, "shop.eu"),
        "that is shop's"
    );
}

#[test]
fn an_anonymous_client_owns_no_names_and_has_no_role() {
    let mut stored = Stored::default();
    let on_cluster = |operation| Grant::new(ANONYMOUS, operation, Resource::Cluster, "");
    let create_grants = vec![on_cluster(Operation::All), on_cluster(Operation::Create)];
    let change = ChangeAccess {
        create_users: vec![ANONYMOUS.into()],
        create_grants,
        ..ChangeAccess::default()
    };
    stored.apply(change).expect("valid");
    let access = stored.catalogue.access();
    assert!(
        access.has_role(ANONYMOUS)
            && access.allows_anonymous(Operation::Create, Resource::Topic, "t")
    );
    for (resource, name) in
        [(Resource::Group, ANONYMOUS), (Resource::Topic, "t"), (Resource::Cluster, "")]
    {
        assert!(
            access.allows(ANONYMOUS, Operation::Describe, resource, name),
            "with a login, it is any user"
        );
        assert!(!access.allows_anonymous(Operation::Describe, resource, name), "{resource:?}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn sorted_rights_agree_with_a_look_at_each_grant(
        steps in prop::collection::vec((any_grant(&["a", "aa", "*"], "[*]?"), prop::option::weighted(0.3, any::<prop::sample::Index>())), 1..40),
        questions in prop::collection::vec(any_grant(&["a", "aa"], ""), 60),
    ) {
        let (mut stored, mut grants) = (Stored::default(), BTreeSet::<Grant>::new());
        stored.apply(ChangeAccess { create_users: vec!["a".into(), "aa".into()], ..ChangeAccess::default() }).expect("valid");
        for (new, gone) in steps {
            let gone = gone.filter(|_| !grants.is_empty()).and_then(|at| grants.iter().nth(at.index(grants.len()))).cloned();
            grants.retain(|grant| Some(grant) != gone.as_ref());
            grants.insert(new.clone());
            let change = ChangeAccess { revoke_grants: Vec::from_iter(gone), create_grants: vec![new], ..ChangeAccess::default() };
            stored.apply(change).expect("valid");
            stored.assert_loads();
            let access = stored.catalogue.access();
            prop_assert_eq!(&BTreeSet::from_iter(access.grants()), &grants);
            for asked in &questions {
                let allowed = access.allows(&asked.user, asked.operation(), asked.resource(), &asked.name);
                prop_assert_eq!(allowed, naively_allows(&grants, asked), "{:?}", asked);
            }
        }
    }
}

#[test]
fn level_11_allows_certificates_for_those_with_a_role_and_no_other_login() {
    let mut stored = Stored::default();
    stored.apply(shop()).expect("valid");
    let admin = |user| Grant::new(user, Operation::All, Resource::Cluster, "");
    let change = ChangeAccess {
        create_users: vec!["ops".into(), "plain".into()],
        create_grants: vec![admin("ops"), admin("shop")],
        ..ChangeAccess::default()
    };
    stored.apply(change).expect("valid");
    let raise = CommandBody::RaiseLevel(crate::RaiseLevel { level: 11 });
    stored.apply_body(99, raise).expect("valid");
    assert_eq!(Vec::from_iter(stored.catalogue.access().certificate_users()), ["ops"]);
    assert_eq!(stored.catalogue.access().role_holders_by_login().1, ["shop"]);
    stored.assert_loads();

    let delete = ChangeAccess { delete_users: vec!["ops".into()], ..ChangeAccess::default() };
    stored.apply(delete).expect("valid");
    assert!(stored.catalogue.access().certificate_users().is_empty());
    stored.assert_loads();
}
