//! Tests the overviews as they are displayed: a family in the browser, and a queue on a terminal.

use std::process::Command;

use sluice_testenv::Page;

use crate::cli::ui::wait_for_text;
use crate::support::browser::Browser;
use crate::support::tools::tool;
use crate::support::{Fixture, SLUICE, Shell, run_async};

/// Waits until the page offers a command with this description, and pastes it into a shell.
async fn follow(fixture: &Fixture, browser: &Browser, description: &str) {
    wait_for_text(fixture, browser, "dt", description).await;
    let command = browser.run(&format!(
        "return [...document.querySelectorAll('dt')].find(term => term.textContent === {description:?})
            .nextElementSibling.querySelector('code').textContent"
    ));
    let shell = Shell::open(fixture.plane(), fixture.namespace()).await;
    shell.run(command.as_str().unwrap()).await;
}

#[tokio::test]
async fn commands_on_the_page_of_a_worker_have_the_stated_scope() {
    let fixture = Fixture::new("overview-worker").await;
    fixture.create_family("gpu", 2).await;
    let create_pod = async |name: &str, worker: &str| {
        fixture.pod(name).slots("gpu").worker(worker).create().await;
    };
    create_pod("a", "faulty").await;
    create_pod("b", "healthy").await;
    fixture.wait_for_held_and_waiting("gpu", 2, 0).await;

    let page = Page::open(&mut fixture.sluice_command("ui")).unwrap();
    let browser = Browser::open();
    browser.navigate(&page.link);
    let open_worker = format!(
        "location.hash = '#/limit/{}/gpu:faulty'",
        fixture.namespace()
    );
    browser.run(&open_worker);
    follow(&fixture, &browser, "Pause granting on this worker").await;
    wait_for_text(&fixture, &browser, "main", "Resume granting on this worker").await;
    create_pod("c", "faulty").await;
    create_pod("d", "healthy").await;
    fixture.wait_for_granted("d").await;
    fixture.assert_gated("c").await;

    follow(&fixture, &browser, "Resume granting on this worker").await;
    fixture.wait_for_granted("c").await;
    create_pod("e", "faulty").await;
    fixture.wait_for_queue_length("gpu--faulty", 1).await;

    fixture.run_sluice("set slots gpu:faulty 0");
    wait_for_text(&fixture, &browser, "main", "2 over capacity").await;
    browser.run("location.hash = '#/'");
    wait_for_text(
        &fixture,
        &browser,
        ".busy tbody",
        "1 of 2 workers full, 1 drained",
    )
    .await;

    browser.run(&open_worker);
    follow(&fixture, &browser, "Pause granting on all workers of gpu").await;
    wait_for_text(&fixture, &browser, "main", "the whole family gpu is paused").await;
    follow(&fixture, &browser, "Add a slot to this worker").await;
    fixture.terminate_pod("a").await;
    fixture.terminate_pod("c").await;
    fixture.wait_for_holders("gpu--faulty", []).await;
    fixture.assert_gated("e").await;

    follow(&fixture, &browser, "Resume granting on all workers of gpu").await;
    fixture.wait_for_granted("e").await;
    fixture.wait_for_holders("gpu--healthy", ["b", "d"]).await;
    fixture.finish().await;
}

#[tokio::test]
async fn queue_adapts_only_to_a_terminal() {
    let fixture = Fixture::with_limit("overview-queue", "gpu", 1).await;
    fixture.create_granted_pod("first", "gpu").await;
    for name in ["second", "third"] {
        fixture.pod(name).slots("gpu").create().await;
    }
    fixture.wait_for_queue_length("gpu", 2).await;

    for (rest, is_narrow) in [
        ("", true),
        ("-o wide", false),
        ("--no-headers", false),
        ("| cat", false),
    ] {
        let line = format!("stty cols 80 rows 24; \"$SLUICE\" queue gpu -n \"$NS\" {rest}");
        let mut terminal = Command::new(tool("script", "bsdutils"));
        terminal
            .args(["-qec", &line, "/dev/null"])
            .env("SLUICE", &*SLUICE)
            .env("NS", fixture.namespace())
            .env("KUBECONFIG", fixture.plane().kubeconfig())
            .env("SHELL", "/bin/sh")
            .env("NO_COLOR", "1")
            .stdin(std::process::Stdio::null());
        let printed = run_async(terminal).await.expect_success(&line);

        let fits = printed.lines().all(|line| line.len() <= 80);
        let messages = printed.matches("/gpu is full").count();
        let expected = if is_narrow { (true, 1) } else { (false, 2) };
        assert_eq!((fits, messages), expected, "{line}: {printed}");
    }
    fixture.finish().await;
}
