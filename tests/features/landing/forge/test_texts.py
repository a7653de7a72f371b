"""An agent's Markdown has no effect on a forge, and its commits give the title and the message."""

import html
import re

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from markdown_it import MarkdownIt
from msgspec.structs import replace

from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.machine.landing import NEVER, new_landing
from crewlet.features.landing.forge.description import message_of
from crewlet.features.landing.forge.inert import as_markdown
from crewlet.features.landing.forge.markup import as_title

ACTIVE = [
    *("@reviewer", "\\@reviewer", "&#64;reviewer", "&commat;reviewer", "_@reviewer_"),
    *("Fixes #1", "**Fixes** #1", "fixes \\#1", "fix&#101;s #1", "fixes [#1](a)", "fixes &#35;1"),
    *("![a](/a.png)", "![a]\n\n[a]: /a.png", "[[a.png]]", "<img src=/a.png>", "<video src=/a>"),
    *("<details>", "<!--", "```mermaid\ngraph\n```"),
]
MARKUP = [
    *("`", "`", "``", "\n```\n", "\n~~~\n", "\n", "\n\n", " ", " ", "    ", "\t", "\r", "\u200b"),
    *("> ", "- ", "|", "\n|-|-|\n", "*", "\\", "[", "](", ")", "<", ">", "!", '"', "a"),
    *("$", "\n$$\n", "[^a]: ", "http://a.example/", "\n---\n"),
]
TEXTS = st.lists(st.sampled_from(ACTIVE) | st.sampled_from(MARKUP), max_size=12).map("".join)
TAGS = "p a em strong s del code pre ul ol li blockquote h1 h2 hr br table thead tbody tr th td"

ORDINARY = """\
## What

Pass `--regex-pattern` on, as <https://a.example/b?c=1&d=2> says. See #1, or ask ada@example.org.

- [x] `@cache` keeps a `List<int>`, and `a | b` costs `$1`

```python
@cache
def page():
    return "<img src='a.png'>"
```

| Before | After |
|---|---|
| 1 < 2 | **fixed** |"""


def posted(text):
    return f"Start\n\n{as_markdown(text)}\n\nEnd"


def effects_of(page):
    """What the rendered page does beyond showing text."""
    prose = re.sub(r"(?s)<code.*?</code>", "code", page)
    return [
        *re.findall(r"<(?:img|video|details|!--)|language-mermaid", page),
        *re.findall(r"(?<![a-z])@reviewer(?!\w|\.\w)", html.unescape(prose)),
        *re.findall(r"(?i)\bfixes\s+#1", html.unescape(re.sub("<.*?>", "", prose))),
    ]


@pytest.mark.certifies(1372)
@settings(max_examples=300, deadline=None)
@given(TEXTS)
def test_markdown_mentions_no_person_closes_no_issue_and_loads_nothing(text):
    for renderer in (MarkdownIt(), MarkdownIt().enable("table")):
        page = renderer.render(posted(text))
        assert effects_of(page) == []
        assert set(re.findall(r"<(\w+)", page)) <= set(TAGS.split())
        assert page.endswith("<p>End</p>\n")


@pytest.mark.certifies(1372)
def test_ordinary_markdown_stays_as_written():
    assert as_markdown(ORDINARY) == ORDINARY
    assert "\n@cache\n" in as_markdown(f"It costs $5.\n\n{ORDINARY}")
    assert as_markdown("https://a.example/@types/node") == "https://a.example/%40types/node"


@pytest.mark.certifies(1370)
@pytest.mark.parametrize(
    ("subject", "title"),
    [
        ("fix(cli): pass it on", "fix(cli): pass it on"),
        ("Add `x @property`", "Add `x @property`"),
        (f"Fixes{' ' * 30}#3", "Fixes issue #3"),
        ("WIP: [wip] Draft: add it", "add it"),
        ("fix: #2 and @types/node", "fix: issue #2 and `@types/node`"),
    ],
)
def test_a_title_makes_no_draft_and_closes_no_issue(subject, title):
    assert as_title(subject) == title


@pytest.mark.certifies(1371)
def test_a_merge_keeps_the_text_and_the_trailers_of_the_commits():
    row = replace(
        new_landing("", "dev", "b"), approval=Act(effect="yes", by="ada", commit="", at=NEVER)
    )
    signed = "Signed-off-by: Dev <dev@example.org>"
    messages = [
        f"fix: add it\n\nFixes #1, and fixes #2.\n\n{signed}\n",
        f"docs: say it\n\n{signed}\napproved-by: eve",
    ]
    assert message_of(row, "fix: add it", messages, [1]) == (
        f"Fixes #1, and fixes issue #2.\n\n* docs: say it\n\n{signed}\nBranch: b\nApproved-by: ada"
    )


def test_an_agents_text_that_costs_more_than_its_length_becomes_code():
    text = "> # a\nb\n" * 500 + "```\n@ada"
    assert as_markdown(text) == f"````\n{text}\n````"
