"""Topic patterns, and which mailboxes are a seat's own."""

from functools import lru_cache
from typing import Final

from actors.delivery import Mailbox
from actors.ports import NoMailbox
from crewlet import topics


def matches(pattern: str, topic: str) -> bool:
    """Whether the topic lies in the pattern. `>` stands for at least one segment."""
    wanted = pattern.split(".")
    have = topic.split(".")
    if wanted[-1] == ">":
        wanted = wanted[:-1]
        if len(have) <= len(wanted):
            return False
        have = have[: len(wanted)]
    return len(wanted) == len(have) and all(
        want in ("*", segment) for want, segment in zip(wanted, have, strict=True)
    )


def checked_pattern(pattern: str) -> str:
    """Return the pattern; ValueError if it has an empty segment or a `>` before its end."""
    segments = pattern.split(".")
    fixed = segments[:-1] if segments[-1] == ">" else segments
    example_topic = ".".join("x" if segment == "*" else segment for segment in fixed)
    if fixed and not topics.is_subject(example_topic):
        raise ValueError(f"{pattern!r} is no pattern: empty segment, white space or a stray '>'")
    return pattern


def namespace_of(pattern: str) -> str:
    """The one namespace that the pattern lies in; ValueError where it spans several.

    A topic's namespace is its first segment after `crewlet`, if it begins so, and else its first.
    """
    segments = checked_pattern(pattern).split(".")
    head = segments[:2] if segments[0] == "crewlet" else segments[:1]
    if "*" in head or ">" in head:
        raise ValueError(f"{pattern!r} spans every namespace: name the one that you want")
    return topics.namespace(".".join([*head, "x"]))


_OF_SEAT: Final = (topics.inbox_of, topics.control_of, topics.reflect_of)


@lru_cache(2**16)  # three topics each of 20,000 seats
def mailbox_of(topic: str) -> Mailbox | None:
    """The mailbox that a seat has on its inbox, control or reflect; None for any other topic."""
    handle = topics.handle_of(topic)
    if handle is None:
        return None
    return next(box for of in _OF_SEAT if (box := of(handle)).topic == topic)


def is_seat_mailbox(mailbox: Mailbox) -> bool:
    """Whether this is a seat's own mailbox, and not that of another group on its topic."""
    return mailbox_of(mailbox.topic) == mailbox


def no_mailbox(topic: str) -> NoMailbox:
    return NoMailbox(
        f"no mailbox covers {topic}, and nothing was kept: a seat's mailboxes are made when a "
        "node starts with a company file that has the seat; `crewlet seats` lists those there are"
    )
