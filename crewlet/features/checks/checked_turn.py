"""Runs a turn of a seat with a check: its handler, if one is needed, and a review of each answer.

The answer is a draft in the log until its verdict, so a turn that is run again pays for no model.
"""

from __future__ import annotations

from datetime import timedelta
from functools import partial

from msgspec import structs

from crewlet.agents.job import job_of
from crewlet.agents.log import ConversationLog
from crewlet.agents.review import reviewed
from crewlet.agents.session import agent_session
from crewlet.agents.turn_steps import CHECK
from crewlet.agents.workspaces.branch import Branch
from crewlet.agents.workspaces.tree import Damaged
from crewlet.company.sections.workspace import WorkspaceSpec
from crewlet.features.checks.judge import Bases
from crewlet.features.checks.requests import Answer, MergeRequests
from crewlet.features.checks.review import Checking, Review
from crewlet.features.checks.trial import Trials, named, require_sandbox
from crewlet.features.checks.verdict import Progress
from crewlet.features.feature import Host
from crewlet.turns.attempt import Stopped
from crewlet.turns.context import node_context
from crewlet.turns.contract.turn import Ack, Outcome, Turn
from crewlet.turns.hooks import Call


async def run_checked(
    host: Host, bases: Bases, call: Call, turn: Turn, spec: WorkspaceSpec, *, may_retry: bool
) -> Outcome | Stopped:
    """`may_retry`: the handler can read a failure, as a model or a program does."""
    require_sandbox(spec)  # before a model is paid
    requests = MergeRequests(host, turn)
    of = Checking(
        host=host,
        bases=bases,
        turn=turn,
        spec=spec,
        retries=spec.check_retries if may_retry else 0,
        trials=Trials(turn, spec),
        requests=requests,
        answer=await requests.answer(),
    )
    return await reviewed(partial(_call, of, call), turn, partial(_review, of), host.runs.programs)


async def _call(of: Checking, call: Call, turn: Turn) -> Outcome | Stopped:
    if of.answer is not None and not await _needs_handler(of, of.answer):
        return Ack(of.answer.text)
    context = node_context(turn)
    assert context is not None
    # The check does not count towards `timeout_s`.
    deadline = of.host.clock.now() + timedelta(seconds=turn.timeout_s)
    return await call(structs.replace(turn, deadline=deadline).at(context))


async def _needs_handler(of: Checking, answer: Answer) -> bool:
    """Turn a person's answer into claims. A yes and a plain no need no model."""
    log = (await agent_session(of.turn)).log
    progress = Progress.of(log)
    if progress.found is None and not progress.claims and (answer.is_yes or answer.sends_back):
        for key in answer.asked.items:
            progress.claims[key] = "review"
            if answer.sends_back:
                await of.items(log).send_back(key, answer.verdict.by, answer.verdict.text)
        await log.write(progress.row())
    return answer.sends_back or bool(progress.sent_back) or len(of.turn.events) > 1


async def _review(of: Checking, turn: Turn, log: ConversationLog) -> str:
    context = node_context(turn)
    assert context is not None
    if not isinstance(branch := context.state.branch, Branch):
        if of.answer is None:
            # The retry prepares the checkout anew, and holds the seat if that is the cause.
            raise Damaged(f"the work cannot be checked: {context.state.work}")
        branch = Branch(name=of.answer.asked.branch)
    trials = Trials(job_of(turn, is_trusted=log.state.insiders), of.spec)
    of = structs.replace(of, trials=trials)
    context.report(CHECK, f"runs the check {named(of.spec.check)}")
    try:
        tips = await of.trials.fetch(branch.name)
        return await Review(of, log, tips, branch.unpushed).run()
    finally:
        context.report(CHECK, "")
