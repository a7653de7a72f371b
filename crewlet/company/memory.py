"""The key that says which seats may keep notes."""

from __future__ import annotations

from typing import Final

from crewlet.company.key import Key

MEMORY_KEY: Final = Key(
    shape="flag",
    default="the outer level's, else true for `agent` and `program`",
    example="false",
    about="Whether the handler gets the seat's notes, `remember` and `forget`.",
)
