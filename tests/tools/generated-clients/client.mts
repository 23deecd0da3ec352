// Creates and edits the README's order through types that openapi-typescript has generated with its
// defaults. tests/tools/check-contract.sh compiles this file, and runs it with URL and KEY set.

import createClient from "openapi-fetch";
import type { components, paths } from "./contract.js";

declare const process: { env: Record<string, string> };

type Order = components["schemas"]["OrderInput"];
type Problem = components["schemas"]["Problem"];

const client = createClient<paths>({
  baseUrl: process.env.URL,
  headers: { Authorization: `Bearer ${process.env.KEY}` },
});

const order: Order = {
  channel: "web",
  externalOrderId: "1001",
  customerId: "cus_123",
  items: [{ sku: "ABC", qty: 2 }],
  currency: "EUR",
};

function fail(step: string, detail: unknown): never {
  throw new Error(`${step}: ${JSON.stringify(detail)}`);
}

async function waitForErp(operationId: string): Promise<void> {
  for (let tries = 0; tries < 600; tries++) {
    const { data, error } = await client.GET("/v1/operations/{operationId}", { params: { path: { operationId } } });
    if (data?.status === "succeeded") return;
    if (data?.status !== "processing") fail("the operation has not succeeded", data ?? error);
    await new Promise((resolve) => setTimeout(resolve, 100));
  }
  fail("the operation is still processing", operationId);
}

async function read(orderId: string) {
  const { data, error, response } = await client.GET("/v1/orders/{orderId}", { params: { path: { orderId } } });
  if (!data) fail("the order cannot be read", error);
  return { stored: data, etag: response.headers.get("ETag") ?? fail("the order has no ETag", data) };
}

const created = await client.POST("/v1/orders", {
  params: { header: { "Idempotency-Key": crypto.randomUUID() } },
  body: order,
});
if (!created.data) fail("the order was not created", created.error);
const orderId: string = created.data.orderId;
await waitForErp(created.data.operationId);

const exported = await read(orderId);
if (exported.stored.status !== "confirmed") fail("the order was not exported", exported.stored);

const edited = await client.PUT("/v1/orders/{orderId}", {
  params: { path: { orderId }, header: { "Idempotency-Key": crypto.randomUUID(), "If-Match": exported.etag } },
  body: { ...order, items: [{ kind: "product", sku: "ABC", qty: 3 }] },
});
if (!edited.data) fail("the order was not edited", edited.error);
await waitForErp(edited.data.operationId);

const { stored } = await read(orderId);
if (stored.items[0].qty !== "3") fail("the edit was not stored", stored);
console.log("the generated TypeScript client has created and edited an order");

// The rest is for the compiler alone.

export const laterCode: Problem["error"] = "AddedInALaterRelease";

// @ts-expect-error: an order needs lines.
export const empty: Order = { customerId: "cus_123", currency: "EUR" };
// @ts-expect-error: a line has one of the listed kinds.
export const unknownKind: Order = { ...order, items: [{ kind: "gadget", qty: 1 }] };
// @ts-expect-error: unknown fields are rejected.
export const unknown: Order = { ...order, colour: "red" };
