"""Writes the texts that tell a model what has changed on its item, and how its child items ended.

Text that others may have written is put into a code fence or quoted, so that the model
reads it as data and not as an instruction. No I/O.
"""

from collections.abc import Iterator, Sequence
from typing import Final

from crewlet.agents.prompt import as_data
from crewlet.common.wording import with_work
from crewlet.features.landing.checks.machine.hint import TAG_PREFIX
from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.supervision.board.rules import Rules, describe_ending
from crewlet.features.work.tracker.eligibility import Act
from crewlet.features.work.tracker.items import OPEN_STATES
from crewlet.features.work.tracker.results import CommentView, Detail
from crewlet.features.work.tracker.schema import time_text
from crewlet.inbound.quotes import own_words
from crewlet.sources.mentions import mentions
from crewlet.sources.native import NODE

MAX_CHARS: Final = 8000
MAX_COMMENTS: Final = 10
MAX_RESULT_COMMENTS: Final = 4
"""How many comments of a closed part its parent reads: of its assignee, and again of others."""


def note_about(acts: Sequence[Act], item: Detail, seat: str, *, by_person: bool = True) -> str:
    """Return the note that tells a running turn of one write to its item.

    `by_person` is False for a guest, an assistant or a machine. The text is then fenced as data.
    """
    text = "\n".join(line for act in acts for line in _lines(act, item, seat))
    if not by_person:
        text = f"There is news on {item.key}.\n{as_data(text)}"
    return f"{text}\n{attachment_hint(text, item.key)}".rstrip()


def attachment_hint(text: str, key: str) -> str:
    """Return how to see the files that `text` links, or ''. Pictures come only in tool results."""
    has_link = "](#/artifacts/" in text
    return f"To see the attached files, call work_get with the key {key}." if has_link else ""


def _lines(act: Act, item: Detail, seat: str) -> Iterator[str]:
    """Describe one change in the first person, as its author would say it to the seat."""
    if act.field == "body":
        yield f"I have changed the description of {item.key}. It now reads:"
        yield as_data(_cut(item.body))  # others may have written most of it
    elif act.field != "comment":
        yield f"I have changed {item.key}."
        yield as_data(f"{act.field}: {act.old or '-'} -> {act.new or '-'}")
    else:
        comment = next((one for one in item.comments if str(one.number) == act.new), None)
        yield (
            _with_fence(_cut(comment.text))
            if comment
            else f"Read my comment {act.new} on {item.key}."
        )
        if comment and comment.options:
            yield f"Options: {' | '.join(comment.options)}"
        if comment and comment.ask == seat:
            yield f"Answer this with work_comment and `answers`: {comment.number}."
        elif comment and comment.ask:
            yield f"This question is for {comment.ask}."


def _with_fence(comment: str) -> str:
    """Return a comment so that only the writer's own words read as instructions.

    Others may have written its quotations and code blocks, so those appear only inside a fence.
    """
    own_text = own_words(comment)
    if own_text == comment.strip():
        return comment
    return f"{own_text}\nMy whole comment, with what it quotes:\n{as_data(comment)}".lstrip()


def recap(rules: Rules, item: Detail, shown: str) -> str:
    """Return what the seat has missed while changes of the item started no turn.

    `shown` is the text that its turn has already. That is not repeated.
    """
    parts = []
    if ending := rules.unseen_ending:
        parts.append(f"At {ending.at:%Y-%m-%d %H:%M} UTC {describe_ending(ending, item.key)}.")
        if item.state not in OPEN_STATES or item.assignee != rules.item.seat:
            parts.append("Do not go on with your earlier work on it. Do only what is asked now.")
    if goal := rules.item.dropped_goal:
        parts.append(f"Its goal {goal.key} was dropped. Go on only if a person still wants it.")
    if item.body not in shown:
        parts.append(f"The description of {item.key}:\n{_quoted(item.body)}")
    since = time_text(round(rules.item.worked_at.timestamp() * 1e6))
    for comment in item.comments[-MAX_COMMENTS:]:
        if comment.at >= since and comment.by != rules.item.seat and comment.text not in shown:
            parts.append(f"Comment {comment.number}, by {comment.by}:\n{_quotation(comment)}")
    return "\n\n".join(parts)


def result_of(part: Detail, landings: Sequence[Landing] = ()) -> str:
    """Return the result of a closed part, for the seat that has its parent.

    That is what the assignee wrote in its last turn, and the comments since, such as the node's. If
    that turn's answer was not posted, it is taken from the `Landing` of the part's branch, together
    with the check's result.
    """
    own_landing = next((landing for landing in landings if landing.seat == part.assignee), None)
    unposted_landing = (
        own_landing if own_landing is not None and not own_landing.last_turn.posts_answer else None
    )
    first = _start_of_result(
        part, unposted_landing.last_turn.origin.turn_id if unposted_landing else ""
    )
    since_start = [one for one in part.comments if one.number >= first]
    # The node posts an agent's notices under its name, without a turn.
    comments = [one for one in since_start if one.turn or one.by != part.assignee or not first]
    # Drop the node's hints on how to merge the part. They are out of date now that it is closed.
    comments = [one for one in comments if not _is_hint(one)]
    unposted = []
    if unposted_landing is not None and unposted_landing.check is not None:
        comments = [one for one in comments if not _is_about_older_commit(one, unposted_landing)]
        answer = _quoted(with_work(unposted_landing.answer, unposted_landing.check.text))
        if not any(_has_answer(one, unposted_landing) for one in comments):
            seat = unposted_landing.seat
            unposted = [f"The last answer of {seat} on {part.key} was not posted:\n{answer}"]
    of_assignee = [one for one in comments if one.by == part.assignee]
    others = [one for one in comments if one.by != part.assignee]
    selected = sorted(
        of_assignee[-MAX_RESULT_COMMENTS:] + others[-MAX_RESULT_COMMENTS:],
        key=lambda one: one.number,
    )
    texts = [f"On {part.key}, {one.by} wrote:\n{_quotation(one)}" for one in selected]
    return "\n\n".join(texts + unposted) or f"{part.key} has no comment with a result."


def _start_of_result(part: Detail, unasked_turn: str) -> int:
    """Return the number of the comment at which the part's result begins, or 0 if there is none.

    That is the first comment of the assignee's last turn. But a turn that was woken by something
    that asked nothing of the assignee may say only "Done". The result then begins with the turn
    before.
    """
    # `turn` is the assignee's latest turn so far, and `quiet_since` the time of its last comment,
    # or '' once another author has commented. `follows_remark` says that the latest such comment
    # did not address the assignee.
    first, turn, follows_remark, quiet_since = 0, "", False, ""
    changes = list(_changes_that_ask_nothing(part))
    for comment in part.comments:
        if comment.by == part.assignee and comment.turn:
            follows_change = quiet_since and any(quiet_since <= at <= comment.at for at in changes)
            is_unasked = follows_remark or follows_change or comment.turn == unasked_turn
            if not first or (comment.turn != turn and not is_unasked):
                first = comment.number
            turn, quiet_since = comment.turn, comment.at
        elif comment.by not in (part.assignee, NODE):
            follows_remark, quiet_since = _is_remark(comment, part.assignee or ""), ""
    return first


def _changes_that_ask_nothing(part: Detail) -> Iterator[str]:
    """Yield the times of others' changes to the part that ask nothing of its assignee.

    A person's new description or state does ask for work, unless the part is in review.
    """
    filed = {one.position for one in part.history if one.field == "created"}
    state = None
    for one in part.history:
        state = one.new if one.field == "state" else state
        is_new_task = not one.turn and one.field in ("body", "state") and state != "review"
        if one.by not in (part.assignee, NODE) and one.position not in filed and not is_new_task:
            yield one.at


def _is_remark(comment: CommentView, seat: str) -> bool:
    """Whether a comment does not address `seat`.

    An agent's comment addresses it only by naming it. A person's does unless it names only others.
    """
    named = {comment.ask, *map(str.lower, mentions(comment.text))} - {""}
    return bool(comment.turn or named) and not comment.choice and seat not in named


def _has_answer(comment: CommentView, landing: Landing) -> bool:
    """Whether the comment is the posted answer of the landing's turn.

    Such a comment begins with the node's line in backticks, which names the commit.
    """
    is_of_turn = comment.turn == landing.last_turn.origin.turn_id
    return is_of_turn and comment.text.startswith("`") and landing.head[:7] in comment.text


def _is_about_older_commit(comment: CommentView, landing: Landing) -> bool:
    """Whether the comment is an earlier turn's answer, about another commit than the landing's.

    A comment has no field for its commit, but the node's line above a posted answer names it.
    """
    is_earlier = comment.by == landing.seat and comment.turn != landing.last_turn.origin.turn_id
    is_answer = comment.text.startswith("`")
    return (
        is_earlier
        and is_answer
        and bool(landing.work.files)
        and landing.head[:7] not in comment.text
    )


def _is_hint(comment: CommentView) -> bool:
    """Whether the comment is the node's hint on why the part was not merged yet."""
    return comment.turn.startswith(TAG_PREFIX)


def parts_of(item: Detail) -> str:
    lines = [f"- {one.key} ({one.state}): {one.title}" for one in item.children]
    return "\n".join([f"The parts of {item.key}:", *lines])


def _quotation(comment: CommentView) -> str:
    choice = f"Choice: {comment.choice}\n" if comment.choice else ""
    return _quoted(choice + comment.text)


def _quoted(text: str) -> str:
    """Return the text as a quotation.

    A seat may have written it, so it must not pass for a person's.
    """
    return "\n".join(f"> {line}" for line in _cut(text).splitlines())


def _cut(text: str) -> str:
    return text if len(text) <= MAX_CHARS else f"{text[:MAX_CHARS]} [cut; work_get has all of it]"
