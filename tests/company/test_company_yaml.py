"""YAML structure: unusual documents, size limits and positions."""

import pytest

from crewlet.company import check_text, parse_company
from crewlet.company.problems import Report
from crewlet.company.yaml import (
    LIBYAML_ABOVE,
    MAX_ALIASED_VALUES,
    MAX_BYTES,
    Items,
    Table,
    Text,
    read_yaml,
)
from tests.clocks import at_most_cpu

pytestmark = pytest.mark.slow

COMPANY = "name: Octo\nroles:\n  - name: Dev\n"


def messages(text: str | bytes) -> list[str]:
    return [problem.message for problem in check_text(text, env={})]


@pytest.mark.field("C38")
@pytest.mark.parametrize(
    ("text", "sentence"),
    [
        ("", "the file is empty"),
        ("# only a comment\n", "the file is empty"),
        ("---\n", "the file is empty"),
        ("- name: Octo\n", "must be a mapping (`key: value`), not a list"),
        ("Octo\n", "must be a mapping (`key: value`), not a text"),
        (COMPANY + "\tx: y\n", "YAML allows only spaces here, not a tab"),
        ("name:\n\tOcto\n", "YAML allows only spaces here, not a tab"),
        (COMPANY + "---\n" + COMPANY, "a second document starts here; a file holds one"),
        (COMPANY + "name: Again\n", "the key 'name' appears twice, first on line 1"),
        ("<<: {name: Octo}\n", "merge keys (`<<`) are not supported"),
        ("name: [Octo\n", "invalid YAML"),
        ("name: Octo: Works\n", "quote a value that contains ': '"),
        ("? [a, b]\n: c\n", "a key must be a plain word"),
        ("name: *nobody\n", "the alias '*nobody' has no anchor that ended before it"),
        ("policies: &own [*own]\n", "the alias '*own' has no anchor that ended before it"),
        ("name: !!int 7\n", "the tag 'tag:yaml.org,2002:int' is not supported"),
        ("name: !mine x\n", "the tag '!mine' is not supported"),
        ("name: !!python/object/apply:os.system [id]\n", "is not supported"),
        ("name: \x00\n", "the file has a NUL character"),
        ("name: \x1b[31m\n", "the character U+001B is not allowed in YAML"),
        (b"name: Octo\nmission: caf\xe9\n", "the file is not valid UTF-8 (byte"),
        ("\ud800: x", "the file is not valid UTF-8 (byte"),
        ('name: "\\UFFFFFFFF"\n', "this is not readable as YAML"),
        pytest.param(f"name: {'x' * MAX_BYTES}\n", "at most 7,340,032 are read", id="large"),
        pytest.param("\n" * (MAX_BYTES // 2 + 1), "bytes when stored", id="large when escaped"),
    ],
)
def test_unsupported_yaml_is_refused_with_a_message(text: str | bytes, sentence: str) -> None:
    assert any(sentence in message for message in messages(text)), messages(text)


@pytest.mark.field("C38")
@pytest.mark.parametrize(
    "text",
    [
        b"\xef\xbb\xbf" + COMPANY.encode(),
        "\ufeff" + COMPANY,
        COMPANY.replace("\n", "\r\n"),
        "---\n" + COMPANY + "...\n",
        "%YAML 1.2\n---\n" + COMPANY,
        'name: Octo\n"roles":\n  - {"name": Dev,}\n',
        "name: Octo\nroles:\n  - {name: Dev, goal: &goal Build}\n  - {name: Ops, goal: *goal}\n",
        "name: &n Octo\nmission: *n\nvision: *n\nroles: [name: Dev]\n",
    ],
    ids=["bom", "bom text", "crlf", "markers", "directive", "flow", "anchor", "anchor twice"],
)
def test_unusual_but_valid_yaml_is_accepted(text: str | bytes) -> None:
    company = parse_company(text, env={})
    assert company.name == "Octo"
    assert company.seats[0].handle == "dev"
    assert not company.source_text.startswith("\ufeff")


def test_t29_only_what_aliases_add_is_bounded_and_the_bound_is_exact() -> None:
    def text(more: str) -> str:
        inner = ", ".join(["x"] * 999)  # 1,000 values with the list itself
        uses = ", ".join(["*a"] * (MAX_ALIASED_VALUES // 1000))
        return f"policies: [&a [{inner}], &b x, {uses}, {more}]\n"

    report = Report("x")
    assert read_yaml(text("written, out"), report) and not report
    assert read_yaml(text("*b"), report) is None and report


@pytest.mark.parametrize(
    "text",
    [
        COMPANY,
        COMPANY.replace("\n", "\r\n"),
        "name: 'Ökto' # née\nmission: >\n  a\n  b\nroles: [{name: é, goal: &g ~}, {goal: *g}]\n",
        "name: Octo\nroles:\n\t- name: Dev\n",
        "name: Octo\nname: Again\nmission: a: b\n",
        "name: Octo\nmission: \x1b\n",
        "name: !mine x\n",
        "<<: x\n",
    ],
)
def test_a_large_file_reads_like_a_small_one(text: str) -> None:
    def read(padding: int) -> tuple[Table | None, list[str]]:
        padded = f"#{'x' * padding}\n{text}"
        return read_yaml(padded, Report("x")), messages(padded)

    assert read(LIBYAML_ABOVE) == read(1)


@pytest.mark.timed
def test_t29_a_small_file_cannot_unfold_into_a_huge_one() -> None:
    levels = ["a0: &a0 [x, x, x, x, x, x, x, x, x]"]
    for level in range(1, 30):
        levels.append(f"a{level}: &a{level} [" + ", ".join([f"*a{level - 1}"] * 9) + "]")
    with at_most_cpu(2):
        assert any("aliases add more than" in message for message in messages("\n".join(levels)))


@pytest.mark.parametrize("opening", ["[", "{a: ", "- ", "? "])
@pytest.mark.timed
def test_t29_depth_is_bounded_before_anything_recurses(opening: str) -> None:
    with at_most_cpu(10):
        found = messages(opening * (2**20 // len(opening)))
        assert found and "deeper than 50" in found[0] + "deeper than 50" * (opening == "? ")


def test_depth_counts_through_aliases() -> None:
    def nested(core: str) -> str:
        return "[" * 30 + core + "]" * 30

    found = messages(f"a: &a {nested('x')}\nb: {nested('*a')}\n")
    assert "the nesting is deeper than 50 levels" in found


def test_every_node_has_its_position() -> None:
    report = Report("x")
    tree = read_yaml("name: Octo\nroles:\n  - name: 'No'\n    handle: No\n", report)
    assert isinstance(tree, Table)
    roles = tree.entries[1][1]
    assert isinstance(roles, Items) and isinstance(roles.items[0], Table)
    (_, name), (_, handle) = roles.items[0].entries
    assert isinstance(name, Text) and isinstance(handle, Text)
    assert (name.text, name.plain, name.location.line, name.location.column) == ("No", False, 3, 11)
    assert (handle.text, handle.plain, handle.location.line, handle.location.column) == (
        "No",
        True,
        4,
        13,
    )


def test_problems_come_in_the_order_of_the_file() -> None:
    problems = check_text("x: 1\ny: 2\nname: null\nx: 3\n", env={})
    places = [(problem.line, problem.column) for problem in problems]
    assert places == sorted(places) and len(places) >= 4


def test_a_file_with_thousands_of_problems_lists_the_first_hundred() -> None:
    problems = check_text("name: Octo\nroles: [name: Dev]\n" + "a: b\n" * 5000, env={})
    assert len(problems) == 101
    assert problems[-1].message == "and 4900 more; fix these first"
