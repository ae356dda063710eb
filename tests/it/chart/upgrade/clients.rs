//! Tests the SDK against a version that predates `minSlots` and back-off claims, and that version's
//! SDK against this controller.
//!
//! `tests/testenv/rollback 45e3d8f9` builds that version and runs this test.

use std::cell::RefCell;
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::json;
use sluice::api::ClaimPhase;
use sluice::client::Client;

use super::{Fleet, earlier_folder};
use crate::chart::claims::claim;
use crate::chart::helm::{RELEASE, chart};
use crate::support::{Fixture, dry_run, phase_of};

const TIMEOUT: Duration = Duration::from_secs(30);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs an earlier version; tests/testenv/rollback runs it"]
async fn clients_from_an_earlier_version_and_back() {
    let mut fleet = Fleet::install(&earlier_folder()).await;
    let new = fleet.release.program().await.0;
    let old = new.clone().by(&fleet.earlier);
    fleet.start(&old).await;
    new_client_degrades(&fleet.release.fixture, "old-crds").await;

    let reuse = "--reset-then-reuse-values";
    fleet.helm(&["upgrade", RELEASE, &chart(), reuse]).await;
    crds_accept_back_offs(&fleet.release.fixture).await;
    new_client_degrades(&fleet.release.fixture, "old-controller").await;

    let fixture = &fleet.release.fixture;
    fixture.create_ready_limit("pool", 1).await;
    let rate = json!({"slots": 1_000, "decay": {"slots": 1_000}});
    fixture.create_ready_limit_with("api", rate).await;
    let earlier = EarlierClient::start(fixture);
    earlier.makes_progress(fixture).await;
    fleet.replace(&new).await;
    let fixture = &fleet.release.fixture;
    earlier.makes_progress(fixture).await;
    earlier_client_obeys_recalls(fixture).await;
    back_offs_cross_versions(fixture, &earlier).await;

    fleet.replace(&old).await;
    earlier.makes_progress(&fleet.release.fixture).await;
    earlier.stop();
    fleet.release.fixture.finish().await;
}

/// A debt above the limit's size is paid in parts, and a back-off suspends only its own client.
async fn new_client_degrades(fixture: &Fixture, limit: &str) {
    let rate = json!({"slots": 10, "decay": {"slots": 10}});
    fixture.create_ready_limit_with(limit, rate).await;
    let (client, other) = (connect(fixture).await, connect(fixture).await);
    let take = |client: &Client| client.rate_limit(limit).timeout(TIMEOUT).acquire();
    let started = Instant::now();
    client.spent(limit, 40);
    for _ in 0..10 {
        take(&client).await.unwrap();
    }
    // Of the 50 slots, the burst covers ten.
    assert!(started.elapsed() >= Duration::from_millis(3_800), "{limit}");
    client.back_off(limit, Duration::from_secs(3_600));
    for _ in 0..20 {
        take(&other).await.unwrap();
    }
    let own = client.rate_limit(limit).try_acquire().await.unwrap_err();
    assert!(own.to_string().contains("back-off"), "{limit}: {own}");
    client.close(TIMEOUT).await;
    other.close(TIMEOUT).await;
}

async fn earlier_client_obeys_recalls(fixture: &Fixture) {
    fixture.pod("job").ungated().slots("pool").create().await;
    fixture.wait_for_granted("job").await;
    fixture.terminate_pod("job").await;
    let pooled = async || {
        let claims = fixture.list_claims().await.into_iter();
        let mut granted = claims.filter(|it| phase_of(it) == ClaimPhase::Granted);
        let found = granted.find(|it| it.spec.reusable && it.spec.slots[0].limit == "pool");
        found.and_then(|it| it.metadata.name)
    };
    let name = RefCell::new(None);
    let is_pooled = async || {
        let found = pooled().await;
        name.replace(found.clone());
        found.is_some()
    };
    fixture.wait_for("a pooled claim", is_pooled).await;
    fixture.edit_limit("pool", json!({"slots": 2})).await;
    fixture.wait_for_claim_deleted(&name.take().unwrap()).await;
}

async fn back_offs_cross_versions(fixture: &Fixture, earlier: &EarlierClient) {
    let client = connect(fixture).await;
    client.back_off("api", Duration::from_secs(3_600));
    let is_suspended = async || {
        let before = earlier.send("count");
        tokio::time::sleep(Duration::from_secs(4)).await;
        earlier.send("count") == before
    };
    fixture.wait_for("a suspension", is_suspended).await;
    client.close(TIMEOUT).await;
    earlier.makes_progress(fixture).await;

    // The earlier SDK backs off by holding every slot.
    earlier.send("back-off");
    let is_held = async || fixture.get_limit("api").await.number("inUse") == 1_000;
    fixture.wait_for("all slots to be held", is_held).await;
    earlier.makes_progress(fixture).await;
}

async fn connect(fixture: &Fixture) -> Client {
    let builder = Client::builder().config(fixture.plane().config());
    let builder = builder.namespace(fixture.namespace());
    builder.connect().await.unwrap()
}

async fn crds_accept_back_offs(fixture: &Fixture) {
    let mut probe = json!(claim("probe", json!({"slots": [{"limit": "probe"}]})));
    probe["spec"]["kind"] = json!("BackOff");
    let path = fixture.claims().resource_url().to_owned();
    let is_accepted = async || {
        let request = kube::core::Request::new(&path).create(&dry_run(), probe.to_string().into());
        fixture
            .client()
            .request_text(request.unwrap())
            .await
            .is_ok()
    };
    fixture.wait_for("the new CRDs", is_accepted).await;
}

/// The process of `earlier_client.rs`.
struct EarlierClient(RefCell<(Child, BufReader<ChildStdout>)>);

impl EarlierClient {
    fn start(fixture: &Fixture) -> Self {
        let mut command = Command::new(earlier_folder().join("earlier_client"));
        command.arg(fixture.namespace());
        command.env("KUBECONFIG", fixture.plane().kubeconfig());
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let output = BufReader::new(child.stdout.take().unwrap());
        Self(RefCell::new((child, output)))
    }

    /// Sends a line, and returns the number of takes so far.
    fn send(&self, line: &str) -> usize {
        let (child, output) = &mut *self.0.borrow_mut();
        writeln!(child.stdin.as_mut().unwrap(), "{line}").unwrap();
        let mut count = String::new();
        output.read_line(&mut count).unwrap();
        count.trim().parse().unwrap()
    }

    async fn makes_progress(&self, fixture: &Fixture) {
        let goal = self.send("count") + 100;
        let is_reached = async || self.send("count") >= goal;
        fixture
            .wait_at_most(Duration::from_secs(60), "100 more takes", is_reached)
            .await;
    }

    fn stop(self) {
        // `wait` closes the input, which ends the program.
        let (mut child, _output) = self.0.into_inner();
        assert!(child.wait().unwrap().success());
    }
}
