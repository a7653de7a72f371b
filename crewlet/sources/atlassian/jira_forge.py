"""Convert the Jira events that a Forge app forwards to the shape of Jira's webhooks."""

import re
from typing import Final

from crewlet.sources import fields
from crewlet.sources.fields import Payload

_EVENT: Final = re.compile(r"avi:jira(?:-software)?:([a-z_]{1,24}):([a-z_:]{1,36})")
_COMMENTS: Final = frozenset({"issue_commented", "comment_mentioned"})
"""Forge sends both events for one comment, and for each edit of it."""


def as_webhook(payload: Payload) -> Payload:
    """Return a Forge event with `webhookEvent` and `user` added, or any other payload unchanged."""
    match = _EVENT.fullmatch(fields.text(payload, "eventType"))
    if match is None:
        return payload
    event = f"{match[2].replace(':', '_')}_{match[1]}"
    if event in _COMMENTS:
        made, changed = (fields.text(payload, "comment", key) for key in ("created", "updated"))
        event = "comment_updated" if made and changed and made != changed else "comment_created"
    actor = {"accountId": fields.name(payload, "atlassianId")}
    link = {"issueLink": payload} if event.startswith("issuelink_") else {}
    return {"user": actor, **link, **payload, "webhookEvent": event}
