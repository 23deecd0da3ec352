// Buys as a visitor does, over the shop's own API. The page of the shop uses it, and so can you:
//
//     node tests/e2e/vendure/buy.mjs http://127.0.0.1:3000 MUG-01 2 TEE-BLK-M 1
//
// It prints the number of the order and its total.

/** Buys a basket, such as `{"MUG-01": 2}`. Returns the order as the shop shows it to the visitor. */
export async function buy(shop, basket) {
  let session;
  async function ask(query, variables) {
    const headers = { 'Content-Type': 'application/json', ...(session && { Authorization: `Bearer ${session}` }) };
    const response = await fetch(`${shop}/shop-api`, { method: 'POST', headers, body: JSON.stringify({ query, variables }) });
    session = response.headers.get('vendure-auth-token') ?? session;
    const { data, errors } = await response.json();
    const refused = errors?.[0] ?? Object.values(data).find(answer => answer.errorCode);
    if (refused) throw new Error(refused.message);
    return data;
  }
  const order = '{ ... on Order { code totalWithTax currencyCode } ... on ErrorResult { errorCode message } }';

  const { products } = await ask('{ products { items { variants { id sku } } } }');
  const variants = products.items.flatMap(product => product.variants);
  for (const [sku, qty] of Object.entries(basket)) {
    const variant = variants.find(one => one.sku === sku);
    if (!variant) throw new Error(`The shop does not sell ${sku}, but ${variants.map(one => one.sku).join(', ')}.`);
    const add = `mutation ($id: ID!, $qty: Int!) { addItemToOrder(productVariantId: $id, quantity: $qty) ${order} }`;
    await ask(add, { id: variant.id, qty });
  }
  const { eligibleShippingMethods: [shipping] } = await ask('{ eligibleShippingMethods { id } }');
  const { eligiblePaymentMethods: [payment] } = await ask('{ eligiblePaymentMethods { code } }');
  await ask(
    `mutation ($visitor: CreateCustomerInput!, $address: CreateAddressInput!, $shipping: [ID!]!) {
      setCustomerForOrder(input: $visitor) ${order}
      setOrderShippingAddress(input: $address) ${order}
      setOrderShippingMethod(shippingMethodId: $shipping) ${order}
      transitionOrderToState(state: "ArrangingPayment") ${order}
    }`,
    {
      visitor: { firstName: 'Erika', lastName: 'Mustermann', emailAddress: 'erika@example.org' },
      address: {
        fullName: 'Erika Mustermann', streetLine1: 'Musterstraße 1', city: 'Berlin', postalCode: '10115', countryCode: 'DE',
      },
      shipping: [shipping.id],
    },
  );
  const paid = await ask(`mutation ($payment: PaymentInput!) { addPaymentToOrder(input: $payment) ${order} }`, {
    payment: { method: payment.code, metadata: {} },
  });
  return paid.addPaymentToOrder;
}

/** How far an order is, and its parcels. A guest may ask for two hours. */
export async function follow(shop, code) {
  const query = 'query ($code: String!) { orderByCode(code: $code) { state fulfillments { method trackingCode } } }';
  const request = { method: 'POST', headers: { 'Content-Type': 'application/json' }, body: JSON.stringify({ query, variables: { code } }) };
  return (await (await fetch(`${shop}/shop-api`, request)).json()).data.orderByCode;
}

if (globalThis.process) {
  const [shop, ...wanted] = process.argv.slice(2);
  const basket = {};
  while (wanted.length) basket[wanted.shift()] = Number(wanted.shift());
  const { code, totalWithTax, currencyCode } = await buy(shop, basket);
  console.log(code, (totalWithTax / 100).toFixed(2), currencyCode);
}
