"""Changes of a node, of the company and of its seats, and the acts of operators."""

from datetime import datetime

from crewlet.events.envelope import Event
from crewlet.events.event_type import Body, event_type, text_of


@event_type("org_started", "lifecycle", "{node} started {company}")
class OrgStarted(Body, frozen=True, kw_only=True):
    """This node started to serve the company."""

    company: str
    seats: tuple[str, ...] = ()


@event_type("backup_requested", "lifecycle", "{node} copied {streams} streams into {dir}")
class BackupRequested(Body, frozen=True, kw_only=True):
    """A backup has ended.

    `dir` is on the disk of the event's node. `missing` names the damaged parts that it left out.
    """

    dir: str
    finished: bool
    streams: int
    missing: tuple[str, ...] = ()


@event_type("org_stopped", "lifecycle", "{node} stopped {company}")
class OrgStopped(Body, frozen=True, kw_only=True):
    """The node has drained. `interrupted` lists conversations whose turns it did not wait for."""

    company: str
    interrupted: tuple[str, ...] = ()


@event_type("config_revision_activated", "lifecycle")
class ConfigRevisionActivated(Body, frozen=True, kw_only=True):
    """A revision became the active one for the fleet. Lists the seats that it changes."""

    actor: str
    revision: int
    digest: str
    summary: str
    added: tuple[str, ...] = ()
    removed: tuple[str, ...] = ()
    changed: tuple[str, ...] = ()


@event_type(
    "config_revision_applied",
    "lifecycle",
    failed=lambda event: not event.value("applied", bool, True),
)
class ConfigRevisionApplied(Body, frozen=True, kw_only=True):
    """The result of applying a revision on the envelope's node.

    If `applied` is false, `reason` says why and the node keeps its previous revision. `tries`
    counts the failures on that node.
    """

    revision: int
    digest: str
    applied: bool
    summary: str
    reason: str = ""
    tries: int = 0


def _act_has_failed(event: Event) -> bool:
    """Whether the command was refused or has failed.

    A write that meets a later change does not count: its sender merges both, and writes again.
    """
    is_outdated = text_of(event, "refusal") == "version_mismatch"
    return text_of(event, "outcome") in ("refused", "failed") and not is_outdated


@event_type("operator_acted", "lifecycle", failed=_act_has_failed)
class OperatorActed(Body, frozen=True, kw_only=True):
    """An operator ran a command on a node. Records who, the verb and the target, never arguments.

    - `actor` is the name of the API token, or else of the person or the user.
    - `via` is the node whose socket received the command, if that was another node.
    - `transport` is `socket`, `http` or `mcp`.
    - `tool` is the tool that an assistant called.
    - `op_id` and `position` are set for a write to a state log.
    """

    actor: str
    uid: int
    verb: str
    target: str
    outcome: str
    summary: str
    via: str = ""
    person: str = ""
    actor_seat: str = ""
    transport: str = ""
    tool: str = ""
    op_id: str = ""
    position: str = ""
    refusal: str = ""


@event_type("seat_paused", "lifecycle", holds=True)
class SeatPaused(Body, frozen=True, kw_only=True):
    """An operator paused the seat `agent_role`. Published once per change.

    Amending a pause to stop the running turn is a change too. `actor_seat` is the person's seat.
    """

    actor: str
    agent_role: str
    summary: str
    stop_running: bool = False
    reason: str = ""
    actor_seat: str = ""


@event_type("seat_resumed", "lifecycle", holds=True)
class SeatResumed(Body, frozen=True, kw_only=True):
    """An operator resumed a paused seat. The last three fields describe the pause that ended."""

    actor: str
    agent_role: str
    summary: str
    actor_seat: str = ""
    paused_by: str = ""
    paused_at: datetime | None = None
    reason: str = ""


@event_type("seat_retirement_scheduled", "lifecycle")
class SeatRetirementScheduled(Body, frozen=True, kw_only=True):
    """A seat was removed, with `mail` messages.

    It is retired at `delete_at` if it holds nothing, and otherwise only by a person."""

    agent_role: str
    delete_at: datetime
    mail: int
    summary: str


@event_type("seat_retired", "lifecycle")
class SeatRetired(Body, frozen=True, kw_only=True):
    """The mailboxes of a removed seat were deleted, with `mail` messages in them.

    Published once per removal. `absent_since` is when the seat was first found missing.
    """

    agent_role: str
    absent_since: datetime
    mail: int
    summary: str
