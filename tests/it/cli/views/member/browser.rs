//! Tests a team's page in a real browser, as an administrator and as a member with only `edit`.

use std::path::PathBuf;

use serde_json::json;
use sluice_testenv::Page;

use super::OURS;
use crate::cli::ui::live::open;
use crate::cli::ui::{ENTER, wait_for_text};
use crate::support::browser::Browser;
use crate::support::{Fixture, run_to_exit};

/// A user's page of the fixture's first namespace.
struct Tab<'a> {
    fixture: &'a Fixture,
    is_member: bool,
    kubeconfig: PathBuf,
    page: Page,
    browser: Browser,
}

impl<'a> Tab<'a> {
    fn open(fixture: &'a Fixture, is_member: bool) -> Self {
        let mut kubeconfig = fixture.plane().kubeconfig();
        if is_member {
            // The chart adds this role to `edit`.
            fixture.run_kubectl(&format!(
                "create role viewer --verb=get,list,watch --resource={OURS}"
            ));
            fixture.run_kubectl("create rolebinding viewer --role=viewer --user=member");
            fixture.run_kubectl("create rolebinding edit --clusterrole=edit --user=member");
            kubeconfig = fixture.plane().kubeconfig_as("member", &[]).unwrap();
        }
        let (page, browser) = open(fixture.sluice_command("ui"), &kubeconfig);
        Self {
            fixture,
            is_member,
            kubeconfig,
            page,
            browser,
        }
    }

    /// Opens the page of an object in the team's namespace.
    fn visit(&self, kind: &str, name: &str) {
        let namespace = self.fixture.namespace();
        self.browser
            .run(&format!("location.hash = '#/{kind}/{namespace}/{name}'"));
    }

    async fn displays(&self, selector: &str, text: &str) {
        wait_for_text(self.fixture, &self.browser, selector, text).await;
    }

    fn text(&self, selector: &str) -> String {
        let script = format!(
            "return [...document.querySelectorAll({selector:?})].map(node => node.textContent).join('\\n')"
        );
        self.browser.run(&script).as_str().unwrap().to_owned()
    }

    fn copied(&self) -> String {
        let script = "return document.querySelector('main > p > button').dataset.copy";
        self.browser.run(script).as_str().unwrap().to_owned()
    }

    fn search(&self, text: &str) {
        self.browser.run("document.activeElement.blur()");
        self.browser.press("/");
        self.browser.press(text);
        self.browser.press(ENTER);
    }
}

/// Returns the selector of the overview's row for a limit.
fn row(namespace: &str, name: &str) -> String {
    format!("tr[data-key='limit{namespace}/{name}']")
}

#[tokio::test]
async fn overview_blames_the_blocking_limit_and_states_its_cause() {
    let fixture = Fixture::builder("ui-team").namespaces(2).start().await;
    let licences = fixture.nth_namespace(1);
    let team = fixture.namespace();
    let shared = licences.namespace();
    fixture.create_ready_limit("own", 1).await;
    for (name, slots) in [("idle", 50), ("solver", 1)] {
        let spec = json!({"slots": slots, "allowedNamespaces": {"from": "All"}});
        licences.create_ready_limit_with(name, spec).await;
    }
    fixture.create_granted_pod("holder", "own").await;
    licences.create_granted_pod("foreign", "solver").await;
    for (name, slots) in [
        ("both", format!("own, {shared}/idle")),
        ("two-shared", format!("{shared}/idle, {shared}/solver")),
        ("solve", format!("{shared}/solver")),
        ("misspelt", format!("{shared}/slover")),
    ] {
        fixture.pod(name).slots(&slots).create().await;
    }

    for is_member in [false, true] {
        let tab = Tab::open(&fixture, is_member);
        tab.displays("h1", "4 waiting").await;
        tab.displays(&format!(".busy {}", row(team, "own")), "1 waiting")
            .await;
        tab.displays(&format!(".busy {}", row(shared, "solver")), "2 waiting")
            .await;
        tab.displays(&format!(".quiet {}", row(shared, "idle")), "idle")
            .await;
        tab.displays(".trouble", "slover does not exist").await;
        tab.displays(".unqueued", "1 of the waiting requests").await;
        assert_eq!(tab.text(&row(shared, "slover")), "");
        let state = tab.text(&format!("{} td:last-child", row(shared, "solver")));
        assert!(state.starts_with("Full"), "{state}");
        assert_eq!(state.ends_with(" ago)"), tab.is_member, "{state}");

        tab.visit("limit", "own");
        tab.displays(".queue", "both").await;
        assert!(!tab.text("main").contains("0 waiting"));

        tab.browser
            .run(&format!("location.hash = '#/limit/{shared}/slover'"));
        tab.displays("p.bad", "Does not exist").await;
        tab.displays(".queue", "misspelt").await;
        assert!(!tab.text("#same").contains("holders"));
    }
    fixture.finish().await;
}

#[tokio::test]
async fn pod_page_has_the_facts_and_the_text_of_why() {
    let fixture = Fixture::new("ui-facts").await;
    fixture.create_ready_limit("db", 1).await;
    fixture.create_ready_lock("db").await;
    fixture.create_family("build", 1).await;
    let reason = "disk \u{202e}full";
    let names = json!({"slots": 2, "slotNames": ["a", "b"], "pausedNames": {"b": reason}});
    fixture.create_ready_limit_with("env", names).await;
    for (name, worker) in [("holder", "Node_A.eu"), ("other", "b")] {
        let slots = if name == "holder" {
            "build, db, env"
        } else {
            "build"
        };
        fixture.pod(name).slots(slots).worker(worker).create().await;
        fixture.wait_for_granted(name).await;
    }
    fixture.pod("both").slots("db").locks("db").create().await;
    fixture
        .pod("lost")
        .slots("no-limit")
        .locks("no-lock")
        .create()
        .await;
    fixture.pod("unlabelled").slots("build").create().await;
    fixture
        .pod("on-node")
        .slots("build")
        .worker("Node_A.eu")
        .create()
        .await;
    fixture.pod("named").slots("env").create().await;
    fixture.run_sluice("hold --create lock/feature/ABC_12 --for 1h --id preview");
    fixture.run_sluice("lock --create customer/7 -- true");
    let paused = json!({"slots": 1, "mode": "Paused", "pauseReason": "run `failover`"});
    fixture.create_limit("replica", paused).await;
    fixture
        .edit_limit("build", json!({"pausedWorkers": {"spare": "new driver"}}))
        .await;

    for is_member in [false, true] {
        let tab = Tab::open(&fixture, is_member);
        tab.displays("main", "1 idle lock on demand").await;
        assert!(!tab.text("main").contains("customer/7"));
        tab.displays(".quiet", "Paused (run `failover`)").await;
        tab.visit("limit", "build");
        tab.displays(".paused", "new driver").await;

        tab.visit("pod", "lost");
        tab.displays(".shares", "no-lock").await;
        assert_eq!(tab.text(".shares td.use"), "does not exist\ndoes not exist");
        tab.visit("pod", "unlabelled");
        tab.displays(".shares td.use", "2 of 2").await;

        for (pod, fact) in [
            ("both", "does not reserve"),
            ("on-node", "build:Node_A.eu"),
            ("named", "paused"),
        ] {
            tab.visit("pod", pod);
            tab.displays("h1", pod).await;
            tab.displays(".answer", fact).await;
            let mut why = fixture.sluice_command(&format!("why {pod}"));
            let printed = run_to_exit(why.env("KUBECONFIG", &tab.kubeconfig)).stdout;
            let copied = tab.copied();
            // The first line has an age.
            assert!(
                copied.lines().skip(1).eq(printed.lines().skip(1)),
                "{copied}\n{printed}"
            );
            assert!(copied.contains(fact), "{copied}");
            assert!(!tab.text("main").contains("node-a.eu"));
        }
        tab.visit("pod", "both");
        tab.displays(".shares .tag", "lock").await;
        tab.visit("claim", "preview");
        tab.displays(".answer", "feature/ABC_12").await;
        assert!(!tab.text("main").contains("sha256"));
        tab.visit("limit", "env");
        tab.displays(".paused", r"disk \u{202e}full").await;
    }

    let limits = fixture.run_sluice("limits");
    assert!(
        limits.contains("1 idle lock on demand") && !limits.contains("customer/7"),
        "{limits}"
    );
    for all in ["limits -o wide", "limits -o json", "limits --no-headers"] {
        assert!(fixture.run_sluice(all).contains("customer/7"), "{all}");
    }
    fixture.run_sluice("pause lock/customer/7");
    let limits = fixture.run_sluice("limits");
    assert!(
        limits.contains("customer/7") && !limits.contains("idle lock"),
        "{limits}"
    );
    fixture.run_sluice("release claim/preview");
    fixture.finish().await;
}

#[tokio::test]
async fn search_opens_the_exact_name_and_retains_no_deleted_pod() {
    let fixture = Fixture::with_limit("ui-search", "db", 1).await;
    fixture.create_granted_pod("web-1", "db").await;

    for is_member in [false, true] {
        fixture.pod("web-10").slots("db").create().await;
        let mut tab = Tab::open(&fixture, is_member);
        tab.displays("h1", "1 waiting").await;
        tab.search("web-1");
        tab.displays(".answer", "is running").await;
        tab.search("web-10");
        tab.displays(".answer", "Next in the queue").await;

        tab.visit("limit", "db");
        tab.displays(".queue", "web-10").await;
        fixture.delete_pod("web-10").await;
        fixture.wait_for_pod_deleted("web-10").await;
        fixture.pod("next").slots("db").create().await;
        tab.displays(".queue", "next").await;
        assert_eq!(tab.text(".queue tbody th > a"), "next");

        tab.search("late");
        tab.displays("h1", "Nothing found").await;
        fixture.pod("late").slots("db").create().await;
        tab.displays("main", "Pods and claims").await;
        assert_eq!(tab.browser.run("return location.hash"), "#/find/late");
        fixture.run_kubectl("delete pod next late");

        tab.page.kill();
        tab.visit("limit", "db");
        tab.displays("h1", "No connection").await;
    }

    let misspelt = run_to_exit(&mut fixture.bare_sluice_command("ui -n no-such-team"));
    assert_eq!(misspelt.code, Some(1));
    assert!(
        misspelt
            .stderr
            .contains("namespace no-such-team does not exist"),
        "{}",
        misspelt.stderr
    );
    fixture.finish().await;
}
