"""Turns the CI statuses and runs of GitHub or Gitea into one result for each job. No I/O.

A skipped run tested nothing, so it replaces no earlier result. Only a failure that a commit can
fix counts as red. Any other gets the state `cancelled`, which means that the job needs a person.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from msgspec.structs import replace

from crewlet.features.landing.checks.machine.pull import Job, JobState
from crewlet.sources import fields
from crewlet.sources.fields import Payload

_STATUSES: Final[Mapping[str, JobState]] = {
    "success": "green",
    "skipped": "green",
    "failure": "red",
    "error": "red",
    "warning": "red",
}
_CONCLUSIONS: Final[Mapping[str, JobState]] = {
    "success": "green",
    "neutral": "green",
    "skipped": "green",
    "failure": "red",
    "timed_out": "red",
    "startup_failure": "red",
}

_NOT_RUN: Final = re.compile(
    r"(?i)(?!.*\b(fail|error))([\w#]+ ){0,6}cancell?ed\b"
    r"|(build|deployment) (was |has been )?(blocked|cancell?ed|rate limited)"
    r"|authorization required to|git author .* must have access|no github account was found"
)
"""The description of a failed status whose job was cancelled or never ran.

A status has no state for that. The wording changes with the CI and its version, so any short
sentence that says "cancelled" and names no failure counts.
"""

_SERVICES: Final = ("dynamic/pages/", "dynamic/dependabot/", "dynamic/copilot", "dynamic/agents/")
"""The paths of GitHub's own runs that test nothing. Code scanning does, so it is not here."""

_REVIEW_EVENTS: Final = ("pull_request_review", "pull_request_review_comment")
_BASE_EVENTS: Final = ("push", "merge_group", "pull_request", "schedule", "workflow_dispatch")


def of_status(status: Payload) -> Job:
    """Return the job that a commit status describes. An unknown state counts as running."""
    state = _STATUSES.get(str(status.get("state") or status.get("status")), "running")
    description = fields.short(status, "description")
    return Job(
        name=fields.short(status, "context"),
        state="cancelled" if state == "red" and _NOT_RUN.match(description) else state,
        description=description,
        url=fields.short(status, "target_url"),
    )


def is_skipped(result: Payload) -> bool:
    """Whether a job was skipped. An older Gitea says so only in the description of a success."""
    states = (result.get("conclusion"), result.get("status"))
    return "skipped" in states or result.get("description") in ("Has been skipped", "Skipped")


def newest_first(results: Iterable[Payload]) -> list[Payload]:
    """Sort results by id, newest first, without skipped ones. If all are skipped, keep one."""
    ordered = sorted(results, key=lambda one: fields.number(one, "id") or 0, reverse=True)
    return [one for one in ordered if not is_skipped(one)] or ordered[:1]


def before_skip(skipped: Payload, statuses: Sequence[Payload]) -> Payload:
    """Return the newest status of that job from a run that has not skipped it, if there is one."""
    of_job = [one for one in statuses if one.get("context") == skipped.get("context")]
    skipping_runs = [one.get("target_url") for one in of_job if is_skipped(one)]
    for one in newest_first(of_job):
        # A run may report the job as pending before it skips it. That status is no result either.
        if one.get("status") != "pending" or one.get("target_url") not in skipping_runs:
            return one
    return skipped


def of_check(found: Payload) -> Job:
    """Return the job for a check, a run, or a job of a run.

    A conclusion that `_CONCLUSIONS` lacks counts as cancelled, which needs a person.
    """
    ended = _CONCLUSIONS.get(fields.text(found, "conclusion"), "cancelled")
    return Job(
        name=fields.short(found, "name"),
        state=ended if found.get("status") == "completed" else "running",
        description=fields.short(found, "output", "summary"),
        url=fields.short(found, "html_url"),
    )


def may_test_base(run: Payload) -> bool:
    return run.get("event") in _BASE_EVENTS


def is_service(run: Payload) -> bool:
    """Whether it is a run of GitHub's own that tests nothing."""
    return fields.text(run, "path").startswith(_SERVICES)


def of_service(run: Payload) -> list[Job]:
    """Return one of GitHub's own runs as a job while it is running, and nothing afterwards.

    Its result says nothing about the commit, but Copilot's review should arrive before the merge.
    """
    job = replace(of_check(run), is_ci=False)
    return [job] if job.state == "running" else []


def of_unread(runs: Iterable[Payload]) -> list[Job]:
    """Return a job that needs a person if one of these old, unread runs has not passed.

    It is unknown whether a later run has repeated the jobs that did not pass.
    """
    for run in runs:
        job = of_check(run)
        is_unstarted = _is_of_review(run) and run.get("conclusion") == "action_required"
        if job.state != "green" and not is_unstarted:
            why = "an early run has not passed, and there are too many later ones to read"
            return [replace(job, state="cancelled", description=why)]
    return []


def _is_of_review(run: Payload) -> bool:
    return run.get("event") in _REVIEW_EVENTS


class Workflow:
    """Collects the `results` of one workflow on a commit, from its runs, newest first.

    A later run may have skipped or cancelled some jobs, and an earlier run then has their results.
    `is_complete` says that no earlier run is needed.
    """

    def __init__(self) -> None:
        self.results: list[Job] = []
        self.is_complete = False
        self._tested: set[str] = set()

    def add(self, run: Payload, jobs: Sequence[Payload]) -> None:
        """Add the next older run. Its jobs that did not pass count, unless a later run had them."""
        run_result = of_check(run)
        job_results = [_job_of(run_result, one) for one in jobs if not is_skipped(one)]
        if _is_of_review(run) and run_result.state != "running" and not job_results:
            return  # a review has triggered this run, and it has ended without running a job
        not_passed = [
            one for one in job_results if one.state != "green" and one.name not in self._tested
        ]
        # Without such jobs, the run itself is the result if it is the newest, or if it has not
        # passed and lists no jobs.
        stands_alone = not self.results or (not jobs and run_result.state != "green")
        self.results += not_passed or ([run_result] if stands_alone else [])
        tested = [one.name for one in job_results if one.state != "cancelled"]
        self._tested.update(tested)
        # Earlier runs are needed only if this one was cancelled, or has skipped or cancelled a job.
        self.is_complete = run_result.state != "cancelled" and len(tested) == len(jobs)


def _job_of(run: Job, job: Payload) -> Job:
    """Return one job of a run. A failed job of a run that has passed is `optional`."""
    result = of_check(job)
    result = replace(result, name=f"{run.name} / {result.name}", log=fields.number(job, "id") or 0)
    if result.state == "red" and job.get("steps") == []:
        why = "it ran no step; the minutes of Actions may be used up"
        return replace(result, state="cancelled", description=why)
    if (result.state, run.state) == ("red", "green"):
        return replace(result, state="optional")
    return result
