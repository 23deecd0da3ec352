// A small shop that is really there: Vendure, with its data in memory. It sends every purchase to the order service by the client
// of docs/clients, as a module, and hears of shipments at /order-service.
//
//     SHOP_KEY=osk_... SHOP_SECRET=whsec_... NODE_PATH=target/shop/node_modules node tests/e2e/vendure/shop.cjs 3000 http://127.0.0.1:8080
//
// It prints one line when it is open, and closes when its standard input ends.

// Vendure reads it when it is loaded. Nobody is told of a shop for tests.
process.env.VENDURE_DISABLE_TELEMETRY = 'true';

const path = require('node:path');
const {
  bootstrap, Channel, DefaultJobQueuePlugin, DefaultLogger, dummyPaymentHandler, EventBus, JobQueueService, LogLevel,
  OrderPlacedEvent, OrderService, TransactionalConnection,
} = require('@vendure/core');
const { populate } = require('@vendure/core/cli');
const { customFields, receive } = require('./receiver.cjs');

const [port, service] = process.argv.slice(2);
const client = path.resolve(process.env.NODE_PATH, '../order-client.mjs');
const pages = { '/': 'page.html', '/buy.mjs': 'buy.mjs' };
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

/** The body of `POST /v1/orders`. */
function body({ code, currencyCode, customer, shippingAddress, lines, shippingLines, total, totalWithTax }) {
  const money = cents => (cents / 100).toFixed(2);
  const taxes = ([{ taxRate }], withTax, without) => [{ rate: String(taxRate), amount: money(withTax - without) }];
  const goods = lines.map(line => ({
    lineId: String(line.id), sku: line.productVariant.sku, name: line.productVariant.name, qty: line.quantity,
    unitPrice: money(line.proratedUnitPriceWithTax), total: money(line.proratedLinePriceWithTax),
    taxes: taxes(line.taxLines, line.proratedLinePriceWithTax, line.proratedLinePrice),
  }));
  const shipping = shippingLines.map(line => ({
    kind: 'shipping', qty: 1, unitPrice: money(line.priceWithTax), total: money(line.priceWithTax),
    taxes: taxes(line.taxLines, line.priceWithTax, line.price),
  }));
  return JSON.stringify({
    channel: 'shop', externalOrderId: code, currency: currencyCode, pricesIncludeTax: true,
    customer: { guest: true, name: `${customer.firstName} ${customer.lastName}`, email: customer.emailAddress },
    shippingAddress: {
      lastName: shippingAddress.fullName, lines: [shippingAddress.streetLine1], city: shippingAddress.city,
      postalCode: shippingAddress.postalCode, country: shippingAddress.countryCode,
    },
    items: [...goods, ...shipping],
    totals: { net: money(total), tax: money(totalWithTax - total), gross: money(totalWithTax) },
  });
}

async function main() {
  await populate(open, catalogue, path.join(__dirname, 'products.csv'));
  const { send } = await import(client);
  const jobs = shop.get(JobQueueService);
  const orders = await jobs.createQueue({
    name: 'orders',
    process: async ({ data: { key, order } }) => {
      const { state, summary, reply } = await send(service, key, order);
      // A job that fails is done again, with the same key and the same bytes.
      if (state === 'pending') throw new Error(summary);
      if (state !== 'created') console.error(summary, reply.details);
    },
  });
  await jobs.start();
  // Stored in the purchase's transaction, so both commit or neither does.
  shop.get(EventBus).registerBlockingEventHandler({
    event: OrderPlacedEvent,
    id: 'write-down-the-order',
    handler: async ({ ctx, order: { id } }) => {
      const placed = await shop.get(OrderService).findOne(ctx, id, ['lines.productVariant', 'shippingLines', 'customer']);
      await orders.add({ key: crypto.randomUUID(), order: body(placed) }, { ctx, retries: 1_000_000 });
    },
  });
  console.log(`open at http://127.0.0.1:${port}`);
}

process.stdin.resume().on('end', () => process.exit());
main();
