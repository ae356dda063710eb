//! Tests `sluice ui` with single-namespace read access, during an API server outage, after its tab
//! was in the background, and with pods that do not use Sluice. `sluice top` uses the same data
//! source.

use std::path::Path;
use std::process::Command;

use serde_json::Value;
use sluice_testenv::Page;

use crate::cli::ui::{ENTER, wait_for_text};
use crate::support::browser::Browser;
use crate::support::{Fixture, Link, Proxy};

const TAB: &str = "\u{e004}";

/// Opens the page that this command serves for the user of this kubeconfig.
pub(crate) fn open(mut command: Command, kubeconfig: &Path) -> (Page, Browser) {
    let page = Page::open(command.env("KUBECONFIG", kubeconfig)).unwrap();
    let browser = Browser::open();
    browser.navigate(&page.link);
    (page, browser)
}

/// Most teams get their permissions from the built-in `view`, `edit` or `admin` role in their namespace. These roles
/// allow reading namespaces, which is useless when they are bound in a single namespace.
#[tokio::test]
async fn namespaced_view_role_is_sufficient() {
    let fixture = Fixture::with_limit("live-role", "gpu", 1).await;
    let namespace = fixture.namespace();
    fixture.create_granted_pod("first", "gpu").await;
    fixture.pod("second").slots("gpu").create().await;
    fixture.wait_for_queue_length("gpu", 1).await;
    fixture.run_kubectl("create serviceaccount ana");
    let ours = "concurrencylimits.sluice.dev,locks.sluice.dev,slotclaims.sluice.dev";
    fixture.run_kubectl(&format!(
        "create role sluice-viewer --verb=get,list,watch --resource={ours}"
    ));
    for role in ["--clusterrole=view", "--role=sluice-viewer"] {
        let name = role.rsplit('=').next().unwrap();
        fixture.run_kubectl(&format!(
            "create rolebinding {name} {role} --serviceaccount={namespace}:ana"
        ));
    }
    let plane = fixture.plane();
    let kubeconfig = plane.kubeconfig_for_service_account(namespace, "ana").await;
    let kubeconfig = kubeconfig.unwrap();
    let text = std::fs::read_to_string(&kubeconfig).unwrap();
    let mut config: Value = serde_yaml::from_str(&text).unwrap();
    config["contexts"][0]["context"]["namespace"] = namespace.into();
    std::fs::write(&kubeconfig, config.to_string()).unwrap();

    let (_page, browser) = open(fixture.bare_sluice_command("ui"), &kubeconfig);
    wait_for_text(&fixture, &browser, "h1", "1 waiting for slots").await;
    wait_for_text(
        &fixture,
        &browser,
        "#place",
        &format!("namespace {namespace}"),
    )
    .await;
    let note = format!("so this covers namespace {namespace} and the limits that it requests");
    wait_for_text(&fixture, &browser, "main", &note).await;
    browser.run(&format!("location.hash = '#/pod/{namespace}/second'"));
    wait_for_text(&fixture, &browser, ".answer", "Waiting for 1 slot of gpu").await;
    fixture.finish().await;
}

#[tokio::test]
async fn page_reports_api_server_outage() {
    let fixture = Fixture::with_limit("live-away", "gpu", 1).await;
    fixture.create_granted_pod("first", "gpu").await;
    fixture.pod("second").slots("gpu").create().await;
    fixture.wait_for_queue_length("gpu", 1).await;
    let proxy = Proxy::to_server(&fixture);
    let (_page, browser) = open(fixture.sluice_command("ui"), &proxy.kubeconfig(&fixture));
    browser.run(&format!(
        "location.hash = '#/limit/{}/gpu'",
        fixture.namespace()
    ));
    wait_for_text(&fixture, &browser, ".queue", "second").await;
    // Returns what the page would display an hour later if it received no updates until then.
    let in_an_hour = || {
        let text = browser.run(
            "const now = Date.now; Date.now = () => now() + 3600e3;
            const text = since(document.querySelector('.queue time').dateTime); Date.now = now; return text",
        );
        text.as_str().unwrap().to_owned()
    };
    assert!(in_an_hour().contains('h'), "{}", in_an_hour());
    for (link, next) in [(Link::Reset, "third"), (Link::Blackholed, "fourth")] {
        proxy.set(link);
        let outage_notice = "No response from the API server since";
        wait_for_text(&fixture, &browser, "#live", outage_notice).await;
        assert!(!in_an_hour().contains('h'), "{}", in_an_hour());
        // The page must not trust a watch whose connection is dead.
        fixture.pod(next).slots("gpu").create().await;
        proxy.set(Link::Healthy);
        wait_for_text(&fixture, &browser, ".queue", next).await;
        wait_for_text(&fixture, &browser, "#live", "Live").await;
    }
    fixture.finish().await;
}

#[tokio::test]
async fn page_handles_skip_link_bad_url_and_hidden_tab() {
    let fixture = Fixture::with_limit("live-goes-on", "gpu", 1).await;
    let pod = fixture.pod("").slots("gpu");
    fixture.create_deployment("web", 2, pod).await;
    fixture.wait_for_queue_length("gpu", 1).await;
    fixture.run_kubectl("run plain --image=x --restart=Never");
    let (mut page, browser) = open(fixture.sluice_command("ui"), &fixture.plane().kubeconfig());
    wait_for_text(&fixture, &browser, "h1", "waiting for slots, the longest").await;
    browser.press(TAB);
    browser.press(ENTER);
    assert_eq!(browser.run("return document.activeElement.id"), "main");
    for wrong in ["#/no/such/thing", "#/.."] {
        browser.run(&format!("location.hash = {wrong:?}"));
        wait_for_text(&fixture, &browser, "h1", "Page not found").await;
    }
    browser.run("location.hash = '#main'");
    wait_for_text(&fixture, &browser, "h1", "waiting for slots, the longest").await;

    // The waiting pod is the first result.
    browser.press("/");
    browser.press("deploy/web");
    browser.press(ENTER);
    let advice = "workloads.md#more-replicas-than-slots";
    wait_for_text(&fixture, &browser, ".answer", advice).await;
    browser.run("history.back()");
    wait_for_text(&fixture, &browser, "h1", "Search results").await;
    assert_eq!(
        browser.run("return document.getElementById('search').value"),
        "deploy/web"
    );
    browser.press("/");
    browser.press("plain");
    browser.press(ENTER);
    wait_for_text(&fixture, &browser, ".answer", "none of the annotations").await;

    let hide = |hidden: bool| {
        let script = format!(
            "Object.defineProperty(document, 'hidden', {{ value: {hidden}, configurable: true }});
            document.dispatchEvent(new Event('visibilitychange')); return document.getElementById('live').textContent"
        );
        browser.run(&script)
    };
    assert_eq!(hide(true), "Live");
    page.kill();
    assert_eq!(hide(false), "Connecting…");
    wait_for_text(&fixture, &browser, "#live", "No connection since").await;
    fixture.finish().await;
}
