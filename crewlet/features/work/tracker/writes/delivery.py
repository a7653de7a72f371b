"""Adjusts which seats a change in the tracker wakes, just before the wake is published.

The wakes are first computed and stored when a record of the log is applied. Nodes of every release
must store the same ones, so that code cannot gain rules. Newer rules are here instead. They read
the tracker's rows and the company file.

A `Delivery` has the wakes of one record, each as a `Change`. The first is about the changed item,
and the others about items that can now go on. `Change.to` maps each seat to why it is woken.
"""

from collections.abc import Callable, Mapping, Set
from dataclasses import dataclass

from msgspec.structs import replace

from crewlet.common.wording import KEEP_AUTOMERGE, argument
from crewlet.company import Company
from crewlet.features.work.tracker.eligibility import STOPPED
from crewlet.features.work.tracker.items import OPEN_STATES, Item, by_id
from crewlet.features.work.tracker.plans import PLAN
from crewlet.features.work.tracker.schema import NAME, pack_position
from crewlet.features.work.tracker.writes.plan_wakes import within_plans
from crewlet.features.work.tracker.writes.wakes import answer_call, metadata_of, subject_of
from crewlet.features.work.wakes.delivery import taker_of
from crewlet.framework.domains.seats import is_agent_or_program, is_person
from crewlet.sources.native import (
    BY_MACHINE,
    COMMENT_NUMBER,
    FOLLOWED,
    OUTSIDERS_SEAT,
    PART,
    PART_CLOSED,
    UNASKED_RESULT,
    UNBLOCKED,
    UNCLAIMED,
    Change,
    Delivery,
)
from crewlet.storage.statelog.domain import Tables
from crewlet.storage.statelog.envelope import OPERATOR
from crewlet.storage.statelog.schema import StoredWakes


def amended(
    delivery: Delivery,
    row: StoredWakes,
    tables: Tables,
    company: Company,
    has_model: Callable[[str], bool],
    disabled: Set[str] = frozenset(),
) -> Delivery:
    """Return `delivery` with the recipients and texts that today's rules give for the record.

    `row` has the record's author and its stored wakes. `disabled` has the seats that must not be
    given an unassigned item.
    """
    history = tables.all(
        "SELECT item, field, old, new FROM history WHERE position = ? ORDER BY n",
        (pack_position(row.position),),
    )
    fields = {name: (old, new) for _, name, old, new in history}
    # Neither the record of a stopped turn nor a result that no person asked for wakes a seat.
    if STOPPED in fields or row.by.name == UNASKED_RESULT:
        return replace(delivery, changes=())
    # A wake has `lead_of` if it is about open work that has no assignee.
    changes = [
        _add_default_assignee(change, company, row.by.seat, disabled) if wake.lead_of else change
        for change, wake in zip(delivery.changes, row.wakes, strict=True)
    ]
    if fields and "purged" not in fields:
        record = _Record(
            tables, company, has_model, row, by_id(tables, history[0][0]), fields, disabled
        )
        own, *unblocked = changes
        changes = [record.about_item(own), *record.with_parent(unblocked)]
    # The step that the record takes in the item's plan, such as asking for one or accepting it.
    _, plan_step = fields.get(PLAN, ("", ""))
    kept = tuple(within_plans(changes, tables, row.by, plan_step))
    return replace(delivery, changes=kept, is_of_plan=bool(plan_step))


@dataclass(frozen=True)
class _Record:
    """One record of the log, and the item that it changed.

    `fields` maps the name of each changed field to its old and its new text. `item` is as it is
    now, which may be after later records.
    """

    tables: Tables
    company: Company
    has_model: Callable[[str], bool]
    row: StoredWakes
    item: Item
    fields: Mapping[str, tuple[str, str]]
    disabled: Set[str]

    def about_item(self, change: Change) -> Change:
        """Adjust the wake about the changed item itself.

        Some followers are taken off it. If the item has no assignee, the seat that should take it
        is added.
        """
        not_to_wake = self._delegators(change) | self._unfollowed()
        recipients = {
            one: why for one, why in change.to.items() if why != FOLLOWED or one not in not_to_wake
        }
        change = replace(change, to=recipients)
        if "created" in self.fields or "assignee" in self.fields:
            change = _add_default_assignee(change, self.company, self.row.by.seat, self.disabled)
        return self._with_comment(change) if "comment" in self.fields else change

    def _with_comment(self, change: Change) -> Change:
        """Add the comment's number to the wake, and tell a person who is asked how to answer."""
        _, number = self.fields["comment"]
        sql = "SELECT ask, text FROM comment WHERE item = ? AND number = ?"
        [(asked, text)] = self.tables.all(sql, (self.item.id, int(number)))
        metadata = {**change.metadata, COMMENT_NUMBER: number}
        if self.row.by.role == OPERATOR and BY_MACHINE not in metadata:
            # The stored wake has the person's own words only if they are short.
            metadata["said"] = text
        change = replace(change, metadata=metadata)
        if not is_person(self.company, asked):
            return change
        key = str(change.metadata["key"])
        # The stored text ends with the tool call by which an agent answers. Replace that.
        question = change.text.removesuffix(answer_call(key, int(number)))
        keep = f" ({KEEP_AUTOMERGE})" if self.company.has_merges else ""
        return replace(change, text=f"{question}`crewlet answer {argument(key)} TEXT`{keep}")

    def _delegators(self, change: Change) -> set[str]:
        """Return the agents that follow a part only because they filed it or have its parent.

        These agents have handed the part, a sub-item of its `parent`, to another seat, so
        they should not be woken by each change of it.
        """
        if not self.item.parent:
            return set()
        delegators = {self.item.opened_by, by_id(self.tables, self.item.parent).assignee}
        workers = {change.metadata["assignee"], *self.fields.get("assignee", ())}
        return set(
            filter(self._is_agent_or_program, delegators - workers - self._named_followers())
        )

    def _unfollowed(self) -> set[str]:
        """Return the seats that the record takes off the followers, also a former assignee."""
        removed, _added = self.fields.get("followers", ("", ""))
        return set(removed.split(", "))

    def _named_followers(self) -> set[str]:
        """Return the seats that a write has ever named as followers of the item.

        A write that closes the item does not count, because it adds the parent's assignee unasked.
        """
        rows = self.tables.all(
            "SELECT new FROM history WHERE item = ?1 AND field = 'followers' AND position NOT IN ("
            " SELECT position FROM history"
            " WHERE item = ?1 AND field = 'state' AND new IN ('done', 'dropped'))",
            (self.item.id,),
        )
        return {handle for (joined,) in rows for handle in joined.split(", ")}

    def with_parent(self, unblocked: list[Change]) -> list[Change]:
        """Return the wakes in `unblocked`, and one for the parent if this record closes a part.

        If the parent is among the unblocked items, its wake is marked and no second one is added.
        """
        old, new = self.fields.get("state", ("", ""))
        if not self.item.parent or old not in OPEN_STATES or new in OPEN_STATES:
            return unblocked
        parent = by_id(self.tables, self.item.parent)
        if not parent.open or not self._is_agent_or_program(parent.assignee):
            return unblocked
        changes = {one.conversation: one for one in unblocked}
        conversation = f"{NAME}:{parent.key}"
        change = changes.get(conversation) or self._part_closed(parent, new)
        changes[conversation] = replace(change, metadata={**change.metadata, PART: self.item.key})
        return list(changes.values())

    def _part_closed(self, parent: Item, state: str) -> Change:
        """Return the wake that tells the parent's assignee of a closed part.

        After the last open part its reason is UNBLOCKED, as after an item's last blocker.
        """
        sql = "SELECT 1 FROM item WHERE parent = ? AND parent != '' AND open"
        has_more = self.tables.one(sql, (parent.id,))
        metadata = metadata_of(self.tables, parent)
        if self.row.by.outsider:
            metadata[OUTSIDERS_SEAT] = self.row.by.seat
        return Change(
            conversation=f"{NAME}:{parent.key}",
            event_type=PART_CLOSED,
            subject=subject_of(parent),
            text=f"{subject_of(parent)}\nIts part {self.item.key} is {state}: {self.item.title}",
            to={parent.assignee: FOLLOWED if has_more else UNBLOCKED},
            progress=True,
            metadata=metadata,
        )

    def _is_agent_or_program(self, handle: str) -> bool:
        return is_agent_or_program(self.company, handle, self.has_model(handle))


def _add_default_assignee(
    change: Change, company: Company, author: str, disabled: Set[str]
) -> Change:
    """Add the seat that should take an open item without an assignee to the wake.

    It is added even if followers are woken, because a follower does not take the item.
    """
    is_unassigned = not change.metadata["assignee"] and change.metadata["state"] in OPEN_STATES
    # A seat woken for a stronger reason than following, such as a mention, handles the item.
    if not is_unassigned or set(change.to.values()) - {FOLLOWED}:
        return change
    if any(route.covers(NAME, change.event_type) and not route.where for route in company.routes):
        return change  # the company file says who sorts new work
    taker = taker_of(company, str(change.metadata["project"]), disabled)
    if taker in ("", author):
        return change
    return replace(change, to={**change.to, taker: UNCLAIMED})
