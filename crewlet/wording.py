"""Helpers for texts that users read."""

from __future__ import annotations


def counted(count: int, noun: str) -> str:
    """Return `1 seat` or `2 seats`."""
    return f"{count} {noun}" if count == 1 else f"{count} {noun}s"
