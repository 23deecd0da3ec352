"""Connects ERPNext to the order service: a receiver of its webhooks, and a client of ERPNext's REST API."""
