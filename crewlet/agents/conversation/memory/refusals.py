"""Keeps a text that a provider has refused from failing the later turns too. No I/O.

Each request repeats the conversation, so one text that trips a content filter would fail every
later turn. The messages of a refused turn are therefore left out of what is remembered. If the
refusals go on, older turns are left out too.
"""

from collections.abc import Sequence
from itertools import takewhile
from typing import Final

from crewlet.agents.conversation.memory.dialogue import cut_to, said_in
from crewlet.agents.conversation.memory.history import (
    Metadata,
    metadata_of,
    user_message,
    with_fields,
)
from crewlet.agents.conversation.memory.kept import SHORT_BYTES, gap_notice
from crewlet.agents.conversation.rows import Message, TurnSummary

OF_CONTENT: Final = ("declined", "blocked")
"""The kinds of refusal that object to a text's content: the provider's, and a guardrail's."""

TOLERATED_REFUSALS: Final = 3
"""How many refusals of content in a row cast no doubt on older turns.

A person may well send this many messages that are each refused for their own text.
"""

WITHHELD: Final = """\
Messages are left out here, because the model's provider or a guardrail refused a request with \
them. If you need them, ask for other words."""

KEPT_TEXTS: Final = 5
KEPT_CHARS: Final = 20_000
"""How many refused texts are remembered, and how many characters of each.

They are kept in the metadata of the notices, so that a thread that is read again cannot bring them
back.
"""


def without_refused(turn: Sequence[Message], kind: str) -> list[Message]:
    """Return a turn's messages without those that may have caused a refusal of this `kind`.

    What the provider had accepted in an earlier round stays, unless a guardrail has `blocked` the
    turn. The rest is replaced by a notice if its content was refused, and is shortened otherwise.
    """
    if not kind:
        return list(turn)
    round_ends = [index + 1 for index, one in enumerate(turn) if one["role"] != "user"]
    accepted = 0 if kind == "blocked" else max(round_ends, default=0)
    new = said_in(turn[accepted:])
    if new and kind in OF_CONTENT:
        return [*turn[:accepted], _notice(new)]
    return [*turn[:accepted], *(cut_to(one, SHORT_BYTES) for one in new)]


def may_be_old_text(turns: Sequence[TurnSummary]) -> bool:
    """Whether one more refusal would also put the blame on texts that were only read again."""
    return suspect_turns(turns) >= TOLERATED_REFUSALS - 1


def suspect_turns(turns: Sequence[TurnSummary]) -> int:
    """Return how many of the latest turns are left out, because refusals have followed each other.

    After two or more refusals in a row, the refused turns are left out. From the fourth refusal of
    content on, the cause is likely in an older text, so 1, 4 and then 16 turns before them go too.
    An unexplained refusal may be the server's fault, and never costs a turn that was answered.
    """
    kinds = (turn.refused for turn in reversed(turns))
    in_a_row = list(takewhile(lambda kind: kind not in ("", "too_long"), kinds))
    if len(in_a_row) < 2:
        return 0
    beyond = sum(kind in OF_CONTENT for kind in in_a_row) - TOLERATED_REFUSALS
    older: int = 4 ** (beyond - 1) if beyond > 0 else 0
    return min(len(in_a_row) + older, len(turns))


def without_suspects(dialogue: Sequence[Message], turns: Sequence[TurnSummary]) -> list[Message]:
    """Replace what was said in the `suspect_turns` by a notice.

    If all known turns are suspect, older messages are left out too.
    """
    count = suspect_turns(turns)
    rest: list[Message] = []
    suspects: list[Message] = []
    for one in dialogue:
        meta = metadata_of(one)
        # A message without `said_at` belongs to the latest turn.
        in_suspect_turn = count > 0 and (meta.said_at or turns[-1].at) >= turns[-count].at
        is_suspect = (in_suspect_turn or count == len(turns)) and meta.kind != "hint"
        (suspects if is_suspect else rest).append(one)
    if suspects:
        notice = _notice(suspects)
        # If the server may be at fault, the texts are not remembered as refused. They can then come
        # back when the item is read again.
        if turns[-1].refused not in OF_CONTENT:
            notice = with_fields(notice, refused="")
        rest += [gap_notice(), notice]
    notices = [index for index, one in enumerate(rest) if metadata_of(one).refused]
    for index in notices[:-KEPT_TEXTS]:
        rest[index] = with_fields(rest[index], refused="")
    return rest


def _notice(messages: Sequence[Message]) -> Message:
    """Return the notice that replaces these messages. Its metadata keeps the start of each."""
    share = KEPT_CHARS // len(messages)
    meta = Metadata(
        kind="hint",
        stays=True,  # later turns get this hint too
        alone=True,  # it is kept without the tool calls and results of its turn
        insiders=True,  # it does not count as a message from outside the company
        said_at=metadata_of(messages[0]).said_at,
        refused="\n".join(one["content"][:share] for one in messages),
    )
    return user_message(WITHHELD, meta)
