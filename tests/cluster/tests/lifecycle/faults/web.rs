//! HTTP by curl, which can fail without failing the test.

use crate::lifecycle::life::Life;

/// The words of a request to a node, with the life's login.
pub fn curl(life: &Life, node: usize, path: &str) -> Vec<String> {
    let mut words = ["curl", "--silent", "--show-error", "--fail", "--noproxy", "*"]
        .map(str::to_owned)
        .to_vec();
    let address = life.cluster().nodes[node].options().client_address();
    let Some(login) = life.user_login() else {
        words.push(format!("http://{address}{path}"));
        return words;
    };
    let ca = life.dir.join("curl-ca.pem");
    if !ca.exists() {
        std::fs::write(&ca, login.ca()).expect("a small file");
    }
    let token = login.token().expect("a user's login").reveal().to_owned();
    words.extend([
        "--cacert".to_owned(),
        ca.display().to_string(),
        "--oauth2-bearer".to_owned(),
        token,
    ]);
    words.push(format!("https://{address}{path}"));
    words
}
