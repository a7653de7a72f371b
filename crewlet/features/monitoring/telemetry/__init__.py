"""Metrics and spans of a node (docs/guide/monitoring.md)."""
