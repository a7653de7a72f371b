"""Says who causes each kind of entry in a forge's timeline, and what it means for a merge. No I/O.

Each entry names an account, but that account need not have done anything: Copilot works in the name
of the person who asked for it. docs/internals/forge.md shows this table, and names its sources.
"""

from collections.abc import Mapping
from typing import Final, Literal, NamedTuple

type Cause = Literal["account", "account or machine", "account or other", "machine", "other"]
"""Who really causes an entry: the `account` that it names, a `machine`, or some `other` person."""

type Meaning = Literal["words", "harmless", "post", "state"]
"""Only an entry with the meaning `words` counts as an objection to the merge.

The node reads a `post` with the thread's comments and reviews. It learns of a change of `state`
from the issue, the pull request or git.
"""


class Kind(NamedTuple):
    cause: Cause
    meaning: Meaning


def _table(*rows: tuple[Cause, Meaning, str]) -> dict[str, Kind]:
    return {name: Kind(cause, meaning) for cause, meaning, names in rows for name in names.split()}


_GITHUB: Final = _table(
    ("account", "words", "labeled unlabeled renamed locked convert_to_draft base_ref_changed"),
    ("account", "words", "blocked_by_added marked_as_duplicate issue_comment_pinned"),
    ("account", "words", "transferred converted_to_discussion archived"),
    ("account", "words", "added_to_stack removed_from_stack"),
    # GitHub also turns its auto-merge off by itself. No field of the REST API says who did.
    ("account or machine", "words", "auto_merge_disabled"),
    ("account", "post", "commented reviewed line-commented commit-commented comment_deleted"),
    ("account or machine", "post", "review_dismissed"),
    ("account", "state", "reopened committed head_ref_force_pushed head_ref_restored"),
    ("account", "state", "base_ref_force_pushed"),
    ("account or machine", "state", "closed merged head_ref_deleted base_ref_deleted"),
    ("account or machine", "state", "added_to_merge_queue removed_from_merge_queue"),
    ("machine", "state", "automatic_base_change_succeeded automatic_base_change_failed"),
    # Organising
    ("account", "harmless", "milestoned demilestoned pinned unpinned assigned unassigned"),
    ("account", "harmless", "issue_type_added issue_type_changed issue_type_removed"),
    ("account", "harmless", "issue_field_added issue_field_changed issue_field_removed"),
    ("account", "harmless", "parent_issue_added parent_issue_removed"),
    ("account", "harmless", "sub_issue_added sub_issue_removed"),
    ("account", "harmless", "blocking_added blocking_removed connected disconnected"),
    ("account", "harmless", "converted_note_to_issue converted_from_draft"),
    # A project's workflows act in the name of a bot, or of the person who has set them off.
    ("account or machine", "harmless", "added_to_project removed_from_project"),
    ("account or machine", "harmless", "moved_columns_in_project project_v2_item_status_changed"),
    ("account or machine", "harmless", "added_to_project_v2 removed_from_project_v2"),
    # These favour the merge, take an objection back, or are about something else.
    ("account", "harmless", "ready_for_review blocked_by_removed unmarked_as_duplicate"),
    ("account", "harmless", "auto_merge_enabled auto_squash_enabled auto_rebase_enabled"),
    ("account", "harmless", "unlocked unarchived issue_comment_unpinned user_blocked"),
    ("account", "harmless", "referenced cross-referenced unsubscribed"),
    ("account or machine", "harmless", "review_requested review_request_removed"),
    ("account or other", "harmless", "subscribed"),
    ("other", "harmless", "mentioned"),
    ("machine", "harmless", "deployed deployment_environment_changed"),
    ("machine", "harmless", "copilot_work_started copilot_work_finished"),
    ("machine", "harmless", "copilot_work_finished_failure"),
)

_GITEA: Final = _table(
    ("account", "words", "label change_title change_issue_ref lock add_dependency"),
    # Gitea also changes the base when its branch is merged, and ends an auto-merge that has failed.
    ("account or machine", "words", "change_target_branch pull_cancel_scheduled_merge"),
    ("account", "post", "comment review code"),
    ("account or machine", "post", "dismiss_review"),
    ("account", "state", "pull_push"),
    ("account or machine", "state", "close reopen merge_pull delete_branch"),
    ("account or machine", "state", "added_to_merge_queue removed_from_merge_queue"),
    ("account", "harmless", "milestone assignees pin unpin project project_board"),
    ("account", "harmless", "added_deadline modified_deadline removed_deadline"),
    ("account", "harmless", "start_tracking cancel_tracking add_time_manual delete_time_manual"),
    ("account", "harmless", "change_time_estimate issue_ref commit_ref comment_ref pull_ref"),
    ("account", "harmless", "remove_dependency pull_scheduled_merge unlock"),
    ("account or machine", "harmless", "review_request stop_tracking"),
)

KINDS: Final[Mapping[str, Mapping[str, Kind]]] = {"github": _GITHUB, "gitea": _GITEA}
"""By the vendor, and then by its name for the kind."""


def kind_of(vendor: str, name: str) -> Kind:
    """Return what the entry is. One that the table lacks counts as an objection."""
    return KINDS[vendor].get(name, Kind("account", "words"))
