// Sends orders so that each becomes one order, whatever is lost on the way. Needs Node.js 20 and no package.
//
//     SHOP_KEY=osk_... node order-client.mts http://127.0.0.1:8080 intents < order.json
//
// A run writes down the order that it reads, and then sends all that is not done yet, also of earlier runs. Every order has a
// `channel` (your shop) and an `externalOrderId` (your id of the order): the service makes one order of the two, for ever.
//
// Node.js 22.18 and later run this file as it is; for earlier ones compile it: `npx tsc --module nodenext order-client.mts`. A shop
// that keeps its orders in its own database imports `send`.

import * as fs from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";

const TIMEOUT = 10_000; // milliseconds for one try: longer than the service may wait (5 s)
const BUDGET = Number(process.env.SHOP_BUDGET ?? 60) * 1_000; // for one order in one run; the next run goes on

type Answer = { error?: string; message?: string; links?: { order?: string; self?: string; operation?: string } };

/** Writes the order down under a new key. A shop does this in the transaction that stores the purchase. */
function remember(folder: string, order: string): void {
  const intent = `${folder}/${crypto.randomUUID()}`;
  const file = fs.openSync(`${intent}.new`, "w");
  fs.writeSync(file, order);
  fs.fsyncSync(file);
  fs.closeSync(file);
  fs.renameSync(`${intent}.new`, `${intent}.json`);
}

/** Sends once. Returns the status, the answer and the pause that the service asks for; 0 is "no clear answer". */
async function attempt(url: string, key: string, order: string): Promise<[number, Answer, number]> {
  const headers = { Authorization: `Bearer ${process.env.SHOP_KEY}`, "Content-Type": "application/json", "Idempotency-Key": key };
  try {
    const signal = AbortSignal.timeout(TIMEOUT);
    const response = await fetch(`${url}/v1/orders`, { method: "POST", headers, body: order, signal });
    const pause = Number(response.headers.get("Retry-After")) * 1_000 || 0;
    const answer = (await response.json().catch(() => ({}))) as Answer; // a page of a proxy is no answer of the service
    const isOurs = "links" in answer || "error" in answer;
    const inProgress = answer.error === "IdempotencyKeyInProgress"; // a 409 to retry, unlike a conflict
    const isClear = isOurs && response.status < 500 && ![408, 429].includes(response.status) && !inProgress;
    return [isClear ? response.status : 0, answer, pause];
  } catch {
    return [0, {}, 0];
  }
}

/** What became of an order. While there is no `answer` it is still wanted: send it again later, under the same key. */
type Outcome = { became: string; answer?: Answer };

/** Sends an order until the answer is clear, or the budget is over: always the same key, always the same bytes. */
export async function send(url: string, key: string, order: string): Promise<Outcome> {
  const end = Date.now() + BUDGET;
  let [status, answer, asked] = await attempt(url, key, order);
  for (let longest = 500; status === 0; longest = Math.min(longest * 2, 30_000)) {
    const pause = Math.max(asked, Math.random() * longest);
    if (Date.now() + pause > end) return { became: "waits for the next run: no clear answer yet" };
    await sleep(pause);
    [status, answer, asked] = await attempt(url, key, order);
  }
  if (status === 401 || status === 403) return { became: `waits for a valid API key: ${answer.error}` };
  // Of these two the order is there already, made under another key or long ago.
  const isThere = status < 300 || ["DuplicateOrder", "IdempotencyKeyExpired"].includes(answer.error ?? "");
  // Anything else is refused for good. Correct the order: that is a new intent, with a new key.
  const made = answer.links?.order ?? answer.links?.self ?? answer.links?.operation;
  return { became: isThere ? `${made}` : `refused: ${answer.error}: ${answer.message}`, answer };
}

async function run(url: string, folder: string): Promise<void> {
  fs.mkdirSync(folder, { recursive: true });
  const purchase = fs.readFileSync(0, "utf8").trim();
  if (purchase) remember(folder, purchase);
  for (const file of fs.readdirSync(folder).filter((name) => name.endsWith(".json"))) {
    const key = file.slice(0, -".json".length);
    const { became, answer } = await send(url, key, fs.readFileSync(`${folder}/${file}`, "utf8"));
    if (answer) {
      fs.writeFileSync(`${folder}/${key}.answer`, JSON.stringify(answer));
      fs.unlinkSync(`${folder}/${file}`);
    }
    console.log(key, became);
  }
}

// Only where it is the program itself, and not a module of a shop.
if (process.argv[1] && fs.realpathSync(process.argv[1]) === fileURLToPath(import.meta.url)) {
  await run(process.argv[2], process.argv[3]);
}
