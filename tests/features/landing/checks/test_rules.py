"""The decisions of checks and merges, without processes."""

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from crewlet.agents.workspaces.pull_requests import is_branch_of
from crewlet.agents.workspaces.service import branches_of
from crewlet.company import check_text, parse_company
from crewlet.company.sections.workspace import WorkspaceSpec
from crewlet.features.landing.checks.git import diff
from crewlet.features.landing.checks.judging.protect import protected
from crewlet.turns.runs.publication import MAX_FILES, Publication

MERGING = {"repo": "./app", "check": "make test", "merge": "ask"}


def company(*workspaces):
    roles = [{"name": f"S{at}", "workspace": one} for at, one in enumerate(workspaces)]
    return json.dumps({"name": "A", "handler": {"command": ["true"]}, "roles": roles})


@pytest.mark.certifies(847)
@pytest.mark.parametrize(
    ("keys", "problem"),
    [
        ({"check": " "}, "needs `check`"),
        ({"per": "seat"}, "remove `per: seat`"),
        ({"check_retries": 11}, "10"),
        ({"push": ["*"]}, "push main without the check"),
        ({"push": ["rel*"], "base": "release"}, "push release without the check"),
        ({"sandbox": "off"}, "limit this seat's pushes"),
        ({"repo": "git@host:app"}, "limit this seat's pushes"),
    ],
)
def test_a_file_that_would_get_round_the_check_is_refused(keys, problem):
    errors = [one for one in check_text(company(MERGING | keys)) if one.severity == "error"]
    assert any(problem in one.message for one in errors)


@pytest.mark.certifies(847)
def test_a_colleague_without_merge_cannot_push_that_base_either():
    open_one = {"repo": "other", "sandbox": "off"}
    specs = parse_company(company(MERGING, {"repo": "app/"}, open_one)).workspaces
    limits = [(one.limits_pushes, one.sandbox) for one in specs.values()]
    assert limits == [(True, "required"), (True, "required"), (False, "off")]


@pytest.mark.certifies(845)
@pytest.mark.parametrize(
    ("change", "asks"),
    [
        ("M src/app.py", False),
        ("A tests/test_new.py", False),
        ("D tests/data/case.json", True),
        ("M src/CartTest.java", True),
        ("M web/package.json", True),
        ("T lib/.eslintrc", True),
        ("M ci/run.sh", True),
        ("M bin/install", True),
        ("M input.txt", False),
        ("A docs/AGENTS.md", True),
        ("A claude.md", True),
        ("A .github/workflows/release.yml", True),
        ("A .claude", True),
    ],
)
def test_which_changes_need_a_person(change, asks):
    status, path = change.split()
    spec = WorkspaceSpec(setup="./bin/install", check="lint && CI=1 bash -e ci/run.sh input.txt")
    assert bool(protected({path: status}, spec)) == asks


def test_protect_replaces_the_defaults_but_not_the_instructions():
    changes = dict.fromkeys(["Makefile", "db/1.sql", "a.tf", "AGENTS.md"], "M")
    assert protected(changes, WorkspaceSpec(protect=("./db/", "**/*.tf"))) == list(changes)[1:]


@given(st.lists(st.integers(1, 3 * diff.MAX_FILE_BYTES), max_size=30))
def test_large_files_hide_no_small_one_in_a_diff(sizes):
    limit = diff.limit_per_patch(sizes)
    assert sum(min(size, limit) for size in sizes) <= diff.MAX_TOTAL_BYTES
    assert diff.MAX_TOTAL_BYTES // 30 <= limit <= diff.MAX_FILE_BYTES


@pytest.mark.certifies(850)
def test_a_request_counts_the_files_beyond_its_limits():
    asked = Publication(branch="b", start="1", commit="2", files=(), message="a\nb +1 -0")
    lines = asked.with_files(["f"] * (MAX_FILES + 2)).lines()
    assert lines[-2:] == ["and 2 more files", "Message: 'a\\nb +1 -0'"]
    long = asked.with_files(["\\x01" * 120] * MAX_FILES)
    assert long.more_files > 0 and len(json.dumps(long.files)) < 256 * 1024


@pytest.mark.certifies(851)
def test_an_item_has_a_short_branch_and_its_earlier_one():
    names = branches_of("dev", "tracker:ENG-1")
    assert names == ("crewlet/dev/eng-1", "crewlet/dev/tracker-eng-1-9335275bfa")
    assert all(is_branch_of("dev", name) for name in (*names, *branches_of("dev", "event:1")))
    assert (
        len(branches_of("dev", "tracker:eng-1")) == len(branches_of("dev", "tracker:../X-1")) == 1
    )
