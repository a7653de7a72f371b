"""Workflows for GitHub's double, which start on the events of a pull request.

server.actions.workflows.append(Workflow(lambda event: {"test": "failure"}, on=EDITS))
"""

from collections.abc import Callable
from datetime import timedelta
from typing import NamedTuple

PUSHES = ("opened", "synchronize")
EDITS = (*PUSHES, "edited")

NO_MINUTES = "no minutes"
"""The job fails without a step or a log."""

ALLOWED = "allowed"
"""The job fails with `continue-on-error`: its check is red, and its run is green."""


class Event(NamedTuple):
    action: str
    number: int
    commit: str


class Workflow(NamedTuple):
    """`jobs` returns the conclusion of each job for an event."""

    jobs: Callable[[Event], dict[str, str]] = lambda event: {"test": "success"}
    on: tuple[str, ...] = PUSHES
    seconds: float = 0
    name: str = "CI"


class Actions:
    """`started` has the event of each run."""

    def __init__(self, server, ids):
        self.workflows, self.started = [], []
        self._server, self._ids = server, ids
        self._seen, self._running = {}, []

    def notice(self, number, commit):
        """Start the workflows for what has changed in an open pull request."""
        issue = self._server.issues[number]
        now = (commit, issue["title"], issue["body"])
        before, self._seen[number] = self._seen.get(number), now
        if before == now:
            return
        action = "opened" if not before else "edited" if before[0] == commit else "synchronize"
        event = Event(action, number, commit)
        for workflow in self.workflows:
            if action in workflow.on:
                self.started.append(event)
                self.start(workflow, event)

    def start(self, workflow, event):
        run = {"id": next(self._ids), "name": workflow.name, "event": "pull_request"}
        run |= {"workflow_id": sum(workflow.name.encode()), "status": "in_progress"}
        self._server.runs[event.commit].append(run)
        jobs = workflow.jobs(event)
        self._set_jobs(run, event.commit, dict.fromkeys(jobs))
        end = self._server.now() + timedelta(seconds=workflow.seconds)
        self._running.append((end, run, event.commit, jobs))

    def record(self, commit, event, conclusion, jobs, path=""):
        """Add and return a run of any event. Without a conclusion it still runs.

        A run that Copilot's review starts ends as `action_required`, without jobs. Pages,
        Dependabot and Copilot have runs of the event `dynamic`, without a workflow's file."""
        status = "completed" if conclusion else "in_progress"
        run = {"id": next(self._ids), "name": event, "event": event, "path": path}
        run |= {"workflow_id": sum(path.encode()), "status": status, "conclusion": conclusion}
        self._server.runs[commit].append(run)
        for name, end in jobs.items():
            job = {"id": next(self._ids), "name": name, "status": status, "conclusion": end}
            self._server.jobs[run["id"]].append(job)
            self._server.checks[commit].append({**job, "app": {"slug": "github-actions"}})
        return run

    def finish_due(self):
        now = self._server.now()
        for _, run, commit, jobs in (one for one in self._running if one[0] <= now):
            ends = {{NO_MINUTES: "failure", ALLOWED: "success"}.get(j, j) for j in jobs.values()}
            worst = min(ends, key=("failure", "cancelled", "success", "skipped").index)
            run |= {"status": "completed", "conclusion": worst}
            self._set_jobs(run, commit, jobs)
        self._running = [one for one in self._running if one[0] > now]

    def _set_jobs(self, run, commit, jobs):
        """A check replaces an earlier one of its name, also if it is skipped."""
        server = self._server
        server.jobs[run["id"]] = []
        server.checks[commit] = [one for one in server.checks[commit] if one["name"] not in jobs]
        for name, end in jobs.items():
            result = {"name": name, "status": run["status"]}
            result["conclusion"] = "failure" if end in (NO_MINUTES, ALLOWED) else end
            job = {"id": next(self._ids), **result}
            steps = [] if end in (NO_MINUTES, "skipped") else [result]
            server.jobs[run["id"]].append({**job, "steps": steps})
            server.checks[commit].append({**job, "app": {"slug": "github-actions"}})
            if steps:
                server.logs[f"/logs/{job['id']}"] = f"{name} ended with {end}"
