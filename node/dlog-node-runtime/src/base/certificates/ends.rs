//! When the certificates of a node's folder end, and how early that must be told.

use dlog_protocol::tls::certificates::{CA, CERTIFICATE, Fields, WARN_AHEAD};
use dlog_protocol::tls::{self, NODE_NAME};
use jiff::{SignedDuration, Timestamp};

/// How long before the end of a node's chain the cluster is unhealthy.
const UNHEALTHY_AHEAD: SignedDuration = SignedDuration::from_hours(3 * 24);
/// A program renews a certificate with such a life, usually after two thirds of it.
const SHORT_LIFE_MAX: SignedDuration = SignedDuration::from_hours(10 * 24);
const PEM_END: &str = "-----END CERTIFICATE-----";

/// The end of one certificate.
#[derive(Clone, Debug)]
pub struct End {
    pub file: &'static str,
    pub subject: String,
    pub at: Timestamp,
    pub warns_from: Timestamp,
    /// `None` if only some clients depend on it.
    pub is_unhealthy_from: Option<Timestamp>,
}

impl End {
    fn of(file: &'static str, fields: &Fields) -> End {
        let at = fields.until;
        let life = fields.from.duration_until(fields.until);
        let is_short_lived = !fields.is_ca && life <= SHORT_LIFE_MAX;
        let (warning, failure) =
            if is_short_lived { (life / 4, life / 10) } else { (WARN_AHEAD, UNHEALTHY_AHEAD) };
        let is_unhealthy_from = [CA, CERTIFICATE].contains(&file).then(|| at - failure);
        End {
            file,
            subject: fields.subject.clone(),
            at,
            warns_from: at - warning,
            is_unhealthy_from,
        }
    }
}

/// The ends of the node's certificate, its intermediates, and the CA that they lead to.
pub(super) fn of_node(ca: &str, chain: &[u8]) -> anyhow::Result<Vec<End>> {
    // An old CA and its successor may have one name, so only the signatures tell which is used.
    let used = ca
        .split_inclusive(PEM_END)
        .filter(|one| tls::check(one.as_bytes(), chain, NODE_NAME).is_ok());
    let root =
        used.flat_map(|one| Fields::of_all(one.as_bytes())).flatten().max_by_key(|root| root.until);
    let mut ends = of_chain(CERTIFICATE, chain, root.as_ref())?;
    ends.extend(root.map(|root| End::of(CA, &root)));
    Ok(ends)
}

/// The ends of a file's first certificate and of its issuers there, up to `root`.
pub(super) fn of_chain(
    file: &'static str,
    pem: &[u8],
    root: Option<&Fields>,
) -> anyhow::Result<Vec<End>> {
    let all = Fields::of_all(pem)?;
    let issuer = |link: &&Fields| {
        let is_last = link.is_self_signed() || root.is_some_and(|root| root.subject == link.issuer);
        if is_last { None } else { longest_lived(&all, &link.issuer) }
    };
    Ok(std::iter::successors(all.first(), issuer)
        .take(all.len())
        .map(|link| End::of(file, link))
        .collect())
}

/// The ends of a file's CAs, but for those that one of the same name replaces.
pub(super) fn of_cas(file: &'static str, pem: &[u8]) -> anyhow::Result<Vec<End>> {
    let all = Fields::of_all(pem)?;
    Ok(all
        .iter()
        .filter_map(|ca| longest_lived(&all, &ca.subject))
        .map(|ca| End::of(file, ca))
        .collect())
}

fn longest_lived<'a>(all: &'a [Fields], subject: &str) -> Option<&'a Fields> {
    all.iter().filter(|fields| fields.subject == subject).max_by_key(|fields| fields.until)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_life_has_a_short_notice() {
        for (life_hours, is_ca, notice_hours) in
            [(40, false, [10, 4]), (40, true, [720, 72]), (2160, false, [720, 72])]
        {
            let (from, (names, subject, common_name, issuer)) =
                (Timestamp::UNIX_EPOCH, Default::default());
            let until = from + SignedDuration::from_hours(life_hours);
            let end = End::of(
                CERTIFICATE,
                &Fields { from, until, names, subject, common_name, issuer, is_ca },
            );
            let notices = [end.warns_from, end.is_unhealthy_from.expect("nodes need it")];
            assert_eq!(notices.map(|from| from.duration_until(until).as_hours()), notice_hours);
        }
    }
}
