"""`tools` starts a server of the checkout as a turn does. tests/real has real servers."""

from pathlib import Path

import pytest

from tests.agents.tools.servers import TINY, tiny
from tests.agents.workspaces.conftest import needs_bwrap
from tests.defaults.edited import Edited
from tests.features.landing.checks.shop import run

pytestmark = [pytest.mark.certifies(1801), pytest.mark.real, needs_bwrap]


@pytest.fixture
def acme(folder, vendor):
    """Its server starts only after `setup`, and keeps its comments in the checkout."""
    acme = Edited(folder, vendor)
    server = tiny(Path(), per="conversation")
    server["command"] = ["sh", "-c", 'ls ignored >&2 && exec "$@"', "sh", *server["command"]]
    with acme.editing() as (company, roles):
        roles["Dev"]["tools"] = {"t": server}
        company["workspace"] |= {"setup": "touch ignored", "read": [str(TINY)]}
    with acme:
        yield acme


def comment(acme):
    return acme.call("tools.call", handle="dev", tool="comment", arguments={"text": "a"})[0]["text"]


def errors(acme):
    rows = acme.call("tools.ls", handle="dev")
    return "".join(row["problem"] for row in rows if row.get("level") == "error")


def test_calls_before_the_first_turn_share_a_checkout(acme):
    assert [comment(acme), comment(acme)] == ["comment 1 added", "comment 2 added"]
    assert acme.git("app", "git branch; git status --short") == "* main"


def test_a_call_after_a_turn_works_in_that_turns_checkout(acme):
    acme.after(acme.file("dev", run("echo first > comments"), "Later."))
    assert comment(acme) == "comment 2 added"


def test_a_running_server_does_not_hide_a_revision_that_breaks_it(acme):
    assert not errors(acme)
    for setup in ("false", "touch ignored"):
        with acme.editing() as (company, _):
            company["workspace"]["setup"] = setup
        acme.apply()
        assert ("correct `workspace.setup`" in errors(acme)) == (setup == "false")
