//! Tests with realistic and invalid kubeconfigs.

use super::*;

const ONE: &str = r#"
        clusters: [{name: c, cluster: {server: "https://127.0.0.1:1"}}]
        users: [{name: u, user: {token: one}}]
        contexts: [{name: x, context: {cluster: c, user: u, namespace: team}}]
        current-context: x"#;

fn parse(text: &str) -> Result<Kubeconfig, String> {
    Kubeconfig::parse(&decoded(text.as_bytes())?, Path::new("/etc/site"))
}

fn chosen(text: &str, context: Option<&str>) -> Result<Config, String> {
    let config = parse(text)?.configuration(context);
    config.map_err(|error| error.to_string())
}

#[test]
fn common_kubeconfigs_parse() {
    let json = r#"{"clusters": [{"name": "c", "cluster": {"server": "https://127.0.0.1:1"}}], "users": null,
            "contexts": [{"name": "x", "context": {"cluster": "c", "namespace": "team"}}], "current-context": "x"}"#;
    let texts = [
        ONE.to_owned(),
        ONE.replace('\n', "\r\n"),
        format!("\u{feff}{}", ONE.replace("        ", "").trim_start()),
        json.to_owned(),
        format!("\u{feff}{json}"),
        // Only the first document counts.
        format!("{ONE}\n---\ncurrent-context: other\n"),
        // Empty values count as missing.
        ONE.replace(
            "server:",
            "certificate-authority-data: '', proxy-url: '', server:",
        ),
    ];
    for text in texts {
        let config = chosen(&text, None).unwrap_or_else(|why| panic!("{why}: {text}"));
        assert_eq!(config.cluster_url, "https://127.0.0.1:1/", "{text}");
        assert_eq!(config.default_namespace, "team", "{text}");
    }
}

/// `base64` wraps its output, and users paste it as a block.
#[test]
fn base64_may_have_line_breaks() {
    let text = "clusters: [{name: c, cluster: {certificate-authority-data: \"YWJj\\nZGVm\\r\\n\"}}]\n\
                users: [{name: u, user: {client-key-data: \"\\n\", client-certificate-data: \"YQ==\\n\"}}]";
    let read = parse(text).unwrap();
    let authority = read.clusters["c"].certificate_authority_data.as_deref();
    assert_eq!(authority, Some("YWJjZGVm"));
    let user = &read.users["u"];
    assert_eq!(user.client_certificate_data.as_deref(), Some("YQ=="));
    assert!(user.client_key_data.is_none());
}

#[test]
fn powershell_utf_16_files_are_decoded() {
    let units = "\u{feff}kind: Config".encode_utf16();
    let bytes: Vec<u8> = units.flat_map(u16::to_le_bytes).collect();
    assert_eq!(decoded(&bytes).as_deref(), Ok("kind: Config"));
}

#[test]
fn invalid_kubeconfig_is_an_error() {
    let twice = ONE.replace("users: [", "users: [{name: u, user: {token: two}}, ");
    for (text, why) in [
        ("clusters: [\n", "did not find"),
        ("[]", "must be a map"),
        ("hello", "must be a map"),
        (
            &format!("kind: Secret\n{}", ONE.trim()),
            "kind is \"Secret\"",
        ),
        (&ONE.replace("token: one", "token: 5"), "user u: "),
        (&twice, "two entries named u"),
        (
            &ONE.replace("cluster: c", "cluster: d"),
            "cluster d is not defined",
        ),
        (&ONE.replace("cluster: c,", ""), "no cluster is specified"),
        (&ONE.replace("user: u", "user: v"), "user v is not defined"),
        (
            &ONE.replace("context: x", "context: y"),
            "context y is not in the kubeconfig; available contexts: x",
        ),
        (&ONE.replace("current-context: x", ""), "no current context"),
        ("", "no current context"),
    ] {
        let text = text.replace("        ", "");
        let error = chosen(&text, None).unwrap_err();
        assert!(error.contains(why), "{text}: {error}");
    }
}

#[test]
fn first_file_wins_for_each_entry() {
    let first = "users: [{name: u, user: {token: first}}]\ncurrent-context: ''";
    let merged = parse(first).unwrap().or(parse(ONE).unwrap());
    let config = merged.configuration(None).unwrap();
    let serialized = serde_json::to_value(&config.auth_info).unwrap();
    assert_eq!(serialized["token"], "first");
    assert_eq!(config.default_namespace, "team");
}

#[test]
fn paths_are_relative_to_their_kubeconfig() {
    let text = "users: [{name: u, user: {tokenFile: t, client-key: /k, exec: {command: ./p}}}, \
                {name: v, user: {exec: {command: aws, env: [{name: A}]}}}]";
    let users = parse(text).unwrap().users;
    assert_eq!(users["u"].token_file.as_deref(), Some("/etc/site/t"));
    assert_eq!(users["u"].client_key.as_deref(), Some("/k"));
    let command = |user: &str| users[user].exec.as_ref().unwrap().command.clone().unwrap();
    assert_eq!((&*command("u"), &*command("v")), ("/etc/site/./p", "aws"));
}

#[test]
fn kubeconfig_list_skips_missing_but_not_invalid_files() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name);
    std::fs::write(path("good"), ONE).unwrap();
    std::fs::write(path("empty"), "").unwrap();
    std::fs::write(path("bad"), "clusters: [\n").unwrap();
    let read = |names: &[&str]| {
        let list = std::env::join_paths(names.iter().map(|name| path(name))).unwrap();
        let read = Kubeconfig::read_list(&list).and_then(|it| it.configuration(None));
        read.map(drop).map_err(|error| error.to_string())
    };
    assert_eq!(read(&["none", "good"]), Ok(()));
    assert_eq!(read(&["empty", "good"]), Ok(()));
    for (names, why) in [
        (&["good", "bad"][..], "bad is invalid"),
        (&["none"], "none of the files in KUBECONFIG exist"),
        (&["empty"], "no current context"),
        (&["good", "."], "failed to read kubeconfig"),
    ] {
        let error = read(names).unwrap_err();
        assert!(error.contains(why), "{names:?}: {error}");
    }
}
