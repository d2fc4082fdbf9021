//! Logins of browsers. The cookie holds the token itself, so no node keeps a session.

use super::authenticator::Credentials;
use super::guard::Guard;
use super::header;
use super::problem::Problem;
use super::response::{HttpResponse, HttpResult};
use super::routes::Call;
use dlog_client::v1::{Operation, Resource};
use dlog_format::base64;
use dlog_protocol::ClusterId;
use dlog_protocol::bearer::Bearer;
use dlog_protocol::token::NotAToken;
use serde::Serialize;
use tonic::codegen::http::HeaderMap;
use tonic::codegen::http::request::Parts;
use utoipa::ToSchema;

/// How long a browser keeps a login.
const COOKIE_SECONDS: u32 = 12 * 3600;

#[derive(Serialize, ToSchema)]
#[schema(as = Session)]
pub struct SessionJson<'a> {
    cluster: &'a str,
    /// Whether authentication is on
    closed: bool,
    #[schema(required)]
    user: Option<&'a str>,
    /// viewer, operator or admin; admin if authentication is off
    #[schema(required)]
    role: Option<&'a str>,
    /// Topic names, or prefixes that end with *
    read: Vec<&'a str>,
    write: Vec<&'a str>,
    admin: Vec<&'a str>,
    /// The same for the groups and queues that the user may use, change, and delete
    #[schema(required = false)]
    group: Vec<&'a str>,
    #[schema(required = false)]
    group_alter: Vec<&'a str>,
    #[schema(required = false)]
    group_delete: Vec<&'a str>,
    /// Whether there is a login to end
    logout: bool,
}

/// The cookie of one gateway. Cookies don't know ports, so its name says whose it is.
pub struct Cookie {
    name: String,
    needs_tls: bool,
}

impl Cookie {
    pub fn of_cluster(cluster: ClusterId) -> Cookie {
        Cookie { name: format!("__Host-dlog-{cluster}"), needs_tls: true }
    }

    pub fn of_console(port: u16) -> Cookie {
        Cookie { name: format!("dlog-console-{port}"), needs_tls: false }
    }

    /// The token in a request's cookie. A foreign page can't use it, even one that may call.
    pub fn read(&self, request: &Parts) -> Option<Result<Bearer, NotAToken>> {
        if Guard::is_foreign(request) {
            return None;
        }
        let lines = request.headers.get_all("cookie").into_iter();
        // Other programs' cookies for this host needn't be text.
        let mut pairs = lines
            .flat_map(|line| line.as_bytes().split(|byte| *byte == b';'))
            .flat_map(str::from_utf8);
        pairs
            .find_map(|pair| pair.trim().strip_prefix(&self.name)?.strip_prefix('='))
            .map(str::parse)
    }

    fn set(&self, value: &str, seconds: u32) -> String {
        let secure = if self.needs_tls { "; Secure" } else { "" };
        format!(
            "{}={value}; Path=/; Max-Age={seconds}; HttpOnly; SameSite=Strict{secure}",
            self.name
        )
    }
}

/// The credentials in a request's `Authorization`.
pub fn credentials(request: &Parts) -> Credentials {
    // A browser that has once sent Basic credentials adds them by itself, as it does a cookie. So a
    // foreign page can't use them either.
    if let Some(credentials) = basic(&request.headers)
        && !Guard::is_foreign(request)
    {
        return credentials;
    }
    Credentials { token: bearer(&request.headers), user: None }
}

fn bearer(headers: &HeaderMap) -> Option<Result<Bearer, NotAToken>> {
    headers.get("authorization").map(|value| Bearer::from_header(value.as_bytes()))
}

/// Basic authentication, with a token as the password.
fn basic(headers: &HeaderMap) -> Option<Credentials> {
    let value = header(headers, "authorization")?;
    let (_, encoded) =
        value.split_once(' ').filter(|(scheme, _)| scheme.eq_ignore_ascii_case("basic"))?;
    let pair = String::from_utf8(base64::decode(encoded.trim())?).ok()?;
    let (user, password) = pair.split_once(':')?;
    let token = password.parse().map(Bearer::Token);
    // Without a token, the name may belong to the login of a proxy.
    Some(Credentials { user: token.is_ok().then(|| user.to_owned()), token: Some(token) })
}

/// Tells a page who its user is and what it may show.
pub async fn show(call: Call) -> HttpResult {
    call.query.end()?;
    let me = call.caller.client.security().who_am_i().await?;
    let role = if me.closed { &me.role } else { "admin" };
    let patterns = |resource: Resource, wanted: Operation| -> Vec<&str> {
        let grants = me.grants.iter().filter(|grant| grant.resource() == resource);
        let granted = grants.filter(|grant| [wanted, Operation::All].contains(&grant.operation()));
        if role == "admin" { vec!["*"] } else { granted.map(|grant| &*grant.pattern).collect() }
    };
    Ok(HttpResponse::json(&SessionJson {
        cluster: &call.gateway.cluster_name,
        closed: me.closed,
        user: Some(me.user.as_str()).filter(|user| !user.is_empty()),
        role: Some(role).filter(|role| !role.is_empty()),
        read: patterns(Resource::Topic, Operation::Read),
        write: patterns(Resource::Topic, Operation::Write),
        admin: patterns(Resource::Topic, Operation::All),
        group: patterns(Resource::Group, Operation::Read),
        group_alter: patterns(Resource::Group, Operation::AlterConfigs),
        group_delete: patterns(Resource::Group, Operation::Delete),
        logout: me.closed && call.gateway.cookie.needs_tls,
    }))
}

/// Puts the token with which the request has come in into the cookie.
pub async fn begin(call: Call) -> HttpResult {
    let token = bearer(&call.headers)
        .and_then(Result::ok)
        .filter(|token| matches!(token, Bearer::Token(_)));
    let token = token.ok_or_else(|| {
        Problem::invalid("a login needs the header Authorization: Bearer TOKEN, and takes no JWT")
    })?;
    let cookie = call.gateway.cookie.set(token.reveal(), COOKIE_SECONDS);
    Ok(show(call).await?.with("set-cookie", cookie))
}

pub async fn end(call: Call) -> HttpResult {
    call.query.end()?;
    Ok(HttpResponse::empty().with("set-cookie", call.gateway.cookie.set("", 0)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_protocol::token::Token;
    use tonic::codegen::http::Request;

    #[test]
    fn only_the_own_page_logs_in_by_the_own_cookie() {
        let token = Token::draw();
        let read = |port, site| {
            let request = Request::get("/").header("sec-fetch-site", site).header("cookie", "a=b");
            let cookies = format!("c=ü; dlog-console-7400={}", token.reveal());
            let request = request.header("cookie", cookies.into_bytes());
            let found =
                Cookie::of_console(port).read(&request.body(()).expect("a request").into_parts().0);
            found.map(|found| found.expect("whole").hash())
        };
        assert_eq!(read(7400, "same-origin"), Some(token.hash()));
        assert_eq!([read(7400, "same-site"), read(740, "same-origin")], [None, None]);
    }

    #[test]
    fn basic_credentials_are_a_user_and_a_token_and_not_for_foreign_pages() {
        let token = Token::draw();
        let read = |password: &str, site: &str| {
            let value = format!("basic {}", base64::encode(format!("shop:{password}").as_bytes()));
            let request =
                Request::get("/").header("sec-fetch-site", site).header("authorization", value);
            let found = credentials(&request.body(()).expect("a request").into_parts().0);
            (found.user, found.token.expect("a header").map(|token| token.hash()))
        };
        assert_eq!(read(token.reveal(), "none"), (Some("shop".to_owned()), Ok(token.hash())));
        assert_eq!(read(token.reveal(), "cross-site"), (None, Err(NotAToken::Other)));
        assert_eq!(read("of a proxy", "none"), (None, Err(NotAToken::Other)));
    }
}
