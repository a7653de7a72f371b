"""The `retention` block of the node file."""

from __future__ import annotations

from typing import Final, Literal, TypeAlias

from msgspec import Struct

Mode: TypeAlias = Literal["normal", "maintenance", "seal"]

MODES: Final = ("normal", "maintenance", "seal")


class RetentionSettings(Struct, frozen=True, kw_only=True):
    """What the trim keeps. The settings of the node that runs `worker:trim` count."""

    min_age_days: float = 7.0
    wait_for_backup: bool = False
