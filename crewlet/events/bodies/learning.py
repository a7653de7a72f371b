"""What a seat learns, and what it reads of that. No event holds the text of a lesson."""

from typing import Literal

from msgspec import UNSET, Struct, UnsetType

from crewlet.events.event_type import Body, event_type
from crewlet.events.phases import Spend

Signal = Literal["correction", "recovery", "failure"]
"""What happened in a turn that makes it worth a reflection."""
Via = Literal["get_page", "search", "prefetch", "skill_loaded", "skill_injected"]
Skipped = Literal["", "off", "cap", "budget", "model", "duplicate"]


class _OfSeat(Body, frozen=True, kw_only=True):
    agent_role: str
    turn_id: str = ""


@event_type("lesson_changed", "learning", "the lesson {lesson} is {state}: by {by}")
class LessonChanged(_OfSeat, frozen=True, kw_only=True):
    """A lesson was written, proposed, decided or undone. `turn_id` wrote this `version`."""

    lesson: str
    state: str
    source: str
    by: str
    version: int


@event_type("counterparty_profile_updated", "learning", "{seat} learned something about {about}")
class CounterpartyProfileUpdated(_OfSeat, frozen=True, kw_only=True):
    """A lesson about an account became active."""

    lesson: str
    about: str


@event_type("episode_written", "learning", "{seat} kept an episode of its turn", in_feed=False)
class EpisodeWritten(_OfSeat, frozen=True, kw_only=True):
    """A finished turn was stored for `recall`."""

    signals: tuple[Signal, ...]


@event_type("persist_decider_completed", "learning", "{seat} reflected on a {signal}: {decision}")
class PersistDeciderCompleted(_OfSeat, frozen=True, kw_only=True):
    """The auxiliary model has answered. `reason` says why its answer was `dropped`."""

    signal: Signal
    decision: Literal["none", "active", "proposed", "dropped"]
    lesson: str = ""
    reason: str = ""


@event_type("reflection_completed", "learning", in_feed=False)
class ReflectionCompleted(_OfSeat, frozen=True, kw_only=True):
    """A turn had a signal. `skipped` says why the model was not asked, or gave no answer."""

    signal: Signal
    skipped: Skipped = ""
    summary: str = ""


@event_type("prefetch_summary", "learning", "{seat} read what it has learned", in_feed=False)
class PrefetchSummary(_OfSeat, frozen=True, kw_only=True):
    """What a turn was shown at its start, by id or name. `unreviewed` pages were left out."""

    lessons: tuple[str, ...] = ()
    skills: tuple[str, ...] = ()
    pages: tuple[str, ...] = ()
    unreviewed: tuple[str, ...] = ()
    bytes: int
    ms: float


class PageRead(Struct, frozen=True, kw_only=True):
    """`container` is the page's space. Only a search ranks its pages, from 1."""

    id: str
    container: str
    title: str
    rank: int | UnsetType = UNSET


@event_type("knowledge_read", "learning", "{seat} read pages: {via}", in_feed=False)
class KnowledgeRead(_OfSeat, frozen=True, kw_only=True):
    """One act of a seat that reached at least one page. `query` has at most 200 bytes."""

    via: Via
    pages: tuple[PageRead, ...]
    backend: str = "pages"
    phase: str = ""
    query: str = ""


class _OfSkill(_OfSeat, frozen=True, kw_only=True):
    skill: str


@event_type("skill_synthesized", "learning", "{seat} has a draft of the skill {skill}")
class SkillSynthesized(_OfSkill, frozen=True, kw_only=True):
    """The auxiliary model drafted a skill, which waits for a person."""


@event_type("skill_promoted", "learning", "the skill {skill} was promoted")
class SkillPromoted(_OfSkill, frozen=True, kw_only=True):
    """A person accepted a draft, or gave a skill to all seats."""


@event_type("skill_used", "learning", "{seat} loaded the skill {skill}")
class SkillUsed(_OfSkill, frozen=True, kw_only=True):
    """A seat loaded a skill from that page of that space."""

    source_page_id: str
    source_container: str


@event_type("skill_refined", "learning", "{seat} learned a lesson for the skill {skill}")
class SkillRefined(_OfSkill, frozen=True, kw_only=True):
    """A lesson for the skill became active."""

    lesson: str


@event_type("skill_staled", "learning", "{seat} has not used the skill {skill} lately")
class SkillStaled(_OfSkill, frozen=True, kw_only=True):
    """The skill is now listed last."""


@event_type("skill_archived", "learning", "the skill {skill} left the catalogue of {seat}")
class SkillArchived(_OfSkill, frozen=True, kw_only=True):
    """The skill is no longer listed for this seat."""


@event_type("skill_revived", "learning", "the skill {skill} is back in the catalogue of {seat}")
class SkillRevived(_OfSkill, frozen=True, kw_only=True):
    """A load or an edit made a stale or archived skill current."""


@event_type(
    "skill_telemetry_write_failed",
    "system",
    "the use of the skill {skill} by {seat} was not counted: {reason}",
    failed=True,
)
class SkillTelemetryWriteFailed(_OfSkill, frozen=True, kw_only=True):
    """The row of a seat's loads was not written. The turn went on."""

    reason: str


@event_type("phase.tool_skill_blocked", "system", "{seat} was shown the rules for {tool}")
class ToolSkillBlocked(_OfSeat, frozen=True, kw_only=True):
    """A call was not made, because the model had not read these skills and lessons."""

    tool: str
    skills: tuple[str, ...] = ()
    lessons: tuple[str, ...] = ()


@event_type("compaction_requested", "learning", "{seat} shortens a conversation", in_feed=False)
class CompactionRequested(_OfSeat, frozen=True, kw_only=True):
    """A conversation has become too long for its model. The tokens are estimated."""

    tokens_before: int


@event_type("compaction_completed", "learning", "{seat} shortened a conversation")
class CompactionCompleted(_OfSeat, frozen=True, kw_only=True):
    """Old results were cut or, if `summarised`, a summary took the place of old messages."""

    tokens_before: int
    tokens_after: int
    summarised: bool


class SubagentTask(Struct, frozen=True, kw_only=True):
    status: str
    rounds: int
    spend: Spend


@event_type("subagent_batched", "system", "{seat} got the results of its sub-agents")
class SubagentBatched(_OfSeat, frozen=True, kw_only=True):
    """The tasks of one call of `delegate` have ended. Their phases count the spend."""

    tasks: tuple[SubagentTask, ...]
