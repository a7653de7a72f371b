"""`python -m tests.weeks [--seed N]`."""

import argparse
import asyncio
import tempfile
import time
from pathlib import Path

import pytest

from crewlet.node.tasks import sweep
from tests.weeks.clock import SteppedClock, speed_up
from tests.weeks.story import DAYS, START, Story

CASES = (
    "done",
    "done a week late",
    "done a month late",
    "cancelled",
    "cancelled on a paused seat",
    "cancelled on a removed seat",
    "cancelled a month late",
    "cancelled without a scheduler",
    "expired",
    "expired on a paused seat",
    "expired on a removed seat",
    "id used again",
)
"""A run that lacks one of these has shown too little."""


def main() -> None:
    parser = argparse.ArgumentParser(description="Play a hundred days on a real server.")
    parser.add_argument("--seed", type=int, default=1, help="chooses the tasks")
    seed = parser.parse_args().seed
    began = time.monotonic()
    with tempfile.TemporaryDirectory() as data, pytest.MonkeyPatch.context() as patch:
        clock = SteppedClock(START)
        speed_up(patch, clock)
        patch.setattr(sweep, "POLL_S", 0.2)
        story = Story(Path(data), clock, seed)
        asyncio.run(story.play())
    books = story.books
    print(f"{DAYS} days in {time.monotonic() - began:.0f} s, with the seed {seed}")
    print(f"{len(books.tasks)} tasks, and {books.fires.total()} fires of the schedules")
    for case in CASES:
        print(f"{story.seen[case]:5} {case}")
    assert all(story.seen[case] for case in CASES)


if __name__ == "__main__":
    main()
