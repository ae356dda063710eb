//! Tests with realistic and invalid kubeconfigs.

use super::*;

const ONE: &str = r#"
        clusters: [{name: c, cluster: {server: "https://127.0.0.1:1"}}]
        users: [{name: u, user: {token: one}}]
        contexts: [{name: x, context: {cluster: c, user: u, namespace: team}}]
        current-context: x"#;

fn parse(text: &str) -> Result<File, String> {
    File::parse(text.as_bytes(), "/etc/site".into())
}

fn chosen(text: &str, context: Option<&str>) -> Result<Config, String> {
    let selected = select(&[parse(text)?], context).map_err(|error| error.to_string())?;
    Ok(selected.config)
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
        // The last of two equal keys counts.
        format!("        current-context: other{ONE}"),
        ONE.replace(
            "contexts: [",
            "contexts: [{name: new, context: {}}, {name: 12e4567}, ",
        ),
        ONE.replace(
            "server:",
            "extensions: [{name: e, extension: 12e4567}], server:",
        ),
        ONE.replace("server:", "insecure-skip-tls-verify: yes, server:"),
        ONE.replace(
            "token: one",
            "exec: {command: p, interactiveMode: '', env: null}",
        ),
        ONE.replace("token: one", "auth-provider: {name: gcp, config: null}"),
        ONE.replace("users: [", "users: [null, {name: null, user: null}, "),
        // Empty values count as missing.
        ONE.replace(
            "server:",
            "certificate-authority: '', certificate-authority-data: '', proxy-url: '', server:",
        ),
    ];
    for text in texts {
        let config = chosen(&text, None).unwrap_or_else(|why| panic!("{why}: {text}"));
        assert_eq!(config.cluster_url, "https://127.0.0.1:1/", "{text}");
        assert_eq!(config.default_namespace, "team", "{text}");
    }
}

#[test]
fn thousands_of_users_may_share_an_anchor() {
    let users = "{name: other, user: *shared}, ".repeat(10_000);
    let shared = "{name: first, user: &shared {as-groups: [a, b, c, d, e, f, g, h, i, j, k, l, m, o, p, q, r, s, t, u]}}";
    let text = ONE.replace("users: [", &format!("users: [{shared}, {users}"));
    assert_eq!(chosen(&text, None).unwrap().default_namespace, "team");
}

/// `base64` wraps its output, and users paste it as a block.
#[test]
fn base64_may_have_line_breaks() {
    let text = "clusters: [{name: c, cluster: {certificate-authority-data: \"YWJj\\nZGVm\\r\\n\"}}]\n\
                users: [{name: u, user: {client-key-data: \"\\n\", client-certificate-data: \"YQ==\\n\"}}]";
    let files = [parse(text).unwrap()];
    let authority = cluster(&files, "c").unwrap().certificate_authority_data;
    assert_eq!(authority.as_deref(), Some("YWJjZGVm"));
    let user = user(&files, "u").unwrap();
    assert_eq!(user.client_certificate_data.as_deref(), Some("YQ=="));
    assert!(user.client_key_data.is_none());
}

#[test]
fn powershell_utf_16_files_are_decoded() {
    let units = "\u{feff}current-context: x".encode_utf16();
    let bytes: Vec<u8> = units.flat_map(u16::to_le_bytes).collect();
    let file = File::parse(&bytes, PathBuf::new()).unwrap();
    assert_eq!(file.current_context.as_deref(), Some("x"));
}

#[test]
fn error_never_quotes_a_token() {
    for user in [
        "{token: 314159}",
        "{token: [314159a}",
        "{token: '314159a}",
        "{token: 314159a, as: @}",
        "{token: *314159a}",
        "{exec: {args: --token=314159a}}",
        "314159a",
    ] {
        let error = chosen(&ONE.replace("{token: one}", user), None).unwrap_err();
        assert!(!error.contains("314159"), "{error}");
    }
}

/// Without a kubeconfig, the caller would select the pod's cluster.
#[test]
fn invalid_kubeconfig_is_not_a_missing_one() {
    let file = tempfile::NamedTempFile::new().unwrap();
    for text in ["", "[", "kind: Secret", "current-context: x"] {
        std::fs::write(&file, text).unwrap();
        assert!(configuration(Some(file.path()), None).is_err(), "{text}");
    }
}

#[test]
fn invalid_kubeconfig_is_an_error() {
    let nested = format!("unknown: {}{}", "[".repeat(65), "]".repeat(65));
    for (text, why) in [
        ("clusters: [\n", "line 1"),
        ("[]", "expected mapping"),
        ("hello", "expected mapping"),
        (&nested, "Depth"),
        (&ONE.replace("token: one", "token: 5"), "user u has a"),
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
    let files = [first, ONE].map(|text| parse(text).unwrap());
    let config = select(&files, None).unwrap().config;
    let serialized = serde_json::to_value(&config.auth_info).unwrap();
    assert_eq!(serialized["token"], "first");
    assert_eq!(config.default_namespace, "team");
}

#[test]
fn paths_are_relative_to_their_kubeconfig() {
    let text = "users: [{name: u, user: {tokenFile: t, client-key: /k, exec: {command: ./p}}}, \
                {name: v, user: {exec: {command: aws, env: [{name: A}]}}}]";
    let files = [parse(text).unwrap()];
    let [with_paths, with_name] = ["u", "v"].map(|name| user(&files, name).unwrap());
    assert_eq!(with_paths.token_file.as_deref(), Some("/etc/site/t"));
    assert_eq!(with_paths.client_key.as_deref(), Some("/k"));
    let commands = [with_paths, with_name].map(|user| user.exec.unwrap().command.unwrap());
    assert_eq!(commands, ["/etc/site/./p", "aws"]);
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
        let read = read_list(&list).and_then(|files| select(&files, None));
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
