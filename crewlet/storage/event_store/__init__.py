"""The event store: what a node has published, in one SQLite file a day (ADR 23)."""
