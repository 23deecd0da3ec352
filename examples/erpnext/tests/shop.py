"""Builds the messages that the service sends for one order."""

from collections import Counter
from datetime import datetime
from decimal import Decimal
from zoneinfo import ZoneInfo

ADDRESS = {"firstName": "Mira", "lastName": "Beispiel", "lines": ["Ring 1"], "city": "Berlin", "country": "DE"}


def line(line_id, sku, qty, total, rate, tax, kind="product"):
    taxes = [{"rate": rate, "amount": tax}]
    return {"lineId": line_id, "kind": kind, "sku": sku, "qty": qty, "unit": "C62", "total": total, "taxes": taxes}


MUGS = line("1", "MUG", "3", "35.7", "19", "5.7")
TWO_MUGS = line("1", "MUG", "2", "23.8", "19", "3.8")
BOOK = line("2", "BOOK", "1", "10.7", "7", "0.7")
SHIPPING = line("3", "flat_rate", "1", "4.76", "19", "0.76", kind="shipping")


class Order:
    def __init__(self, started, number, items, **fields):
        order_id = f"{started * 1000:.0f}-{number}"
        self.reference = f"test/{order_id}"
        self.time = datetime.fromtimestamp(started, ZoneInfo("UTC")).isoformat()
        self.sequence = 0
        self.body = {
            "channel": "test",
            "externalOrderId": order_id,
            "customerId": order_id,
            "currency": "EUR",
            "pricesIncludeTax": True,
            "items": items,
            **fields,
        }

    def message(self, kind, to_ship=None, credits=None, may_ship=True, cancelled=False, **fields):
        """`to_ship` overrides quantities by line id. `credits` has the amount and its tax for each rate."""
        total, taxes = Decimal(0), Counter()
        for item in self.body["items"]:
            tax = item["taxes"][0]
            total += Decimal(item["total"]) + (0 if self.body["pricesIncludeTax"] else Decimal(tax["amount"]))
            taxes[tax["rate"]] += Decimal(tax["amount"])

        for rate, (amount, tax) in (credits or {}).items():
            total -= Decimal(amount)
            taxes[rate] -= Decimal(tax)

        lines = [
            {"lineId": item["lineId"], "sku": item["sku"], "qty": (to_ship or {}).get(item["lineId"], item["qty"])}
            for item in self.body["items"]
            if item["kind"] == "product"
        ]
        self.sequence += 1
        desired = {
            "sequence": self.sequence,
            "cancelled": cancelled,
            "mayShip": may_ship and not cancelled,
            "lines": lines,
            "netSale": str(total),
            "taxes": [{"rate": rate, "amount": str(amount)} for rate, amount in taxes.items()],
        }
        order = {} if kind == "order.cancelled" else {"order": dict(self.body)}
        return {
            "type": kind,
            "reference": self.reference,
            "occurredAt": self.time,
            **order,
            "desired": desired,
            **fields,
        }

    def payment(self, amount):
        payment = {"paymentId": "pay_1", "reference": "pi_1", "amount": amount}
        return {"type": "payment.received", "reference": self.reference, "occurredAt": self.time, "payment": payment}

    def refund(self, refund_id, amount, kind="refund.created", **state):
        return self.message(kind, refund={"refundId": refund_id, "paidOutAmount": amount}, **state)
