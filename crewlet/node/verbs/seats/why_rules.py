"""The rules of `crewlet why`, which explains why a seat is not working. No I/O.

Each rule looks at the `Facts` about one seat and yields reasons. `RULES` has them in order of
importance. In the text of a reason, "it" is the seat.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final

from msgspec import Struct

from actors.consumer.actor import UNCONFIRMED
from actors.messages import BoxState
from actors.ports import MailboxState
from crewlet.broker.dead_letter_reads import LetterHead
from crewlet.broker.health import Trouble
from crewlet.broker.port import Waiting
from crewlet.common.task_status import in_words
from crewlet.common.wording import argument, counted
from crewlet.company.sections.handler import TURN_TIMEOUT_S
from crewlet.framework.removed_seat import RemovedSeat, way_out
from crewlet.framework.todo import Todo, command_of
from crewlet.node.erasure.row import Progress
from crewlet.node.revisions.retirement import SeatRecord, due_at
from crewlet.node.seats.listing import outage_text
from crewlet.node.seats.pauses import PAUSED, Pause
from crewlet.node.seats.reflections import DRAIN_S
from crewlet.turns.context import OpenQuestion
from crewlet.turns.outages.rules import BUDGET, PROVIDER, SETUP, Outage
from crewlet.turns.running import RunningTurn, Waker
from crewlet.turns.running_reflection import RunningReflection
from crewlet.turns.runs.actions import action_of
from crewlet.turns.runs.active import RUN
from crewlet.turns.runs.state_machine import Run, RunState, waits_for
from crewlet.turns.stages import NO_HANDLER

MAX_LISTED_NODES: Final = 10
"""Maximum number of nodes that a reason lists."""

SLOW_REFLECTION_S: Final = 10.0
"""A reflection that has run or waited this long is worth a reason."""

_REQUEST_CODES: Final = {"approval": "approval", "question": "question", "loop": "loop_guard"}
"""The code of the reason for each kind of request that waits for a person."""


class ReflectMailboxState(Struct, frozen=True, kw_only=True):
    """The state of the seat's reflect mailbox, where finished turns wait for reflection.

    - `box` is the mailbox's state on this node, or None if the seat is not here.
    - `running` is the reflection that runs now, and has run for `running_s`.
    - `failure` says why the last reflection failed, or is empty.
    - `turns` counts the turns in the mailbox, including the one that is being reflected on.
    - `oldest_s` is the age of the oldest of them.
    """

    box: BoxState | None = None
    running: RunningReflection | None = None
    running_s: float = 0.0
    failure: str = ""
    turns: int = 0
    oldest_s: float = 0.0


class Facts(Struct, frozen=True, kw_only=True):
    """What this node knows about the seat `handle`.

    About the nodes:

    - `node` is this node, and `owner` is the node that holds the seat's lease, if any.
    - `barred` is empty if any node may run the seat. Otherwise it says for each node why not.
    - `draining` is true if this node starts no turns.
    - `behind` says why this node runs an older revision, or is empty.
    - `running` counts the turns of all seats on this node. With `full`, no further turn can start.

    About the seat's inbox:

    - `box` is the inbox's state on this node, or None if the seat is not here.
    - `mail` is the broker's view of the inbox, and `oldest` is its oldest message. Both are None if
      the broker does not answer or has no such mailbox.
    - `in_hand` counts the messages that are in flight on this node.
    - `oldest_in_hand` is true if the oldest message is one of them. `oldest_s` is its age.
    - `dead` counts the seat's dead letters, and `dead_shared` those of shared mailboxes.

    About the seat's work:

    - `failure` says why its last turn failed, or is empty.
    - `paced_by` says what its turns wait for, by the code of the reason (see `Pace.waits`).
    - `outage` is the outage that holds it now. `last_outage` is also set while it tries again.
    - `asked` has its open questions to other agents, and `questions` its questions to people.
    - `waker` is the agent that has woken it most often recently.
    - `erasures` are those for which its messages have had to wait.
    - `of_features` has the code and the text of each reason that a feature adds.
    """

    handle: str
    node: str
    owner: str | None
    barred: Sequence[str] = ()
    stopping: bool = False
    draining: bool = False
    behind: str = ""
    connected: bool = True
    trouble: Trouble | None = None
    box: BoxState | None = None
    turn: RunningTurn | None = None
    turn_s: float = 0.0
    failure: str = ""
    running: int = 0
    full: bool = False
    paced_by: Mapping[str, str] = {}
    pause: Pause | None = None
    outage: Outage | None = None
    runs: tuple[Run, ...] = ()
    mail: MailboxState | None = None
    oldest: Waiting | None = None
    oldest_s: float = 0.0
    oldest_in_hand: bool = False
    in_hand: int = 0
    asked: tuple[OpenQuestion, ...] = ()
    waker: Waker | None = None
    dead: int = 0
    last_dead: LetterHead | None = None
    dead_shared: int = 0
    last_outage: Outage | None = None
    later_turns: tuple[RunningTurn, ...] = ()
    questions: tuple[Todo, ...] = ()
    erasures: tuple[Progress, ...] = ()
    of_features: tuple[tuple[str, str], ...] = ()
    reflecting: ReflectMailboxState = ReflectMailboxState()

    @property
    def turns(self) -> tuple[RunningTurn, ...]:
        """All running turns. `turn` is the oldest, and has run for `turn_s`."""
        return () if self.turn is None else (self.turn, *self.later_turns)


class Reason(Struct, frozen=True):
    """One reason. `code` is stable; `text` explains it and says what to do."""

    code: str
    text: str


type Rule = Callable[[Facts], Iterator[Reason]]


def reasons(facts: Facts) -> list[Reason]:
    """Return all reasons, the most important first: fixing a later one alone does not help."""
    main = [reason for rule in RULES for reason in rule(facts)]
    of_reflections = [*_reflection(facts), *_unreflected(facts)]  # they hold no turn up
    return [
        *(main or [_idle(facts)]),
        *of_reflections,
        *(Reason(*one) for one in facts.of_features),
    ]


def _node(facts: Facts) -> Iterator[Reason]:
    if facts.stopping:
        yield Reason(
            "stopping", f"{facts.node} is stopping: it starts nothing; repeat its `crewlet up`"
        )
    if facts.trouble is not None:
        yield Reason(facts.trouble.code, str(facts.trouble))
    elif not facts.connected:
        yield Reason(
            "broker",
            "the broker does not answer; a cluster needs most of its members "
            "(`crewlet node ls`); the seat resumes when the broker is back",
        )


def _revision(facts: Facts) -> Iterator[Reason]:
    if facts.behind:
        again = "fix that, and `crewlet apply` the same file again"
        yield Reason("behind", f"{facts.node} runs an older revision, {facts.behind}; {again}")


def _owner(facts: Facts) -> Iterator[Reason]:
    """Yield a reason if the seat has no owner, a silent one, or has not yet started here."""
    if facts.owner is None and facts.barred:
        why_not = "; ".join(facts.barred[:MAX_LISTED_NODES])
        hint = (
            "`crewlet node undrain`, `crewlet node label`, or its `placement` in the company file"
        )
        yield Reason("unplaceable", f"no node may work it ({why_not}): {hint}")
    elif facts.owner is None:
        yield Reason("no_owner", "no node works it now; `crewlet node ls` lists the nodes")
    elif facts.owner != facts.node:  # the owner would have answered this call itself
        if facts.connected:  # otherwise the broker is the cause, and `_node` has said so
            yield Reason(
                "silent",
                f"{facts.owner} works it, and no reply arrived in time: the brokers may be "
                f"electing a leader, so ask again; if {facts.owner} is down, another node takes "
                "the seat over when its session has ended (`crewlet node ls`)",
            )
    elif facts.box is None:
        condition = "its mailboxes exist and its holds are known"
        yield Reason(
            "not_here", f"{facts.node} has its lease, and starts it by itself once {condition}"
        )


def _attachment(facts: Facts) -> Iterator[Reason]:
    if facts.box is not None and not (facts.box.attached or facts.box.paused):
        again = f"`crewlet seat attach {facts.handle}`"
        yield Reason("detached", f"its mailbox is detached: {again}")
    if facts.connected and facts.mail is None:
        yield Reason("no_mailbox", f"it has no mailbox: `crewlet seat attach {facts.handle}`")


def _stuck_turns(facts: Facts) -> Iterator[Reason]:
    """Yield a reason for each turn that is overdue."""
    for turn in (one for one in facts.turns if one.overdue):
        since = f"{turn.started_at:%Y-%m-%d %H:%M:%S} UTC"
        text = f"turn {turn.turn_id} started at {since} and does not end: {turn.overdue}"
        hint = (
            f"`crewlet drain --on {facts.node}` stops the process, and its messages are redelivered"
        )
        exception = f"unless it was paused (`crewlet seat pause {facts.handle}`)"
        yield Reason("stuck", f"{text}; should it never end, {hint} {exception}")


def _holds(facts: Facts) -> Iterator[Reason]:
    """Yield a reason for each thing that keeps the seat's inbox from handing out messages.

    `box.paused` means that the node is releasing the seat. An operator's pause is a hold.
    """
    box = facts.box
    if box is None:
        return
    if box.paused and not facts.stopping:  # `_node` has reported the stop
        yield _releasing(facts)
    yield from (_hold(facts, hold) for hold in box.holds)
    if box.quiesced:
        yield Reason("quiesced", f"it is quiesced: `crewlet seat unquiesce {facts.handle}`")
    # An outage or an erasure defers the message as well, but has a reason of its own.
    has_cause = facts.erasures or (facts.outage and facts.outage.hold in box.holds)
    if box.deferred and not has_cause:
        yield Reason("deferred", "its handler deferred the work; it resumes by itself later")


def _releasing(facts: Facts) -> Reason:
    """Explain why this node is giving the seat up: it drains, or the seat moves."""
    if facts.draining:
        hint = f"`crewlet node undrain {facts.node}`"
        return Reason("draining", f"{facts.node} is draining and starts no turns: {hint}")
    what = "reflection" if facts.turn is None and facts.reflecting.running else "turn"
    return Reason("moving", f"{facts.node} hands it to another node, once its {what} has ended")


def _hold(facts: Facts, hold: str) -> Reason:
    handle = facts.handle
    pause = facts.pause
    match hold:
        case _ if hold == PAUSED:
            who = f"{pause.by} paused it at {pause.at:%Y-%m-%d %H:%M:%S} UTC" if pause else "paused"
            why = f" ({pause.reason})" if pause and pause.reason else ""
            return Reason("paused", f"{who}{why}: `crewlet seat resume {handle}`")
        case _ if hold == UNCONFIRMED:
            why = f"{facts.node} cannot confirm its session"
            return Reason(
                "unconfirmed", f"{why}: the seat resumes by itself when the store answers"
            )
        case _ if hold == SETUP and facts.outage is not None:
            text = f"it is {outage_text(facts.outage)}"
            return Reason(
                "setup", f"{text}; to try now: `crewlet seat release {handle} {argument(hold)}`"
            )
        case _ if hold == BUDGET and facts.outage is not None:
            hint = "to go on sooner, `crewlet apply` a higher limit"
            shown = f"`crewlet spend --seat {handle}`"
            return Reason("budget", f"{facts.outage.reason}: {shown}; {hint}")
        case _ if hold == PROVIDER and facts.outage is not None:
            text = f"its provider is {outage_text(facts.outage)}"
            return Reason(
                "provider", f"{text}; to try now: `crewlet seat release {handle} {argument(hold)}`"
            )
        case _ if hold == RUN:
            return Reason("run", _holding_run_text(facts))
        case _ if hold == NO_HANDLER:
            return Reason(
                "no_handler",
                "it has no handler: add one to the company file, and `crewlet apply` it",
            )
        case _:
            return Reason("held", f"it is held: `crewlet seat release {handle} {argument(hold)}`")


def _holding_run_text(facts: Facts) -> str:
    """Describe the oldest run that holds the seat, and count the others."""
    handle = facts.handle
    runs = [run for run in facts.runs if run.holds_inbox]
    if not runs:
        return f"a run holds it: `crewlet run ls {handle}`"
    oldest = runs[0]
    more = f", and {len(runs) - 1} more: `crewlet run ls {handle}`" if len(runs) > 1 else ""
    command = "take" if oldest.state is RunState.RESUMING else "show"
    what = "an answer waits to be taken" if oldest.state is RunState.RESUMING else "still running"
    since = f"{oldest.opened_at:%Y-%m-%d %H:%M:%S} UTC"
    hint = f"`crewlet run {command} {handle} {argument(oldest.run_id)}`"
    return f"run {oldest.run_id} holds it since {since}, {what}: {hint}{more}"


def _erasures(facts: Facts) -> Iterator[Reason]:
    """Name the oldest erasure that messages wait for, and count the others."""
    if oldest := min(facts.erasures, key=lambda one: one.at, default=None):
        more = f", and for {len(facts.erasures) - 1} more" if len(facts.erasures) > 1 else ""
        since = f"begun at {oldest.at:%Y-%m-%d %H:%M:%S} UTC"
        after = "it ends by itself, and waiting uses no attempt"
        yield Reason("erasure", f"messages wait for {oldest.title}, {since}{more}; {after}")


def _pace(facts: Facts) -> Iterator[Reason]:
    for code, what in facts.paced_by.items():
        yield Reason(code, f"it waits for {what}; waiting uses no attempt")


def _slot(facts: Facts) -> Iterator[Reason]:
    """Explain why no turn runs although the inbox has handed messages to the seat."""
    if facts.box is None or not facts.box.running or facts.turn is not None or facts.paced_by:
        return
    if facts.full:
        why = f"it waits for a slot: {facts.node} runs {counted(facts.running, 'turn')}"
        yield Reason("slot", f"{why} (`crewlet ps --on {facts.node}`); it starts when one ends")
    else:
        yield Reason("starting", "it has received messages: its turn is starting or has just ended")


def _retries(facts: Facts) -> Iterator[Reason]:
    """Yield a reason for messages that the broker counts as in flight, but this node lacks.

    They were handed out before and wait to be delivered again.
    """
    box = facts.box
    is_idle_here = box is not None and not box.running and facts.turn is None
    # Otherwise a turn may have them by now, or an erasure has set them aside.
    if facts.mail is not None and is_idle_here and not facts.erasures:
        tried = facts.mail.in_flight - facts.in_hand
        why = f"; its last turn failed: {facts.failure}" if facts.failure else ""
        if tried == 1:
            yield Reason("retry", f"1 message was tried before, and waits for another try{why}")
        elif tried > 1:
            text = f"{tried} messages were tried before, and wait for another try"
            yield Reason("retry", text + why)


def _working(facts: Facts) -> Iterator[Reason]:
    for turn in (one for one in facts.turns if not one.overdue):
        asked = f", and {turn.stopped_by} asked it to stop" if turn.stopped_by else ""
        later_s = (turn.started_at - facts.turns[0].started_at).total_seconds()
        for_s = f"{facts.turn_s - later_s:.0f} s"
        text = f"it works: turn {turn.turn_id} of {turn.conversation}, for {for_s}{asked}"
        yield Reason("working", "; it ".join([text, *turn.doing.values()]) + _last_failure(facts))


def _last_failure(facts: Facts) -> str:
    """Describe the failure before this turn, or ''.

    Without it, a try that is about to time out like the last one would look like normal work.
    """
    outage = facts.last_outage
    if outage is not None and outage.hold != BUDGET:
        return f"; {counted(outage.spent, 'attempt')} before it failed: {outage.reason}"
    return f"; its last turn failed: {facts.failure}" if facts.failure else ""


def _loop(facts: Facts) -> Iterator[Reason]:
    """Yield a reason if the seat and another agent keep waking each other."""
    waker = facts.waker
    if waker is not None and waker.loops:
        yield Reason(
            "loop",
            f"{waker.who} and it wake each other: {waker.turns} of its {waker.total} turns in ten "
            f"minutes; `crewlet seat pause {facts.handle}` ends that and loses no messages",
        )


def _people(facts: Facts) -> Iterator[Reason]:
    """Yield a reason for each approval or answer that the seat awaits from a person."""
    for run in facts.runs:
        request = run.request
        question = run.question
        # Skip a question that any sender may answer: it has no `request`, and `of` names no people.
        if run.state is not RunState.ASKING or question is None or not (request or run.of):
            continue
        kind = "question" if request is None else request.kind
        since = f"since {question.at:%Y-%m-%d %H:%M:%S} UTC"
        what = "to approve" if kind == "approval" else "to answer:"
        notice_failure = (
            f"; not notified: {request.notice_error}" if request and request.notice_error else ""
        )
        action = request and action_of(request.tool, request.arguments)
        text = f"it waits {since} for {waits_for(run)} {what} {action or question.text}"
        yield Reason(
            _REQUEST_CODES[kind], f"{text} (`{command_of(kind, run.run_id)}`){notice_failure}"
        )
    for row in facts.questions:
        text = f"it waits on {row.id} for {' or '.join(row.people)} to answer: {row.text}"
        yield Reason("question", f"{text} (`{command_of('question', row.id)}`)")


def _waiting_messages(facts: Facts) -> Iterator[Reason]:
    if facts.oldest is None:
        return
    total = facts.mail.waiting + facts.mail.in_flight if facts.mail else 1
    mail = "1 message; it" if total == 1 else f"{total} messages; the oldest"
    status = "is in flight, and" if facts.oldest_in_hand else "was tried before, and"
    tried = f"{status} " if facts.oldest.handed_out else ""
    yield Reason("mail", f"its mailbox: {mail} {tried}is {facts.oldest_s:.0f} s old")


def _open_questions(facts: Facts) -> Iterator[Reason]:
    """Yield a reason for each question to another agent that is not answered yet."""
    for one in facts.asked:
        yield Reason(
            "asked",
            f"it asked {one.target} and has waited {one.age_s:.0f} s for the answer: "
            f"`crewlet why {one.target}`, `crewlet channel show {one.channel}`",
        )


def _dead_letters(facts: Facts) -> Iterator[Reason]:
    if (last := facts.last_dead) is not None:
        yield Reason(
            "dead_letters",
            f"it has {counted(facts.dead, 'dead letter')}; the last failed at "
            f"{last.at:%Y-%m-%d %H:%M:%S} UTC: {last.reason}; `crewlet dlq show {last.id}`, "
            f"`crewlet dlq replay {last.id}`",
        )
    if facts.dead_shared:
        yield Reason(
            "unrouted",
            f"shared mailboxes have {counted(facts.dead_shared, 'dead letter')}; a webhook among "
            "them may have been meant for this seat: `crewlet dlq list`",
        )


def _reflection(facts: Facts) -> Iterator[Reason]:
    """Yield a reason for a reflection that runs long, or that keeps the seat from leaving."""
    reflecting = facts.reflecting
    running = reflecting.running
    is_leaving = facts.box is not None and facts.box.paused
    if running is None or (reflecting.running_s < SLOW_REFLECTION_S and not is_leaving):
        return
    text = f"{running} has run for {reflecting.running_s:.0f} s"
    if is_leaving and running.function:
        text += f"; the seat waits {DRAIN_S:.0f} s at most, then its next owner gets that turn"
    elif running.is_overdue:
        hint = f"`crewlet drain --on {facts.node}` stops the process"
        text += f", and cannot be stopped; later reflections wait; should it never end, {hint}"
    elif running.function:
        text += f"; it fails by itself after {TURN_TIMEOUT_S / 60:.0f} minutes"
    yield Reason("reflecting", text)


def _unreflected(facts: Facts) -> Iterator[Reason]:
    """Yield a reason if finished turns have waited long for reflection, or the last one failed."""
    reflecting = facts.reflecting
    only_running_one = reflecting.turns == 1 and reflecting.running is not None
    if not reflecting.turns:
        return
    if not reflecting.failure and (only_running_one or reflecting.oldest_s < SLOW_REFLECTION_S):
        return
    age = f"the oldest is {reflecting.oldest_s:.0f} s old"
    parts = [f"it has {counted(reflecting.turns, 'finished turn')} to reflect on, {age}"]
    if reflecting.failure:
        parts.append(f"the last reflection failed: {reflecting.failure}")
    for hold in reflecting.box.holds if reflecting.box is not None else ():
        if hold != UNCONFIRMED:
            lift = f"`crewlet tell {facts.handle} lift --box reflect --reason {argument(hold)}`"
            parts.append(f"that mailbox is held: {lift}")
    parts.append(f"`crewlet inbox peek {facts.handle} --box reflect` lists them")
    yield Reason("unreflected", "; ".join(parts))


RULES: Final[tuple[Rule, ...]] = (
    _node,
    _revision,
    _owner,
    _attachment,
    _stuck_turns,
    _holds,
    _erasures,
    _pace,
    _slot,
    _working,
    _people,
    _loop,
    _retries,
    _waiting_messages,
    _open_questions,
    _dead_letters,
)


def _idle(facts: Facts) -> Reason:
    """Return the reason for a seat to which no rule applies."""
    text = f"nothing holds {facts.handle} up: it is idle, and no message waits"
    command = f"crewlet run ls {facts.handle}"
    if waiting := [run for run in facts.runs if run.waits]:
        first = min(waiting, key=lambda run: (run.fails_at is None, run.fails_at or run.opened_at))
        more = f", and {len(waiting) - 1} more wait" if len(waiting) > 1 else ""
        text += f"; a task {in_words([one.wait for one in first.waits])}{more} (`{command}`)"
    if runs := [run for run in facts.runs if not (run.holds_seat or run.over or run.waits)]:
        text += f"; its tasks wait for {counted(len(runs), 'run')} (`{command}`)"
    return Reason("idle", f"{text}; `crewlet report` lists items that are blocked or stopped")


def removed(seat: RemovedSeat, record: SeatRecord) -> Reason:
    """Explain what happens to a seat that was removed from the company."""
    handle = seat.handle
    if record.state == "retired":
        mail = "1 message" if record.mail == 1 else f"{record.mail} messages"
        return Reason(
            "removed",
            f"the company has no agent {handle}: it was retired with {mail} "
            f"at {record.since:%Y-%m-%d %H:%M:%S} UTC",
        )
    if seat.holds:
        return Reason("removed", f"{seat.text}; {way_out(handle)}")
    when = "in a day" if record.state == "present" else f"at {due_at(record):%Y-%m-%d %H:%M:%S} UTC"
    gone = f"the company has no agent {handle} any more"
    return Reason("removed", f"{gone}; it holds nothing, and is retired {when}")
