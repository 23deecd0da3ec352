//! The gateways to ERPs: what every gateway keeps, what Odoo and Tryton make of an order, and how both sides are compared.

mod connection;
mod gateways;
mod not_shown;
mod odoo;
mod pages;
mod reconcile;
mod sales;
mod sandbox;
mod tryton;
