"""Adds a review's line comments to its event. Gitea and Forgejo send no webhook for them."""

from typing import Final

from msgspec.structs import replace

from crewlet.common.redaction import redacted
from crewlet.features.outbound.destination import destination_of
from crewlet.features.outbound.failure import PostFailed
from crewlet.features.outbound.poster import Poster
from crewlet.features.outbound.thread import moment
from crewlet.turns.attempt import Stopped
from crewlet.turns.contract.turn import Outcome, Turn, TurnEvent, Unavailable
from crewlet.turns.hooks import Call

MAX_CHARACTERS: Final = 100_000
"""The most characters of one review's line comments that are added."""


async def with_line_comments(poster: Poster, call: Call, turn: Turn) -> Outcome | Stopped:
    """Run the turn, with the line comments added to each Gitea review among its events.

    If the server is down, the turn waits, because it would otherwise miss what the reviewer asks
    for.
    """
    if turn.desk is None or not any(map(_is_review, turn.events)):
        return await call(turn)
    seen: set[int] = set()
    events = []
    digest = turn.digest
    for event in turn.events:
        try:
            comments_text = await _read(poster, turn, event, seen) if _is_review(event) else ""
        except PostFailed as failure:
            reason = redacted(f"the review's line comments could not be read: {failure}")
            if failure.kind == "outage":
                return Unavailable(reason, max(failure.retry_after_s, 5.0))
            comments_text = f"\n\n(Note: {reason}.)"
        events.append(replace(event, body=event.body + comments_text))
        digest += comments_text if digest else ""
    return await call(replace(turn, events=tuple(events), digest=digest).at(turn.desk))


def _is_review(event: TurnEvent) -> bool:
    return event.source == "gitea" and event.metadata.get("event") == "pull_request_review"


async def _read(poster: Poster, turn: Turn, event: TurnEvent, seen: set[int]) -> str:
    """Fetch the review's line comments, and return them as text to append to its body.

    Comments whose ids are in `seen` are left out, and the ids of the others are added to it.
    """
    metadata = event.metadata
    destination = destination_of(turn.conversation.conversation_identity, [event])
    if destination is None:
        return ""
    text = event.body.partition("\n\n")[2]  # below the line with the review's state
    at = moment(str(metadata.get("timestamp"))) or event.timestamp
    async with poster.connect(turn.seat.handle, destination) as connection:
        from crewlet.features.outbound.gitea import GiteaThread  # `connect` has loaded it

        thread = GiteaThread(connection.api, destination)
        found = await thread.line_comments(
            event.sender, str(metadata.get("review_state")), text, at
        )
    appendix = "".join(
        f"\n\nOn {one.path}{f', line {one.line}' if one.line else ''}:\n\n{one.text}"
        for one in found
        if one.id not in seen
    )
    seen.update(one.id for one in found)
    if len(appendix) > MAX_CHARACTERS:
        return f"{appendix[:MAX_CHARACTERS]}\n\n(Note: the review has more line comments.)"
    return appendix
