"""An answer's Markdown in each vendor's markup, and in as many posts as it needs."""

import re

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from crewlet.features.outbound.formatting.markdown import structure
from crewlet.features.outbound.text import LIMITS, MAX_POSTS, fitted, posts_for, split_markdown
from crewlet.features.outbound.thread import marked

RESULT = "## Result\n\n**Two** failed in [the run](https://ci.example.com/runs/7?a=1&b=2)."
LISTS = "1. *one*\n   - ~~old~~ `a_b`\n2. two\n\n   ```sh\n   a && b\n   ```\n3. three\n\n> said"
TABLE = "| test | s |\n|---|---|\n| **add** | 12 |"
CODE = "```sh\nnpm install @here/maps-api\n/deploy staging\n```"


@pytest.mark.certifies(375)
@pytest.mark.parametrize(
    ("vendor", "text", "sent"),
    [
        (
            "slack",
            RESULT,
            "*Result*\n\n*Two* failed in <https://ci.example.com/runs/7?a=1&amp;b=2|the run>.",
        ),
        (
            "jira",
            RESULT,
            "h2. Result\n\n*Two* failed in [the run|https://ci.example.com/runs/7?a=1&b=2].",
        ),
        (
            "slack",
            LISTS,
            "1. _one_\n    • ~old~ `a_b`\n2. two\n```\na &amp;&amp; b\n```\n3. three\n\n> said",
        ),
        (
            "jira",
            LISTS,
            "1. _one_\n* -old- {{a_b}}\n2. two\n{noformat}\na && b\n{noformat}\n3. three"
            "\n\nbq. said",
        ),
        ("slack", TABLE, "```\ntest  s\nadd   12\n```"),
        ("jira", TABLE, "||test||s||\n|*add*|12|"),
        ("slack", "a|b\n-|-\n1|2|3", "```\na|b\n-|-\n1|2|3\n```"),
        ("slack", "- ```\n  x\n  ```\n-\n- y", "•\n```\nx\n```\n•\n• y"),
        ("slack", "![a chart](https://x.test/c.png)", "<https://x.test/c.png|a chart>"),
        ("slack", "[1]: https://x.test/unused", "[1]: https://x.test/unused"),
        ("slack", ">" * 50 + " deep", "```\n" + "&gt;" * 50 + " deep\n```"),
        ("jira", "```python\nx = {a[0]: '!'}\n```", "{code:python}\nx = {a[0]: '!'}\n{code}"),
        ("jira", "```\n{noformat}[~ann]\n```", "{code:none}\n{noformat}[~ann]\n{code}"),
        ("jira", "run `a -x- *.py` in C:\\tmp", "run {{a \\-x- \\*.py}} in C:\\tmp"),
        ("jira", "see https://x.test/_a_/-b", "see https://x.test/_a_/-b"),
        ("slack", "**https://x.test/__init__.py**.", "*https://x.test/__init__.py*."),
        ("slack", "#", "#"),
        ("gitlab", CODE, CODE),
        ("gitlab", "use `@here/maps`, @all", "use `@here/maps`, @\u200ball"),
        ("mattermost", f"{CODE}\n\n    @all", f"{CODE}\n\n    @all"),
        ("mattermost", "[x](https://x.test/@here)", "[x](https://x.test/@here)"),
        ("github", "```\nopen", "```\nopen\n```"),
        ("gitea", f"{RESULT}\n\n\n{LISTS}\n\n{TABLE}", f"{RESULT}\n\n\n{LISTS}\n\n{TABLE}"),
    ],
)
def test_each_vendor_gets_its_markup_and_code_stays_as_written(vendor, text, sent) -> None:
    assert posts_for(vendor, text).texts == (sent,)


@pytest.mark.quick
@pytest.mark.certifies(373)
@pytest.mark.parametrize(
    ("vendor", "text", "sent"),
    [
        ("slack", "<!channel> a & <@U1>", "&lt;!channel&gt; a &amp; &lt;@U1&gt;"),
        ("slack", "[all](!channel) &lt;!here>", "all (!channel) &lt;!here&gt;"),
        ("mattermost", "@Here _@all_ @allen a@all.io", "@\u200bHere _@\u200ball_ @allen a@all.io"),
        ("mattermost", "\\`@all`", "\\`@\u200ball`"),
        ("gitlab", "ok\r\n/merge\n /close now\n/usr/bin", "ok\n\\/merge\n \\/close now\n/usr/bin"),
        ("gitlab", "a <!-- ` ---> @all `", "a <!-- ` ---> @\u200ball `"),
        ("gitlab", "- ```\n/merge", "- ```\n\\/merge"),
        ("gitlab", ">>>\n```\n>>>\n/merge\n```", ">>>\n```\n>>>\n\\/merge\n```"),
        ("jira", "[~ann] {html} \\\\[x] [a](~ann)", "\\[\\~ann] \\{html} \\\u200b\\[x] a (\\~ann)"),
        ("github", "a\x00\ud800 <b>", "a? <b>"),
    ],
)
def test_text_stays_text(vendor, text, sent) -> None:
    assert fitted(vendor, text) == sent


def test_a_mention_breaks_no_block() -> None:
    assert fitted("gitlab", CODE, "@ada") == f"@ada\n\n{CODE}"
    assert fitted("jira", "# Title", "[~ada]") == "[~ada]\n\nh1. Title"


@pytest.mark.certifies(375)
@pytest.mark.parametrize("vendor", sorted(set(LIMITS) - {"gitlab"}))
@pytest.mark.parametrize("form", ["```\n{}\n```", "~~~\n{}", "1. log\n   ```\n   {}\n   ```"])
def test_long_code_is_closed_and_opened_again_and_the_end_arrives(vendor, form) -> None:
    lines = [f"line {number} \U0001f600" + " x" * 30 for number in range(1000)]
    log = form.format(("\n   " if form[0] == "1" else "\n").join(lines))
    posts = posts_for(vendor, f"{log}\n\nVerdict: do not ship.").texts
    assert len(posts) > 1 and "Verdict: do not ship." in posts[-1]
    assert [one for post in posts for one in post.split("\n") if one.startswith("line")] == lines
    for post in posts:
        assert len(marked(post, "m" * 40).encode("utf-16-le")) // 2 <= LIMITS[vendor]
        if vendor == "jira":
            assert post.count("{noformat}") in (0, 2)
        else:
            assert structure(marked(post, "m"), html=True)[-1].type == "html_block"


def test_a_cut_falls_between_paragraphs_and_a_table_keeps_its_header() -> None:
    paragraphs = [f"{number} " + "word " * 200 + "end" for number in range(9)]
    posts = posts_for("slack", "\n\n".join(paragraphs)).texts
    assert [one for post in posts for one in post.split("\n\n")] == paragraphs and len(posts) == 3
    parts = split_markdown(TABLE + "\n| a | 1 |" * 30, 100, len)
    assert all(part.startswith("| test | s |\n|---|---|\n| ") for part in parts)
    assert "".join(parts).count("| a | 1 |") == 30


@pytest.mark.certifies(373)
@pytest.mark.parametrize(
    ("vendor", "unit", "broken"),
    [
        ("slack", "&", r"&(?!amp;)|\A[^&]"),
        ("jira", "[~ann]", r"(?<!\\)\["),
        ("mattermost", "@all ", r"@all"),
    ],
)
def test_a_cut_undoes_no_escape(vendor, unit, broken) -> None:
    for post in posts_for(vendor, unit * (LIMITS[vendor] // len(unit) + 9)).texts:
        assert not re.search(broken, post) and len(post) <= LIMITS[vendor] - 200


def test_beyond_the_last_post_the_end_is_kept_and_the_gap_is_named() -> None:
    posts = posts_for("slack", "```\n" + ("x" * 999 + "\n") * 200 + "```\n\nVerdict")
    assert (len(posts.texts), posts.left_out) == (MAX_POSTS, 17)
    assert posts.texts[-1].startswith("(The answer is too long") and "Verdict" in posts.texts[-1]


PIECES = ["\n", "\n\n", "```", "~~~", "- ", "1. ", "> ", "    ", "|", "-|-", "**", "`", "#", " "]


@settings(max_examples=150, deadline=None, derandomize=True)
@given(st.lists(st.sampled_from([*PIECES, "\nZ\n", " Z "]), max_size=40).map("".join))
def test_no_word_is_lost(text) -> None:
    text = re.sub(r"(```|~~~).*Z", r"\1", text)  # that would be the language of the code
    for vendor in LIMITS:
        assert fitted(vendor, text).count("Z") == text.count("Z")
    parts = split_markdown(text, 24, len)
    assert "".join(parts).count("Z") >= text.count("Z") and all(len(one) <= 24 for one in parts)


@pytest.mark.parametrize(
    "text",
    ["> # a\nb\n" * 500, "a|" * 300 + "\n" + "-|" * 300 + "\nb" * 200],
    ids=["quotations", "table"],
)
def test_a_text_that_costs_more_than_its_length_is_posted_as_code(text):
    assert fitted("github", text) == f"```\n{text}\n```"


def test_a_long_list_is_not_too_costly():
    text = "\n".join(["- an entry"] * 11_000)
    assert fitted("github", text) == text
