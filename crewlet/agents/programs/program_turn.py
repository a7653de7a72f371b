"""Runs one turn of an agent program: chooses its session, builds its prompt, reads its outcome.

The program may be started several times, each time for another reason: `work` for the turn's
messages, `tell` for an operator's notes, `remind` if it has written nothing where people wait, and
`probe` to find out whether a failure is the fault of the set-up.

Two kinds of session meet here. An `AgentSession` (always named `session`) has crewlet's log and
tools. A `ProgramSession` is the program's own stored conversation, which a later start can resume.
It is recorded in crewlet's log, under the key PROGRAM_SESSION. `Stage.note` has the value from
before the turn, which is written back if the turn's own session proves useless.

A prompt has the turn's messages and the standing texts: the seat's role, the repository's
instructions and the situation. A resumed session gets only those that have changed. If the program
takes a system prompt, the role and the instructions go there, where its own summaries do not drop
them.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from typing import Final

import structlog
from msgspec import structs

from crewlet.agents.calls.briefing import Briefing, briefing_for, keep_system, keep_tools
from crewlet.agents.calls.session import AgentSession, agent_session
from crewlet.agents.conversation.copies import untagged
from crewlet.agents.conversation.memory.handover import PROGRAM_HAS_READ, PROGRAM_SESSION
from crewlet.agents.conversation.memory.history import Metadata, user_message
from crewlet.agents.conversation.memory.situation import TIME
from crewlet.agents.mcp_server.turn_socket import answered_approvals
from crewlet.agents.mcp_server.turn_tools import DecidedCall, TurnTools
from crewlet.agents.programs import prompt
from crewlet.agents.programs.access import checkout_for_program
from crewlet.agents.programs.changes import head_of, record_changes
from crewlet.agents.programs.failures import FIX_PROBE, outcome_for_error, refusal_in
from crewlet.agents.programs.instructions import repository_instructions
from crewlet.agents.programs.launcher import Launcher, NoResult, ProgramResult, Result
from crewlet.agents.programs.sessions import ProgramSession, noted, resumable
from crewlet.agents.programs.start import Stage, Start
from crewlet.agents.programs.turn_run import Left, TurnRun
from crewlet.agents.prompt import NOTHING_WRITTEN, input_text
from crewlet.agents.stops.safety_stop import unless_stopped
from crewlet.common.redaction import redacted
from crewlet.errors import BudgetExhausted, TurnStopped
from crewlet.turns.context import node_context
from crewlet.turns.contract.outcomes import Interrupted, answered, nak, outcome_of
from crewlet.turns.contract.phases import Phase
from crewlet.turns.contract.turn import (
    Abandon,
    Ack,
    Misconfigured,
    Nak,
    Outcome,
    Suspend,
    Turn,
    Unavailable,
    state_of,
)
from crewlet.turns.notes.inbox import NoteQueue

LOST: Final = "lost: its folder is gone, or this version cannot attend its runner"

type _Running = Callable[[], Awaitable[Result]]

log = structlog.get_logger(__name__)


class ProgramTurn:
    """Starts the program once, and again if its session is unusable or it has more to read.

    If a node has stopped while the program ran, the next node adopts the run, and continues at the
    stage that it was in.
    """

    def __init__(self, turn: Turn, run: TurnRun, launcher: Launcher, tools: TurnTools) -> None:
        self._turn = turn
        self._run = run
        self._launcher = launcher
        self._tools = tools
        self._briefed: Briefing | None = None
        self._system = ""
        self.was_rejected = False
        """Whether the vendor has refused the work's request as invalid."""

    async def run(self) -> Outcome:
        session = await agent_session(self._turn, render=input_text)
        if session.log.answer is not None:
            return Ack(session.log.answer)
        return await unless_stopped(self._turn, session.log, partial(self._monitor, session))

    async def _monitor(self, session: AgentSession) -> Outcome:
        """Begin or adopt the run, take it to its outcome, and record the checkout's changes."""
        adopted = self._launcher.adoptable()
        if self._run.row is None:
            # This lists the tools, so no money is spent while a tool server is down.
            await self._briefing(session)
            self._run.base = await head_of(self._turn)
        elif adopted is None:
            return Interrupted(LOST, 0.0, keeps_run=False)
        else:
            self._system = adopted.stage.system
            self._run.ends_s = adopted.run_ends_s or self._run.ends_s
        async with self._turn.phase("execute") as phase:
            try:
                await self._run.begin()
                outcome = await self._run_stages(session, phase, adopted)
            except Left as left:
                return self._run.interrupted(left)
            except BudgetExhausted, TurnStopped:
                await record_changes(self._turn, self._run, session.log)
                raise
            await record_changes(self._turn, self._run, session.log)
            if not isinstance(outcome, Ack | Suspend):
                phase.fail(type(outcome).__name__.lower(), getattr(outcome, "reason", ""))
        return outcome

    async def _briefing(self, session: AgentSession) -> Briefing:
        if self._briefed is None:
            turn = self._turn
            self._briefed = await briefing_for(turn, session, "", tools=True, asks_people=True)
        return self._briefed

    async def _run_stages(
        self, session: AgentSession, phase: Phase, start: Start | None
    ) -> Outcome:
        """Run the `work` stage and then any follow-up stages, and return the turn's outcome.

        `start` is the adopted start of the program, or None for a new run.
        """
        if start is None or start.stage.name == "work":
            result = await self._work(session, phase, start)
            await _keep_out_refused(session, result)
            self.was_rejected = (
                isinstance(result, ProgramResult) and refusal_in(result.report) == "rejected"
            )
            outcome = self._outcome(result)
            program_session = result.session if isinstance(result, ProgramResult) else None
        else:
            adopting = partial(self._launcher.adopt, start, phase)
            outcome, program_session = await self._run_follow_up(
                session, phase, start.stage, adopting
            )
        reminded = start is not None and start.stage.name == "remind"
        # A follow-up stage passes on unread notes, or reminds the program to write where people
        # wait. It needs a successful stage before it, a session to resume, and money.
        while (
            isinstance(outcome, Ack)
            and program_session is not None
            and self._launcher.allowance.left_usd
        ):
            stage = Stage(
                name="tell",
                session=program_session,
                resume=True,
                answer=outcome.answer or "",
                system=self._system,
            )
            if unread := (queue.unread if (queue := self._note_queue()) else ()):
                text = prompt.notes_text(unread)
                stage = structs.replace(stage, told=tuple(note.id for note in unread))
                await session.log.append(user_message(text, Metadata(kind="note")))
            elif not reminded and await self._needs_reminder(session):
                text = NOTHING_WRITTEN
                stage = structs.replace(stage, name="remind")
                reminded = True
            else:
                break
            starting = partial(self._launcher.run, text, stage, phase)
            outcome, program_session = await self._run_follow_up(session, phase, stage, starting)
        return outcome

    async def _needs_reminder(self, session: AgentSession) -> bool:
        """Whether people wait for the seat on an outside site, and it has written nothing there."""
        briefing = await self._briefing(session)
        acted = self._tools.asked_colleague or briefing.wrote_outside(session)
        return briefing.expects_write and not acted

    async def _work(self, session: AgentSession, phase: Phase, adopted: Start | None) -> Result:
        """Run the program on the turn's messages.

        A failure without a known cause may be the fault of the resumed session, of the set-up, or
        of the message. So the work is first repeated in a new session, and then a probe tests the
        set-up. The message is blamed only if neither of them was at fault.
        """
        launcher = self._launcher
        decided = None
        if adopted is None:
            saved = session.log.note(PROGRAM_SESSION)  # the program's session, as JSON
            resumed = await asyncio.to_thread(resumable, saved, launcher.preset, launcher.home)
            # The last prompt got no answer and stays in the session. Test the set-up first, so that
            # each try does not add another copy.
            if resumed and resumed.refused and (seat_hold := await self._probe(session, phase)):
                return seat_hold
            writes = session.log.writes_text()
            decided = await self._tools.decided_calls(answered_approvals(self._turn))
            resumed = resumed and resumed.taken_over_by(session.log)
            text, stage = await self._first_prompt(session, resumed, writes, decided)
            result = await launcher.run(text, stage, phase)
        else:
            stage = adopted.stage
            result = await launcher.adopt(adopted, phase)
        result = await self._save_session(session, result)
        if stage.resume and (why := self._unexplained_reason(result)):
            handle = self._turn.seat.handle
            id = stage.session.id
            log.warning("program_session_dropped", seat=handle, session=id, reason=why)
            writes = session.log.writes_text()
            # `start_over` makes a repeated write return its logged result, and not run again.
            if decided is None:  # the run was adopted, so an earlier attempt has made these calls
                session.start_over()
                decided = await self._tools.decided_calls(answered_approvals(self._turn))
            session.start_over()
            text, stage = await self._first_prompt(session, None, writes, decided)
            result = await self._save_session(session, await launcher.run(text, stage, phase))
            if isinstance(result, ProgramResult) and result.progress == "unanswered":
                # The new session got no answer, so the earlier one stays.
                await session.log.set_note(PROGRAM_SESSION, stage.note)
        if not self._unexplained_reason(result):
            return result
        if isinstance(result, NoResult) and (result.began_work or session.wrote):
            return result
        if (seat_hold := await self._probe(session, phase)) is None:
            return result
        # The earlier session was not at fault.
        await session.log.set_note(PROGRAM_SESSION, stage.note)
        return seat_hold

    async def _first_prompt(
        self,
        session: AgentSession,
        resumed: ProgramSession | None,
        writes: str,
        decided: Sequence[DecidedCall],
    ) -> tuple[str, Stage]:
        """Return the prompt and the stage with which the turn's work starts, and save the session.

        `resumed` is the program's session to resume, or None for a new one. `writes` describes the
        turn's earlier writing calls, and `decided` has the calls that a person has approved or
        refused.
        """
        briefing = await self._briefing(session)
        standing = await self._standing_texts(briefing)
        await session.note_copies("".join(briefing.situation.values()))
        await keep_system(session, standing[prompt.ROLE])
        await keep_tools(session, briefing.definitions)
        current = resumed or ProgramSession.new().taken_over_by(session.log)
        work = prompt.work_text(
            session.log, current.read, writes, decided, unfinished=current.unfinished
        )
        system_texts = self._lasting_instructions(standing)
        if resumed is None or not system_texts:
            current = structs.replace(current, lasting=prompt.digests(system_texts))
        # Send the standing texts that the session lacks. `lasting` has the digests of those in its
        # system prompt, and `told` of all that it had at its last prompt. Claude Code keeps a
        # session's first system prompt until it summarises, so a changed role is sent here too.
        news = prompt.news(standing, current.lasting | current.told)
        text = "\n\n".join([*news, briefing.situation.get(TIME, ""), work])
        # This value is restored if the new session turns out to be of no use.
        saved = session.log.note(PROGRAM_SESSION)
        self._turn.checkpoint()
        if not current.told:  # the session has not read any prompt yet
            await session.log.set_note(PROGRAM_HAS_READ, "")
        await current.save(session.log)  # first, so that the rerun after a crash resumes it
        current = structs.replace(
            current, told=prompt.digests(standing), lasting=prompt.digests(system_texts)
        )
        self._system = prompt.lasting_text(system_texts)
        return text, Stage(
            name="work",
            session=current,
            resume=resumed is not None,
            note=saved,
            system=self._system,
        )

    async def _standing_texts(self, briefing: Briefing) -> dict[str, str]:
        """Return the standing texts by topic. A session gets each version once."""
        launcher = self._launcher
        workspace = checkout_for_program(self._turn)
        role = prompt.role_text(
            self._turn, launcher.spec.system, posted=briefing.posts, workspace=workspace is not None
        )
        instructions = await repository_instructions(
            self._turn, launcher.preset.instruction_files, launcher.preset.own_instructions
        )
        situation = {topic: untagged(text) for topic, text in briefing.situation.items()}
        situation.pop(TIME, None)
        return {prompt.ROLE: role, prompt.INSTRUCTIONS: instructions, **situation}

    def _lasting_instructions(self, standing: Mapping[str, str]) -> dict[str, str]:
        """Return the role and the repository's instructions, if the program takes a system text.

        The other standing texts stay out of it, because they may quote strangers.
        """
        if not self._launcher.preset.takes_system(self._launcher.spec):
            return {}
        return {topic: standing[topic] for topic in (prompt.ROLE, prompt.INSTRUCTIONS)}

    async def _save_session(self, session: AgentSession, result: Result) -> Result:
        """Save the program's session after a report, and return the result with the saved session.

        If the model never answered the prompt, the earlier session stays.
        """
        if not isinstance(result, ProgramResult):
            return result
        if result.progress == "unanswered":
            earlier = noted(session.log.note(PROGRAM_SESSION))
            if earlier is not None and earlier.agent_id:  # only an ACP agent knows its files
                await structs.replace(earlier, refused=True).save(session.log)
            return result
        read = session.log.start, len(session.log.messages)
        preset = self._launcher.preset
        current = result.session.after_prompt(read, result.progress, result.report, preset)
        await current.save(session.log)
        return structs.replace(result, session=current)

    def _unexplained_reason(self, result: Result) -> str:
        """Return the reason of a failure whose cause is not known, or '' for any other result."""
        if isinstance(result, ProgramResult) and (result.report.at_limit or result.report.gave_up):
            return ""
        outcome = self._outcome(result)
        failed = isinstance(result, ProgramResult | NoResult) and isinstance(outcome, Nak)
        return redacted(getattr(outcome, "reason", "")) if failed else ""

    async def _probe(self, session: AgentSession, phase: Phase) -> Outcome | None:
        """Test the set-up by running a new session without any input.

        Returns None if that works. Otherwise returns an outcome that holds the seat.
        """
        standing = await self._standing_texts(await self._briefing(session))
        system_texts = self._lasting_instructions(standing)
        text = "\n\n".join([*prompt.news(standing, prompt.digests(system_texts)), prompt.PROBE])
        system = prompt.lasting_text(system_texts)
        stage = Stage(name="probe", session=ProgramSession.new(), resume=False, system=system)
        result = await self._launcher.run(text, stage, phase)
        if reason := self._unexplained_reason(result):
            return outcome_of(Misconfigured(reason, FIX_PROBE))
        outcome = self._outcome(result)
        return outcome if isinstance(outcome, Misconfigured | Unavailable) else None

    def _note_queue(self) -> NoteQueue | None:
        return None if (context := node_context(self._turn)) is None else context.note_queue

    async def _run_follow_up(
        self, session: AgentSession, phase: Phase, stage: Stage, running: _Running
    ) -> tuple[Outcome, ProgramSession | None]:
        """Run a follow-up stage. Its notes count as delivered only once the program answers."""
        if (queue := self._note_queue()) is None:
            return await self._follow_up(session, stage, running)
        round = len(phase.rounds)
        with queue.sending(stage.told):
            outcome, succeeded = await self._follow_up(session, stage, running)
        if succeeded is not None or isinstance(outcome, Suspend):
            queue.deliver(stage.told, phase.name, round)
        return outcome, succeeded

    async def _follow_up(
        self, session: AgentSession, stage: Stage, running: _Running
    ) -> tuple[Outcome, ProgramSession | None]:
        """Return the outcome after a follow-up stage, and its session if the stage has succeeded.

        If it fails, the earlier answer is kept: the work is done, and the turn must not run again.
        """
        earlier = Ack(stage.answer)
        try:
            result = await self._save_session(session, await running())
            later = self._outcome(result)
        except BudgetExhausted:
            return earlier, None
        if isinstance(later, Ack) and isinstance(result, ProgramResult):
            return (later if later.answer else earlier), result.session
        return (later if isinstance(later, Suspend) else earlier), None

    def _outcome(self, result: Result) -> Outcome:
        """Return the turn's outcome for the result of one start of the program.

        Raises BudgetExhausted if a budget has ended the run. The program's session is saved by
        then.
        """
        if words := state_of(self._turn).safety_stop:
            return Abandon(words)
        at_limit = isinstance(result, ProgramResult) and result.report.at_limit
        state_of(self._turn).guard = "max_iter" if at_limit else None
        if (overriding := self._tools.outcome()) is not None:
            return overriding
        match result:
            case NoResult(reason):
                return nak(reason)
            case ProgramResult(refusal=BudgetExhausted() as refusal):
                raise refusal
            case ProgramResult(report) if report.error:
                launcher = self._launcher
                return outcome_of(outcome_for_error(launcher.spec.name, launcher.preset, report))
            case ProgramResult(report):
                return answered(redacted(prompt.answer_in(report.answer)))
        return result


async def _keep_out_refused(session: AgentSession, result: Result) -> None:
    """Keep a text that the vendor has refused out of later turns, which it would fail too."""
    if not isinstance(result, ProgramResult) or not (refusal := refusal_in(result.report)):
        return
    # If the program had begun to work, the vendor's filter had already accepted the input. So it is
    # not known which text the filter has declined.
    is_unknown = refusal == "declined" and result.progress == "working"
    await session.log.refused("rejected" if is_unknown else refusal)
    if refusal != "rejected" and result.progress != "unanswered":  # the session has kept the text
        await session.log.set_note(PROGRAM_SESSION, "")
