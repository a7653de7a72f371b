"""An approver's login is the handle of an agent."""

import pytest

from actors.admin import Caller
from crewlet.features.work.tracker.writes.commands import ADD_COMMENT, AddComment
from crewlet.framework.domains.calls import author_of
from tests.features.landing.checks.embedded import embedded
from tests.features.landing.checks.shop import work

pytestmark = [pytest.mark.real, pytest.mark.certifies(2047)]

ASK = {"check": "true", "merge": "ask"}
ADA = Caller(user="dev", uid=-1, pid=0, person="dev", role="admin", seat="ada")


def name_ada_like_the_agent(shop):
    shop.call("state.read", verb="iam.ls", args={})
    shop.write("iam.add", login="dev", role="admin")
    shop.write("iam.set", login="ada", seat="")
    shop.write("iam.set", login="dev", seat="ada")


def comment_on_work(shop, seat, text):
    key = shop.file(seat, *work("echo a > a.txt"))
    shop.after(key)
    (request,) = shop.wait(lambda: shop.waiting(key))
    comment = AddComment(key=key, text=text.replace("ID", request["id"]))
    by = author_of(shop.host.company(), ADA)
    shop.on_node(shop.host.state_logs.write(ADD_COMMENT, comment, by=by))
    return key


@pytest.mark.parametrize("text", ["crewlet approve", "crewlet approve ID"])
def test_their_yes_wakes_the_agent_and_they_are_told_what_merges(text):
    with embedded({"dev": ASK}, iam=True) as shop:
        name_ada_like_the_agent(shop)
        key = comment_on_work(shop, "dev", text)

        def told():
            assert not shop.has("dev", "a.txt")
            return [one for one in shop.comments(key) if "not merged yet" in one]

        reply = shop.wait(told)[0]
        shop.after(key, turns=2)
        program, *words = reply.split("`")[-2].split()
        assert program == "crewlet" and not shop.has("dev", "a.txt")
        assert shop.command(*words).returncode == 0
        shop.landing(key, "merged")


def test_their_yes_merges_the_work_of_another_agent():
    with embedded({"dev": ASK, "ops": ASK}, iam=True) as shop:
        shop.landing(comment_on_work(shop, "ops", "crewlet approve"), "merged")


@pytest.mark.certifies(2253)
def test_the_request_advises_them_no_comment():
    with embedded({"dev": ASK}, iam=True) as shop:
        name_ada_like_the_agent(shop)
        key = shop.file("dev", *work("echo a > a.txt"))
        (request,) = shop.wait(lambda: [one for one in shop.comments(key) if "asks for" in one])
        assert "Reply" not in request
        assert "crewlet run answer dev approval-" in request
