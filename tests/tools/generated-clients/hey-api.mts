// Takes an order from its creation to a refund through a client that @hey-api/openapi-ts has
// generated with its defaults, without a cast. tests/tools/check-contract.sh compiles this file, and
// runs it with URL and KEY set.

import { client } from "./hey-api/client.gen.js";
import { operationsGet, ordersCreate, ordersGet, ordersPut, paymentsCreate, refundsCreate, refundsList } from "./hey-api/index.js";
import type { Operation, OrderInput } from "./hey-api/index.js";

declare const process: { env: Record<string, string> };

client.setConfig({ baseUrl: process.env.URL, auth: process.env.KEY });

function fail(step: string, detail: unknown): never {
  throw new Error(`${step}: ${JSON.stringify(detail)}`);
}

/** The body of a successful response. */
async function ok<T>(request: Promise<{ data?: T; error?: unknown }>): Promise<T> {
  const { data, error } = await request;
  return data ?? fail("the request has failed", error);
}

function newKey() {
  return { "Idempotency-Key": crypto.randomUUID() };
}

async function succeeded({ operationId }: { operationId: string }): Promise<Operation> {
  for (let tries = 0; tries < 10; tries++) {
    const operation = await ok(operationsGet({ path: { operationId }, headers: { Prefer: "wait=20" } }));
    if (operation.status === "succeeded") return operation;
    if (operation.status !== "processing") fail("the operation has not succeeded", operation);
  }
  return fail("the operation is still processing", operationId);
}

const order: OrderInput = {
  channel: "web",
  externalOrderId: "1001",
  customerId: "cus_123",
  currency: "EUR",
  pricesIncludeTax: true,
  items: [{ lineId: "1", kind: "product", sku: "MUG", qty: 2, total: "23.80", taxes: [{ rate: "19", amount: "3.80" }] }],
  totals: { gross: "23.80" },
};
const created = await ok(ordersCreate({ headers: newKey(), body: order }));
const orderId: string = created.orderId;
const path = { orderId };
await succeeded(created);

const fetched = await ok(ordersGet({ path }));
await succeeded(await ok(ordersPut({ path, headers: { ...newKey(), "If-Match": "*" }, body: { ...fetched, note: "Ring twice" } })));

const payment = await ok(
  paymentsCreate({ headers: newKey(), body: { orderId, amount: "23.80", currency: "EUR", method: "card", reference: "pi_1" } }),
);
const paymentId: string = payment.paymentId;
const result: string | undefined = (await succeeded(payment)).links.result;
if (result !== `/v1/payments/${paymentId}`) fail("the operation doesn't link to its payment", result);

const refund = await ok(refundsCreate({ headers: newKey(), body: { orderId, amount: "11.90", currency: "EUR", externalRefundId: "re_1" } }));
await succeeded(refund);

const { refunds } = await ok(refundsList({ path }));
if (refunds.length !== 1 || refunds[0].refundId !== refund.refundId) fail("the refund isn't listed", refunds);

const { note, paidAmount, refundedAmount } = await ok(ordersGet({ path }));
if (`${note} ${paidAmount} ${refundedAmount}` !== "Ring twice 23.8 11.9") fail("the order is wrong", { note, paidAmount, refundedAmount });
console.log("the client from @hey-api/openapi-ts has taken an order from its creation to a refund");
