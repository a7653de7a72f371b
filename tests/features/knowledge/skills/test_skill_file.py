"""SKILL.md: what is read, what is refused, and what an export writes."""

import pytest
import yaml
from hypothesis import given, settings
from hypothesis import strategies as st

from crewlet.features.knowledge.skills.folder import file_of, skills_in
from crewlet.features.knowledge.skills.skill_file import BadSkill, SkillFile, parse, portable

from .shelf import skill


def front(*lines):
    return "\n".join(["---", *lines, "---", "Text.", ""])


NAMED = ("name: a", "description: B.")


@pytest.mark.parametrize(
    "lines",
    [
        ['metadata: {crewlet-tools: "git__* label", crewlet-seats: "dev,qa"}'],
        ["metadata:", "  crewlet-tools: [git__*, label]", "  crewlet-seats: '@Dev qa'"],
        ["metadata:", "  crewlet-tools:", "  - git__*", "  - label", "  crewlet-seats: dev, qa"],
    ],
)
def test_tools_and_seats_are_read_in_each_usual_form(lines):
    file = parse(front(*NAMED, *lines))
    assert (file.tools, file.seats) == (("git__*", "label"), ("dev", "qa"))


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("# Only a heading", "is missing"),
        ("---\nname: a\n", "no closing line"),
        (front("name: a"), "needs a `description`"),
        (front("name: a", "metadata: when: always"), "line 3: .* double quotes"),
        (front("name: a", "description: [b]"), "one text"),
        (front("name: a", "description:\xa0b"), "line 3: .* no-break space"),
        (front("name:\xa0a", "description:\xa0b"), "line 2: .* no-break space"),
        (front("name: a", f"description: {'b' * 2049}"), "2,049 characters"),
        (front(*NAMED, "name: b"), "given twice"),
        (front(*NAMED, "metadata: text"), "indented"),
        (front(*NAMED, "crewlet-seats: dev"), "below `metadata:`"),
        (front(*NAMED, "Metadata:", "  crewlet-seats: dev"), "below `metadata:`"),
        (front(*NAMED, "metadata:", "  crewlet_seats: dev"), "not understood"),
        (front(*NAMED, "metadata:", "  crewlet-seats:"), "is empty"),
        (skill("a", "x" * 100_000), "the limit is 100,000"),
        *((skill(name), "not a name") for name in ("A", "a--b", "a-", "a_b", "../a", "a" * 65)),
    ],
)
def test_a_bad_skill_is_refused_with_the_reason(text, why):
    with pytest.raises(BadSkill, match=why):
        parse(text)


def test_an_export_changes_only_what_the_validator_would_refuse():
    strict = front("# a comment", "name: 2024", "description: >", "  Two", "  lines.")
    assert portable(strict) == strict
    loose = front("name: a", "description: b --- c", "argument-hint: [pr]", "metadata: {v: 1.0}")
    assert portable(loose).split("\n")[1:6] == [
        *('name: "a"', 'description: "b --\\u002d c"', "metadata:"),
        *('  argument-hint: "pr"', '  "v": "1.0"'),
    ]
    assert parse(portable(loose)) == parse(loose)


@settings(max_examples=60, deadline=None)
@given(st.text(max_size=30).map(str.strip).filter(bool), st.text(max_size=30))
def test_any_description_and_body_survive_writing(description, body):
    file = SkillFile({"name": "a", "description": description}, {"k": description}, body)
    assert parse(file.text()) == file


def test_a_folder_gives_its_markdown_and_names_what_it_skips(tmp_path):
    for path in ("forms.md", "references/api.md", "scripts/run.py", ".git/x.md"):
        (tmp_path / "set/a" / path).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "set/a" / path).write_text("Text.")
    (tmp_path / "set/a/skill.md").write_bytes(skill("a").replace("\n", "\r\n").encode("utf-8-sig"))
    (tmp_path / "private.md").write_text("Not a part of it.")
    (tmp_path / "set/a/link.md").symlink_to(tmp_path / "private.md")
    (found,) = skills_in(tmp_path)
    assert found.texts == {
        "SKILL.md": skill("a"),
        "forms.md": "Text.",
        "references/api.md": "Text.",
    }
    assert found.skipped == ("link.md", "scripts/run.py")


@pytest.mark.parametrize("title", ["a/../../x.md", "a//etc/x.md", "a/SKILL.md", "..", "a/b\\c.md"])
def test_no_title_leads_an_export_out_of_its_folder_or_onto_the_skill(title):
    folder, name = file_of(title, "0123", ()).split("/")
    assert folder == "references" and not name.startswith(".") and "\\" not in name


@pytest.mark.parametrize("about", ["Use it. Keywords: a, b", "`git` help", '"A" or b', "[x] y"])
def test_a_description_that_is_not_yaml_is_read_as_its_author_meant(about):
    text = skill("a", "description: x: y", about)
    assert (parse(text).description, parse(text).body) == (about, "description: x: y\n")
    assert parse(portable(text)) == parse(text) and portable(text) != text


def test_skills_are_found_as_installers_leave_them(tmp_path):
    def found(root):
        return sorted((one.path.name, bool(one.left_out)) for one in skills_in(tmp_path / root))

    places = ".agents/skills/one .claude/skills/two .codex/skills/two x/.old/three .crewlet/four"
    for place in map(tmp_path.joinpath, places.split()):
        place.mkdir(parents=True)
        (place / "SKILL.md").write_text(skill(place.name))
    (tmp_path / ".claude/skills/one").symlink_to("../../.agents/skills/one")
    (tmp_path / ".claude/skills/circle").symlink_to(".")
    (tmp_path / ".codex/skills/gone").symlink_to("nowhere")
    assert found(".claude/skills") == [("one", False), ("two", False)]
    assert found("") == [("gone", True), ("one", False), ("three", True), ("two", False)]
    assert found("x") == [("three", False)]


@pytest.mark.parametrize("prose", ["Posts to the #releases channel", "#1 for logs", "C# and F#"])
def test_a_description_keeps_its_hash_signs(prose):
    text = front("name: a  # a comment", f"description: {prose}")
    assert parse(text).description == prose
    assert yaml.safe_load(portable(text).split("---")[1]) == {"name": "a", "description": prose}


def test_a_comment_after_a_quoted_description_is_a_comment():
    assert parse(front("name: a", 'description: "B #1"  # short')).description == "B #1"
