//! Drives Chromium through `WebDriver`. Controls are selected by their visible text, and
//! messages by their place on the page.

use std::fmt::Display;
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use futures_util::FutureExt;
use serde_json::{Value, json};
use tempfile::TempDir;
use thirtyfour::prelude::*;

use support::ports::free_port;
use support::wait::eventually;

/// How long a page may take to show something, on a busy machine. The desk renews itself every ten
/// seconds.
const SOON: Duration = Duration::from_secs(40);

const AXE: &str = include_str!("axe-core/axe.min.js");

/// A browser with one window, and nobody signed in.
pub struct Browser {
    pub driver: WebDriver,
    base: String,
}

/// The program that moves the browser. It ends with this value.
struct Driver {
    child: Child,
    port: u16,
}

impl Drop for Driver {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Runs `body` with a new browser for the service at `address`, and closes it whatever the outcome.
pub async fn browse(address: SocketAddr, body: impl AsyncFnOnce(&Browser)) {
    browse_in("en_US", address, body).await;
}

/// Like [`browse`], with the language pack of a locale such as `de_DE`. Only that changes how the
/// browser's own fields read numbers and dates.
pub async fn browse_in(locale: &str, address: SocketAddr, body: impl AsyncFnOnce(&Browser)) {
    let home = tempfile::Builder::new()
        .prefix("orders-browser-")
        .tempdir()
        .expect("a directory for the browser");
    let driver = start_driver(locale);
    let (url, wanted) = (
        format!("http://127.0.0.1:{}", driver.port),
        capabilities(&home),
    );
    let session = eventually(SOON, "a browser", async || {
        WebDriver::new(&url, wanted.clone()).await.ok()
    })
    .await;
    let browser = Browser {
        driver: session,
        base: format!("http://{address}"),
    };
    let outcome = AssertUnwindSafe(body(&browser)).catch_unwind().await;
    let page = if outcome.is_err() {
        browser.text().await
    } else {
        String::new()
    };
    browser.driver.quit().await.expect("the browser closes");
    if let Err(panic) = outcome {
        eprintln!("the page said:\n{page}");
        resume_unwind(panic);
    }
}

fn start_driver(locale: &str) -> Driver {
    // The client of the driver shares the features of this crate's HTTP client, and wants a
    // provider of cryptography.
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    let port = free_port();
    let child = Command::new("chromedriver")
        .arg(format!("--port={port}"))
        .env("LANGUAGE", locale)
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .expect("`make test-desk` looks for chromedriver first");
    Driver { child, port }
}

fn capabilities(home: &TempDir) -> Capabilities {
    let mut wanted = DesiredCapabilities::chrome();
    let own = format!("--user-data-dir={}", home.path().display());
    let mut arguments = vec![
        "--headless",
        "--disable-gpu",
        "--disable-quic",
        "--no-first-run",
        "--disable-background-networking",
        "--disable-component-update",
        "--disable-sync",
        "--disable-dev-shm-usage",
        "--window-size=1280,900",
        &own,
    ];
    // Chromium refuses to put root into its sandbox.
    let is_root = home
        .path()
        .metadata()
        .expect("the directory was just made")
        .uid()
        == 0;
    if is_root {
        arguments.push("--no-sandbox");
    }
    for argument in arguments {
        wanted.add_arg(argument).expect("an argument is text");
    }
    wanted.into()
}

/// A text as an `XPath` has it: in quotes, which the texts of these tests do not hold.
fn quoted(text: &str) -> String {
    assert!(!text.contains('"'), "{text}");
    format!("\"{text}\"")
}

impl Browser {
    /// Goes to an address of the service.
    pub async fn go(&self, path: &str) {
        self.driver
            .goto(format!("{}{path}", self.base))
            .await
            .expect("the page comes");
    }

    /// Signs in with a key, at the page that asks for it.
    pub async fn sign_in(&self, key: &str) {
        self.go("/desk").await;
        self.fill("Your API key", key).await;
        self.run("window.isOld = true").await;
        self.click("Sign in").await;
        // A click does not wait for its page, which would overtake the next one that a test asks
        // for.
        let is_new = async || {
            let read = self
                .driver
                .execute("return !window.isOld", Vec::new())
                .await;
            read.is_ok_and(|answer| answer.json() == true).then_some(())
        };
        eventually(SOON, "the page after the sign-in", is_new).await;
    }

    /// What the page says, as a person reads it.
    pub async fn text(&self) -> String {
        let read = self
            .driver
            .execute("return document.body.innerText", Vec::new())
            .await;
        read.ok()
            .and_then(|text| text.json().as_str().map(str::to_owned))
            .unwrap_or_default()
    }

    /// Waits until the page says this.
    pub async fn reads(&self, words: &str) {
        eventually(SOON, &format!("the words {words:?}"), async || {
            self.text().await.contains(words).then_some(())
        })
        .await;
    }

    /// Waits until an element that matches a CSS selector is visible.
    pub async fn shows(&self, selector: &str) {
        self.text_of(selector).await;
    }

    /// Like [`Browser::shows`], and returns the text of the first such element.
    pub async fn text_of(&self, selector: &str) -> String {
        eventually(SOON, selector, async || self.visible_text(selector).await).await
    }

    /// Like [`Browser::reads`], within the first visible element that matches a CSS selector.
    pub async fn reads_in(&self, selector: &str, words: &str) {
        eventually(SOON, &format!("{words:?} in {selector}"), async || {
            let text = self.visible_text(selector).await?;
            text.contains(words).then_some(())
        })
        .await;
    }

    /// Waits for the notice that confirms an action, and returns its text.
    pub async fn notice(&self) -> String {
        self.text_of(".notice.info[role=status]").await
    }

    async fn visible_text(&self, selector: &str) -> Option<String> {
        let script = "return [...document.querySelectorAll(arguments[0])]
            .find((element) => element.checkVisibility())?.innerText";
        let text = self
            .driver
            .execute(script, vec![json!(selector)])
            .await
            .ok()?;
        text.json().as_str().map(str::to_owned)
    }

    /// Waits until the page and its script are there: a key that is pressed before is lost.
    pub async fn is_complete(&self) {
        let state =
            async || (self.run("return document.readyState").await == "complete").then_some(());
        eventually(SOON, "a whole page", state).await;
    }

    /// Finds what a person would click: a link, a button or a summary with these words.
    pub async fn button(&self, words: &str) -> WebElement {
        let text = quoted(words);
        let path = format!("(//a|//button|//summary)[contains(normalize-space(), {text})]");
        self.seen(&path, words).await
    }

    /// The first element at an `XPath` that can be seen; `what` says what it is, where there is
    /// none.
    async fn seen(&self, path: &str, what: &str) -> WebElement {
        let look = async || {
            for found in self.driver.find_all(By::XPath(path)).await.ok()? {
                if found.is_displayed().await.unwrap_or(false) {
                    return Some(found);
                }
            }
            None
        };
        eventually(SOON, &format!("{what:?} on the page"), look).await
    }

    /// Clicks what has these words.
    pub async fn click(&self, words: &str) {
        self.button(words)
            .await
            .click()
            .await
            .unwrap_or_else(|error| panic!("{words}: {error}"));
    }

    /// Types into the field that is labelled with these words, in the place of what it holds.
    pub async fn fill(&self, label: &str, text: impl Display) {
        let path = format!(
            "//label[contains(normalize-space(), {})]//input",
            quoted(label)
        );
        let field = self.seen(&path, label).await;
        field.clear().await.expect("a field can be emptied");
        field
            .send_keys(text.to_string())
            .await
            .expect("a field takes text");
    }

    /// Ticks the checkbox or radio button that is labelled with these words.
    pub async fn tick(&self, label: &str) {
        let path = format!(
            "//label[contains(normalize-space(), {})]//input",
            quoted(label)
        );
        self.seen(&path, label)
            .await
            .click()
            .await
            .expect("it can be ticked");
    }

    /// Types a name into the search box, and looks for it.
    pub async fn search(&self, name: &str) {
        let field = self
            .driver
            .find(By::Css("input[type=search]"))
            .await
            .expect("every page has the search");
        field.clear().await.expect("a field can be emptied");
        field
            .send_keys(name.to_owned() + Key::Enter)
            .await
            .expect("a field takes text");
    }

    /// Runs a script of the test in the page.
    pub async fn run(&self, script: &str) -> Value {
        self.driver
            .execute(script, Vec::new())
            .await
            .expect("the script runs")
            .json()
            .clone()
    }

    /// What keeps people out of this page, as far as axe-core can tell: the serious and the
    /// critical.
    pub async fn accessibility_violations(&self) -> Vec<String> {
        self.driver
            .execute(AXE, Vec::new())
            .await
            .expect("axe-core loads");
        let look = "const done = arguments[arguments.length - 1];
            axe.run(document, { resultTypes: ['violations'] }).then((found) => done(found.violations
                .filter((one) => ['serious', 'critical'].includes(one.impact))
                .map((one) => one.id + ': ' + one.nodes.map((node) => node.html).join(' ; '))));";
        let found = self
            .driver
            .execute_async(look, Vec::new())
            .await
            .expect("axe-core ends");
        serde_json::from_value(found.json().clone()).expect("they are texts")
    }

    /// Moves the reader to another place on earth, such as `Pacific/Auckland`.
    pub async fn is_in(&self, zone: &str) {
        let parameters = json!({ "timezoneId": zone });
        self.driver
            .cdp()
            .send_raw("Emulation.setTimezoneOverride", parameters)
            .await
            .expect("Chromium knows this");
    }

    /// Sets the width of the viewport, which may be less than a window can have.
    pub async fn has_width(&self, pixels: u32) {
        let metrics =
            json!({"width": pixels, "height": 900, "deviceScaleFactor": 1, "mobile": false});
        self.driver
            .cdp()
            .send_raw("Emulation.setDeviceMetricsOverride", metrics)
            .await
            .expect("Chromium knows this");
    }

    /// The colours that the reader's system prefers: `light` or `dark`.
    pub async fn prefers(&self, scheme: &str) {
        let parameters = json!({"features": [{"name": "prefers-color-scheme", "value": scheme}]});
        self.driver
            .cdp()
            .send_raw("Emulation.setEmulatedMedia", parameters)
            .await
            .expect("Chromium knows this");
    }
}
