"""The tools `work_*`, with the descriptions that models read."""

from collections.abc import Sequence
from typing import Annotated, Any, Final, Literal

import msgspec
from msgspec import Meta, Struct
from msgspec.structs import replace

from crewlet.features.work.tracker import operations
from crewlet.features.work.tracker.agents.own_item import confined
from crewlet.features.work.tracker.agents.statuses import Statuses
from crewlet.features.work.tracker.arguments import Comment, Create, Update
from crewlet.features.work.tracker.attachments import attachments_of, linked_in
from crewlet.features.work.tracker.items import OPEN_STATES
from crewlet.features.work.tracker.queries import ListItems, OneItem, Show
from crewlet.features.work.tracker.results import Summary
from crewlet.framework.domains.parts import DomainTool, LogAccess
from crewlet.storage.statelog.answers import Answer
from crewlet.storage.statelog.domain import Rejected

LATEST_COMMENTS: Final = 20
LATEST_TURNS: Final = 5

TEXT_BYTES: Final = 60 * 1024
"""The most that one text may take as JSON, so that it fits into an answer with the other fields."""


class Get(OneItem, kw_only=True):
    comments_before: Annotated[
        int, Meta(ge=0, le=10**9, description="Show the comments before the one with this number.")
    ] = 0
    whole: Annotated[
        Literal["body"] | Annotated[int, Meta(ge=1, lt=10**9)] | None,
        Meta(description="Return only one text that was cut: `body`, or a comment's number."),
    ] = None
    offset: Annotated[int, Meta(ge=0, description="With `whole`: the `next_offset`.")] = 0
    attachment: Annotated[
        str, Meta(max_length=64, description="Return only the attached file with this id.")
    ] = ""


class Find(ListItems, kw_only=True):
    order: Annotated[
        Literal["auto", "priority", "newest", "changed"],
        Meta(description="`auto` is `changed` (latest first) for closed items, else `priority`."),
    ] = "auto"  # type: ignore[assignment]


class WholeText(Struct, frozen=True):
    key: str
    text: str
    next_offset: int | None


async def find(access: LogAccess, args: Find) -> Answer[Any]:
    """The tool `work_list`.

    Closed items are listed latest first, because they pile up and a model often reads only one
    page.
    """
    if args.order == "auto":
        is_closed = args.state in ("closed", "done", "dropped")
        args = replace(args, order="changed" if is_closed else "priority")
    answer = await operations.list_items(access, args)
    items = await _with_statuses(access, answer.value.items)
    return replace(answer, value=msgspec.to_builtins(answer.value) | {"items": items})


async def _with_statuses(access: LogAccess, items: Sequence[Summary]) -> list[dict[str, Any]]:
    """Return the items as JSON, each open one with a `status` that says what goes on with it.

    The item's own fields do not show that: it stays `todo`, without turns or cost, until its first
    turn ends.
    """
    keys = [item.key for item in items if item.state in OPEN_STATES]
    source = next((one for one in access.provided if isinstance(one, Statuses)), None)
    statuses = await source.of(keys) if source and keys and not access.by_code else {}
    # The status goes before the other fields, because a long result is cut at the end.
    leading_fields = {key: {"key": key, "status": status} for key, status in statuses.items()}
    return [leading_fields.get(item.key, {}) | msgspec.to_builtins(item) for item in items]


async def get(access: LogAccess, args: Get) -> Answer[Any]:
    """The tool `work_get`: an item with its latest comments, or one long text or attachment."""
    if args.whole is not None:
        return await _whole(access, args)
    show = Show(key=args.key, comments=LATEST_COMMENTS, comments_before=args.comments_before)
    answer = await operations.show(access, show)
    item = replace(answer.value, turns=answer.value.turns[-LATEST_TURNS:])
    attachments = attachments_of(access)
    if attachments and args.attachment:
        shown = await attachments.shown(access, [args.attachment], args.offset)
        return replace(answer, value={"key": item.key, **shown})
    ids = linked_in([item.body, *(comment.text for comment in item.comments)])
    shown = await attachments.shown(access, ids) if attachments and ids else {}
    (fields,) = await _with_statuses(access, [item])
    return replace(answer, value=fields | shown)


async def _whole(access: LogAccess, args: Get) -> Answer[Any]:
    """Return the body or one comment from `args.offset` on, as much as fits into TEXT_BYTES."""
    number = args.whole if isinstance(args.whole, int) else 0
    # Comments are numbered from 1, so `number` 0 means the body.
    show = Show(key=args.key, comments=1, comments_before=number + 1)
    answer = await operations.show(access, show)
    item = answer.value
    if number > item.comment_count:
        raise Rejected("not_found", f"{item.key} has no comment {number}")
    rest = part = (item.comments[0].text if number else item.body)[args.offset :]
    while len(msgspec.json.encode(part)) > TEXT_BYTES:
        part = part[: len(part) // 2]
    next_offset = args.offset + len(part) if len(part) < len(rest) else None
    return replace(answer, value=WholeText(item.key, part, next_offset))


_LISTS: Final = ("blocked_by", "labels", "followers", "references")

_KEY: Final = "The item's key"

TOOLS: Final = (
    DomainTool(
        name="work_list",
        description=(
            "List open tracker items, or search all. Also takes: state (done lists the latest "
            "first), unassigned, after (a list's `next`)."
        ),
        args=Find,
        run=confined(find),
        offers={"text": "Words to find", "assignee": "A handle"},
        area="project",
    ),
    DomainTool(
        name="work_get",
        description="Read an item. Also takes: whole, comments_before.",
        args=Get,
        run=confined(get),
        offers={"key": _KEY},
    ),
    DomainTool(
        name="work_create",
        description="File a new item. Also takes: priority, due, labels.",
        args=Create,
        run=confined(operations.create),
        writes=True,
        offers={
            "title": "One line",
            "body": "All the assignee must know",
            "assignee": "A handle",
            "parent": "Key of the item it is part of, if any",
            "blocked_by": "Keys to wait for",
        },
        area="project",
    ),
    DomainTool(
        name="work_update",
        # `hold` is not in `offers`: a small model fills in each of those, and would hold all work.
        description=(
            "Change or close an item. Also takes: take, clear, the fields of work_create. "
            "If a person wants its work stopped, set hold to the reason."
        ),
        args=Update,
        run=confined(operations.update),
        writes=True,
        item_argument="key",
        clears=dict.fromkeys(("assignee", "body", "due", "parent", *_LISTS)),
        offers={
            "key": _KEY,
            "state": "done when finished; review asks a person",
            "assignee": "A handle",
            "comment": "Result or reason",
        },
    ),
    DomainTool(
        name="work_comment",
        description="Comment on an item. It wakes the followers.",
        args=Comment,
        run=confined(operations.comment),
        writes=True,
        item_argument="key",
        offers={
            "key": _KEY,
            "text": "Markdown",
            "ask": "Handle that must answer",
            "options": "Choices, with ask",
            "answers": "Number of a question",
            "choice": "One of its options",
        },
    ),
)
