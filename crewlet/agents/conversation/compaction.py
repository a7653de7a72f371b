"""Shortens a conversation that approaches the model's context size.

First, old tool results become one line each. If that is too little, the model summarises all but
the last rounds. The cut lies between two rounds, so a call stays with its result.
"""

from collections.abc import Callable, Sequence
from datetime import datetime
from itertools import takewhile
from typing import TYPE_CHECKING, Final, Protocol

import structlog

from crewlet.agents.context_size import FIX_TRUNCATED, fixed_prompt_error, is_truncated, with_count
from crewlet.agents.conversation.copies import untagged
from crewlet.agents.conversation.memory.conversation_log import ConversationLog
from crewlet.agents.conversation.memory.dialogue import as_inputs, bytes_of, said_in
from crewlet.agents.conversation.memory.history import (
    Metadata,
    hint,
    metadata_of,
    request_messages,
    user_message,
)
from crewlet.agents.conversation.memory.kept import SHORT_BYTES, fit_dialogue
from crewlet.agents.conversation.memory.log_state import calls_of, images_of, without_images
from crewlet.agents.conversation.memory.situation import NOTES, latest_by_topic
from crewlet.agents.limits import Progress
from crewlet.agents.models.messages import BYTES_PER_TOKEN, size_of
from crewlet.agents.models.reply import Json, ModelError, ModelReply
from crewlet.agents.prompt import as_data
from crewlet.agents.services import agents_of
from crewlet.common.wording import counted
from crewlet.events import Event, Trace
from crewlet.events.bodies import CompactionCompleted, CompactionRequested
from crewlet.events.event_type import Body
from crewlet.turns.contract.turn import Turn

if TYPE_CHECKING:
    from crewlet.agents.models import ModelChain

COMPACT_AT: Final = 0.75
COMPACT_TO: Final = 0.6
"""Shares of the context: compaction starts above the first and stops below the second."""

MIN_SAVED_SHARE: Final = 0.1
"""A smaller share of the context is not summarised, so that not every round pays for a summary."""

VERBATIM_SHARE: Final = 0.25
"""The share of the context that keeps earlier messages word for word, beside the summary."""

FULL_SHARE: Final = 0.9
"""A prompt above this share of the context leaves no room for an answer."""

ALWAYS_FITS_BYTES: Final = 4096
"""A system text and tools below this size are assumed to fit, without a test request."""
SCHEMA_BYTES_PER_TOKEN: Final = 3
"""Most of a large fixed prompt is JSON Schema, which has more tokens than prose."""

MAX_IMAGES: Final = 8
MAX_IMAGE_CHARS: Final = 8_000_000
"""The most base64 in one request, which is 6 MB of images. Providers refuse 20 MB."""

KEPT_ROUNDS: Final = 4
"""How many of the latest rounds a compaction leaves unchanged, if they fit."""
OLD_RESULT_CHARS: Final = 160
REMOVED: Final = " [the rest of this old result was removed]"

SUMMARISE: Final = """\
Summarise this record of an agent's work, so that the agent can go on without it. Keep the task, \
what was found out, names and numbers, what was done, and what is open. Write only the summary."""
PROBE: Final = "This is a test of the request's size. Answer with one word."
CUT: Final = " [cut]"
SUMMARY: Final = "Summary of the conversation so far:"
NO_SUMMARY: Final = "The earlier part of the conversation was removed, because it was too long."

log = structlog.get_logger(__name__)


class FixedParts(Protocol):
    """The parts of a request that no compaction shortens. A `Briefing` has them."""

    @property
    def system(self) -> str: ...
    @property
    def situation(self) -> dict[str, str]: ...
    @property
    def definitions(self) -> list[Json]: ...


class Compactor:
    """Builds the requests of one attempt, and compacts the log so that they fit."""

    def __init__(
        self, turn: Turn, conversation: ConversationLog, chain: ModelChain, briefing: FixedParts
    ) -> None:
        self._turn = turn
        self._conversation = conversation
        self._chain = chain
        self._briefing = briefing
        self._tool_bytes = sum(map(size_of, briefing.definitions))
        self._bytes_per_token = float(BYTES_PER_TOKEN)
        self._refused_bytes = float("inf")  # the context's size, as the last refusal shows it
        self._has_tried_smaller = False
        self._built: tuple[int, list[Json], int] = (-1, [], 0)  # log position, messages, bytes

    @property
    def _context_bytes(self) -> float:
        return min(self._chain.context_tokens * self._bytes_per_token, self._refused_bytes)

    def context_tokens(self) -> int:
        """The context's size. A refusal lowers it, even one that states no size."""
        return round(self._context_bytes / self._bytes_per_token)

    def request(self) -> list[Json]:
        """The messages of the next request. They are kept until the log has a new row."""
        if self._built[0] != self._conversation.last:
            sent = request_messages(self._briefing.system, self._conversation.messages)
            self._built = self._conversation.last, sent, self._tool_bytes + sum(map(size_of, sent))
        return self._built[1]

    def _size(self) -> int:
        self.request()
        return self._built[2]

    def _request_bytes(self, messages: Sequence[Json]) -> int:
        sent = request_messages(self._briefing.system, messages)
        return self._tool_bytes + sum(map(size_of, sent))

    def _text_bytes(self) -> int:
        """The size of the request's texts and tools.

        Reasoning and images are not counted, because a server may drop them although they would
        fit.
        """
        texts = (one.get("content") or "" for one in self.request())
        return self._tool_bytes + sum(len(text.encode(errors="replace")) for text in texts)

    def note_input_tokens(self, input_tokens: int, progress: Progress) -> Progress:
        """Learn from the answer to the current request how many bytes make a token."""
        self._has_tried_smaller = False
        if not input_tokens:
            return progress
        self._bytes_per_token = min(max(self._size() / input_tokens, 1.0), 6.0)
        return with_count(progress, self._text_bytes(), input_tokens)

    def truncation(self, reply: ModelReply, progress: Progress) -> ModelError | None:
        """Return a `too_long` error if the server has answered a part of the request only."""
        if not self._chain.may_have_cut_prompt:
            return None
        if not is_truncated(progress, self._text_bytes(), reply.usage.input_tokens):
            return None
        tokens = max(progress.read_tokens, reply.usage.input_tokens)
        self._chain.learn_context(tokens)
        self._bytes_per_token = min(self._bytes_per_token, BYTES_PER_TOKEN)
        reason = f"the server cut the prompt to {tokens:,} tokens without an error"
        log.warning("prompt_truncated", seat=self._turn.seat.handle, why=reason, fix=FIX_TRUNCATED)
        return ModelError("too_long", reason, FIX_TRUNCATED, context_tokens=tokens)

    async def compact_if_needed(self, progress: Progress) -> ModelError | None:
        """Compact the log if the next request would exceed COMPACT_AT of the context.

        Returns an error only if a summary is needed and no model is available.
        """
        messages = self._conversation.messages
        if cut := cut_for_images(messages):
            await self._conversation.replace(cut, list(map(without_images, messages[:cut])))
        context_bytes = self._context_bytes
        if self._size() <= COMPACT_AT * context_bytes:
            return None
        if not progress.rounds and self._fixed_prompt_fills_context():
            # No compaction can help. The model will refuse the request, and the seat will be held
            # until its prompt is shorter. It should still have its history then.
            return None
        failure = await self._compact_once(KEPT_ROUNDS, progress, context_bytes)
        # A server may silently cut a request that nearly fills the context, so keep fewer rounds.
        # The running turn's last round stays, because the model has yet to read its results.
        fewer_rounds = (1,) if self._conversation.rounds else (1, 0)
        for kept_rounds in fewer_rounds:
            if failure is not None or self._size() <= FULL_SHARE * context_bytes:
                break
            failure = await self._compact_once(kept_rounds, progress, context_bytes)
        return failure

    async def compact_after_refusal(
        self, error: ModelError, progress: Progress
    ) -> ModelError | None:
        """Compact the log after a refused request, if its size may be the cause.

        Returns None if the model should be asked again, and otherwise the error that stands.
        """
        size = self._size()
        if error.kind != "too_long":
            if not error.try_smaller or self._has_tried_smaller:
                return error
            self._has_tried_smaller = True
            return await self._compact_until_it_fits(progress, context_bytes=size)
        stated_bytes = error.context_tokens * self._bytes_per_token
        self._refused_bytes = min(size, stated_bytes) if stated_bytes else size
        if self._fixed_prompt_fills_context():
            return self._fixed_prompt_error(error)
        failure = await self._compact_until_it_fits(progress, self._context_bytes)
        if failure is not None:
            return failure
        if self._size() <= (1 - MIN_SAVED_SHARE) * size:
            return None
        # Compaction has saved too little. If even a request without history is too long, no turn
        # of this seat can work, so the seat is held.
        if progress.rounds or await self._fixed_prompt_fits():
            return error
        return self._fixed_prompt_error(error)

    async def _compact_until_it_fits(
        self, progress: Progress, context_bytes: float
    ) -> ModelError | None:
        """Keep fewer and fewer rounds, until the request is within COMPACT_AT of the context."""
        for kept_rounds in (KEPT_ROUNDS, 1, 0):
            failure = await self._compact_once(kept_rounds, progress, context_bytes)
            if failure is not None or self._size() <= COMPACT_AT * context_bytes:
                return failure
        return None

    # -- the part of a request that no compaction shortens ---------------------------------

    def _fixed_parts(self) -> dict[str, int]:
        briefing = self._briefing
        return {
            "system message": len(briefing.system.encode()),
            counted(len(briefing.definitions), "tool"): self._tool_bytes,
            "notes": len(briefing.situation.get(NOTES, "").encode()),
        }

    def _fixed_prompt_fills_context(self) -> bool:
        return sum(self._fixed_parts().values()) >= FULL_SHARE * self._context_bytes

    async def _fixed_prompt_fits(self) -> bool:
        """Whether the model accepts a request without any history.

        It sends such a request, because the context's size may be unknown or wrong.
        """
        if sum(self._fixed_parts().values()) < ALWAYS_FITS_BYTES:
            return True
        briefing = self._briefing
        texts = [*briefing.situation.values(), PROBE]
        request = request_messages(briefing.system, [hint(text) for text in texts if text])
        async with self._turn.phase("probe", auxiliary=True):
            found = await self._chain.complete(self._turn, request, briefing.definitions)
        return isinstance(found, ModelReply) or found.kind != "too_long"

    def _fixed_prompt_error(self, error: ModelError) -> ModelError:
        """Return the error that holds the seat, because its fixed prompt alone is too long."""
        per_token = min(self._bytes_per_token, SCHEMA_BYTES_PER_TOKEN)
        tokens = {name: int(size / per_token) for name, size in self._fixed_parts().items()}
        return fixed_prompt_error(tokens, error.context_tokens, error)

    # -- compaction -------------------------------------------------------------------------

    async def _compact_once(
        self, kept_rounds: int, progress: Progress, context_bytes: float
    ) -> ModelError | None:
        """Shorten the results before the last rounds. If that is too little, summarise that part.

        Returns the error if a summary is needed and no model is available.
        """
        messages = self._conversation.messages
        cut = cut_before(messages, kept_rounds)
        old = messages[:cut]
        recent = messages[cut:]
        shortened = with_short_results(old)
        is_enough = self._request_bytes([*shortened, *recent]) <= COMPACT_TO * context_bytes
        verbatim_bytes = VERBATIM_SHARE * context_bytes
        # With no rounds kept, `recent` is the turn's new input, which is never shortened. If it is
        # long, the earlier messages get only half of the space that it leaves.
        free_bytes = 0 if kept_rounds else FULL_SHARE * context_bytes - self._request_bytes(recent)
        if free_bytes > 0:
            verbatim_bytes = min(verbatim_bytes, free_bytes / 2)
        verbatim = _verbatim_messages(messages, cut, verbatim_bytes)
        saved_by_summary = sum(map(size_of, shortened)) - sum(map(size_of, verbatim))
        if is_enough or saved_by_summary < MIN_SAVED_SHARE * context_bytes:
            if shortened != old:
                await self._replace(cut, shortened, self._announce_start(), summarised=False)
            return None
        before = self._announce_start()
        # The seat's notes quote its lessons, which a person can erase. An erasure finds them in the
        # notes, but not in a model's paraphrase. So the notes are among `verbatim` instead.
        to_summarise = [one for one in old if metadata_of(one).topic != NOTES]
        summary = await self._summary(to_summarise, int(context_bytes / 2))
        if isinstance(summary, ModelError):
            return summary
        text = "\n\n".join(filter(None, [summary, self._conversation.writes_text()]))
        # A summary expires with the oldest text that it may repeat, so it gets that text's date.
        meta = Metadata(kind="summary", progress=progress, said_at=self._oldest_date(old))
        await self._replace(cut, [user_message(text, meta), *verbatim], before, summarised=True)
        return None

    def _oldest_date(self, messages: Sequence[Json]) -> datetime | None:
        """The start of the earliest turn that these messages or the running turn belong to."""
        start = self._conversation.state.start
        dates = [start.at if start else None, *(metadata_of(one).said_at for one in messages)]
        return min(filter(None, dates), default=None)

    def _announce_start(self) -> int:
        """Publish that a compaction starts, and return the request's tokens."""
        self._publish(CompactionRequested, tokens_before=(tokens := self._tokens()))
        return tokens

    async def _replace(self, cut: int, new: Sequence[Json], before: int, summarised: bool) -> None:
        await self._conversation.replace(cut, new)
        sizes = {"tokens_before": before, "tokens_after": self._tokens()}
        self._publish(CompactionCompleted, **sizes, summarised=summarised)

    def _tokens(self) -> int:
        return int(self._size() / self._bytes_per_token)

    def _publish(self, kind: Callable[..., Body], **fields: object) -> None:
        turn = self._turn
        if (agents := agents_of(turn)) is not None:
            body = kind(agent_role=turn.seat.handle, turn_id=turn.turn_id, **fields)
            now = agents.clock.now()
            trace = Trace.joined(turn.traceparent)
            agents.queue.record_soon(Event.new(body.TYPE, at=now, trace=trace, body=body))

    async def _summary(self, messages: Sequence[Json], max_bytes: int) -> str | ModelError:
        """Have a model summarise the messages. Returns the error of an outage or a wrong set-up.

        If the model fails for this text alone, it returns NO_SUMMARY, and the turn goes on.
        """
        async with self._turn.phase("compact", auxiliary=True):
            cheap = await self._by_auxiliary_model(messages, max_bytes)
            found = cheap or await self._chain.complete(self._turn, _request(messages, max_bytes))
        if not isinstance(found, ModelError):
            suffix = CUT if found.text and found.finish_reason == "length" else ""
            text = _clipped(found.text + suffix, max_bytes // 5)
            return f"{SUMMARY}\n{text}" if text else NO_SUMMARY
        if found.kind in ("outage", "setup"):
            return found
        log.warning("summary_failed", turn=self._turn.turn_id, reason=found.reason)
        return NO_SUMMARY

    async def _by_auxiliary_model(
        self, messages: Sequence[Json], max_bytes: int
    ) -> ModelReply | None:
        """Ask the seat's auxiliary model for the summary. None if it has none, or that fails."""
        from crewlet.agents.models import ModelChain

        if (agents := agents_of(self._turn)) is None:
            return None
        company = agents.company()
        if (name := company.auxiliary_models.get(self._turn.seat.handle)) is None:
            return None
        chain = ModelChain([company.models[name]])
        async with chain.connected():
            max_bytes = min(max_bytes, chain.context_tokens * BYTES_PER_TOKEN // 2)
            found = await chain.complete(self._turn, _request(messages, max_bytes))
        return found if isinstance(found, ModelReply) and found.text else None


def _request(messages: Sequence[Json], max_bytes: int) -> list[Json]:
    return [
        {"role": "system", "content": SUMMARISE},
        {"role": "user", "content": as_data(transcript(messages, max_bytes))},
    ]


def cut_before(messages: Sequence[Json], rounds: int) -> int:
    """Return the index at which the last `rounds` rounds start; 0 if there are fewer.

    For 0 rounds, return where the turn's newest input starts, which is never summarised.
    """
    if not rounds:
        ends = (n + 1 for n, one in enumerate(messages) if one["role"] != "user")
        return _start_of_input(messages, max(ends, default=0))
    starts = [n for n, one in enumerate(messages) if one["role"] == "assistant"]
    return starts[-rounds] if len(starts) >= rounds else 0


def _start_of_input(messages: Sequence[Json], first: int) -> int:
    """Return the index at which the turn's new messages begin, from `first` on.

    Inputs that earlier turns have left, and descriptions or threads that the node has added, are
    skipped.
    """
    metas = map(metadata_of, takewhile(lambda one: one["role"] == "user", messages[first:]))
    skipped = (n for n, meta in enumerate(metas, first) if meta.is_carried_over or meta.background)
    return max(skipped, default=first - 1) + 1


async def halve_earlier(conversation: ConversationLog) -> bool:
    """Halve the messages before the turn's input, without a summary.

    Returns False, and changes nothing, if that would save little.
    """
    messages = conversation.messages
    cut = _start_of_input(messages, conversation.turn_index)
    size = sum(map(bytes_of, messages[:cut]))
    shorter = _verbatim_messages(messages, cut, size / 2)
    saved = sum(map(size_of, request_messages("", messages[:cut])))
    saved -= sum(map(size_of, request_messages("", shorter)))
    if saved < max(SHORT_BYTES, MIN_SAVED_SHARE * sum(map(bytes_of, messages))):
        return False
    await conversation.replace(cut, shorter)
    return True


def cut_for_images(messages: Sequence[Json]) -> int:
    """Return the index before which images must be removed, or 0 if the request may keep all.

    It cuts down to half the limits, so that the next cut is far away.
    """
    count = chars = cut = 0
    for index in reversed(range(len(messages))):
        if not (images := images_of(messages[index])):
            continue
        is_newest = not count
        count = count + len(images)
        chars = chars + sum(len(one["data"]) for one in images)
        if not (cut or is_newest) and (count > MAX_IMAGES / 2 or chars > MAX_IMAGE_CHARS / 2):
            cut = index + 1
    return cut if count > MAX_IMAGES or chars > MAX_IMAGE_CHARS else 0


def with_short_results(messages: Sequence[Json]) -> list[Json]:
    """Reduce each long tool result to one line, without its images."""
    return [
        {**one, "content": " ".join(one["content"].split())[:OLD_RESULT_CHARS] + REMOVED}
        if one["role"] == "tool" and len(one["content"]) > OLD_RESULT_CHARS + len(REMOVED)
        else one
        for one in map(without_images, messages)
    ]


def _verbatim_messages(messages: Sequence[Json], cut: int, max_bytes: float) -> list[Json]:
    """Return the messages from before `cut` that stay beside a summary.

    Those are what was said, within `max_bytes`, and the latest text on each topic of the situation.
    The model's earlier answers are turned into inputs, because the loop would otherwise take them
    for answers of the running turn.
    """
    said = [one for one in as_inputs(said_in(messages[:cut])) if not _is_digest(metadata_of(one))]
    topics = [messages[n] for n in sorted(latest_by_topic(messages).values()) if n < cut]
    return [*fit_dialogue(said, int(max_bytes)), *topics]


def _is_digest(meta: Metadata) -> bool:
    """Whether the message only sums up earlier work, so that the next summary replaces it."""
    return meta.kind == "summary" or meta.lists_writes


def transcript(messages: Sequence[Json], max_bytes: int) -> str:
    """Write the messages as one text of about `max_bytes` at most, cutting the longest first."""
    parts = [
        "\n".join(
            [
                f"[{one['role']}] {untagged(one.get('content') or '')}",
                *(f"calls {call.name} {call.arguments}" for call in calls_of(one)),
            ]
        )
        for one in messages
    ]
    sizes = sorted(len(part.encode()) for part in parts)
    for done, size in enumerate(sizes):
        share = max_bytes // (len(sizes) - done)
        if size > share:
            return "\n".join(_clipped(part, share) for part in parts)
        max_bytes -= size
    return "\n".join(parts)


def _clipped(text: str, max_bytes: int) -> str:
    if len(data := text.encode()) <= max_bytes:
        return text
    return data[: max(max_bytes - len(CUT), 0)].decode(errors="ignore") + CUT
