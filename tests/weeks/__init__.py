"""Forty days of a node on a real server, in about three minutes. See tests/README.md."""
