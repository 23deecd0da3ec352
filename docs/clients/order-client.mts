// An example client that creates each order exactly once, despite lost responses. Needs Node.js 20 and no package.
//
//     SHOP_KEY=osk_... node order-client.mts http://127.0.0.1:8080 intents < order.json
//
// Each run persists the order from standard input, then sends all pending orders. Give every order a
// `channel` (your shop) and an `externalOrderId` (your order id): the pair prevents duplicates even after the key expires.
//
// Node.js 22.18 and later run this file as it is; for earlier ones compile it: `npx tsc --module nodenext order-client.mts`. A shop
// that keeps its orders in its own database imports `send`.

import * as fs from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";

const TIMEOUT = 10_000; // milliseconds per attempt: above the service's wait limit (5 s)
const BUDGET = Number(process.env.SHOP_BUDGET ?? 60) * 1_000; // per order and run; the next run continues

type Reply = { error?: string; message?: string; links?: { order?: string; self?: string; operation?: string } };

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
  try {
    const signal = AbortSignal.timeout(TIMEOUT);
    const response = await fetch(`${url}/v1/orders`, { method: "POST", headers, body: order, signal });
    const pause = Number(response.headers.get("Retry-After")) * 1_000 || 0;
    const reply = (await response.json().catch(() => ({}))) as Reply; // such as a proxy's error page
    const isOurs = "links" in reply || "error" in reply;
    const inProgress = reply.error === "IdempotencyKeyInProgress"; // a 409 to retry, unlike a conflict
    const isFinal = isOurs && response.status < 500 && ![408, 429].includes(response.status) && !inProgress;
    return [isFinal ? response.status : 0, reply, pause];
  } catch {
    return [0, {}, 0];
  }
}

/** The result of `send`. Without a `reply` the order is still pending: retry later with the same key. */
type Outcome = { summary: string; reply?: Reply };

/** Retries with the same key and payload until the outcome is known or the budget is used up. */
export async function send(url: string, key: string, order: string): Promise<Outcome> {
  const end = Date.now() + BUDGET;
  let [status, reply, wait] = await attempt(url, key, order);
  for (let longest = 500; status === 0; longest = Math.min(longest * 2, 30_000)) {
    const pause = Math.max(wait, Math.random() * longest);
    if (Date.now() + pause > end) return { summary: "pending: outcome unknown, the next run retries" };
    await sleep(pause);
    [status, reply, wait] = await attempt(url, key, order);
  }
  if (status === 401 || status === 403) return { summary: `pending: needs a valid API key: ${reply.error}` };
  // These two errors mean that the order exists: under another key, or from before the TTL.
  const exists = status < 300 || ["DuplicateOrder", "IdempotencyKeyExpired"].includes(reply.error ?? "");
  // Any other error is final. Correct the order, and send it with a new key.
  const made = reply.links?.order ?? reply.links?.self ?? reply.links?.operation;
  return { summary: exists ? `${made}` : `rejected: ${reply.error}: ${reply.message}`, reply };
}

async function run(url: string, folder: string): Promise<void> {
  fs.mkdirSync(folder, { recursive: true });
  const purchase = fs.readFileSync(0, "utf8").trim();
  if (purchase) remember(folder, purchase);
  for (const file of fs.readdirSync(folder).filter((name) => name.endsWith(".json"))) {
    const key = file.slice(0, -".json".length);
    const { summary, reply } = await send(url, key, fs.readFileSync(`${folder}/${file}`, "utf8"));
    if (reply) {
      fs.writeFileSync(`${folder}/${key}.response`, JSON.stringify(reply));
      fs.unlinkSync(`${folder}/${file}`);
    }
    console.log(key, summary);
  }
}

// Only when run as a script, not when imported.
if (process.argv[1] && fs.realpathSync(process.argv[1]) === fileURLToPath(import.meta.url)) {
  await run(process.argv[2], process.argv[3]);
}
