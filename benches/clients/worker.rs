//! The Rust worker of `compare.py` and `uses.py`. `worker.py` documents the commands.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use futures::future::try_join_all;
use sluice::api::{ConcurrencyLimitSpec, LockSpec};
use sluice::client::{
    AcquireError, Client, IfUnavailable, Limits, LockManager as _, Locks, Request, Slots,
    TryAcquireError, Wait as _,
};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const HOLDER: &str = "worker";
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

struct Worker {
    client: Client,
    locks: Locks,
    held: Option<Slots>,
}

impl Worker {
    /// Executes a command, and returns its number of operations, or its microseconds.
    async fn execute(&mut self, command: &str, key: &str, argument: &str) -> Result<usize> {
        let client = &self.client;
        match command {
            "acquire" => self.held = Some(self.request(key, argument)?.acquire().await?),
            "release" => self.held.take().ok_or("nothing is held")?.release().await?,
            "cycle" => {
                let slots = self.request(key, argument)?.acquire().await?;
                slots.release().await?;
            }
            "take" => client.rate_limit(key).acquire().await?,
            "saturate" => return saturate(client, key, argument.parse()?).await,
            "spend" => {
                client.rate_limit(key).acquire().await?;
                client.spent(key, 1);
            }
            "back-off" => {
                client.back_off(key, Duration::from_millis(1));
                client.rate_limit(key).acquire().await?;
            }
            "try" => match client.concurrency(key).try_acquire().await {
                Err(TryAcquireError::Full { .. }) => {}
                Err(error) => return Err(error.into()),
                Ok(_) => return Err(format!("limit {key} is not full").into()),
            },
            "transfer" => {
                let slots = self.request(key, "own")?.acquire().await?;
                let claim = slots.detach().map_err(|_| "failed to detach the slots")?;
                client.resume(claim).await?.release().await?;
            }
            "look" => drop(client.look(key).await),
            "lock" => drop(self.locks.acquire(key, HOLDER, None, None).await?),
            "unlock" => self.locks.release(key, HOLDER).await?,
            "lock-cycle" => {
                self.locks.acquire(key, HOLDER, None, None).await?;
                self.locks.release(key, HOLDER).await?;
            }
            "wait" => drop(self.locks.wait_for(key, None).await?),
            "tasks" => {
                let tasks = 0..argument.parse::<usize>()?;
                return hold_each(tasks.map(|_| client.concurrency(key))).await;
            }
            "embedded" => return embedded(key, argument.parse()?).await,
            "embedded-tasks" => return embedded_tasks(key, argument.parse()?).await,
            "refuse" => return self.refuse(key, argument).await,
            "cancel" => return cancel(client, key, argument.parse()?).await,
            "burst" => return self.burst(key, argument).await,
            _ => return Err(format!("unknown command {command}").into()),
        }
        Ok(1)
    }

    async fn refuse(&self, key: &str, argument: &str) -> Result<usize> {
        let [kind, calls, spacing, timeout] = argument.split(',').collect::<Vec<_>>()[..] else {
            return Err("expected REQUEST,CALLS,SPACING,TIMEOUT".into());
        };
        let spacing = Duration::from_millis(spacing.parse()?);
        let timeout = Duration::from_millis(timeout.parse()?);
        let calls = (0..calls.parse::<u32>()?).map(async |number| -> Result<Duration> {
            tokio::time::sleep(spacing * number).await;
            let started = Instant::now();
            let rate = || self.client.rate_limit(key);
            let result = match (kind, timeout.is_zero()) {
                ("rate", true) => rate().try_acquire().await,
                ("rate", false) => rate().timeout(timeout).acquire().await.map_err(Into::into),
                (_, true) => self.request(key, kind)?.try_acquire().await.map(drop),
                (_, false) => {
                    let request = self.request(key, kind)?.timeout(timeout);
                    request.acquire().await.map(drop).map_err(Into::into)
                }
            };
            match result {
                Ok(()) => Err(format!("{key} is not full").into()),
                Err(
                    TryAcquireError::Full { .. }
                    | TryAcquireError::Acquire(
                        AcquireError::Timeout { .. } | AcquireError::Unavailable(_),
                    ),
                ) => Ok(started.elapsed().saturating_sub(timeout)),
                Err(error) => Err(error.into()),
            }
        });
        let slowest = try_join_all(calls).await?.into_iter().max();
        Ok(slowest.unwrap_or_default().as_micros().try_into()?)
    }

    async fn burst(&self, key: &str, argument: &str) -> Result<usize> {
        let (kind, calls) = argument.split_once(',').ok_or("expected REQUEST,CALLS")?;
        let started = Instant::now();
        let calls = (0..calls.parse::<u32>()?).map(async |number| -> Result<Duration> {
            let request = self.request(&format!("{key}-{number}"), kind)?;
            let slots = request.acquire().await?;
            let waited = started.elapsed();
            slots.release().await?;
            Ok(waited)
        });
        let first = try_join_all(calls).await?.into_iter().min();
        Ok(first.unwrap_or_default().as_micros().try_into()?)
    }

    fn request(&self, key: &str, kind: &str) -> Result<Request> {
        let slot = self.client.concurrency(key);
        Ok(match kind {
            "" => slot,
            "own" => slot.own_claim(),
            "id" => slot.id("job"),
            "only-latest" => slot.only_latest("job"),
            "max-hold" => slot.max_hold(Duration::from_secs(60)),
            "proceed" => slot.own_claim().if_unavailable(IfUnavailable::Proceed),
            "with-lock" => slot.own_claim().lock(key),
            "lock" => self.client.request().lock(key),
            "shared" => self.client.request().own_claim().lock_shared(key),
            "new-lock" => self
                .client
                .request()
                .lock_on_demand(format!("{key}-{}", now()?)),
            _ => return Err(format!("unknown request {kind}").into()),
        })
    }
}

async fn saturate(client: &Client, key: &str, seconds: u64) -> Result<usize> {
    let deadline = Instant::now() + Duration::from_secs(seconds);
    let mut calls = 0;
    loop {
        client.rate_limit(key).acquire().await?;
        if Instant::now() > deadline {
            return Ok(calls);
        }
        calls += 1;
    }
}

async fn hold_each(requests: impl IntoIterator<Item = Request>) -> Result<usize> {
    let tasks = requests
        .into_iter()
        .map(async |request| -> Result<()> { Ok(request.acquire().await?.release().await?) });
    Ok(try_join_all(tasks).await?.len())
}

async fn embedded(key: &str, workers: usize) -> Result<usize> {
    let family = serde_json::json!({"slots": 1, "perWorker": {"maxWorkers": workers}});
    let family: ConcurrencyLimitSpec = serde_json::from_value(family)?;
    let client = Client::embedded(Limits::new().limit(key, family))?;
    let requests = (0..workers).map(|number| client.concurrency(format!("{key}:worker-{number}")));
    let tasks = hold_each(requests).await?;
    client.close(CLOSE_TIMEOUT).await;
    Ok(tasks)
}

async fn embedded_tasks(key: &str, tasks: usize) -> Result<usize> {
    let client = Client::embedded(Limits::new().slots(key, 10))?;
    let tasks = hold_each((0..tasks).map(|_| client.concurrency(key))).await?;
    client.close(CLOSE_TIMEOUT).await;
    Ok(tasks)
}

async fn cancel(client: &Client, key: &str, tasks: usize) -> Result<usize> {
    let mut waiting = Box::pin(hold_each((0..tasks).map(|_| client.concurrency(key))));
    if let Ok(result) = tokio::time::timeout(Duration::from_millis(500), &mut waiting).await {
        result?;
        return Err(format!("{key} is not full").into());
    }
    let started = Instant::now();
    drop(waiting);
    Ok(started.elapsed().as_micros().try_into()?)
}

/// Returns the seconds since the Unix epoch, which all processes of a host agree on.
fn now() -> Result<f64> {
    Ok(SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs_f64())
}

async fn serve() -> Result<()> {
    let client = Client::try_default().await?;
    let mut worker = Worker {
        locks: client.lock_manager().create_missing(LockSpec::default()),
        client,
        held: None,
    };

    for line in std::io::stdin().lines() {
        let line = line?;
        let (command, rest) = line.split_once(' ').ok_or("expected COMMAND KEY")?;
        let (key, argument) = rest.split_once(' ').unwrap_or((rest, ""));
        let started = now()?;
        let operations = worker.execute(command, key, argument).await?;
        println!("{started} {} {operations}", now()?);
    }
    worker.client.close(CLOSE_TIMEOUT).await;
    Ok(())
}

fn main() -> Result<()> {
    // `cargo bench` passes `--bench`, and has no commands to send.
    if std::env::args().any(|argument| argument == "--bench") {
        println!("this is a worker; run benches/clients/compare.py or uses.py");
        return Ok(());
    }

    // The runtime only drives timers. Commands run on this thread, as in a blocking program.
    let timers = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_time()
        .build()?;
    let _context = timers.enter();
    serve().wait()
}
