//! Tests `sluice ui` in a real browser: the link alone opens the page, which updates live and makes
//! no writes.
//!
//! Set `SLUICE_PICTURES` to a directory to write the documentation screenshots there.

pub(crate) mod live;
mod overviews;

use std::path::Path;

use serde_json::json;
use sluice_testenv::Page;

use crate::support::browser::Browser;
use crate::support::tools::http_request;
use crate::support::{Fixture, repository};

pub(crate) const ENTER: &str = "\u{e007}";
const DOWN: &str = "\u{e015}";

fn serve(fixture: &Fixture) -> Page {
    Page::open(&mut fixture.sluice_command("ui")).unwrap()
}

/// Waits until the elements that match the selector contain this text.
pub(crate) async fn wait_for_text(
    fixture: &Fixture,
    browser: &Browser,
    selector: &str,
    text: &str,
) {
    let script = format!(
        "return [...document.querySelectorAll({selector:?})].map(it => it.textContent).join('\\n')"
    );
    let what = format!("{selector} to show {text:?}");
    fixture
        .wait_for(&what, async || {
            browser.run(&script).as_str().unwrap().contains(text)
        })
        .await;
}

#[tokio::test]
async fn page_updates_live_and_supports_keyboard_navigation() {
    let fixture = Fixture::with_limit("ui", "gpu", 1).await;
    fixture.create_ready_limit("idle", 5).await;
    fixture.create_granted_pod("first", "gpu").await;
    fixture.pod("second").slots("gpu, idle").create().await;
    fixture.pod("third").slots("gpu").create().await;
    fixture.wait_for_queue_length("gpu", 2).await;
    // A limit with free slots has no queue.
    fixture.wait_for_queue_length("idle", 0).await;

    let mut page = serve(&fixture);
    let browser = Browser::open();
    browser.navigate(&page.link);
    wait_for_text(&fixture, &browser, "h1", "2 waiting for slots").await;
    wait_for_text(&fixture, &browser, ".busy tbody", "gpu").await;
    wait_for_text(&fixture, &browser, ".quiet tbody", "idle").await;
    // The token is no longer in the address.
    assert!(
        !browser
            .run("return location.href")
            .as_str()
            .unwrap()
            .contains(&page.token)
    );

    browser.press("/");
    browser.press("gpu");
    wait_for_text(&fixture, &browser, "h1", "Search results").await;
    browser.press(ENTER);
    wait_for_text(&fixture, &browser, "h1", "gpu").await;
    wait_for_text(&fixture, &browser, "section:nth-child(1) .people", "first").await;
    wait_for_text(&fixture, &browser, ".queue", "second").await;

    // The row with the focus keeps it when the pod ahead of it moves from the queue to the holders.
    wait_for_text(&fixture, &browser, ".queue tbody tr:last-child", "third").await;
    browser.run("document.querySelector('.queue tbody tr:last-child a').focus()");
    let focused = browser.focused();
    fixture.terminate_pod("first").await;
    fixture.wait_for_granted("second").await;
    wait_for_text(&fixture, &browser, "section:nth-child(1) .people", "second").await;
    assert_eq!(browser.focused(), focused);
    browser.press(ENTER);
    wait_for_text(
        &fixture,
        &browser,
        ".answer",
        "1 of 1 in use. Next in the queue.",
    )
    .await;

    browser.run("location.hash = '#/'");
    wait_for_text(&fixture, &browser, ".busy .use", "1 of 1").await;
    fixture.edit_limit("gpu", json!({"slots": 3})).await;
    wait_for_text(&fixture, &browser, ".quiet .use", "2 of 3").await;
    browser.press("/");
    browser.press(DOWN);
    let first = browser.run("return document.activeElement.closest('tr') !== null");
    assert_eq!(first, true);

    page.kill();
    wait_for_text(&fixture, &browser, "#live", "No connection since").await;
    wait_for_text(&fixture, &browser, ".quiet .use", "2 of 3").await;
    fixture.finish().await;
}

#[tokio::test]
async fn rows_search_and_scroll_position_survive_updates_and_navigation() {
    let fixture = Fixture::new("ui-rows").await;
    let spec = json!({"slots": 1, "perWorker": {}});
    fixture.create_limit("pair", spec).await;
    let long = "a".repeat(63);
    fixture.create_granted_pod(&long, "pair:a, pair:b").await;
    let page = serve(&fixture);
    let browser = Browser::open();
    browser.set_viewport(375, 300, false);
    browser.navigate(&page.link);
    let family = format!("location.hash = '#/limit/{}/pair'", fixture.namespace());
    browser.run(&family);
    let holders = ".people:not(.queue) .name";
    wait_for_text(&fixture, &browser, holders, "pair:a\npair:b").await;

    fixture
        .pod(&format!("{long}b"))
        .slots("pair:a")
        .create()
        .await;
    wait_for_text(&fixture, &browser, ".queue", "aaab").await;
    wait_for_text(&fixture, &browser, holders, "pair:a\npair:b").await;

    let top = browser.run(
        "const link = document.querySelector('.queue a');
         link.scrollIntoView(); const top = scrollY; link.click(); return top",
    );
    assert_ne!(top, 0);
    wait_for_text(&fixture, &browser, ".answer", "Next in the queue").await;
    let overflow = browser.run("return document.documentElement.scrollWidth - innerWidth");
    assert!(overflow.as_i64().unwrap() <= 0, "{overflow}");
    browser.run("history.back()");
    wait_for_text(&fixture, &browser, ".queue", "aaab").await;
    assert_eq!(browser.run("return scrollY"), top);

    browser.run("location.hash = '#/find/..'");
    wait_for_text(&fixture, &browser, "h1", "Nothing found").await;
    browser.run("location.hash = '#/find/aaab'");
    wait_for_text(&fixture, &browser, ".results", "is full").await;
    let overflow = browser.run("return document.documentElement.scrollWidth - innerWidth");
    assert!(overflow.as_i64().unwrap() <= 0, "{overflow}");
    assert_eq!(browser.accessibility_violations(), [""; 0]);
    fixture.finish().await;
}

/// A browser does not reload the page for a link that differs only in its fragment.
#[tokio::test]
async fn new_link_works_in_an_open_page() {
    let fixture = Fixture::with_limit("ui-again", "gpu", 1).await;
    let mut page = serve(&fixture);
    let browser = Browser::open();
    browser.navigate(&page.link);
    wait_for_text(&fixture, &browser, "#live", "Live").await;
    let address = page.link.split('/').nth(2).unwrap().to_owned();
    let port = address.rsplit(':').next().unwrap();
    page.kill();
    let again = Page::open(&mut fixture.sluice_command(&format!("ui --port {port}"))).unwrap();
    wait_for_text(&fixture, &browser, "#live", "Open the link").await;
    wait_for_text(&fixture, &browser, "h1", "This link has expired").await;
    browser.navigate(&again.link);
    wait_for_text(&fixture, &browser, "#live", "Live").await;
    fixture.finish().await;
}

#[tokio::test]
async fn page_works_without_storage_and_clipboard() {
    let fixture = Fixture::with_limit("ui-storage", "gpu", 1).await;
    let page = serve(&fixture);
    let browser = Browser::open();
    browser.preload(
        "Object.defineProperty(window, 'localStorage', {get() { throw new Error('blocked') }});
         navigator.clipboard.writeText = () => Promise.reject(new Error('blocked'));",
    );
    browser.navigate(&page.link);
    wait_for_text(&fixture, &browser, ".quiet tbody", "gpu").await;
    let click = "const button = document.querySelector('#same button'); button.click(); setTimeout(() => done(button.textContent))";
    assert_eq!(browser.wait_for(click), "Clipboard is blocked");
    browser.run("location.reload()");
    wait_for_text(&fixture, &browser, "#live", "has not stored the token").await;
    fixture.finish().await;
}

#[tokio::test]
async fn markup_in_names_is_escaped() {
    let fixture = Fixture::with_limit("ui-text", "gpu", 1).await;
    let markup = "<img src=x onerror=\"document.title='owned'\"><b>bold</b>";
    fixture
        .claim("c")
        .slots("gpu", 1)
        .with("holder", markup)
        .create()
        .await;
    fixture.wait_for_claim_granted("c").await;
    fixture
        .claim("d")
        .slots("gpu", 1)
        .with("holder", markup)
        .create()
        .await;
    fixture.wait_for_queue_length("gpu", 1).await;
    let page = serve(&fixture);
    let browser = Browser::open();
    browser.navigate(&page.link);
    browser.run(&format!(
        "location.hash = '#/limit/{}/gpu'",
        fixture.namespace()
    ));
    wait_for_text(&fixture, &browser, ".queue", markup).await;
    wait_for_text(&fixture, &browser, ".people:not(.queue)", markup).await;
    assert_eq!(
        browser.run("return document.querySelectorAll('main img, main tbody b').length"),
        0
    );
    // The page's security policy rejects this assignment in the test's script, so it does in any script.
    let rejected = browser
        .run("try { document.body.innerHTML = '<b>x</b>'; return false } catch { return true }");
    assert_eq!(rejected, true);
    fixture.finish().await;
}

#[tokio::test]
async fn overview_reports_a_deleted_hold_that_blocks_a_queue() {
    let fixture = Fixture::with_limit("ui-stuck", "gpu", 1).await;
    fixture.run_sluice("hold gpu --for 4h --id freeze");
    let uid = fixture.get_claim("freeze").await.metadata.uid.unwrap();
    fixture.run_kubectl("delete slotclaim freeze");
    fixture.pod("b").slots("gpu").create().await;
    fixture.wait_for_queue_length("gpu", 1).await;
    let page = serve(&fixture);
    let browser = Browser::open();
    browser.navigate(&page.link);
    wait_for_text(&fixture, &browser, "main", "was deleted without a release").await;
    browser.run(&format!(
        "location.hash = '#/pod/{}/b'",
        fixture.namespace()
    ));
    wait_for_text(&fixture, &browser, ".answer", "#release-a-dead-holder").await;
    fixture.run_sluice(&format!("release gpu --holder {uid} --force --reason test"));
    fixture.wait_for_holders("gpu", ["b"]).await;
    fixture.finish().await;
}

/// Sets up a queue of Jobs, a paused limit, and pods that cannot start.
async fn busy_cluster() -> Fixture {
    let fixture = Fixture::builder("render").without_suffix().start().await;
    for (name, slots) in [("houdini", 4), ("matlab", 5), ("arnold", 12), ("nuke", 2)] {
        fixture.create_ready_limit(name, slots).await;
    }
    fixture.create_ready_lock("deploy").await;
    fixture.edit_limit("nuke", json!({"mode": "Paused"})).await;
    for (job, pods, slots) in [
        ("frames-0411", 3, "houdini"),
        ("preview", 1, "houdini"),
        ("frames-0412", 6, "houdini, arnold"),
        ("simulate", 2, "matlab=2"),
        ("composite", 2, "nuke"),
        ("load-orders", 2, "db-writes"),
    ] {
        let pod = fixture.pod(job).slots(slots);
        fixture.create_job(job, pods, pod).await;
    }
    fixture
        .create_limit("gpu", json!({"slots": 2, "perWorker": {}}))
        .await;
    for (job, pods, worker) in [("train", 3, "worker-1"), ("evaluate", 1, "worker-2")] {
        fixture
            .create_job(job, pods, fixture.pod(job).slots("gpu").worker(worker))
            .await;
    }
    fixture.wait_for_held_and_waiting("gpu", 3, 1).await;
    fixture.pod("flood-sim").slots("houdini=8").create().await;
    fixture.pod("release").locks("deploy").create().await;
    fixture.wait_for_granted("release").await;
    fixture.wait_for_queue_length("houdini", 7).await;
    fixture.wait_for_queue_length("nuke", 2).await;
    fixture
}

#[tokio::test]
async fn page_is_accessible_on_small_and_large_screens() {
    let fixture = busy_cluster().await;
    let screenshots = std::env::var_os("SLUICE_PICTURES").map(|it| repository().join(it));
    let page = serve(&fixture);
    let browser = Browser::open();
    browser.navigate(&page.link);
    let limit = format!("#/limit/{}/houdini", fixture.namespace());
    let pod = format!("#/pod/{}/flood-sim", fixture.namespace());
    if screenshots.is_some() {
        vary_usage(&fixture).await;
    }
    for (name, hash, selector, text) in [
        ("limits", "#/", ".trouble", "db-writes does not exist"),
        ("limit", &limit, ".queue", "Job frames-0412"),
        ("pod", &pod, ".answer", "requested 8 slots of"),
    ] {
        browser.run(&format!("location.hash = {hash:?}"));
        wait_for_text(&fixture, &browser, selector, text).await;
        for (width, dark) in [(390, true), (390, false), (1120, true), (1120, false)] {
            browser.set_viewport(width, 720, dark);
            let found = browser.accessibility_violations();
            assert!(
                found.is_empty(),
                "{name}, {width} wide, dark: {dark}: {found:#?}"
            );
            let wider = browser.run("return document.documentElement.scrollWidth - innerWidth");
            assert!(
                wider.as_i64().unwrap() <= 0,
                "{name}, {width} wide: overflows by {wider}"
            );
        }
        if let Some(folder) = &screenshots {
            save_page(&browser, &folder.join(format!("{name}.png")));
        }
    }

    fixture.create_ready_limit("db-writes", 6).await;
    fixture.edit_limit("nuke", json!({"mode": "Active"})).await;
    fixture.run_kubectl("delete pod flood-sim");
    fixture.wait_for_held_and_waiting("db-writes", 2, 0).await;
    fixture.wait_for_held_and_waiting("nuke", 2, 0).await;
    browser.run("location.hash = '#/'");
    wait_for_text(&fixture, &browser, "main", "2 of 6").await;
    wait_for_text(&fixture, &browser, "main", "2 of 2").await;
    let is_healthy = async || browser.run("return !document.querySelector('.trouble')") == true;
    fixture
        .wait_for("nothing to need attention", is_healthy)
        .await;
    if let Some(folder) = &screenshots {
        save_page(&browser, &folder.join("overview.png"));
    }
    fixture.finish().await;
}

#[tokio::test]
async fn pages_name_a_deadlock_the_teams_of_a_shared_limit_and_no_foreign_command() {
    let fixture = Fixture::builder("ui-glance").namespaces(2).start().await;
    let (own, other) = (fixture.nth_namespace(0), fixture.nth_namespace(1));
    let shared = json!({"slots": 1, "allowedNamespaces": {"from": "All"}});
    own.create_ready_limit_with("matlab", shared).await;
    let matlab = format!("{}/matlab", own.namespace());
    for team in [own, other] {
        team.create_job("nightly", 1, team.pod("").slots(&matlab))
            .await;
    }
    own.create_ready_limit("db", 1).await;
    own.create_deployment("web", 1, own.pod("").slots("db"))
        .await;
    own.run_kubectl("rollout status deployment/web --timeout=60s");
    own.run_kubectl("set env deployment/web VERSION=2");
    own.create_ready_limit("audit", 1).await;
    let reason = json!({"sluice.dev/quarantine": "run \") `rm -r data`, then \\"});
    own.patch_limit("audit", json!({"metadata": {"annotations": reason}}))
        .await;

    let page = serve(&fixture);
    let browser = Browser::open();
    browser.navigate(&page.link);
    let visit = async |hash: String, selector: &str, text: &str| {
        browser.run(&format!("location.hash = {hash:?}"));
        wait_for_text(&fixture, &browser, selector, text).await;
        browser.set_viewport(390, 720, false);
        let overflow = browser.run("return document.documentElement.scrollWidth - innerWidth");
        assert!(overflow.as_i64().unwrap() <= 0, "{hash}: {overflow}");
        let commands = browser
            .run("return [...document.querySelectorAll('[data-copy]')].map(it => it.dataset.copy)");
        assert!(
            !commands.to_string().contains("rm -r"),
            "{hash}: {commands}"
        );
    };
    let limit = |name| format!("#/limit/{}/{name}", own.namespace());

    visit(limit("db"), "p.bad", "Rollout deadlocked").await;
    visit(limit("audit"), "p.bad", "rm -r data").await;
    for team in [own, other] {
        let name = format!("Job nightly in {}", team.namespace());
        visit(limit("matlab"), ".columns", &name).await;
    }
    let pod = own.run_kubectl("get pods -l app=web --field-selector status.phase=Pending -o name");
    let pod = pod.trim().replace('/', &format!("/{}/", own.namespace()));
    visit(format!("#/{pod}"), ".answer", "/web is deadlocked").await;
    assert_eq!(
        browser.run("return document.querySelector('.answer .lead')"),
        json!(null)
    );

    visit("#/".to_owned(), ".trouble", "/web is deadlocked").await;
    wait_for_text(&fixture, &browser, "table.busy", "Rollout deadlocked").await;
    let lengths = browser.run(
        "return [...document.querySelectorAll('.trouble li')].map(it => it.textContent.length)",
    );
    let lengths: Vec<usize> = serde_json::from_value(lengths).unwrap();
    assert!(
        lengths.len() == 2 && lengths.iter().all(|length| *length < 150),
        "{lengths:?}"
    );

    other.run_kubectl("delete jobs --all");
    own.run_kubectl("delete jobs,deployments --all");
}

#[tokio::test]
async fn family_page_starts_with_its_queues() {
    let fixture = Fixture::new("ui-family").await;
    let worker = |number: usize| format!("ip-10-0-{number}-17.eu-west-1.compute.internal");
    let spec = json!({"slots": 1, "perWorker": {}});
    fixture.create_limit("gpu", spec).await;
    // Eight workers have a queue. The longest belongs to the last one by name.
    let workers = (0..40).chain([9, 9, 9, 3, 14, 15, 22, 27, 31, 38]);
    for (index, number) in workers.enumerate() {
        let pod = fixture.pod(&format!("train-{index}")).slots("gpu");
        pod.worker(&worker(number)).create().await;
    }
    fixture.wait_for_held_and_waiting("gpu", 40, 10).await;
    let rate = json!({"slots": 10, "decay": {"slots": 100, "perSeconds": 60}});
    fixture
        .create_ready_limit_with("salesforce-api", rate)
        .await;

    let page = serve(&fixture);
    let browser = Browser::open();
    browser.navigate(&page.link);
    let context = fixture.run_kubectl("config current-context");
    wait_for_text(
        &fixture,
        &browser,
        "#place",
        &format!("{}, ", context.trim()),
    )
    .await;
    let open = |key: &str| {
        browser.run(&format!(
            "location.hash = '#/limit/{}/{key}'",
            fixture.namespace()
        ))
    };
    open("salesforce-api");
    wait_for_text(&fixture, &browser, ".rate", "refills 100/60s").await;

    open("gpu");
    wait_for_text(
        &fixture,
        &browser,
        "summary",
        "35 more workers, 3 with a queue",
    )
    .await;
    let first = browser.run("return document.querySelector('.workers tbody th').textContent");
    assert_eq!(first, worker(9));
    let is_on_screen = |selector: &str| {
        browser.run(&format!(
            "const node = document.querySelector({selector:?}), box = node.getBoundingClientRect();
             return node.contains(document.elementFromPoint(box.left + 2, box.bottom - 2))"
        ))
    };
    for (width, height) in [(390, 844), (1280, 720)] {
        browser.set_viewport(width, height, false);
        assert_eq!(is_on_screen(".queue tbody tr"), true, "{width} wide");
        assert_eq!(browser.accessibility_violations(), [""; 0]);
        let overflow = browser.run("return document.documentElement.scrollWidth - innerWidth");
        assert!(overflow.as_i64().unwrap() <= 0, "{width} wide");
        if let Some(folder) = std::env::var_os("SLUICE_PICTURES") {
            browser.screenshot(
                &repository()
                    .join(folder)
                    .join(format!("family-{width}.png")),
            );
        }
    }
    assert_eq!(is_on_screen(".workers thead th"), true);
    fixture.finish().await;
}

/// Saves a screenshot that is as high as the page's content.
fn save_page(browser: &Browser, file: &Path) {
    // A page is at least as high as its viewport.
    browser.set_viewport(1120, 200, false);
    let height = browser.run("return document.documentElement.scrollHeight");
    browser.set_viewport(1120, height.as_u64().unwrap().try_into().unwrap(), false);
    browser.screenshot(file);
}

#[tokio::test]
async fn requests_without_the_token_are_rejected() {
    let fixture = Fixture::builder("ui-closed").controllers(0).start().await;
    let page = serve(&fixture);
    let bearer = format!("Bearer {}", page.token);
    let status = |path: &str, host: &str, authorization: &str| {
        let headers = [("Host", host), ("Authorization", authorization)];
        http_request(page.address, &format!("GET {path}"), &headers, "")
            .unwrap()
            .0
    };
    assert_eq!(status("/", "localhost", ""), 200);
    assert_eq!(status("/view/", "localhost", ""), 401);
    assert_eq!(status("/view/", "localhost", "Bearer x"), 401);
    assert_eq!(status("/view/", "evil.example", &bearer), 403);
    assert_eq!(status("/", "evil.example", &bearer), 403);
    assert_eq!(status("/elsewhere", "localhost", &bearer), 404);
    let (_, head, body) =
        http_request(page.address, "GET /", &[("Host", "localhost")], "").unwrap();
    for part in [
        "require-trusted-types-for 'script'",
        "default-src 'none'",
        "no-store",
        "no-referrer",
    ] {
        assert!(head.contains(part), "{head}");
    }
    assert!(!body.contains(&page.token));
    fixture.finish().await;
}

/// Changes the queue and the capacity between the samples of the usage charts.
async fn vary_usage(fixture: &Fixture) {
    for (step, (slots, arrivals)) in [(4, 3), (6, 5), (10, 4), (14, 1), (14, 3), (8, 5), (6, 2)]
        .into_iter()
        .enumerate()
    {
        fixture.edit_limit("houdini", json!({"slots": slots})).await;
        let job = format!("shot-{step}");
        fixture
            .create_job(&job, arrivals, fixture.pod(&job).slots("houdini"))
            .await;
        tokio::time::sleep(std::time::Duration::from_secs(31)).await;
        fixture.run_kubectl(&format!("delete job {job}"));
    }

    fixture.edit_limit("houdini", json!({"slots": 4})).await;
    fixture.run_kubectl("delete pod flood-sim");
    fixture.run_kubectl("delete job frames-0412 --cascade=foreground");
    fixture
        .create_job(
            "frames-0412",
            6,
            fixture.pod("frames-0412").slots("houdini, arnold"),
        )
        .await;
    fixture.pod("flood-sim").slots("houdini=8").create().await;
    fixture.wait_for_held_and_waiting("houdini", 4, 7).await;
    tokio::time::sleep(std::time::Duration::from_secs(31)).await;
}
