"""What the verbs of skills return."""

from datetime import datetime

from msgspec import Struct


class SkillRow(Struct, frozen=True, kw_only=True):
    """Without `seats`, all seats have the skill. `loads` counts those of the listed seats.

    `state` is the youngest age among them (active, stale, archived), or `invalid` with a `problem`.
    """

    name: str
    description: str
    state: str
    problem: str
    seats: tuple[str, ...]
    tools: tuple[str, ...]
    loads: int
    last_loaded: datetime | None
    files: tuple[str, ...]
    page: str
    version: int
    edited: datetime


class SkillText(Struct, frozen=True, kw_only=True):
    name: str
    file: str
    text: str
