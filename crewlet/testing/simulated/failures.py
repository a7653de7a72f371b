"""Collects why the turns of a user's handler failed, for the report."""

import asyncio
import traceback
from collections.abc import Mapping
from typing import Final

from crewlet.errors import AskRefused
from crewlet.turns.contract.outcomes import raised

MOST_REASONS: Final = 100
"""The most reasons that are counted separately. One with a number in it may differ every time."""

TRACEBACK_FRAMES: Final = 4
SHOWN_REASONS: Final = 5


class Failures:
    """The failure reasons of one run with their counts. `raised` is the first traceback."""

    def __init__(self) -> None:
        self.counts: dict[str, int] = {}
        self.raised = ""

    def failed(self, reason: str) -> None:
        """Count a failed turn."""
        if reason not in self.counts and len(self.counts) >= MOST_REASONS:
            reason = "others"
        self.counts[reason] = self.counts.get(reason, 0) + 1

    def let_out(self, error: BaseException) -> None:
        """Note an exception of the handler. AskRefused is counted here, because it causes no
        Nak."""
        if isinstance(error, AskRefused):
            self.failed(raised(error).reason)
        if not self.raised:
            self.raised = "".join(
                traceback.format_exception(error, limit=-TRACEBACK_FRAMES)
            ).rstrip()

    @property
    def lines(self) -> list[str]:
        """Lines for the report; empty if no turn failed."""
        lines = [f"turns failed, {count} times: {text}" for text, count in self.counts.items()]
        return [*lines[:SHOWN_REASONS], *([self.raised] if self.raised else [])]


def added(one: Mapping[str, int], other: Mapping[str, int]) -> dict[str, int]:
    """Both counts together."""
    return {text: one.get(text, 0) + other.get(text, 0) for text in {**one, **other}}


def missing(error: BaseException) -> str:
    """Name of the unsupported loop method that raised the error; empty for any other error."""
    if not isinstance(error, NotImplementedError):
        return ""
    frames = traceback.extract_tb(error.__traceback__)
    raised_by_loop = bool(frames) and frames[-1].filename == asyncio.events.__file__
    return frames[-1].name if raised_by_loop else ""
