"""Turns an action on a made-up issue or pull request into a line and GitHub's webhooks. No I/O."""

from collections.abc import Sequence
from typing import Any

from crewlet.demo.board import Json, items_after
from crewlet.demo.webhooks import REPOSITORY


def describe(actions: Sequence[Json]) -> tuple[str, list[tuple[str, Json]]]:
    """Return a sentence about the last action, and its webhooks as (event, payload)."""
    action = actions[-1]
    items = {item["number"]: item for item in items_after(actions)}
    item = items[action.get("number", max(items))]
    number = f"#{item['number']}"
    sender = {"login": action["by"]}

    def hook(event: str, name: str, about: Json = item, **rest: Any) -> tuple[str, Json]:
        key = "pull_request" if event.startswith("pull_request") else "issue"
        payload = {"action": name, "repository": REPOSITORY, "sender": sender}
        return event, {**payload, key: _github_item(about), **rest}

    written = {"id": len(actions), "body": action.get("text"), "user": sender}
    match action["action"]:
        case "open_issue":
            return f"opened issue {number}: {item['title']}", [hook("issues", "opened")]
        case "add_comment":
            comment = hook("issue_comment", "created", comment=written)
            return f"commented on {number}: {action['text']}", [comment]
        case "add_label":
            labeled = hook("issues", "labeled", label={"name": action["label"]})
            return f"labelled {number} as {action['label']}", [labeled]
        case "assign":
            assigned = hook("issues", "assigned", assignee={"login": action["login"]})
            return f"assigned {number} to {action['login']}", [assigned]
        case "open_pull_request":
            opened = hook("pull_request", "opened")
            return f"opened pull request {number}: {item['title']}", [opened]
        case "push":
            pushed = hook("pull_request", "synchronize")
            return f"pushed {', '.join(action['files'])} to {number}", [pushed]
        case "review" if action["approve"]:
            # No webhook: the author's turn would print below the command that the user must type.
            return f"approved {number}: {action['text']}", []
        case "review":
            review = hook(
                "pull_request_review", "submitted", review=written | {"state": item["review"]}
            )
            return f"requested changes to {number}: {action['text']}", [review]
    # The only other action is a merge.
    closed = [hook("pull_request", "closed"), hook("issues", "closed", items[item["closes"]])]
    return f"merged {number}, which closes #{item['closes']}", closed


def _github_item(item: Json) -> Json:
    return {
        "number": item["number"],
        "title": item["title"],
        "body": item.get("body") or f"Closes #{item.get('closes')}.",
        "user": {"login": item["author"]},
        "state": "open" if item["state"] == "open" else "closed",
        "merged": item["state"] == "merged",
        "labels": [{"name": name} for name in item.get("labels", ())],
        "assignees": [{"login": item["assignee"]}] if item.get("assignee") else [],
        "html_url": f"https://github.example/octo/site/issues/{item['number']}",
    }
