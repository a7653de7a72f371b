"""The company: the list of its sections, its fields, and the lookup of a seat.

This module does no I/O. A lookup depends only on the company, so every node gives the same answer
(tests/contract.md 124, 125).
"""

from collections import Counter
from collections.abc import Iterator, Mapping
from functools import cached_property
from typing import Final

from msgspec import Struct, field

from actors.delivery import MAX_BATCH, MAX_LINGER_S, BatchOptions
from crewlet.company.cron import UTC_ZONE
from crewlet.company.schedule_entry import Schedule
from crewlet.company.secret import secrets_in
from crewlet.company.sections import (
    answers,
    approvals,
    areas,
    artifacts,
    budget,
    delivery,
    handler,
    identity,
    integrations,
    learning,
    memory,
    models,
    pace,
    placement,
    retry,
    routes,
    schedules,
    search,
    seats,
    tools,
    workspace,
)
from crewlet.company.sections.answers import Posting
from crewlet.company.sections.approvals import ApprovalSettings
from crewlet.company.sections.areas import Area
from crewlet.company.sections.budget import Budget
from crewlet.company.sections.directory import Seat, Unit, fold
from crewlet.company.sections.handler import HandlerSpec
from crewlet.company.sections.integrations import Integrations
from crewlet.company.sections.learning import Learning
from crewlet.company.sections.models import ModelSpec
from crewlet.company.sections.routes import Route
from crewlet.company.sections.search import Embeddings
from crewlet.company.sections.workspace import WorkspaceSpec
from crewlet.sources.generic.rule import ANYBODY

SECTIONS: Final = (
    seats.SECTION,
    routes.SECTION,
    integrations.SECTION,
    models.SECTION,
    handler.SECTION,
    placement.SECTION,
    retry.SECTION,
    pace.SECTION,
    tools.SECTION,
    budget.SECTION,
    workspace.SECTION,
    memory.SECTION,
    learning.SECTION,
    answers.SECTION,
    schedules.SECTION,
    seats.NESTING,
    delivery.SECTION,
    approvals.SECTION,
    areas.SECTION,
    areas.TOOLS_SECTION,
    search.SECTION,
    artifacts.SECTION,
    identity.SECTION,
)
"""In the order in which the schema, the guide and error messages list the keys."""

FIELDS: Final = {name: one for section in SECTIONS for name, one in section.fields.items()}
"""The fields of `Company` that a section reads. Any other is the top-level key of its name."""


class Company(Struct, frozen=True, kw_only=True, dict=True):
    """A complete, validated company.

    Most fields are the keys of the company file with the same name.

    - `seats` and `schedules` (of roles and of units) are in file order.
    - `timezone` is the default zone of schedules.
    - `remembering` has the handles of the seats whose `memory` is on.
    - `work_tools` and `page_tools` have each seat's setting by handle, unless it is `private`.
    - `source_text` is the file with its `${NAME}` references unexpanded. A revision stores this
      text.
    """

    name: str
    mission: str = ""
    vision: str = ""
    policies: tuple[str, ...] = ()
    seats: tuple[Seat, ...] = ()
    units: tuple[Unit, ...] = ()
    routes: tuple[Route, ...] = ()
    integrations: Integrations = field(default_factory=Integrations)
    handler: HandlerSpec | None = None
    schedules: tuple[Schedule, ...] = ()
    timezone: str = UTC_ZONE
    notification_coalesce_window_seconds: float = 0.0
    notification_coalesce_max_batch: int = 20
    notification_rate_limit: int = 0
    dead_letters_to: str = ""
    budgets: tuple[Budget, ...] = ()
    workspaces: Mapping[str, WorkspaceSpec] = field(default_factory=dict)
    models: Mapping[str, ModelSpec] = field(default_factory=dict)
    approvals: ApprovalSettings = field(default_factory=ApprovalSettings)
    posting: Posting = field(default_factory=Posting)
    remembering: frozenset[str] = frozenset()
    projects: Mapping[str, Area] = field(default_factory=dict)
    spaces: Mapping[str, Area] = field(default_factory=dict)
    work_tools: Mapping[str, str] = field(default_factory=dict)
    page_tools: Mapping[str, str] = field(default_factory=dict)
    artifacts: bool = False
    artifact_tools: Mapping[str, str] = field(default_factory=dict)
    iam: bool = False
    first_admin: str = ""
    embeddings: Embeddings | None = None
    source_text: str = ""
    learning: Mapping[str, Learning] = field(default_factory=dict)
    auxiliary_models: Mapping[str, str] = field(default_factory=dict)
    skill_space: str = ""

    def __repr__(self) -> str:
        return f"Company(name={self.name!r}, seats={[seat.handle for seat in self.seats]})"

    def seat(self, handle: str) -> Seat | None:
        """Return the seat with exactly this handle, or None."""
        return self._by_handle.get(handle)

    def agents(self) -> tuple[Seat, ...]:
        """Return all seats except the humans."""
        return tuple(seat for seat in self.seats if seat.is_agent)

    def resolve(self, who: str) -> Seat | None:
        """Find a seat by handle or agent id, or else by role name.

        A role name that several seats share matches none of them.
        """
        if not who:
            return None
        return self._by_id_or_name.get(who)

    def by_contact(self, kind: str, value: str) -> Seat | None:
        """Find the seat that owns an external account, ignoring case.

        `kind` is a field of Contact, `email`, or `anybody` (a handle, role name or e-mail address).
        Any other kind raises ValueError.
        """
        if kind == ANYBODY:
            return self.resolve(value.strip()) or self.by_contact("email", value)
        if kind not in self._by_account:
            accounts = ((fold(seat.account(kind)), seat) for seat in reversed(self.seats))
            self._by_account[kind] = {account: seat for account, seat in accounts if account}
        return self._by_account[kind].get(fold(value))

    def managers_of(self, handle: str) -> tuple[str, ...]:
        """Return the handles of the seats that manage this one."""
        return tuple(self._managers.get(handle, ()))

    def approvers_of(self, handle: str) -> tuple[str, ...]:
        """The humans who may answer the seat's questions. Without any, only an operator can."""
        if (named := self.approvals.approvers.get(handle)) is not None:
            return named
        humans = tuple(seat.handle for seat in self.seats if not seat.is_agent)
        return tuple(one for one in self.managers_of(handle) if one in humans) or humans

    # Indexes, built on first use: every routed event looks seats up, and there may be 10,000.

    @cached_property
    def has_merges(self) -> bool:
        """Whether any seat merges its work."""
        return any(one.merges for one in self.workspaces.values())

    @cached_property
    def reviewers(self) -> frozenset[str]:
        """The handles that a `workspace.reviewer` names."""
        return frozenset(one.reviewer for one in self.workspaces.values() if one.reviewer)

    @cached_property
    def _by_handle(self) -> dict[str, Seat]:
        return {seat.handle: seat for seat in reversed(self.seats)}

    @cached_property
    def _managers(self) -> dict[str, list[str]]:
        managers: dict[str, list[str]] = {}
        for seat in self.seats:
            for handle in seat.manages:
                managers.setdefault(handle, []).append(seat.handle)
        return managers

    @cached_property
    def _by_id_or_name(self) -> dict[str, Seat]:
        uses = Counter(seat.name for seat in self.seats)
        named = {seat.name: seat for seat in self.seats if uses[seat.name] == 1}
        seats = reversed(self.seats)
        return named | {key: seat for seat in seats for key in (seat.handle, seat.agent_id)}

    @cached_property
    def _by_account(self) -> dict[str, dict[str, Seat]]:
        return {}

    @cached_property
    def _secrets(self) -> dict[str, None]:
        return dict.fromkeys([*self.integrations.secrets(), *secrets_in(self.handler, self)])

    def handler_of(self, seat: Seat) -> HandlerSpec | None:
        """Return the seat's own handler, or else the company's. A human has none."""
        return (seat.handler or self.handler) if seat.is_agent else None

    def has_model(self, handle: str) -> bool:
        """Whether crewlet writes the seat's prompts, as it does not for a user's own code."""
        seat = self.seat(handle)
        spec = None if seat is None else self.handler_of(seat)
        return spec is not None and bool(spec.agent or spec.program or spec.openai)

    def project_of(self, handle: str) -> str:
        """Return the key of the innermost project around a seat, or ''."""
        return _innermost(self.projects, self.seat(handle))

    def space_of(self, handle: str) -> str:
        """Return the key of the innermost space around a seat, or ''."""
        spaces = {key: one for key, one in self.spaces.items() if key != self.skill_space}
        return _innermost(spaces, self.seat(handle))

    def posts_answers(self, handle: str) -> bool:
        """Whether the seat has `answers: post`."""
        return handle in self.posting.seats

    def reviews_lessons(self, handle: str) -> bool:
        """Whether a lesson from an exposed turn of insiders waits for a person."""
        return self.learning.get(handle, Learning()).review

    def secrets(self) -> list[str]:
        """Return all secrets of the file, so that they can be withheld from handlers."""
        return list(self._secrets)

    def all_units(self) -> Iterator[Unit]:
        """Yield every unit, parents before their nested units."""
        for unit in self.units:
            yield from unit.walk()

    @property
    def batch_options(self) -> BatchOptions:
        """The batch options of every seat, clamped to the allowed ranges."""
        return BatchOptions(
            max_batch=min(MAX_BATCH, max(1, self.notification_coalesce_max_batch)),
            linger_s=min(MAX_LINGER_S, max(0.0, self.notification_coalesce_window_seconds)),
        )


def _innermost(areas: Mapping[str, Area], seat: Seat | None) -> str:
    path = () if seat is None else seat.unit_path
    around = [area for area in areas.values() if path[: len(area.unit_path)] == area.unit_path]
    return max(around, key=lambda area: len(area.unit_path)).key if around else ""
