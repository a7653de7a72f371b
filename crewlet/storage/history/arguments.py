"""The arguments of the history verbs. They are flat, so that a query string can spell them."""

from datetime import datetime
from typing import Annotated, Final, Literal

from msgspec import Meta, Struct

from crewlet.events.types import Category

MAX_PAGE: Final = 500

type Limit = Annotated[int, Meta(ge=1, le=MAX_PAGE)]
type Text = Annotated[str, Meta(max_length=1000)]
type Moment = Annotated[datetime, Meta(tz=True)]


class Window(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """From `since`, and before `until`. No answer reaches back beyond the retention."""

    since: Moment | None = None
    until: Moment | None = None


class EventFilter(Window, frozen=True, kw_only=True):
    """Events that match all given fields. `type` may be a pattern such as `agent_*`.

    `feed_only` leaves out the types that the live stream does not have."""

    seat: Text = ""
    conversation: Text = ""
    turn: Text = ""
    trace: Text = ""
    type: Text = ""
    category: Category | Literal[""] = ""
    source: Text = ""
    node: Text = ""
    text: Text = ""
    failed: bool = False
    feed_only: bool = False


class EventsArgs(EventFilter, frozen=True, kw_only=True):
    """A page of events. `cursor` comes from the previous page of the same search."""

    limit: Limit = 50
    cursor: Text = ""


class SeriesArgs(EventFilter, frozen=True, kw_only=True):
    """Counts over time; of the last 24 hours without `since`. A `step_s` of 0 chooses a step."""

    step_s: Annotated[int, Meta(ge=0, le=30 * 86400)] = 0


class ById(Struct, frozen=True, forbid_unknown_fields=True):
    """One event, trace or turn."""

    id: Annotated[str, Meta(min_length=1, max_length=1000)]


class ConversationsArgs(Window, frozen=True, kw_only=True):
    """A page of conversations, with the turns that started in the window."""

    seat: Text = ""
    conversation: Text = ""
    limit: Limit = 50
    cursor: Text = ""


class TurnsArgs(ConversationsArgs, frozen=True, kw_only=True):
    """A page of the turns that started in the window; with `failed`, that failed in it."""

    failed: bool = False


class SpendArgs(Window, frozen=True, kw_only=True):
    """Spend in the window, of one seat or of all."""

    seat: Text = ""
