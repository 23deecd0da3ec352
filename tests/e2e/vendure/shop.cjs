// A small shop that is really there: Vendure, with its data in memory. It sends every purchase to the order service by the client
// of docs/clients, as a module. Payments, edits and refunds follow by commands.cjs. It hears of shipments at /order-service.
//
//     SHOP_KEY=osk_... SHOP_SECRET=whsec_... NODE_PATH=target/shop/node_modules node tests/e2e/vendure/shop.cjs 3000 http://127.0.0.1:8080
//
// It prints one line when it is open, and closes when its standard input ends.

// Vendure reads it when it is loaded. Nobody is told of a shop for tests.
process.env.VENDURE_DISABLE_TELEMETRY = 'true';

const path = require('node:path');
const {
  bootstrap, Channel, DefaultJobQueuePlugin, DefaultLogger, dummyPaymentHandler, EventBus, JobQueueService, LogLevel,
  OrderPlacedEvent, OrderService, OrderStateTransitionEvent, RefundLine, RefundStateTransitionEvent, RequestContextService,
  TransactionalConnection,
} = require('@vendure/core');
const { populate } = require('@vendure/core/cli');
const { findOrderId, sendCommand } = require('./commands.cjs');
const { customFields, receive } = require('./receiver.cjs');

const [port, service] = process.argv.slice(2);
const pages = { '/': 'page.html', '/buy.mjs': 'buy.mjs' };
const ALREADY_DONE = ['DuplicatePayment', 'DuplicateRefund'];
let shop;

const config = {
  apiOptions: {
    port, hostname: '127.0.0.1', shopApiPath: 'shop-api', adminApiPath: 'admin-api', cors: false,
    middleware: [{
      route: '/',
      handler: (request, response, next) =>
        pages[request.path] ? response.sendFile(path.join(__dirname, pages[request.path])) : next(),
    }, {
      // Before Vendure parses the body: the signature is of its bytes.
      route: '/order-service', beforeListen: true, handler: (request, response) => receive(shop, request, response),
    }],
  },
  customFields,
  authOptions: { tokenMethod: 'bearer' },
  dbConnectionOptions: { type: 'sqljs', synchronize: true },
  paymentOptions: { paymentMethodHandlers: [dummyPaymentHandler] },
  logger: new DefaultLogger({ level: LogLevel.Error, timestamp: false }),
  plugins: [DefaultJobQueuePlugin],
};

// The ERP of the tests knows these products, this country and this tax.
const catalogue = {
  defaultLanguage: 'en',
  defaultZone: 'Europe',
  countries: [{ code: 'DE', name: 'Germany', zone: 'Europe' }],
  taxRates: [{ name: 'Standard', percentage: 19 }],
  shippingMethods: [{ name: 'Parcel', price: 490, taxRate: 19 }],
  paymentMethods: [{
    name: 'Invoice',
    handler: { code: dummyPaymentHandler.code, arguments: [{ name: 'automaticSettle', value: 'true' }] },
  }],
  collections: [],
};

/** Opens the shop, with prices in euro that include tax. */
async function open() {
  shop = await bootstrap(config);
  const channels = shop.get(TransactionalConnection).rawConnection.getRepository(Channel);
  const [{ id }] = await channels.find();
  await channels.save({ id, defaultCurrencyCode: 'EUR', availableCurrencyCodes: ['EUR'], pricesIncludeTax: true });
  return shop;
}

const money = cents => (cents / 100).toFixed(2);

/** The body of `POST /v1/orders`, and of an edit. */
function body({ code, currencyCode, customer, shippingAddress, lines, shippingLines, total, totalWithTax }) {
  const taxes = ([{ taxRate }], withTax, without) => [{ rate: String(taxRate), amount: money(withTax - without) }];
  // Vendure keeps a line that staff have removed, with a quantity of zero.
  const goods = lines.filter(line => line.quantity > 0).map(line => ({
    lineId: String(line.id), sku: line.productVariant.sku, name: line.productVariant.name, qty: line.quantity,
    unitPrice: money(line.proratedUnitPriceWithTax), total: money(line.proratedLinePriceWithTax),
    taxes: taxes(line.taxLines, line.proratedLinePriceWithTax, line.proratedLinePrice),
  }));
  const shipping = shippingLines.map(line => ({
    kind: 'shipping', qty: 1, unitPrice: money(line.priceWithTax), total: money(line.priceWithTax),
    taxes: taxes(line.taxLines, line.priceWithTax, line.price),
  }));
  return {
    channel: 'shop', externalOrderId: code, currency: currencyCode, pricesIncludeTax: true,
    customer: { guest: true, name: `${customer.firstName} ${customer.lastName}`, email: customer.emailAddress },
    shippingAddress: {
      lastName: shippingAddress.fullName, lines: [shippingAddress.streetLine1], city: shippingAddress.city,
      postalCode: shippingAddress.postalCode, country: shippingAddress.countryCode,
    },
    items: [...goods, ...shipping],
    totals: { net: money(total), tax: money(totalWithTax - total), gross: money(totalWithTax) },
  };
}

/** A command with its idempotency key. It is stored, so every attempt has the same key and the same content. */
function command(action, content) {
  return { action, key: crypto.randomUUID(), content };
}

function load(ctx, { id }) {
  return shop.get(OrderService).findOne(ctx, id, ['lines.productVariant', 'shippingLines', 'customer', 'payments']);
}

/** A customer has bought something, and has paid. */
async function placed({ ctx, order }) {
  const bought = await load(ctx, order);
  const payments = bought.payments.filter(payment => payment.state === 'Settled').map(({ id, amount, method }) =>
    command('pay', { reference: String(id), amount: money(amount), currency: bought.currencyCode, method }));
  return [command('create', body(bought)), ...payments];
}

/**
 * The goods wait while staff modify an order. This shop does not send the further payment of an order that they have raised,
 * so the service then keeps holding the goods, and raises an issue.
 */
async function moved({ ctx, order, fromState, toState }) {
  if (toState === 'Modifying') return [command('hold')];
  if (fromState === 'Modifying') return [command('edit', body(await load(ctx, order))), command('release')];
  return [];
}

/** The shop need not say whether a refund belongs to an edit. The service sees that the edit has left the order overpaid. */
async function refunded({ ctx, order, refund, toState }) {
  if (toState !== 'Settled') return [];

  const lines = await shop.get(TransactionalConnection).getRepository(ctx, RefundLine).findBy({ refundId: refund.id });
  return [command('refund', {
    externalRefundId: String(refund.id), amount: money(refund.total), currency: order.currencyCode, returnedVia: 'bank',
    items: lines.map(line => ({ lineId: String(line.orderLineId), qty: line.quantity })),
  })];
}

/** Adds a private note to the order's history, where staff see it. A rejection is final, so a person has to act. */
async function showRejection(code, action, reason) {
  const ctx = await shop.get(RequestContextService).create({ apiType: 'admin' });
  const { id } = await shop.get(OrderService).findOneByCode(ctx, code);
  const note = `The order service did not accept "${action}", so the ERP won't receive it. ${reason}`;
  await shop.get(OrderService).addNoteToOrder(ctx, { id, note, isPublic: false });
}

function explain({ error, detail, details = [] }) {
  return [`${error}: ${detail}`, ...details.map(({ pointer, message }) => `${pointer}: ${message}`)].join(' ');
}

/** Sends a purchase until its outcome is known. Returns the service's id of the order, unless it was rejected. */
async function create(code, { key, content }) {
  const { send } = await import('../../../docs/clients/order-client.mts');
  for (;;) {
    const { state, summary, reply } = await send(service, key, JSON.stringify(content));
    if (state === 'created') return summary.split('/').pop();
    if (state !== 'pending') return showRejection(code, 'create', explain(reply));

    console.error(summary);
  }
}

/** Sends the commands of one event. The queue runs one job at a time, and a job waits for its responses, so none overtakes another. */
async function tell({ data: { code, commands } }) {
  const isPurchase = commands[0].action === 'create';
  const orderId = isPurchase ? await create(code, commands[0]) : await findOrderId(service, code);

  for (const next of commands.slice(isPurchase ? 1 : 0)) {
    if (!orderId) {
      await showRejection(code, next.action, "The service doesn't have this order.");
      continue;
    }

    const reply = await sendCommand(service, orderId, next);
    if (reply.error && !ALREADY_DONE.includes(reply.error)) await showRejection(code, next.action, explain(reply));
  }
}

async function main() {
  await populate(open, catalogue, path.join(__dirname, 'products.csv'));
  const jobs = shop.get(JobQueueService);
  const orders = await jobs.createQueue({ name: 'orders', process: tell });
  await jobs.start();

  for (const [event, commandsFor] of [[OrderPlacedEvent, placed], [OrderStateTransitionEvent, moved], [RefundStateTransitionEvent, refunded]]) {
    // The job is stored in the transaction of its event, so both commit or neither does.
    shop.get(EventBus).registerBlockingEventHandler({
      event,
      id: `write-down-what-is-${commandsFor.name}`,
      handler: async (happened) => {
        const commands = await commandsFor(happened);
        if (commands.length) await orders.add({ code: happened.order.code, commands }, { ctx: happened.ctx, retries: 1_000_000 });
      },
    });
  }
  console.log(`open at http://127.0.0.1:${port}`);
}

process.stdin.resume().on('end', () => process.exit());
main();
