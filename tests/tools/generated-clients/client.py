"""Creates and edits the README's order through a client that openapi-python-client has generated.

tests/tools/check-contract.sh runs this file with URL and KEY set.
"""

import os
import time
import uuid

from order_client import AuthenticatedClient
from order_client.api.shop_orders import orders_get, orders_put
from order_client.api.start_here import operations_get, orders_create
from order_client.models import OrderAccepted, OrderInput, OrderLineInput, OrderLineInputKind, OrderSaved

client = AuthenticatedClient(base_url=os.environ["URL"], token=os.environ["KEY"], raise_on_unexpected_status=True)


def order(qty):
    return OrderInput(
        channel="web",
        external_order_id="1001",
        customer_id="cus_123",
        items=[OrderLineInput(kind=OrderLineInputKind.PRODUCT, sku="ABC", qty=qty)],
        currency="EUR",
    )


def wait_for_erp(operation_id):
    for _ in range(600):
        operation = operations_get.sync(operation_id, client=client)
        if operation.status == "succeeded":
            return
        assert operation.status == "processing", operation
        time.sleep(0.1)
    raise TimeoutError(f"{operation_id} is still processing")


created = orders_create.sync(client=client, body=order(2), idempotency_key=str(uuid.uuid4()))
assert isinstance(created, OrderAccepted), created
wait_for_erp(created.operation_id)

exported = orders_get.sync_detailed(created.order_id, client=client)
assert exported.parsed.status == "confirmed", exported.parsed

edited = orders_put.sync(
    created.order_id,
    client=client,
    body=order(3),
    idempotency_key=str(uuid.uuid4()),
    if_match=exported.headers["ETag"],
)
assert isinstance(edited, OrderSaved), edited
wait_for_erp(edited.operation_id)

stored = orders_get.sync(created.order_id, client=client)
assert stored.items[0].qty == "3", stored
print("the generated Python client has created and edited an order")
