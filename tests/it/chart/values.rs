//! Tests the chart's values: schema validation, and the forms of the image's name.

use serde_json::{Value, json};

use super::helm::{Helm, rendered};
use super::render::{NEWEST, find};
use crate::support::{read_repository_file, repository};

/// Covers values that have the correct type but are invalid on any cluster, and some that are unusual but valid.
#[tokio::test]
async fn invalid_values_are_rejected() {
    let helm = Helm::offline().await;
    let rejected = [
        r#"nameOverride="my app""#,
        r#"fullnameOverride="Sluice""#,
        r#"commonLabels={"team": "a b"}"#,
        r#"controller.podLabels={"a/b/c": "x"}"#,
        r#"global.imageRegistry="https://mirror.invalid""#,
        r#"image.registry="https://registry.invalid""#,
        r#"image.repository="sluice:v1""#,
        r#"image.tag="v1 ""#,
        r#"imagePullSecrets=[{"name": ""}]"#,
        r#"extraArgs=[""]"#,
        r#"extraEnv=[{"name": "A", "valu": "b"}]"#,
        r#"controller.resources={"memory": "64Mi"}"#,
        r#"controller.resources.limits={"memory": "64MB"}"#,
        r#"controller.priorityClassName="Very High""#,
        r#"controller.nodeSelector={"zone": "a,b"}"#,
        r#"controller.tolerations=[{"operator": "exists"}]"#,
        r#"controller.affinity={"nodeAffinty": {}}"#,
        r#"controller.topologySpreadConstraints=[{"topologyKey": "zone"}]"#,
        r#"serviceAccount.name="a b""#,
        r#"flowSchema.priorityLevel="""#,
    ];
    let accepted = [
        r#"fullnameOverride="sluice-""#,
        r#"commonLabels={"example.com/Team_1": ""}"#,
        r#"image.registry="[fd00::1]:5000/team/""#,
        r#"image.repository="team/sluice""#,
        r#"extraEnv=[{"name": "IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}]"#,
        r#"controller.resources={"limits": {"cpu": 0.5, "memory": "1e9"}, "requests": null}"#,
        r#"controller.tolerations=[{"operator": "Exists"}]"#,
    ];
    // A single run reports all invalid values.
    let error = helm.template(NEWEST, &rejected).await.unwrap_err();
    for value in rejected {
        let (path, _) = value.split_once('=').unwrap();
        let pointer = format!("at '/{}", path.replace('.', "/"));
        assert!(error.contains(&pointer), "{value}: {error}");
    }
    rendered(NEWEST, &accepted).await;
}

#[tokio::test]
async fn invalid_log_level_is_rejected() {
    let helm = Helm::offline().await;
    let levels = std::fs::read_to_string(repository().join("tests/data/cases/log_levels.yaml"));
    let levels: Value = serde_yaml::from_str(&levels.unwrap()).unwrap();
    for (verdict, is_valid) in [("accepted", true), ("refused", false)] {
        for level in levels[verdict].as_array().unwrap() {
            let value = format!("logLevel={level}");
            let rendered = helm.template(NEWEST, &[&value]).await;
            assert_eq!(rendered.is_ok(), is_valid, "{value}: {rendered:?}");
        }
    }
}

/// A registry in `image.repository` produces the same image reference.
#[tokio::test]
async fn repository_can_include_the_registry() {
    let helm = Helm::offline().await;
    let full = "registry.example.com/team/sluice";
    for (registry, repository, image) in [
        ("", full, full),
        ("", "localhost/sluice", "localhost/sluice"),
        ("registry.example.com/team", full, full),
        ("registry.example.com/team", "sluice", full),
        (
            "mirror.invalid",
            full,
            "mirror.invalid/registry.example.com/team/sluice",
        ),
        ("registry.example.com", "team/sluice", full),
    ] {
        let values = [
            format!("image.registry={registry:?}"),
            format!("image.repository={repository:?}"),
            r#"image.tag="v9""#.to_owned(),
        ];
        let objects = helm
            .template(NEWEST, &values.each_ref().map(String::as_str))
            .await;
        let objects = objects.unwrap();
        let pod = &find(&objects, "Deployment", "sluice")["spec"]["template"]["spec"];
        assert_eq!(pod["containers"][0]["image"], format!("{image}:v9"));
    }
}

#[tokio::test]
async fn mistakes_in_pod_rules_are_rejected() {
    let helm = Helm::offline().await;
    let rule = |fields: Value| {
        let mut rule = json!({"name": "a", "namespaceSelector": {}, "podSelector": {"matchLabels": {"app": "x"}}, "slots": ["db"]});
        rule.as_object_mut()
            .unwrap()
            .extend(fields.as_object().unwrap().clone());
        rule
    };
    let numbered = |count: usize, length: usize| -> Vec<String> {
        (0..count).map(|it| format!("{it:0length$}")).collect()
    };
    let requirement = |it: Value| json!({"podSelector": {"matchExpressions": [it]}});
    let single = [
        (json!({"slot": ["db"]}), "'slot' not allowed"),
        (json!({"name": "a'"}), "/podRules/0/name"),
        (
            json!({"podSelector": {"matchLabels": {"app": "x'"}}}),
            "/matchLabels/app",
        ),
        (
            json!({"podSelector": {"matchLabels": {"a'": "x"}}}),
            "does not match pattern",
        ),
        (json!({"podSelector": {}}), "would match every pod"),
        (
            requirement(json!({"key": "app", "operator": "In"})),
            "In and NotIn need values",
        ),
        (json!({"slots": []}), "requests nothing"),
        (json!({"slots": ["db=2"]}), "remove the amount"),
        (json!({"slots": ["db'"]}), "expected [namespace/]name"),
        (json!({"locks": ["shared"]}), "expected [namespace/]name"),
        (json!({"rateLimits": ["db"]}), "both slots and rateLimits"),
        (json!({"slots": numbered(65, 2)}), "at most 64 entries"),
        (json!({"slots": numbered(20, 250)}), "4096 bytes"),
    ];
    let seventeen = numbered(17, 2)
        .into_iter()
        .map(|name| rule(json!({"name": name})));
    let several = [
        (
            json!([rule(json!({})), rule(json!({}))]),
            "rule a is defined twice",
        ),
        (seventeen.collect(), "maxItems"),
    ];
    let single = single.map(|(fields, cause)| (json!([rule(fields)]), cause));
    for (rules, cause) in single.into_iter().chain(several) {
        let value = format!("admission.podRules={rules}");
        let error = helm.template(NEWEST, &[&value]).await.unwrap_err();
        assert!(error.contains(cause), "{rules}: {error}");
    }
    let example = read_repository_file("examples/values/pod-rules.yaml");
    let example: Value = serde_yaml::from_str(&example).unwrap();
    let value = format!("admission.podRules={}", example["admission"]["podRules"]);
    rendered(NEWEST, &[&value]).await;
    let disabled = helm
        .template(NEWEST, &[&value, r#"admission.policy="disabled""#])
        .await;
    assert!(disabled.unwrap_err().contains("nothing would apply them"));
}
