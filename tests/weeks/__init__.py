"""A hundred days of a node on a real server, in about eight minutes. See tests/README.md."""
