"""Builds and parses every broker subject.

If a producer and a consumer disagree about a subject, messages go unread without any error. So all
subjects are built here, and a test fails if another module builds one.
"""

import hashlib
import re
from collections.abc import Iterable
from typing import Final

from actors.delivery import Mailbox

_HANDLE: Final = re.compile(r"[a-z0-9][a-z0-9_-]{0,62}")
_SEGMENT: Final = re.compile(r"[^\s.*>\x00-\x20\x7f-\x9f\ud800-\udfff]+")
_SUBJECT: Final = re.compile(rf"{_SEGMENT.pattern}(?:\.{_SEGMENT.pattern})*")
_FORBIDDEN_CHAR: Final = re.compile(r"[\s*>\x00-\x20\x7f-\x9f\ud800-\udfff]")
_SEAT_MAILBOXES: Final = ("inbox", "control", "reflect")
_UNHASHED_ID: Final = re.compile(r"[A-Za-z0-9_:/-]{1,128}")
_NAMESPACE: Final = re.compile(r"[a-z0-9_]+")

ALL: Final = "crewlet.>"
AGENT: Final = "crewlet.agent.>"
NOTIFICATIONS: Final = "crewlet.notifications.>"
EVENTS: Final = "crewlet.events.>"
CONFIG: Final = "crewlet.config.>"
DEAD_LETTERS: Final = "dlq.crewlet.>"
ALL_DEAD_LETTERS: Final = "dlq.>"
"""Also covers the stored dead letters of topics outside `crewlet.`."""
INBOXES: Final = "crewlet.agent.*.inbox"
MEMORY_PREFIX: Final = "crewlet.memory."
"""The seats' memory: one subject for each row, `HANDLE.TABLE.DIGEST`."""
INBOUND: Final = "crewlet.notifications.inbound"
STEPS: Final = "crewlet.live.steps"
"""Names the seats whose transcripts have a new entry. No stream stores it."""

MARKERS: Final = "crewlet.MAILBOX.>"
"""Records which mailboxes exist in the seats' stream. No user's namespace has capital letters."""
EXISTS_PREFIX: Final = "crewlet.MAILBOX.exists."
DELETED_PREFIX: Final = "crewlet.MAILBOX.deleted."

BLOBS: Final = "crewlet.BLOB.*"

PACKS: Final = "crewlet.PACK.>"
"""Messages with several events. They are outside EVENTS, whose subscribers get single events."""
_PACKS_1: Final = "crewlet.PACK.1"
"""The number is that of the format of their subjects and bodies."""
PACK_RESTS: Final = f"{_PACKS_1}.rest.*"

DIGEST_LENGTH: Final = 12

MAX_SUBJECT_BYTES: Final = 255


def is_handle(text: str) -> bool:
    """Whether the text is a handle: up to 63 lower-case letters, digits, `-` and `_`."""
    return _HANDLE.fullmatch(text) is not None


def is_subject(text: str) -> bool:
    """Whether the text is a literal subject of at most 255 bytes.

    It must have no empty segment, white space, wildcard or control character.
    """
    return _SUBJECT.fullmatch(text) is not None and len(text.encode()) <= MAX_SUBJECT_BYTES


def of_agent(handle: str) -> str:
    """The pattern for all topics of a seat."""
    return _agent(handle, "*")


def inbox(handle: str) -> str:
    """The topic of a seat's work."""
    return _agent(handle, "inbox")


def control(handle: str) -> str:
    """The topic that starts and ends long runs. It is separate because they hold the inbox."""
    return _agent(handle, "control")


def reflect(handle: str) -> str:
    """The topic of finished turns, for reflection on the node that owns the seat."""
    return _agent(handle, "reflect")


def event(event_type: str) -> str:
    """The topic that records events of one type. No work is routed from it."""
    return _checked(f"crewlet.events.{event_type}")


def pack(segments: Iterable[str]) -> str:
    """The subject of a pack of events, or with `*` among the segments a pattern of such."""
    return ".".join((_PACKS_1, "whole", *segments))


def pack_rest(sequence: int) -> str:
    """The subject of what an erasure has left of the pack with this sequence."""
    return PACK_RESTS.replace("*", str(sequence))


def is_pack(subject: str) -> bool:
    """Whether this is the subject of a pack, or of the rest of one."""
    return subject.startswith(_PACKS_1)


def live(event_type: str) -> str:
    """The topic of a type that only its subscribers get. No stream stores it."""
    return _checked(f"crewlet.live.{event_type}")


def config(what: str) -> str:
    """The topic of a notice that tells nodes to read the revisions from the store."""
    return _checked(f"crewlet.config.{what}")


def question(name: str) -> str:
    """The subject of a request. No stream stores it."""
    return _checked(f"crewlet.ask.{name}")


def node_control(node_id: str) -> str:
    """The subject of operator requests that are forwarded to a node. No stream stores it."""
    if not is_handle(node_id):
        raise ValueError(f"{node_id!r} is not a valid node id: it follows the rules of a handle")
    return _checked(f"crewlet.control.{node_id}")


def node_tasks(node_id: str) -> str:
    """The subject of questions about the tasks of a node's seats. No stream stores it."""
    return f"{node_control(node_id)}.tasks"


def node_drafts(node_id: str) -> str:
    """The subject of questions about the drafts of a node's turns. No stream stores it."""
    return f"{node_control(node_id)}.drafts"


def state_subjects(domain: str) -> str:
    """The pattern that covers a domain's state log."""
    return f"{_state(domain)}.>"


def state_record(domain: str, kind: str, id: str) -> str:
    """The subject of the records about one object. An id that is no plain segment is hashed."""
    if _SEGMENT.fullmatch(kind) is None:
        raise ValueError(f"{kind!r} is not a valid kind of record: it must be one subject segment")
    return derived_record(domain, kind, id)


def derived_record(domain: str, *ids: str) -> str:
    """The subject of one row of a derived log. An id that is no plain segment is hashed."""
    return _checked(".".join((_state(domain), *map(_id_segment, ids))))


def _id_segment(id: str) -> str:
    """Return an id as one subject segment: itself if it is short and simple, else its digest."""
    if _UNHASHED_ID.fullmatch(id) is None:
        return "~" + hashlib.sha256(id.encode(errors="surrogatepass")).hexdigest()
    return id


def state_barrier(domain: str) -> str:
    """The subject of a log's barriers. It has one segment fewer than that of any record."""
    return f"{_state(domain)}.barrier"


def is_state_barrier(subject: str) -> bool:
    """Whether a subject of a state log is that of its barriers."""
    return subject.split(".")[3:] == ["barrier"]


def blob(id: str) -> str:
    return _checked(BLOBS.replace("*", id))


def inbox_of(handle: str) -> Mailbox:
    return Mailbox(topic=inbox(handle), group=_group(handle))


def control_of(handle: str) -> Mailbox:
    return Mailbox(topic=control(handle), group=_group(handle))


def reflect_of(handle: str) -> Mailbox:
    return Mailbox(topic=reflect(handle), group=_group(handle))


def inbound() -> Mailbox:
    """The mailbox of incoming webhooks, with one group for the whole fleet."""
    return Mailbox(topic=INBOUND, group="notify-inbound")


def custody() -> Mailbox:
    """The mailbox of the events of nodes without data, with one group for all data nodes."""
    return Mailbox(topic="crewlet.record_custody.batches", group="data-nodes")


def dead_letters_of(topic: str) -> str:
    """The pattern of the dead-letter topics of a seat's inbox, control or reflect topic."""
    return f"dlq.{topic}.>"


def seat_of_dead_letter(topic: str) -> str | None:
    """Return the handle in a dead-letter topic; None for that of a shared mailbox."""
    return handle_of(".".join(topic.split(".")[1:5]))


def dead_letter(mailbox: Mailbox) -> str:
    """The dead-letter topic of a mailbox.

    It is outside `crewlet.*`, so that no live stream contains dead letters. The digest identifies
    the mailbox; the readable part before it is truncated to fit the subject limit.
    """
    head = ".".join(
        _FORBIDDEN_CHAR.sub("_", segment) or "_"
        for segment in f"{mailbox.topic}.{mailbox.group}".removeprefix("crewlet.").split(".")
    )
    max_head_bytes = MAX_SUBJECT_BYTES - len("dlq.crewlet..") - DIGEST_LENGTH
    head = head.encode()[:max_head_bytes].decode(errors="ignore").rstrip(".")
    return _checked(f"dlq.crewlet.{head}.{digest(mailbox)}")


def exists_marker(mailbox: Mailbox) -> str:
    """Subject of the empty message that is stored while the mailbox exists."""
    return f"{EXISTS_PREFIX}{mailbox.topic}.{digest(mailbox)}"


def deleted_marker(mailbox: Mailbox) -> str:
    """Subject of the empty message that tells all nodes that the mailbox was deleted."""
    return f"{DELETED_PREFIX}{mailbox.topic}.{digest(mailbox)}"


def digest(mailbox: Mailbox) -> str:
    """Return 12 hex digits that identify a (topic, group) pair even after names are escaped."""
    text = f"{mailbox.group}\0{mailbox.topic}".encode()
    return hashlib.sha256(text).hexdigest()[:DIGEST_LENGTH]


def namespace(subject: str) -> str:
    """Return a subject's namespace: `agent` for `crewlet.agent.dev.inbox`.

    Raise ValueError for a name that escaping could merge with another one.
    """
    segments = _checked(subject).split(".")
    name = segments[1] if segments[0] == "crewlet" and len(segments) > 2 else segments[0]
    if _NAMESPACE.fullmatch(name) is None:
        raise ValueError(
            f"the namespace {name!r} of the subject {subject!r} may contain only "
            "lower-case letters, digits and '_'"
        )
    return name


def patterns_of(namespace: str) -> tuple[str, ...]:
    """Return the patterns of a namespace: below `crewlet`, the bare name, and below the name.

    The namespace `crewlet` has only two-segment subjects; deeper ones belong to other namespaces.
    """
    own = "crewlet.*" if namespace == "crewlet" else f"{namespace}.>"
    return (f"crewlet.{namespace}.>", namespace, own)


def is_own(subject: str) -> bool:
    """Whether the subject lies below `crewlet.<namespace>.` or among crewlet's dead letters."""
    return subject.startswith(("crewlet.", "dlq.crewlet.")) and subject.count(".") >= 2


def namespace_of_pattern(pattern: str) -> str:
    """Return the namespace that a pattern such as EVENTS covers."""
    return namespace(pattern.removesuffix(">") + "any")


def handle_of(topic: str) -> str | None:
    """Return the handle in an inbox, control or reflect topic; None for any other topic."""
    segments = topic.split(".")
    is_seat_topic = (
        len(segments) == 4
        and segments[:2] == ["crewlet", "agent"]
        and segments[3] in _SEAT_MAILBOXES
    )
    return segments[2] if is_seat_topic and is_handle(segments[2]) else None


def _agent(handle: str, box: str) -> str:
    if not is_handle(handle):
        raise ValueError(
            f"{handle!r} is not a valid handle: "
            "use lower-case letters, digits, '-' and '_', at most 63 characters"
        )
    return f"crewlet.agent.{handle}.{box}"


def _state(domain: str) -> str:
    if _NAMESPACE.fullmatch(domain) is None:
        raise ValueError(f"{domain!r} is not a valid domain: use lower-case letters, digits, '_'")
    return f"crewlet.LOG.{domain}"  # no user's namespace has capital letters


def _group(handle: str) -> str:
    return f"agent-{handle}"


def _checked(subject: str) -> str:
    if not is_subject(subject):
        raise ValueError(
            f"{subject!r} is not a valid subject: empty segment, white space or wildcard"
        )
    return subject
