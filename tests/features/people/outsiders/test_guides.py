"""The guides' companies that strangers wake do their work with the keys that they show."""

import re
from pathlib import Path

import pytest
import yaml

from crewlet.sources.body import RULE
from crewlet.sources.generic.rule import written
from tests.features.knowledge.learning.school import COMPANY, attend, calls
from tests.features.outbound.scene import slack
from tests.features.outbound.vendors import TOKENS

GUIDES = Path(__file__).parents[4] / "docs/guide"

pytestmark = pytest.mark.certifies(2683)


@pytest.fixture(autouse=True)
def _secrets(monkeypatch):
    monkeypatch.setenv("DEPLOYS_SECRET", "a-made-up-secret-of-some-length")
    monkeypatch.setenv("DEV_SLACK_TOKEN", TOKENS["slack"])


def company_in(page, having, **keys):
    """The page's first file with this text, with a model and without its connections."""
    blocks = re.findall(r"```yaml\n(.*?)```", (GUIDES / page).read_text(), re.DOTALL)
    file = yaml.safe_load(next(block for block in blocks if having in block))
    base = yaml.safe_load(COMPANY)
    return {name: base[name] for name in ("name", "models", "handler")} | file | keys


def test_an_alert_files_an_item_on_which_a_colleague_has_all_tools():
    async def test(school):
        file = calls(("work_create", {"title": "The deploy failed", "assignee": "dev"}))
        school.main.script = [file, "Done."]
        rule = {RULE: written(school.node.company.integrations.generic["deploys"].rule)}
        alert = {"event": {"type": "failed"}, "build": {"id": "7"}, "id": "1"}
        await school.hear(("generic/deploys", rule, alert), 10)
        (item,) = await school.read("work.show", key="ENG-1")
        assert (item["opened_by"], item["assignee"]) == ("ops", "dev")
        (of_dev, *_) = (one for one in school.main.seen if "(handle dev)" in one.system)
        assert "work_update" in of_dev.tools

    source = company_in("webhooks.md", "generic/deploys/failed")
    attend(test, yaml.safe_dump(source | company_in("webhooks.md", "work_tools: all")))


@pytest.mark.parametrize(("user", "has_tracker"), [("U0456EFGH", True), ("UGUEST", False)])
def test_a_chat_answers_everyone_and_gives_the_tracker_to_the_team(user, has_tracker):
    async def test(school):
        await school.hear(slack(user=user, text="<@U0123ABCD> What is open?"), 10)
        assert school.shown == ["Done."]
        assert ("work_list" in school.main.seen[0].tools) is has_tracker

    urls = {"slack": "http://127.0.0.1/slack"}
    file = company_in("chat.md", "answers: post", project="ENG", integrations={}, api_urls=urls)
    attend(test, yaml.safe_dump(file))
