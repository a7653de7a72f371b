"""Recognises a failed CI run. A forge names the pusher as its sender, but did the act itself."""

from collections.abc import Mapping


def is_failed_run(source: str, event_type: str, metadata: Mapping[str, object]) -> bool:
    """Only the whole run counts: its jobs and checks report the same failure again."""
    if source == "gitlab":
        return event_type == "pipeline" and metadata.get("status") == "failed"
    is_run = source in ("github", "gitea") and event_type == "workflow_run.completed"
    return is_run and metadata.get("conclusion") in ("failure", "timed_out", "startup_failure")
