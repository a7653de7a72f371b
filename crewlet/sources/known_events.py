"""The event types that each vendor is known to send, and those that are harmless to a merge.

The known types serve hints about misspelt names. Vendors add events, so the node accepts and routes
every other type too.
"""

from collections.abc import Iterator, Mapping
from fnmatch import fnmatchcase
from typing import Final

# Each vendor's table maps objects to their actions, both separated by spaces. Every pair is one
# event type: {"issues label": "edited deleted"} stands for `issues.edited`, `label.edited` and two
# more. The action `-` gives the object's name alone, and `*` is any action that the sender chooses.

_CRUD: Final = "created updated deleted"
_EDITS: Final = "created edited deleted"
_THREAD: Final = "edited closed reopened labeled unlabeled locked unlocked"
_ASSIGNABLE: Final = f"{_THREAD} opened assigned unassigned milestoned demilestoned"

_GITHUB: Final = {
    "create delete fork gollum page_build ping public push repository_import status team_add "
    "workflow_dispatch": "-",
    "branch_protection_configuration": "enabled disabled",
    "branch_protection_rule discussion_comment issue_comment label pull_request_review_comment "
    "projects_v2_status_update repository_ruleset": _EDITS,
    "check_run": "completed created requested_action rerequested",
    "check_suite": "completed requested rerequested",
    "code_scanning_alert": "appeared_in_branch closed_by_user created fixed reopened "
    "reopened_by_user updated_assignment",
    "commit_comment deployment deployment_status": "created",
    "custom_property": _CRUD,
    "custom_property_values": "updated",
    "dependabot_alert": "assignees_changed auto_dismissed auto_reopened created dismissed fixed "
    "reintroduced reopened",
    "deploy_key star": "created deleted",
    "deployment_protection_rule": "requested",
    "deployment_review": "approved rejected requested",
    "discussion": f"{_THREAD} answered category_changed created deleted pinned transferred "
    "unanswered unpinned",
    "github_app_authorization": "revoked",
    "installation": "created deleted new_permissions_accepted suspend unsuspend",
    "installation_repositories membership": "added removed",
    "installation_target": "renamed",
    "issue_dependencies": "blocked_by_added blocked_by_removed blocking_added blocking_removed",
    "issues": f"{_ASSIGNABLE} deleted pinned transferred typed unpinned untyped",
    "marketplace_purchase": "cancelled changed pending_change pending_change_cancelled purchased",
    "member": "added edited removed",
    "merge_group": "checks_requested destroyed",
    "meta": "deleted",
    "milestone": f"{_EDITS} closed opened",
    "org_block": "blocked unblocked",
    "organization": "deleted member_added member_invited member_removed renamed",
    "package registry_package": "published updated",
    "personal_access_token_request": "approved cancelled created denied",
    "project projects_v2": f"{_EDITS} closed reopened",
    "project_card project_column": f"{_EDITS} converted moved",
    "projects_v2_item": f"{_EDITS} archived converted reordered restored",
    "pull_request": f"{_ASSIGNABLE} auto_merge_disabled auto_merge_enabled converted_to_draft "
    "dequeued enqueued ready_for_review review_request_removed review_requested synchronize",
    "pull_request_review": "dismissed edited submitted",
    "pull_request_review_thread": "resolved unresolved",
    "release": f"{_EDITS} prereleased published released unpublished",
    "repository": f"{_EDITS} archived privatized publicized renamed transferred unarchived",
    "repository_advisory": "published reported",
    "repository_dispatch": "*",
    "repository_vulnerability_alert": "create dismiss reopen resolve",
    "secret_scanning_alert": "assigned created publicly_leaked reopened resolved unassigned "
    "validated",
    "security_advisory": "published updated withdrawn",
    "sponsorship": "cancelled created edited pending_cancellation pending_tier_change tier_changed",
    "sub_issues": "parent_issue_added parent_issue_removed sub_issue_added sub_issue_removed",
    "team": f"{_EDITS} added_to_repository removed_from_repository",
    "watch": "started",
    "workflow_job": "completed in_progress queued waiting",
    "workflow_run": "completed in_progress requested",
}
_GITEA: Final = {
    "create delete fork push status": "-",
    "issue_comment wiki": _EDITS,
    "issues pull_request": "opened edited closed reopened deleted assigned unassigned labeled "
    "unlabeled milestoned demilestoned",
    "package repository": "created deleted",
    "pull_request": "review_request_removed review_requested synchronize",
    "pull_request_review": "submitted",
    "release": "published updated deleted",
    "workflow_job": "completed in_progress queued waiting",
    "workflow_run": "completed in_progress requested",
}
_GITLAB: Final = {
    "access_token build deployment emoji feature_flag milestone pipeline push release "
    "repository_update tag_push vulnerability": "-",
    "group_create group_destroy group_rename key_create key_destroy project_create project_destroy "
    "project_rename project_transfer project_update subgroup_create subgroup_destroy "
    "user_add_to_group user_add_to_team user_create user_destroy user_failed_login "
    "user_remove_from_group user_remove_from_team user_rename user_update_for_group "
    "user_update_for_team": "-",
    "emoji": "award revoke",
    "issue work_item": "- open close reopen update",
    "merge_request": "- open close reopen update merge approved approval unapproved unapproval",
    "note": "- create update",
    "wiki_page": "create update delete",
}
_JIRA: Final = {
    "board comment component filter issue issuetype project sprint user version worklog": _CRUD,
    "attachment issuelink": "created deleted",
    "issue": "assigned mentioned viewed",
    "issue_property": "set deleted",
    "sprint": "started closed",
    "version": "released unreleased moved",
}
_CONFLUENCE: Final = {
    "page blog": f"{_CRUD} archived copied liked moved published removed restored trashed "
    "unarchived viewed",
    "attachment content": f"{_CRUD} removed restored trashed",
    "comment group space task user": f"{_CRUD} removed",
    "label": "added created deleted removed",
}
_PLANE: Final = {
    "cycle cycle_issue issue issue_comment module module_issue page page_comment project": _CRUD
    + " create update delete",
    "page.comment workitem workitem.attachment workitem.comment workitem.link": _CRUD,
}
_SLACK: Final = {
    "app_home_opened app_mention block_actions channel_created file_shared link_shared "
    "member_joined_channel member_left_channel message_action pin_added reaction_added "
    "reaction_removed shortcut slash_command team_join view_closed view_submission": "-",
    "message": "- bot_message channel_join channel_leave channel_topic file_share huddle_thread "
    "me_message message_changed message_deleted message_replied thread_broadcast",
}
_MATTERMOST: Final = {
    "outgoing_webhook post_deleted post_edited posted reaction_added reaction_removed "
    "slash_command": "-"
}
_TRACKER: Final = {"item": "created changed unblocked", "comment": "created asked answered"}
_PAGES: Final = {"page": "created edited renamed moved trashed restored review_changed review_due"}

_TABLES: Final[Mapping[str, tuple[str, Mapping[str, str]]]] = {
    "github": (".", _GITHUB),
    "gitlab": (".", _GITLAB),
    "gitea": (".", _GITEA),
    "jira": ("_", _JIRA),
    "confluence": ("_", _CONFLUENCE),
    "plane": (".", _PLANE),
    "slack": (".", _SLACK),
    "mattermost": (".", _MATTERMOST),
    "tracker": (".", _TRACKER),
    "pages": (".", _PAGES),
}
"""Each vendor's separator between object and action, and its table."""

_HARMLESS_PATTERNS: Final = (
    # Reactions, reading and following
    "reaction_added reaction_removed emoji emoji.* *_liked *_viewed star.* watch.* "
    "app_home_opened member_joined_channel member_left_channel message.channel_join "
    "message.channel_leave pin_added *.pinned *.unpinned "
    # Milestones, assigning, and asking for a review
    "*.milestoned *.demilestoned *.assigned *.unassigned issue_assigned "
    "*.review_requested *.review_request_removed *.ready_for_review "
    # CI events, which name the person who has pushed although that person has said nothing
    "status check_run.* check_suite.* workflow_job.* workflow_run.* pipeline build"
)


def is_harmless(event_type: str) -> bool:
    """Whether a person's event of this type, such as `reaction_added`, can be no objection."""
    return any(fnmatchcase(event_type, pattern) for pattern in _HARMLESS_PATTERNS.split())


def event_names(vendor: str) -> tuple[str, ...]:
    """Return the vendor's known event types, sorted, or () if it has no list (generic sources).

    A name that ends in `*` is a pattern: the sender chooses the action.
    """
    return tuple(sorted(set(_names(*_TABLES[vendor])))) if vendor in _TABLES else ()


def _names(separator: str, table: Mapping[str, str]) -> Iterator[str]:
    for objects, actions in table.items():
        for name in objects.split():
            for action in actions.split():
                yield name if action == "-" else f"{name}{separator}{action}"
