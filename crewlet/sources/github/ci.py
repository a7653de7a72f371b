"""Recognises a failed CI run.

A forge names the pusher as the sender of such an event, although the forge itself caused it.
"""

from collections.abc import Mapping


def is_failed_run(source: str, event_type: str, metadata: Mapping[str, object]) -> bool:
    """Whether this event reports that a whole CI run has failed.

    The events of its jobs and checks do not count, because they report the same failure again.
    """
    if source == "gitlab":
        return event_type == "pipeline" and metadata.get("status") == "failed"
    is_run = source in ("github", "gitea") and event_type == "workflow_run.completed"
    return is_run and metadata.get("conclusion") in ("failure", "timed_out", "startup_failure")
