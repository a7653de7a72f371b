"""Helpers for texts that users read."""

import shlex
from collections.abc import Sequence
from typing import Final

CHECK_FAILED: Final = "Check failed"
"""The start of the node's line about work that has not passed `workspace.check`."""

# A user's handler passes this on as text, so its writer and its readers share the words.
ASK_RECEIPT: Final = "asked {handle} on channel {channel}; the answer will wake this seat"


def counted(count: int, noun: str) -> str:
    """Return `1 seat` or `2 seats`."""
    return f"{count} {noun}" if count == 1 else f"{count} {noun}s"


def where_task_waits(colleagues: Sequence[str]) -> str:
    """The part of a time-out's text that follows the seat's name."""
    return f"it waits for {', '.join(colleagues)}" if colleagues else "the task stays in its inbox"


def stream_timeout(handle: str, id: str, timeout_s: float) -> str:
    again = "the task goes on, and a call with the last cursor as `after` reads on"
    return f"the task {id!r} of {handle} did not end within {timeout_s:g} s; {again}"


def argument(value: str) -> str:
    """Quote a value for a command that is meant to be pasted. No option may follow it."""
    return ("-- " if value.startswith("-") else "") + shlex.quote(value)


def with_work(answer: str, work: str) -> str:
    """Put `work`, the node's line about what was pushed and checked, above a model's answer.

    The model cannot write above it. It is marked as code, so that a file's name in it is no link
    and no mention.
    """
    lines = [f"`{line}`" for line in work.replace("`", "'").split("\n") if line]
    return "\n\n".join([*lines, answer])


def code_block(text: str) -> str:
    """Wrap text in a Markdown code block that it cannot end. NULs go: the tracker refuses them."""
    text = text.replace("```", "'''").replace("\x00", "")
    return f"```\n{text}\n```"


KEEP_AUTOMERGE: Final = "an answer ends automerge, unless you add --automerge"
"""The hint beside a printed `crewlet answer`."""


def guess_note(is_guess: bool) -> str:
    """Return what follows a cost that includes a guessed price."""
    return " (a guess)" if is_guess else ""
