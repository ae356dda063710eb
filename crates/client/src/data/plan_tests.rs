use super::*;

fn draft() -> Draft {
    Draft {
        slots: vec![("gpu".to_owned(), 2), ("db".to_owned(), 1)],
        locks: vec![("schema".to_owned(), LockMode::Shared)],
        ..Draft::default()
    }
}

fn rejection(draft: &Draft) -> String {
    match draft.clone().plan() {
        Err(AcquireError::Invalid(why)) => why,
        other => panic!("{other:?}"),
    }
}

#[test]
fn empty_request_creates_no_claim() {
    assert!(Draft::default().plan().unwrap().is_none());
}

#[test]
fn plan_summarizes_the_requested_slots() {
    let mut draft = draft();
    draft.slots.push(("gpu".to_owned(), 1));
    draft.timeout = Some(Duration::from_millis(1_200));
    let plan = draft.plan().unwrap().unwrap();
    assert_eq!(plan.summary, "db=1, gpu=3, lock schema:shared");
    assert_eq!(plan.spec.timeout_seconds, Some(2));
    let wanted: Vec<String> = plan.wanted().into_iter().map(|it| it.key).collect();
    assert_eq!(wanted, ["db", "gpu", "schema"]);
}

#[test]
fn invalid_requests_are_rejected_locally() {
    let with = |change: fn(&mut Draft)| {
        let mut draft = draft();
        change(&mut draft);
        rejection(&draft)
    };
    assert!(with(|it| it.slots[0].1 = 0).contains("0 slots of limit gpu"));
    assert!(with(|it| it.slots[0].0 = "A b".to_owned()).contains("limit \"A b\""));
    let proposes = with(|it| it.slots[0].0 = "team/DB_writes".to_owned());
    assert!(proposes.ends_with("; use team/db-writes"), "{proposes}");
    let listed = with(|it| it.slots[0].0 = "gpu--worker-1".to_owned());
    assert!(listed.ends_with("write gpu:worker-1"), "{listed}");
    assert!(with(|it| it.locks[0].0 = "a:shared".to_owned()).contains("modes"));
    assert!(with(|it| it.lease = Some(Duration::from_secs(14))).contains("lease of 14 s"));
    assert!(with(|it| it.id = Some("Upper".to_owned())).contains("id \"Upper\""));
    assert!(with(|it| it.id = Some("-x".to_owned())).contains("id"));
    assert!(with(|it| it.holder = Some("x".repeat(257))).contains("holder"));
    assert!(with(|it| it.worker = Some("A".to_owned())).contains("limit"));
    assert!(with(|it| it.slots = vec![("a".to_owned(), 1); 65]).contains("at most 64"));
    let rate = with(|it| it.kind = ClaimKind::RateLimit);
    assert!(rate.contains("cannot include locks"), "{rate}");
    let sum = with(|it| it.slots = vec![("a".to_owned(), 600_000); 2]);
    assert!(sum.contains("1200000 slots"), "{sum}");
}

#[test]
fn request_comparison_ignores_the_holder() {
    let plan = draft().plan().unwrap().unwrap();
    let mut other = plan.spec.clone();
    other.user = "ann".to_owned();
    other.holder = "another host".to_owned();
    other.slots.reverse();
    assert_eq!(plan.difference(&other, "ann", true), None);
    assert_eq!(
        plan.difference(&other, "bob", true).unwrap(),
        "it belongs to user \"ann\""
    );
    other.slots[0].slots = 7;
    other.timeout_seconds = Some(1);
    assert_eq!(
        plan.difference(&other, "ann", true).unwrap(),
        "different slots, timeout"
    );
    let granted = plan.difference(&other, "ann", false);
    assert_eq!(granted.unwrap(), "different slots");
    other.renew.until = Some("2026-01-31T09:30:00Z".to_owned());
    assert!(
        plan.difference(&other, "ann", true)
            .unwrap()
            .contains("hold")
    );
}

#[test]
fn takes_of_any_size_share_one_pool() {
    let plan = |kind: ClaimKind, limit: &str, slots: u32| {
        let draft = Draft {
            kind,
            slots: vec![(limit.to_owned(), slots)],
            ..Draft::default()
        };
        let mut plan = draft.plan().unwrap().unwrap();
        plan.name_pool();
        plan
    };
    let take = |limit, slots| plan(ClaimKind::RateLimit, limit, slots).takes().unwrap();
    assert_eq!(take("llm", 700)[0].0, take("llm", 1_843)[0].0);
    assert_ne!(take("llm", 700), take("api", 700));
    let hold = |slots| plan(ClaimKind::Concurrency, "llm", slots).pool.unwrap();
    assert_ne!(hold(1), hold(2));
}

#[test]
fn continuing_work_needs_a_permit_but_is_not_pooled() {
    let draft = Draft {
        slots: vec![("db".to_owned(), 1)],
        on_loss: OnLoss::Continue,
        ..Draft::default()
    };
    let plan = draft.plan().unwrap().unwrap();
    assert!(plan.needs_permit && plan.requeued().needs_permit && !plan.may_share);
}
