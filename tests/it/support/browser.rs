//! A minimal WebDriver client for Debian's Chromium and chromedriver.
//!
//! WebDriver is JSON over HTTP and the tests need only six commands, whereas the client libraries
//! pull in forty crates.

use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::{Value, json};
use sluice_testenv::{Ports, eventually, http_client};
use tokio::sync::{Semaphore, SemaphorePermit};

use super::tools::{Process, block_on, find_program, http_request, installed, tool};
use super::{POLL_MILLIS, TIMEOUT_SECONDS};

/// The key under which WebDriver returns an element's ID.
const ELEMENT: &str = "element-6066-11e4-a52e-4f735466cecf";

/// Limits the open browsers. Chromium raises its own priority if it can, so on two cores more of them starve the API
/// server for seconds.
static OPEN: Semaphore = Semaphore::const_new(2);

/// A browser with one window, which is closed on drop.
pub(crate) struct Browser {
    driver: SocketAddr,
    session: String,
    _process: Process,
    _ports: Ports,
    _permit: SemaphorePermit<'static>,
}

impl Browser {
    /// Waits for its turn, so a test must open only one at a time.
    pub(crate) fn open() -> Self {
        let permit = block_on(OPEN.acquire()).unwrap();
        let chromium = find_program(&["google-chrome", "chromium"]);
        let chromium = chromium.unwrap_or_else(|| tool("chromium", "chromium"));
        let driver = tool("chromedriver", "chromium-driver");
        let mut ports = Ports::new().unwrap();
        let address = ports.take_address().unwrap();
        let process = Process::start(
            Command::new(driver)
                .arg(format!("--port={}", address.port()))
                .stdout(Stdio::null())
                .stderr(Stdio::null()),
        );
        let options = json!({"binary": chromium, "args": [
            "--headless=new", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage", "--disable-background-networking",
            "--disable-component-update", "--disable-quic", "--hide-scrollbars", "--force-device-scale-factor=1",
        ]});
        let wanted = json!({"capabilities": {"alwaysMatch": {"goog:chromeOptions": options}}});
        let mut browser = Self {
            driver: address,
            session: String::new(),
            _process: process,
            _ports: ports,
            _permit: permit,
        };
        let timeout = Duration::from_secs(TIMEOUT_SECONDS);
        let interval = Duration::from_millis(POLL_MILLIS);
        let status = || async move { http_client::get(address, "/status").await.ok() };
        block_on(eventually(
            "chromedriver to respond",
            timeout,
            interval,
            status,
        ))
        .unwrap();

        let session = browser.send("POST /session", &wanted);
        let id = session["sessionId"].as_str().unwrap();
        browser.session = format!("/session/{id}");
        browser
    }

    fn send(&self, line: &str, body: &Value) -> Value {
        let headers = [("Host", "localhost"), ("Content-Type", "application/json")];
        let (status, _, response) =
            http_request(self.driver, line, &headers, &body.to_string()).unwrap();
        let response: Value = serde_json::from_str(&response).unwrap();
        assert_eq!(status, 200, "{line}: {response}");
        response["value"].clone()
    }

    fn command(&self, what: &str, body: &Value) -> Value {
        self.send(&format!("POST {}/{what}", self.session), body)
    }

    pub(crate) fn navigate(&self, address: &str) {
        self.command("url", &json!({"url": address}));
    }

    /// Runs a script in every page that is loaded from now on, before the page's own scripts.
    pub(crate) fn preload(&self, script: &str) {
        let command =
            json!({"cmd": "Page.addScriptToEvaluateOnNewDocument", "params": {"source": script}});
        self.command("goog/cdp/execute", &command);
    }

    /// Runs a script and returns its result.
    pub(crate) fn run(&self, script: &str) -> Value {
        self.command("execute/sync", &json!({"script": script, "args": []}))
    }

    /// Runs a script and returns the value that it passes to its callback, `done`.
    pub(crate) fn wait_for(&self, script: &str) -> Value {
        let script = format!("const done = arguments[arguments.length - 1]; {script}");
        self.command("execute/async", &json!({"script": script, "args": []}))
    }

    /// Sends key presses, in order, to the focused element.
    pub(crate) fn press(&self, keys: &str) {
        let press = |key: char| {
            let key = key.to_string();
            [
                json!({"type": "keyDown", "value": key}),
                json!({"type": "keyUp", "value": key}),
            ]
        };
        let actions: Vec<Value> = keys.chars().flat_map(press).collect();
        let keyboard = json!({"type": "key", "id": "keyboard", "actions": actions});
        self.command("actions", &json!({"actions": [keyboard]}));
    }

    /// Sets the viewport size and the colour scheme.
    pub(crate) fn set_viewport(&self, width: u32, height: u32, dark: bool) {
        let scheme = if dark { "dark" } else { "light" };
        let media = json!({"features": [{"name": "prefers-color-scheme", "value": scheme}]});
        let size =
            json!({"width": width, "height": height, "deviceScaleFactor": 1, "mobile": false});
        for (name, parameters) in [
            ("Emulation.setEmulatedMedia", media),
            ("Emulation.setDeviceMetricsOverride", size),
        ] {
            self.command(
                "goog/cdp/execute",
                &json!({"cmd": name, "params": parameters}),
            );
        }
    }

    /// Writes a screenshot of the page to a file.
    pub(crate) fn screenshot(&self, file: &Path) {
        let shot = self.send(&format!("GET {}/screenshot", self.session), &json!({}));
        let text = shot.as_str().unwrap().to_owned();
        let decoded = Command::new("base64")
            .arg("-d")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn();
        let mut decoded = decoded.unwrap();
        let mut input = decoded.stdin.take().unwrap();
        let writer =
            std::thread::spawn(move || std::io::Write::write_all(&mut input, text.as_bytes()));
        let output = decoded.wait_with_output().unwrap();
        writer.join().unwrap().unwrap();
        std::fs::write(file, output.stdout).unwrap();
    }

    /// Returns the violations that the accessibility checker axe finds on the page.
    pub(crate) fn accessibility_violations(&self) -> Vec<String> {
        let axe = installed("axe.min.js");
        self.run(&std::fs::read_to_string(axe).unwrap());
        let found = self.wait_for(
            "axe.run().then(it => done(it.violations.map(it => `${it.id}: ${it.nodes.map(it => it.html).join(' ')}`)))",
        );
        let found = found.as_array().unwrap().iter();
        found.map(|it| it.as_str().unwrap().to_owned()).collect()
    }

    /// Returns the ID of the focused element, which is stable across page updates.
    pub(crate) fn focused(&self) -> String {
        let element = self.send(&format!("GET {}/element/active", self.session), &json!({}));
        element[ELEMENT].as_str().unwrap().to_owned()
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        // Close Chromium, which would outlive its driver.
        let line = format!("DELETE {}", self.session);
        let _ = http_request(self.driver, &line, &[("Host", "localhost")], "");
    }
}
