"""The handlers of desk.yaml."""

import asyncio

from crewlet import Turn


async def shout(turn: Turn) -> str:
    """Stands for slow work, which takes a moment for each word."""
    words = turn.text.split()
    for number, word in enumerate(words, 1):
        turn.checkpoint()  # a cancel ends the turn here
        turn.progress(f"word {number} of {len(words)}")
        turn.write(f"{word.upper()} ")  # an `agent` or `openai` seat does this by itself
        await asyncio.sleep(0.2)
    return turn.text.upper()


async def remind(turn: Turn) -> str:
    """A real one sends a mail, with `turn.task_ids[0]` as its idempotency key."""
    return f"Reminder: {turn.text}"
