//! Single sign-on against a fake provider: who gets in, who does not, and when a session ends. The
//! browser test with a real provider is `tests/e2e/desk/single_sign_on.rs`.

use std::collections::HashMap;
use std::net::SocketAddr;

use insta::assert_snapshot;
use reqwest::Method;
use serde_json::{Value, json};
use url::Url;

use super::{VIEW_SCOPES, desk_request, signed_in, status};
use provider::{CLIENT_ID, CLIENT_SECRET, CODE, FakeProvider, id_token};
use support::database::Dialect;
use support::db_test;
use support::html;
use support::http::{Caller, Response, send};
use support::orders::smallest;
use support::ports::UNREACHABLE;
use support::process;
use support::scripted::Action;
use support::snapshot::{logged, masked};
use support::world::{SCOPES, TENANT, World, prove, prove_with};

mod provider;

const ADD_ANNA: &str = "add --tenant acme --name anna --role operator --email Anna@Shop.example";

/// A provider, and the settings of a service that uses it.
struct Fixture<'a> {
    world: &'a World,
    provider: FakeProvider,
    issuer: String,
}

/// A browser that has been sent to the provider.
struct Visit {
    browser: Caller,
    cookie: String,
    /// The parameters of the authorisation request.
    asked: HashMap<String, String>,
}

impl Fixture<'_> {
    fn new(world: &World) -> Fixture<'_> {
        world.caller(TENANT, "shop", SCOPES);
        let provider = FakeProvider::start();
        let issuer = format!("http://{}", provider.address());
        Fixture {
            world,
            provider,
            issuer,
        }
    }

    fn settings(&self) -> Vec<(&str, &str)> {
        vec![
            ("ORDERS_OIDC_ISSUER", self.issuer.as_str()),
            ("ORDERS_OIDC_CLIENT_ID", CLIENT_ID),
            ("ORDERS_SECRET_OIDC", CLIENT_SECRET),
        ]
    }

    /// Runs `order-service person`. Returns its output, or its error.
    fn person(&self, command: &str) -> Result<String, String> {
        let arguments: Vec<&str> = ["person"].into_iter().chain(command.split(' ')).collect();
        let output = process::run(self.world.database().url(), &arguments, &self.settings());
        if !output.status.success() {
            return Err(String::from_utf8_lossy(&output.stderr).into_owned());
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Begins a sign-in at the service at `address`. The provider will name Anna, with these
    /// changes to her claims.
    async fn visit(&self, address: SocketAddr, query: &str, changes: &Value) -> Visit {
        let browser = Caller::new(address, None);
        let path = format!("/desk/sign-in/provider?{query}");
        let sent = browser.get(&path).await.expect(303);
        let location = Url::parse(sent.header("location").expect("it redirects")).expect("a URL");
        let asked: HashMap<String, String> = location.query_pairs().into_owned().collect();

        let claims = self.claims(&asked["nonce"], changes);
        self.provider.with(|provider| {
            provider.pkce_challenge.clone_from(&asked["code_challenge"]);
            provider.id_token = id_token(&claims, Some(CLIENT_SECRET));
        });
        Visit {
            browser,
            cookie: cookie(&sent, "desk-sign-in").expect("the browser keeps the challenge"),
            asked,
        }
    }

    fn claims(&self, nonce: &str, changes: &Value) -> Value {
        let mut claims = json!({
            "iss": self.issuer, "aud": CLIENT_ID, "nonce": nonce, "iat": 0, "exp": 32_000_000_000_u64,
            "sub": "1001", "email": "anna@shop.EXAMPLE", "email_verified": true,
        });
        for (name, value) in changes.as_object().expect("changes are an object") {
            claims[name] = value.clone();
        }
        claims
    }

    /// A whole sign-in at the service of the world. Returns the response to the callback.
    async fn sign_in(&self, query: &str, changes: &Value) -> Response {
        let visit = self.visit(self.world.address(), query, changes).await;
        visit.come_back().await
    }
}

impl Visit {
    async fn come_back(&self) -> Response {
        let query = format!("code={CODE}&state={}", self.asked["state"]);
        self.come_back_with(&query, &self.cookie).await
    }

    async fn come_back_with(&self, query: &str, cookie: &str) -> Response {
        let path = format!("/desk/sign-in/callback?{query}");
        desk_request(&self.browser, Method::GET, &path, cookie, &[]).await
    }
}

/// The cookie of this name that a response sets, as `name=value`.
fn cookie(response: &Response, name: &str) -> Option<String> {
    let lines = response.headers.get_all("set-cookie").iter();
    lines
        .filter_map(|line| line.to_str().ok()?.split(';').next())
        .find(|pair| pair.starts_with(&format!("{name}=")))
        .map(str::to_owned)
}

fn session(response: Response) -> String {
    cookie(&response.expect(303), "desk").expect("a session has begun")
}

#[test]
fn a_wrong_answer_opens_no_session_and_is_logged_with_its_cause() {
    prove(Dialect::Sqlite, |world| async move {
        let fixture = Fixture::new(&world);
        fixture.person(ADD_ANNA).expect("she is new");
        world.stop().await;
        let service = world.process(&[fixture.settings(), vec![("RUST_LOG", "debug")]].concat());
        let address = service.address();
        let unchanged = json!({});
        let before = world.database().everything();

        let mut refusals = Vec::new();
        for changes in [
            json!({"nonce": "of another sign-in"}),
            json!({"nonce": null}),
            json!({"iss": "https://evil.example"}),
            json!({"aud": "other"}),
            json!({"aud": [CLIENT_ID, "other"]}),
            json!({"aud": [CLIENT_ID, "other"], "azp": "other"}),
            json!({"aud": ["other", "project"], "azp": CLIENT_ID}),
            json!({"email_verified": "false"}),
            json!({"exp": 1}),
            json!({"email_verified": false}),
            json!({"email_verified": null}),
            json!({"email": "eva@shop.example"}),
        ] {
            let visit = fixture.visit(address, "", &changes).await;
            refusals.push((visit.come_back().await, changes.to_string()));
        }

        for secret in [Some("a guess"), None] {
            let visit = fixture.visit(address, "", &unchanged).await;
            let forged = id_token(&fixture.claims(&visit.asked["nonce"], &unchanged), secret);
            fixture.provider.with(|provider| provider.id_token = forged);
            refusals.push((visit.come_back().await, format!("signed with {secret:?}")));
        }

        // Another browser has begun a sign-in, and gets hold of the code of Anna's.
        let other = fixture.visit(address, "", &unchanged).await;
        let anna = fixture.visit(address, "", &unchanged).await;
        refusals.push((other.come_back().await, "stolen code".to_owned()));

        let state = &anna.asked["state"];
        let answer = format!("code={CODE}&state={state}");
        let own_cookie = anna.cookie.as_str();
        for (query, cookie, case) in [
            (answer.clone(), other.cookie.as_str(), "another cookie"),
            (answer, "", "no cookie"),
            (format!("code={CODE}"), own_cookie, "no state"),
            (format!("error=denied&state={state}"), own_cookie, "denied"),
        ] {
            refusals.push((anna.come_back_with(&query, cookie).await, case.to_owned()));
        }

        let form = [("key", "osk_s3cret")];
        let by_key = desk_request(&anna.browser, Method::POST, "/desk/sign-in", "", &form).await;
        refusals.push((by_key, "unknown key".to_owned()));
        assert_eq!(world.database().everything(), before);

        // Nothing was wrong with Anna's own sign-in.
        let accepted = anna.come_back().await;
        let (_, log) = service.terminate();
        let lines_of = |response: &Response| {
            let trace_id = response
                .header("x-trace-id")
                .expect("every response has one");
            let lines = log.lines().filter(|line| line.contains(trace_id));
            lines.collect::<Vec<_>>().join("\n")
        };

        let mut causes = Vec::new();
        for (response, case) in &refusals {
            assert_eq!(cookie(response, "desk"), None, "{case}");
            let lines = lines_of(response);
            assert!(lines.contains("status=403"), "{lines}");
            causes.push(format!("{case} => {}", logged(&lines, "cause=")));
        }
        assert_snapshot!(causes.join("\n"), @r#"
        {"nonce":"of another sign-in"} => sign-in failed trace_id=[id] method="Single sign-on" cause="Invalid nonce: nonce mismatch"
        {"nonce":null} => sign-in failed trace_id=[id] method="Single sign-on" cause="Invalid nonce: missing nonce claim"
        {"iss":"https://evil.example"} => sign-in failed trace_id=[id] method="Single sign-on" cause="Invalid issuer: expected `http://127.0.0.1:[port]` (found `https://evil.example`)"
        {"aud":"other"} => sign-in failed trace_id=[id] method="Single sign-on" cause="Invalid audiences: must contain `desk` (found audiences: `other`)"
        {"aud":["desk","other"]} => sign-in failed trace_id=[id] method="Single sign-on" cause="the ID token has an additional audience, and its 'azp' is not our client"
        {"aud":["desk","other"],"azp":"other"} => sign-in failed trace_id=[id] method="Single sign-on" cause="the ID token has an additional audience, and its 'azp' is not our client"
        {"aud":["other","project"],"azp":"desk"} => sign-in failed trace_id=[id] method="Single sign-on" cause="Invalid audiences: must contain `desk` (found audiences: `other`, `project`)"
        {"email_verified":"false"} => sign-in failed trace_id=[id] method="Single sign-on" cause="the subject 1001 has no access, and no verified address"
        {"exp":1} => sign-in failed trace_id=[id] method="Single sign-on" cause="Expired: ID token expired at [time] UTC (current time is [time] UTC)"
        {"email_verified":false} => sign-in failed trace_id=[id] method="Single sign-on" cause="the subject 1001 has no access, and no verified address"
        {"email_verified":null} => sign-in failed trace_id=[id] method="Single sign-on" cause="the subject 1001 has no access, and no verified address"
        {"email":"eva@shop.example"} => sign-in failed trace_id=[id] method="Single sign-on" cause="the subject 1001 has no access"
        signed with Some("a guess") => sign-in failed trace_id=[id] method="Single sign-on" cause="Signature verification failed: Crypto error: bad HMAC"
        signed with None => sign-in failed trace_id=[id] method="Single sign-on" cause="Signature verification failed: No signature found"
        stolen code => sign-in failed trace_id=[id] method="Single sign-on" cause="Server returned error response: invalid_grant"
        another cookie => sign-in failed trace_id=[id] method="Single sign-on" cause="the state does not match the browser's cookie"
        no cookie => sign-in failed trace_id=[id] method="Single sign-on" cause="the state does not match the browser's cookie"
        no state => sign-in failed trace_id=[id] method="Single sign-on" cause="the state does not match the browser's cookie"
        denied => sign-in failed trace_id=[id] method="Single sign-on" cause="the provider sent no code: denied "
        unknown key => sign-in failed trace_id=[id] method="API key" cause="The API key is unknown, revoked or expired."
        "#);
        assert!(lines_of(&accepted).contains("tenant=acme client=anna "));

        let token = session(accepted);
        let stored = format!("{:?}", world.database().everything());
        for secret in ["s3cret", token.trim_start_matches("desk=")] {
            assert!(!log.contains(secret) && !stored.contains(secret), "{log}");
        }
    });
}

#[db_test]
async fn a_person_is_bound_to_a_subject_and_has_a_role_until_removed(world: World) {
    let fixture = Fixture::new(&world);
    world.restart(&fixture.settings()).await;
    let (browser, unchanged) = (world.anonymous(), json!({}));
    fixture.person(ADD_ANNA).expect("she is new");
    let errors = [
        "add --tenant acme --name anna --role viewer --subject 7",
        "add --tenant acme --name ann --role viewer --email anna@shop.example",
        "add --tenant none --name ann --role viewer --subject 7",
        "remove --tenant acme --name ann",
    ]
    .map(|command| fixture.person(command).expect_err(command));
    assert_snapshot!(errors.concat(), @"
    order-service: 'anna' already has this name, address or subject; run 'person remove' first
    order-service: 'anna' already has this name, address or subject; run 'person remove' first
    order-service: there is no tenant 'none'; 'key add' creates one
    order-service: the tenant has no person 'ann'; see 'person list'
    ");

    // This provider tells the address only when it is asked.
    let user_info = json!({"sub": "1001", "email": "anna@shop.example", "email_verified": true});
    fixture
        .provider
        .with(|provider| provider.user_info = user_info);
    let anna = session(
        fixture
            .sign_in("", &json!({"email": null, "email_verified": null}))
            .await,
    );
    let listed = fixture.person("list").expect("it only reads");
    assert_snapshot!(masked(listed), @"
    TENANT	NAME	ROLE	ADDRESS	SUBJECT	STATE
    acme	anna	operator	anna@shop.example	1001	has access
    ");

    // From now on her subject counts, and her address does not.
    fixture
        .sign_in("", &json!({"sub": "2002"}))
        .await
        .expect(403);
    session(
        fixture
            .sign_in("", &json!({"email": "married@shop.example"}))
            .await,
    );

    // As with Microsoft Entra, nothing says that Ben's address is verified.
    let claims_of_ben = json!({"sub": "-ben", "email_verified": null});
    let refused = fixture.sign_in("", &claims_of_ben).await.expect(403).text();
    assert_snapshot!(html::text(&refused, ".notice.bad"), @"You don't have access to this desk. Your identity provider didn't supply a verified email address. To get access, give your administrator your subject identifier: -ben");
    fixture
        .person("add --tenant acme --name ben --role viewer --subject -ben")
        .expect("he is new");
    let ben = session(fixture.sign_in("", &claims_of_ben).await);

    let order = world
        .shop()
        .post("/v1/orders", "k", &smallest())
        .await
        .expect(201)
        .json();
    let cancel = format!(
        "/desk/orders/{}/cancel",
        order["orderId"].as_str().expect("it has an id")
    );
    for (cookie, expected) in [(&ben, 403), (&anna, 303)] {
        assert_eq!(status(&browser, cookie).await, 200);
        desk_request(
            &browser,
            Method::POST,
            &cancel,
            cookie,
            &[("key", "k"), ("reason", "by phone")],
        )
        .await
        .expect(expected);
    }

    fixture
        .person("remove --tenant acme --name anna")
        .expect("she has access");
    assert_eq!(
        (status(&browser, &anna).await, status(&browser, &ben).await),
        (303, 200)
    );
    fixture.sign_in("", &unchanged).await.expect(403);
    fixture.person(ADD_ANNA).expect("she was removed");
    assert_eq!(
        status(&browser, &anna).await,
        303,
        "a new grant revives no session"
    );

    let entries = world.rows(
        "SELECT client_id || ': ' || decision || ' ' || erp_reference AS entry FROM audit_log \
        WHERE target_operation_id = 'security' ORDER BY operation_id",
    );
    let entries: Vec<&str> = entries
        .iter()
        .filter_map(|row| row["entry"].as_str())
        .collect();
    assert_snapshot!(entries.join("\n"), @"
    command line: add person anna
    anna: sign in Single sign-on
    anna: sign in Single sign-on
    command line: add person ben
    ben: sign in Single sign-on
    command line: remove person anna
    command line: add person anna
    ");
}

#[db_test]
async fn the_first_sign_in_binds_the_address_in_every_tenant(world: World) {
    let fixture = Fixture::new(&world);
    world.restart(&fixture.settings()).await;
    world.caller("globex", "shop", SCOPES);
    fixture.person(ADD_ANNA).expect("she is new");
    fixture
        .person(&ADD_ANNA.replace("acme", "globex"))
        .expect("she is new there");

    session(fixture.sign_in("tenant=acme", &json!({})).await);

    // Anna has left, and a colleague has her address.
    for query in ["", "tenant=acme", "tenant=globex"] {
        fixture
            .sign_in(query, &json!({"sub": "2002"}))
            .await
            .expect(403);
    }
    session(fixture.sign_in("tenant=globex", &json!({})).await);
}

#[db_test]
async fn a_session_ends_with_its_way_of_signing_in(world: World) {
    let fixture = Fixture::new(&world);
    fixture.person(ADD_ANNA).expect("she is new");
    let (_, of_key) = signed_in(&world, VIEW_SCOPES).await;

    world
        .restart(&[fixture.settings(), vec![("ORDERS_KEY_SIGN_IN", "off")]].concat())
        .await;
    let (browser, client) = (world.anonymous(), world.caller(TENANT, "eva", VIEW_SCOPES));
    let of_person = session(fixture.sign_in("", &json!({})).await);
    assert_eq!(
        (
            status(&browser, &of_key).await,
            status(&browser, &of_person).await
        ),
        (303, 200)
    );
    let form = [("key", client.api_key().expect("it was just made"))];
    let refused = desk_request(&browser, Method::POST, "/desk/sign-in", "", &form)
        .await
        .expect(403)
        .text();
    assert_snapshot!(html::text(&refused, ".notice.bad"), @"Signing in with an API key is turned off.");
    assert!(!refused.contains("<form"), "{refused}");
    client.get("/v1/orders").await.expect(200);

    // Keys are accepted again, and another provider also has somebody with the subject 1001.
    let other = Fixture::new(&world);
    world.restart(&other.settings()).await;
    let browser = world.anonymous();
    assert_eq!(
        (
            status(&browser, &of_key).await,
            status(&browser, &of_person).await
        ),
        (303, 303)
    );
    other.sign_in("", &json!({})).await.expect(403);
}

#[test]
fn common_deviations_of_providers_are_accepted() {
    prove(Dialect::Sqlite, |world| async move {
        let fixture = Fixture::new(&world);
        world.restart(&fixture.settings()).await;
        fixture.person(ADD_ANNA).expect("she is new");

        // The address counts only for the first sign-in, so its case comes first.
        for changes in [
            json!({"email_verified": "true"}),
            json!({"updated_at": "2026-12-24T18:00:00.000Z"}),
            json!({"aud": [CLIENT_ID, "project"], "azp": CLIENT_ID}),
        ] {
            let response = fixture.sign_in("", &changes).await;
            assert!(cookie(&response, "desk").is_some(), "{changes}");
        }
    });
}

#[test]
fn a_sign_in_leads_only_to_the_desk_and_to_a_tenant_of_the_person() {
    prove(Dialect::Sqlite, |world| async move {
        let fixture = Fixture::new(&world);
        world.restart(&fixture.settings()).await;
        let unchanged = json!({});
        fixture.person(ADD_ANNA).expect("she is new");

        for (back, expected) in [
            ("/desk/orders%3Fq%3D1", "/desk/orders?q=1"),
            ("https://evil.example/desk", "/desk"),
            ("//evil.example", "/desk"),
        ] {
            let response = fixture.sign_in(&format!("back={back}"), &unchanged).await;
            assert_eq!(response.expect(303).header("location"), Some(expected));
        }

        world.caller("globex", "shop", SCOPES);
        let foreign = fixture.sign_in("tenant=globex", &unchanged).await;
        foreign.expect(403);

        let add = "add --tenant globex --name anna --role viewer --subject 1001";
        fixture.person(add).expect("she is new there");
        let choice = fixture.sign_in("", &unchanged).await.expect(200);
        assert_eq!(cookie(&choice, "desk"), None);
        assert!(choice.text().contains("tenant=acme") && choice.text().contains("tenant=globex"));

        let browser = world.anonymous();
        let at_globex = session(fixture.sign_in("tenant=globex", &unchanged).await);
        let page = desk_request(&browser, Method::GET, "/desk", &at_globex, &[]).await;
        assert!(page.expect(200).text().contains("· globex ·"));

        // Behind a gateway, the provider gets the public URL, and the cookie needs HTTPS.
        let request = browser
            .request(Method::GET, "/desk/sign-in/provider")
            .header("Host", "orders.example")
            .header("X-Forwarded-Prefix", "/eu");
        let sent = send(request).await.expect(303);
        let location = sent.header("location").expect("it redirects");
        let callback = "redirect_uri=https%3A%2F%2Forders.example%2Feu%2Fdesk%2Fsign-in%2Fcallback";
        assert!(location.contains(callback), "{location}");
        assert!(cookie(&sent, "__Host-desk-sign-in").is_some());

        // The provider fails halfway.
        fixture.provider.script("/token", &[Action::Page(502)]);
        fixture.sign_in("", &unchanged).await.expect(503);
    });
}

#[test]
fn a_provider_that_is_down_affects_neither_the_start_nor_the_api_nor_keys() {
    let issuer = format!("http://{UNREACHABLE}");
    let settings = [
        ("ORDERS_OIDC_ISSUER", issuer.as_str()),
        ("ORDERS_OIDC_CLIENT_ID", CLIENT_ID),
    ];
    prove_with(Dialect::Sqlite, &settings, |world| async move {
        let page = world.anonymous().get("/desk/sign-in/provider").await;
        let page = page.expect(503).text();
        assert_snapshot!(html::text(&page, ".notice.bad"), @"The identity provider did not respond as expected. Try again in a moment.");

        let created = world.shop().post("/v1/orders", "k", &smallest()).await;
        created.expect(201);
        let (browser, cookie) = signed_in(&world, VIEW_SCOPES).await;
        assert_eq!(status(&browser, &cookie).await, 200);
    });
}
