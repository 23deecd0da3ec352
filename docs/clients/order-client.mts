// An example client that creates each order exactly once, despite lost responses. Needs Node.js 26 and no package.
//
//     SHOP_KEY=osk_... node order-client.mts http://127.0.0.1:8080 intents < order.json
//
// Each run persists the order from standard input, then sends all pending orders. Give every order a
// `channel` (your shop) and an `externalOrderId` (your order id): the pair prevents duplicates even after the key expires.
// The exit code is 1 if an order was rejected, is a duplicate or is still pending.
//
// A shop that keeps its orders in its own database imports `send`.

import * as fs from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

const TIMEOUT = 10_000; // milliseconds per attempt: above the service's wait limit (5 s)
const BUDGET = Number(process.env.SHOP_BUDGET ?? 60) * 1_000; // per order and run; the next run continues
// The order itself is wrong. An expired key without a link to an order stands for an earlier rejection.
const REJECTED = ["InvalidRequest", "MalformedRequest", "IdempotencyKeyExpired"];

type Reply = { error?: string; detail?: string; message?: string; links?: { order?: string; self?: string } };

/** Persists the order under a new idempotency key. In a shop, do this in the transaction that stores the purchase. */
function remember(folder: string, order: string): void {
  const intent = `${folder}/${crypto.randomUUID()}`;
  const file = fs.openSync(`${intent}.new`, "w");
  fs.writeSync(file, order);
  fs.fsyncSync(file);
  fs.closeSync(file);
  fs.renameSync(`${intent}.new`, `${intent}.json`);
}

/** Makes one attempt. Returns the status (0: outcome unknown), the body and the Retry-After delay. */
async function attempt(url: string, key: string, order: string): Promise<[number, Reply, number]> {
  const headers = { Authorization: `Bearer ${process.env.SHOP_KEY}`, "Content-Type": "application/json", "Idempotency-Key": key };
  const endpoint = `${url.replace(/\/+$/, "")}/v1/orders`;
  try {
    const signal = AbortSignal.timeout(TIMEOUT);
    const response = await fetch(endpoint, { method: "POST", headers, body: order, signal });
    const pause = Number(response.headers.get("Retry-After")) * 1_000 || 0;
    const reply = (await response.json().catch(() => ({}))) as Reply; // such as a proxy's error page
    const { status } = response;
    if (!("links" in reply || "error" in reply)) {
      console.error(`${status} from ${endpoint} is not the order service's response`);
      return [0, {}, pause];
    }
    const inProgress = reply.error === "IdempotencyKeyInProgress"; // a 409 to retry, unlike a conflict
    const isCreated = [200, 201].includes(status) && "links" in reply;
    const isClientError = status >= 400 && status < 500 && ![408, 429].includes(status) && !inProgress;
    return [isCreated || isClientError ? status : 0, reply, pause];
  } catch (error) {
    console.error(`no response from ${endpoint}: ${(error as Error).cause ?? error}`);
    return [0, {}, 0];
  }
}

/** The result of `send`. Retry a pending order later, with the same key. */
type Outcome = { state: "created" | "duplicate" | "rejected" | "pending"; summary: string; reply?: Reply };

/** Retries with the same key and payload until the outcome is known or the budget is used up. */
export async function send(url: string, key: string, order: string): Promise<Outcome> {
  const end = Date.now() + BUDGET;
  let [status, reply, wait] = await attempt(url, key, order);
  let previousError: string | undefined;
  for (let longest = 500; ; longest = Math.min(longest * 2, 30_000)) {
    // A body that was cut off on its way is malformed too, so that error counts only if it repeats.
    if (status && (reply.error !== "MalformedRequest" || reply.error === previousError)) break;
    previousError = reply.error;
    const pause = Math.max(wait, Math.random() * longest);
    if (Date.now() + pause > end) return { state: "pending", summary: "pending: outcome unknown, the next run retries" };
    await sleep(pause);
    [status, reply, wait] = await attempt(url, key, order);
  }
  const link = reply.links?.order ?? reply.links?.self;
  if (link && (status < 300 || reply.error === "IdempotencyKeyExpired")) {
    return { state: "created", summary: link, reply };
  }
  if (reply.error === "DuplicateOrder") {
    return { state: "duplicate", summary: `duplicate: ${link} already exists, and this payload was not applied`, reply };
  }
  if (REJECTED.includes(reply.error ?? "")) {
    return { state: "rejected", summary: `rejected: ${reply.error}: ${reply.message}`, reply };
  }
  // Any other error, such as a wrong URL or API key, is no verdict on the order. Keep it.
  return { state: "pending", summary: `pending: ${status} from ${url}: ${reply.detail ?? "check the URL"}` };
}

async function run(url: string, folder: string): Promise<void> {
  fs.mkdirSync(folder, { recursive: true });
  const purchase = fs.readFileSync(0, "utf8").trim();
  if (purchase) remember(folder, purchase);
  for (const file of fs.readdirSync(folder).filter((name) => name.endsWith(".json"))) {
    const key = file.slice(0, -".json".length);
    const { state, summary, reply } = await send(url, key, fs.readFileSync(`${folder}/${file}`, "utf8"));
    if (reply) fs.writeFileSync(`${folder}/${key}.response`, JSON.stringify(reply));
    if (state === "created") fs.unlinkSync(`${folder}/${file}`);
    if (state === "duplicate" || state === "rejected") fs.renameSync(`${folder}/${file}`, `${folder}/${key}.${state}`);
    if (state !== "created") process.exitCode = 1;
    console.log(key, summary);
  }
}

// Only when run as a script, not when imported.
if (import.meta.main) {
  await run(process.argv[2], process.argv[3]);
}
