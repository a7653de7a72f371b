"""OpenAI's safety stop, in each of its forms.

Sources: developers.openai.com/api/docs/guides/safety-checks/misalignment-monitoring, and
`ResponseError` in the package openai.
"""

import json

import httpx2

WORDS = "This request was blocked for a review."
WHY = "The agent deleted files that the task does not name."
ERROR = {
    "type": "invalid_request_error",
    "code": "misalignment_policy_violation",
    "message": WORDS,
    "misalignment": {"detailed_explanation": WHY},
}
FORMS = ("status", "response.failed", "error")


def stop(form, asked=None):
    """`status` is the 403. The others name the stream's last event, which follows some output."""
    if form == "status":
        return httpx2.Response(403, json={"error": ERROR})
    begun = {"id": "resp_1", "object": "response", "created_at": 1, "model": "m", "output": []}
    failed = begun | {"status": "failed", "error": ERROR}
    if asked is not None and not asked.body.get("stream"):
        return httpx2.Response(200, json=failed)
    item = {"type": "message", "id": "msg_1", "role": "assistant", "content": []}
    at = {"item_id": "msg_1", "output_index": 0, "content_index": 0}
    events = [
        {"type": "response.created", "response": begun | {"status": "in_progress"}},
        {"type": "response.output_item.added", "output_index": 0, "item": item},
        {"type": "response.output_text.delta", **at, "delta": "Next I"},
        ERROR | {"type": form} if form == "error" else {"type": form, "response": failed},
    ]
    text = "".join(f"event: {one['type']}\ndata: {json.dumps(one)}\n\n" for one in events)
    return httpx2.Response(
        200, headers={"content-type": "text/event-stream"}, content=text.encode()
    )


def has_reasoning(asked):
    """The monitor knows a conversation by its reasoning."""
    return any(item.get("type") == "reasoning" for item in asked.body["input"])
