"""The protocol that nodes speak in a fleet, and on their sockets."""

from typing import Final

PROTOCOL: Final = 4
"""Raise this when this version stores or sends what nodes of the previous one cannot read."""
