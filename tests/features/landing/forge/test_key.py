"""`workspace.forge` in the company file."""

import json

import pytest

from crewlet.company import parse_company
from crewlet.company.sections.forge import Address, address_of
from crewlet.errors import ConfigError

WORKSPACE = {"repo": "https://github.com/acme/app", "token": "${T}", "check": "true"}


def company(role=None, project="ENG", **changes):
    workspace = {k: v for k, v in (WORKSPACE | {"forge": "github"} | changes).items() if v}
    dev = {"name": "Dev", **({"workspace": role} if role else {})}
    file = {"name": "Acme", "workspace": workspace, "roles": [dev]}
    return parse_company(
        json.dumps(file | ({"project": project} if project else {})), env={"T": "t" * 20}
    )


@pytest.mark.parametrize(
    ("vendor", "repo", "stated", "api"),
    [
        ("github", "https://github.com/acme/app.git", "", "https://api.github.com"),
        ("github", "https://octo.ghe.com/acme/app/", "", "https://api.octo.ghe.com"),
        ("github", "https://git.example/acme/app", "", "https://git.example/api/v3"),
        ("github", "https://git.example/acme/app", "https://api.example", "https://api.example"),
        ("gitea", "http://git.example:3000/git/acme/app", "", "http://git.example:3000/git/api/v1"),
        ("gitea", "https://git.example/acme/app", "https://a.example", "https://a.example/api/v1"),
    ],
)
def test_the_api_follows_from_the_repository(vendor, repo, stated, api):
    assert address_of(vendor, repo, stated) == Address(vendor, api, "acme/app")


@pytest.mark.parametrize(
    ("changes", "remedy"),
    [
        ({"forge": "gitlab"}, "a tool server that opens merge requests"),
        ({"forge": "forgejo"}, "also for Forgejo"),
        ({"check": ""}, "`workspace.forge` needs `check`"),
        ({"token": ""}, "needs `token"),
        ({"project": ""}, "write `project: ENG`"),
        ({"repo": "git@github.com:acme/app", "token": ""}, "needs a `repo` like https"),
        ({"repo": "https://github.com/acme"}, "needs a `repo` like https"),
        ({"repo": "https://github.com/acme/.."}, "needs a `repo` like https"),
    ],
)
def test_a_wrong_file_is_refused_with_the_remedy(changes, remedy):
    with pytest.raises(ConfigError, match=remedy):
        company(**changes)


@pytest.mark.parametrize("role", [{"forge": "none"}, {"repo": "none"}, {"repo": "./docs"}])
def test_a_role_can_leave_the_forge(role):
    assert company(role).workspaces["dev"].forge == ""


def test_a_seat_pushes_only_its_own_branches_also_without_merge():
    assert company().workspaces["dev"].limits_pushes


@pytest.mark.parametrize(
    ("changes", "key"),
    [
        ({"forge": "GitHub"}, "forge"),
        ({"reviewer": "Reviewer", "merge": "ask"}, "reviewer"),
        ({"merge": "ask", "check": ""}, "merge"),
        ({"per": "seat"}, "per"),
        ({"sandbox": "off", "memory_mb": 512}, "sandbox"),
        ({"merge": "ask", "push": ["refs/heads/main"]}, "push"),
    ],
)
def test_a_wrong_inherited_value_is_refused_once_at_its_key(changes, key):
    workspace = {name: value for name, value in (WORKSPACE | changes).items() if value}
    roles = [{"name": "Dev", "workspace": {"keep_days": 3}}, {"name": "Reviewer"}]
    file = {"name": "Acme", "project": "ENG", "workspace": workspace, "roles": roles}
    with pytest.raises(ConfigError) as refused:
        parse_company(json.dumps(file), env={"T": "t" * 20})
    assert [one.path for one in refused.value.problems] == [f"workspace.{key}"]
