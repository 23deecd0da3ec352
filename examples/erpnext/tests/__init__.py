"""Tests of the adapter against responses that were recorded from a real ERPNext."""
