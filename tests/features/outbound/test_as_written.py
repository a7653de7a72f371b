"""People see an answer as the agent wrote it. tests/real has Jira's own reading of such posts."""

from unittest.mock import Mock

import pytest

from crewlet.features.outbound.connection import Connection
from crewlet.features.outbound.destination import Destination
from crewlet.features.outbound.gitea import GiteaThread
from crewlet.features.outbound.text import fitted
from tests.features.outbound.scene import jira, play, slack

pytestmark = pytest.mark.quick


@pytest.mark.certifies(1929)
@pytest.mark.parametrize(
    "text",
    [
        *("24*60*60", "5*3 + 2*4", "2**8 + 2**4", "(a+b)*(c+d)*(e)", "größe*höhe*2"),
        *("pkg/__init__.py", "__main__.py", "a.__dict__", "__init__()", "src/*/a/*.py"),
    ],
)
def test_marks_inside_a_word_stay(text):
    assert fitted("slack", text) == text
    assert fitted("slack", f"|a|\n|-|\n|{text}|") == f"```\na\n{text}\n```"
    assert fitted("jira", text).replace("\\", "") == text


@pytest.mark.certifies(1929)
@pytest.mark.parametrize(
    ("text", "sent"),
    [
        ("**$5**/month, (*so*), __b__.", "*$5*/month, (_so_), *b*."),
        ("***a*** and **2*3*4**", "_*a*_ and *2*3*4*"),
        ("这是**API**和a**重点**", "这是*API*和a*重点*"),
        ("|a|\n|-|\n|~~5~~ **6**|", "```\na\n~~5~~ 6\n```"),
    ],
)
def test_a_style_stays_a_style(text, sent):
    assert fitted("slack", text) == sent


@pytest.mark.certifies(1930)
@pytest.mark.parametrize(
    ("text", "sent"),
    [
        ("O(n) (see)", r"O\(n) (see)"),
        ("함수`run`을", "함수{{{}run{}}}을"),
        ("[`run`](https://x.test)", "[run|https://x.test]"),
        ("![a[0]](https://x.test)", r"a\[0] ([https://x.test])"),
        ("<https://x.test>", "[https://x.test]"),
        (r"`grep \(`", r"{noformat}grep \({noformat}"),
        ("**ask [~ann]\nnow**", "*ask* \\[\\~{*}ann]{*}\n*now*"),
        ("|a|\n|-|\n|x \\| y|", "{noformat}\na\nx | y\n{noformat}"),
    ],
)
def test_jira_gets_what_it_shows_as_written(text, sent):
    assert fitted("jira", text) == sent


@pytest.mark.certifies(1929)
@pytest.mark.parametrize(
    ("webhook", "answer", "shown"),
    [
        (slack, "<@UADA>, <@UADA|a>, <@U9>, `<@UADA>`", "Ada, Ada, &lt;@U9&gt;, `&lt;@UADA&gt;`"),
        (jira, "[~accountid:acc-ada], [~kim]", r"Ada, \[\~kim]"),
    ],
    ids=["slack", "jira"],
)
def test_a_known_person_is_shown_by_name(webhook, answer, shown):
    async def test(scene):
        async def reply(turn):
            return answer

        scene.work = reply
        await scene.hear(webhook())
        assert scene.shown == [shown]

    play(test)


@pytest.mark.parametrize(
    ("url", "kind", "is_gitea"),
    [
        ("https://git.test/api/v1", "pull", True),
        ("https://git.test/api/v1", "", False),
        ("https://git.test/api/v3", "pull", False),
    ],
)
def test_github_may_name_a_gitea(url, kind, is_gitea):
    connection = Connection(Mock(url=url), "github", Mock(account=lambda kind: "dev"))
    thread = connection._thread(Destination(vendor="github", item="acme/app#1", kind=kind))
    assert isinstance(thread, GiteaThread) is is_gitea
