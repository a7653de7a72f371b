"""Atlassian's own transformer shows a post as the agent wrote it."""

import json
import random
import subprocess

import pytest

from crewlet.features.outbound.text import fitted
from tests.real.parts import need, program

pytestmark = pytest.mark.certifies(1930)

TRANSFORM = """
const { WikiMarkupTransformer } = require("@atlaskit/editor-wikimarkup-transformer");
const posts = JSON.parse(require("fs").readFileSync(0, "utf8"));
console.log(JSON.stringify(posts.map((one) => new WikiMarkupTransformer().parse(one).toJSON())));
"""
URL = "https://x.test/a"
PROSE = ["O(n) or f(x)", "(i) (on) (*) (?) (/) (!) (-)", "a:) b:( c;) d:-)", "list[int]"]
PROSE += ["24*60*60", "pkg/__init__.py", "[~ann]", "{code}", "!a.png!", "a -- b", "-x- +y+ ^z^"]
CODE = ["f(x)", "a[0]", "{a: {b}}", r"grep '\(a\)\*'", "C:\\tmp\\", r"\\host", "x:D", "--a -b-"]
PLACES = ["{}", "**a {} b**", "~~a {} b~~", "# {}", "- {}", "> {}", "|a|b|\n|-|-|\n| {} |c|"]


def documents(texts):
    done = subprocess.run(
        [program("node"), "-e", TRANSFORM],
        cwd=need("jira-markup"),
        input=json.dumps([fitted("jira", text) for text in texts]),
        capture_output=True,
        text=True,
        check=True,
    )
    return json.loads(done.stdout)


def nodes(node):
    yield node
    for inner in node.get("content", ()):
        yield from nodes(inner)


def text_of(document, mark=""):
    return "".join(
        one.get("text", "")
        for one in nodes(document)
        if not mark or mark in (each["type"] for each in one.get("marks", ()))
    )


def test_prose_and_code_are_shown_as_written_in_each_place():
    written = {one: one for one in PROSE} | {f"`{one}`": one for one in CODE}
    around = ["{}", "a {} b", "a {} b", "{}", "{}", "{}", "ab{}c"]
    wanted = {
        place.format(source): frame.format(shown)
        for place, frame in zip(PLACES, around, strict=True)
        for source, shown in written.items()
    }
    wanted[PLACES[-1].format("{code}")] = "a       b\n{code}  c"
    assert dict(zip(wanted, map(text_of, documents(wanted)), strict=True)) == wanted


def test_styles_and_links_keep_their_text():
    cases = [
        ("함수`run`을", "code", "run"),
        ("调用`run`。", "code", "run"),
        ("two `run`s", "code", "run"),
        ("这是**重点**内容", "strong", "重点"),
        ("“*so*”", "em", "so"),
        ("**one\ntwo**", "strong", "onetwo"),
        (f"[`run`]({URL})", "link", "run"),
        (f"[a[0]]({URL})", "link", URL),
        (f"**[f(x)]({URL})**", "link", "f(x)"),
    ]
    shown = documents([text for text, *_ in cases])
    pairs = zip(cases, shown, strict=True)
    assert [(text, mark, text_of(one, mark)) for (text, mark, _), one in pairs] == cases


def test_a_table_keeps_its_cells():
    rows = [("list[int]", "`d[k]`"), ("Yes!", "No!"), ("{a}", "{b}"), ("a[b[0]]", "[]")]
    tables = documents(f"|a|b|\n|-|-|\n|{a}|{b}|" for a, b in rows)
    cells = [[text_of(one) for one in nodes(t) if one["type"] == "tableCell"] for t in tables]
    assert cells == [[one.strip("`") for one in row] for row in rows]


def test_a_table_that_jira_would_misread_is_aligned_text():
    shown = documents(["|a|\n|-|\n|`x \\| y`|", "|a|b|\n|-|-|\n|[0, 1)|(0, 1]|"])
    assert list(map(text_of, shown)) == ["a\nx | y", "a       b\n[0, 1)  (0, 1]"]


def test_random_symbols_stay_text():
    """The only difference is a zero-width space where Jira has no escape."""
    rng = random.Random(1)
    pieces = [*"\\[]{}()!*_-+^~?:;#%@.", *"nxD가 ", "[~ann]", "{quote}", "h1."]
    wanted = {}
    for _ in range(3000):
        text = "".join(rng.choices(pieces, k=rng.randint(1, 7))).strip() or "n"
        prose = "".join(one if one.isalnum() or one == " " else f"\\{one}" for one in text)
        place = rng.choice(PLACES)
        frame = "".join(one for one in place if one in "abc{}")
        wanted[place.format(rng.choice([prose, f"`{text}`"]))] = frame.format(text).replace(" ", "")
    shown = (text_of(one).replace("\u200b", "") for one in documents(wanted))
    shown = ("".join(one.split()) for one in shown)
    pairs = zip(wanted, shown, strict=True)
    assert [(fitted("jira", text), one) for text, one in pairs if one != wanted[text]] == []
