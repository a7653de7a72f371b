"""Import and export of a folder of Markdown."""

import json
import random

import msgspec
import pytest

from crewlet.features.knowledge.pages import commands, questions
from crewlet.features.knowledge.pages.folder import page_file, state
from crewlet.features.knowledge.pages.folder.import_export import Export, Import
from crewlet.features.knowledge.pages.folder.state import FolderRefused
from crewlet.testing.statelog.domain_tester import TESTER
from tests.features.knowledge.pages.wiki import Wiki

pytestmark = pytest.mark.slow


class Folder:
    """A folder and the client that connects it to a copy of the pages."""

    def __init__(self, wiki, path):
        self.wiki, self.path, self.writes_left = wiki, path, 1000

    def read(self, verb, args):
        if verb == "page.names":
            names = {"spaces": ["eng", "ops"], "default_space": "eng", "seats": ["dev", "qa"]}
            names["roles"] = {"ada lovelace": "qa"}
            return {**names, "position": msgspec.to_builtins(self.wiki.tester.position)}
        args = {key: args[key] for key in args.keys() - {"read_level", "min_position"}}
        answer = self.wiki.answer(questions.LIST if verb == "page.ls" else questions.GET, **args)
        return {**msgspec.to_builtins(answer.value), "complete": answer.complete}

    def write(self, verb, args):
        self.writes_left -= 1
        if self.writes_left < 0:
            raise ConnectionError
        command = commands.CREATE if verb == "page.new" else commands.CHANGE
        return self.wiki.write(command, by=TESTER, **args).result

    def progress(self, doing, done, total):
        pass

    def put(self, name, content):
        (self.path / name).parent.mkdir(parents=True, exist_ok=True)
        (self.path / name).write_bytes(content.encode() if isinstance(content, str) else content)

    def append(self, name, text):
        self.put(name, self.files()[name] + text.encode())

    def files(self):
        return {str(p.relative_to(self.path)): p.read_bytes() for p in self.path.rglob("*.md")}

    def run(self, kind, **options):
        job = kind(self, self.path, **options)
        job.run()
        return {row["file"]: row["action"] for row in job.rows}

    def refused(self, kind):
        before = (len(self.wiki.tester.log), self.files())
        with pytest.raises(FolderRefused) as caught:
            self.run(kind)
        assert (len(self.wiki.tester.log), self.files()) == before
        return caught.value.problems


@pytest.fixture
def folder(wiki, tmp_path):
    return Folder(wiki, tmp_path / "folder")


def contents(wiki):
    pages = [wiki.get(page.id) for page in wiki.read(questions.LIST).pages]
    return {p.title: (p.body, [a.page for a in p.above], p.owner, p.review_by) for p in pages}


TITLES = [
    *("../../up", "/etc/passwd", "..", ".hidden", "a/b", "a:b", "a\\b", "CON", "x", "x.md", "x."),
    *("README", "index", "No", "2024", "null", "#1", '"q"', "a: b", "é" * 200, "é" * 199, "😀"),
    *("[a]", "*a", "2024-13-45", "= ", "a\ufeffz", "---"),
    *("!!int", "!!bool x", "!!timestamp now", "!!float", "<<", '"\\UFFFFFFFF"', "a #b", "&a b"),
]
BODIES = [
    *("", "\n\n", "no end", "a\r\nb\r\n", "\r", "\ufeffmark", "---\n", "---\n---\n", "---\nrule"),
    *("---\ntitle: inner\n---\ntext", "---\ntags: [a]\n---\ntext\n", "---\n  a: 1\n---\n"),
    *("---\n- a\n---\n", "---\na: [\n---\n", "---\n# note\n\nb: |\n  x\n...\n", "\x1b\x85\u2028"),
]


def test_a_round_trip_is_exact_and_stays_inside_the_folder(wiki, folder, tmp_path):
    rng, ids = random.Random(2), []
    for number, title in enumerate(TITLES):
        parent = rng.choice([None, None, *ids[:3]])
        extra = rng.choice([{}, {"owner": ""}, {"review_by": "2027-03-01"}])
        ids.append(wiki.new(title, BODIES[number % len(BODIES)], parent=parent, **extra))
    folder.run(Export)
    assert [path.name for path in tmp_path.iterdir()] == ["folder"]
    assert len({name.lower() for name in folder.files()}) == len(TITLES)
    assert set(folder.run(Import).values()) == {"unchanged"}
    other = Folder(Wiki(), folder.path)
    other.wiki.tester.now += (wiki.tester.now - other.wiki.tester.now) * 2  # other ids
    assert set(other.run(Import).values()) == {"create"}
    assert contents(other.wiki) == contents(wiki)
    records = len(other.wiki.tester.log)
    assert set(other.run(Import).values()) == {"unchanged"}
    assert len(other.wiki.tester.log) == records


def test_subfolders_become_parents_and_other_front_matter_is_kept(wiki, folder):
    folder.put(
        "a.md", "---\ntags:\n  - x\nTitle: Alpha\nreview-by: 2027/3/1\nowner: '@QA'\n---\n@dev"
    )
    folder.put("a/b/README.md", "about b")
    folder.put("a/b/c/Cafe\u0301.MARKDOWN", "---\n\nA rule above.\n")
    folder.put("images/x.png", "")
    folder.put(".git/x.md", "")
    (folder.path / "link.md").symlink_to("a.md")
    assert folder.run(Import)["link.md"] == "skip"
    assert contents(wiki) == {
        "Alpha": ("---\ntags:\n  - x\n---\n@dev", [], "qa", "2027-03-01"),
        "b": ("about b", ["eng/Alpha"], None, None),
        "c": ("", ["eng/Alpha", "eng/b"], None, None),
        "Café": ("---\n\nA rule above.\n", ["eng/Alpha", "eng/b", "eng/c"], None, None),
    }
    assert all("mentioned" not in wake.to.values() for wake in wiki.tester.wakes())
    assert set(folder.run(Export).values()) == {"unchanged"}


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-32", "cp1252"])
@pytest.mark.parametrize("newline", ["\n", "\r\n", "\r"])
def test_encodings_and_line_ends_give_the_same_page(encoding, newline):
    data = "\n--- \ntitle: Zürich \n---\ncafé\n".replace("\n", newline).encode(encoding)
    parsed = page_file.parse(page_file.decode(data, encoding.removesuffix("-sig")))
    assert (parsed.fields, parsed.body) == ({"title": "Zürich"}, "café\n")


def test_bad_files_refuse_the_whole_import_with_names_and_lines(folder):
    bad = {
        "a.md:3": "---\nx: 1\ntitle: a: b\n---\n",
        "b.md:2": b"fine\ncaf\xe9",
        "c.md:1": "---\ntitle: open\n",
        "d.md:2": "---\nreview_by: 01/02/2027\n---\n",
        "e.md:3": "---\ntitle: e\ntitle: f\n---\n",
        "f.md:1": "x" * (2**20 + 1),
        "g.md:2": "a\n\x00",
        "h.md:2": "---\ntitle: [a]\n---\n",
        "i.md:1": "---\ntitle: i\n" + "a: [b]\n" * 10_000 + "---\n",
        "j.md:2": '---\ntitle: "\\UFFFFFFFF"\n---\n',
    }
    folder.put("good.md", "text")
    for place, content in bad.items():
        folder.put(place.partition(":")[0], content)
    assert sorted(problem.partition(": ")[0] for problem in folder.refused(Import)) == list(bad)


def test_an_unknown_owner_refuses_the_import(folder):
    folder.put("a.md", "fine")
    folder.put("b.md", "---\ntitle: b\nowner: zed\n---\n")
    assert folder.refused(Import) == (
        "b.md:3: there is no seat 'zed'; the seats are dev, qa; "
        "`--ignore-key owner` leaves the key in the text",
    )
    folder.run(Import, ignore_keys=["owner"])
    assert contents(folder.wiki)["b"] == ("---\nowner: zed\n---\n", [], None, None)


def test_a_change_on_one_side_is_kept_and_changes_on_both_are_refused(wiki, folder):
    a, b = wiki.new("a", "one"), wiki.new("b", "one")
    folder.run(Export)
    folder.append("a.md", " file")
    wiki.change(b, append="page")
    assert folder.run(Import) == {"a.md": "update", "b.md": "skip"}
    folder.append("a.md", " again")
    assert folder.run(Export) == {"a.md": "skip", "b.md": "write"}
    wiki.change(a, append="page")
    for kind in (Import, Export):
        (problem,) = folder.refused(kind)
        assert problem.startswith("a.md: both the file and the page have changed")
    folder.run(Import, force=True)
    assert (wiki.get(a).body, wiki.get(b).body) == ("one file again", "one\n\npage")


@pytest.mark.quick
def test_a_page_or_file_without_a_record_is_not_overwritten(wiki, folder):
    wiki.new("a", "page")
    folder.put("a.md", "file")
    assert "has no record of it" in folder.refused(Import)[0]
    assert "is not from an export" in folder.refused(Export)[0]


def test_an_empty_file_does_not_empty_its_page(wiki, folder):
    wiki.new("a", "page")
    folder.run(Export)
    folder.put("a.md", "")
    assert "the file is empty" in folder.refused(Import)[0]


def test_renames_moves_and_the_trash_reach_the_other_side(wiki, folder):
    a, b, c = (wiki.new(title) for title in "abc")
    folder.run(Export)
    folder.put("a/moved.md", folder.files()["b.md"].replace(b"title: b", b"title: B2"))
    (folder.path / "b.md").unlink()
    wiki.change(c, trashed=True)
    assert folder.run(Import) == {"a.md": "unchanged", "a/moved.md": "update", "c.md": "skip"}
    assert (wiki.get(b).title, wiki.get(b).parent) == ("B2", a)
    wiki.change(a, title="z")
    folder.run(Export)
    assert sorted(folder.files()) == ["z.md", "z/B2.md"]
    assert not (folder.path / "a").exists()


def test_an_import_that_stopped_does_the_rest_next_time(wiki, folder):
    for name in ("a.md", "a/b.md", "a/c.md"):
        folder.put(name, name)
    folder.writes_left = 2
    with pytest.raises(ConnectionError):
        folder.run(Import)
    folder.writes_left = 1
    assert list(folder.run(Import).values()) == ["unchanged", "unchanged", "create"]
    assert wiki.titles(parent="eng/a") == ["b", "c"]


def test_an_export_writes_and_removes_nothing_outside_its_folder(wiki, folder, tmp_path):
    id = wiki.new("a")
    folder.run(Export)
    wiki.new("b", parent=id)
    (folder.path / "a").symlink_to(tmp_path)
    assert "symbolic link is in the way" in folder.refused(Export)[0]
    saved = json.loads((folder.path / state.NAME).read_text())
    saved["pages"][id]["path"] = "../a.md"
    folder.put(state.NAME, json.dumps(saved))
    assert "outside the folder" in folder.refused(Export)[0]


def test_links_between_files_become_links_between_pages(wiki, folder):
    folder.put("guide/Fire drill.md", "[up](../start.md#top) [here](README.md) [up](../index.md)")
    folder.put("adr/README.md", "")
    folder.put(
        "start.md",
        '[`a`](guide/Fire%20drill.md "t") [b](adr/README.md) [c](gone.MD) ![d](pic.md) [e](e.png)\n'
        "[f](https://x.org/f.md) [g](//x.org/g.md) `[h](h.md)` [i](%00.md) [j](.md)",
    )
    folder.run(Import)
    start = wiki.get("eng/start")
    links = [(link.text, link.page) for link in start.links]
    assert links == [("Fire drill", "eng/Fire drill"), ("adr", "eng/adr"), ("gone", None)]
    assert [link.page for link in wiki.get("eng/Fire drill").links] == ["eng/start"]
    assert [page.page for page in start.backlinks] == ["eng/Fire drill"]


@pytest.mark.parametrize("name", ["guide", "Q: what?"])
def test_a_folder_gets_a_file_only_once_its_page_has_changed(wiki, folder, name):
    folder.put(f"{name}/a.md", "text")
    folder.run(Import)
    assert set(folder.run(Export).values()) == {"unchanged"}
    assert set(folder.files()) == {f"{name}/a.md"}
    wiki.change(f"eng/{name}", append="About it.")
    folder.run(Export)
    assert set(folder.files()) == {f"{name}/a.md", f"{name}.md"}
    assert set(folder.run(Import).values()) == {"unchanged"}


def notes(folder):
    job = Import(folder, folder.path)
    job.run()
    return {row["file"]: row["note"] for row in job.rows if row["note"]}


def test_titles_that_collide_get_their_folder_and_keep_it(wiki, folder):
    for name in ("billing/Overview", "search/overview", "old/search/Overview", "Tags/Clips"):
        folder.put(f"{name}.md", name)
    for name in ("Clips/a.md", "Clips/a.markdown", "team/team.md", "team/x.md"):
        folder.put(name, name)
    assert notes(folder)["search/overview.md"] == "titled 'overview (search)': 'overview' is taken"
    before = contents(wiki)
    assert {title: body for title, (body, *_) in before.items() if body} == {
        "Overview": "billing/Overview",
        "overview (search)": "search/overview",
        "Overview (old, search)": "old/search/Overview",
        "Clips (Tags)": "Tags/Clips",
        "a": "Clips/a.markdown",
        "a.md": "Clips/a.md",
        "team": "team/team.md",
        "x": "team/x.md",
    }
    assert before["x"][1] == ["eng/team"]
    assert set(folder.run(Export).values()) == {"unchanged"}
    folder.put("Overview.md", "later")
    assert set(folder.run(Import).values()) == {"create", "unchanged"}
    assert contents(wiki) == {**before, "Overview (2)": ("later", [], None, None)}


def test_front_matter_of_other_tools(wiki, folder):
    folder.put("a.md", "---\ntitle: Incident #42 review\n---\n")
    folder.put("b.md", "\n---\r\ntitle: B2\r\nowner: Ada Lovelace\r\n---\r\ntext\r\n")
    assert notes(folder) == {"a.md": "line 2: # starts a comment; put the title in double quotes"}
    assert contents(wiki)["B2"] == ("text\n", [], "qa", None)


@pytest.mark.parametrize(
    "link, title, stored",
    [
        ("[[Deploy]]", "Deploy", None),
        ("[a](ops/Deploy.md#top)", "Deploy", None),
        ("[[ops/Deploy]]", "Deploy", "[[Deploy|ops/Deploy]]"),
        ("[[web/deploy.md#Undo|undo]]", "Deploy (web)", "[[Deploy (web)#Undo|undo]]"),
        ("| [[setup\\|how]] |", "Set up", "| [[Set up\\|how]] |"),
        ("![[Install]]", "Set up", "![[Set up|Install]]"),
        ("[`y`](setup.md)", "Set up", "[[Set up|`y`]]"),
        ("[y](/setup 'Title')", "Set up", "[[Set up|y]]"),
        ("[x](<ops/On call.md>)", "On call", "[[On call|x]]"),
        ("[z](ops/Backup%20(old).md)", "Backup (old)", "[[Backup (old)|z]]"),
        (r"[u](ops/a\_b.md)", "a_b", "[[a_b|u]]"),
        ("[w](web/)", "web", "[[web|w]]"),
        ("[r][Ref]\n\n[ref]: ./setup.md", "Set up", "[[Set up|r]]\n\n[ref]: ./setup.md"),
        ("[c](odd.md)", "[C] #1", "[c](%5BC%5D%20%231.md)"),
    ],
)
def test_a_link_to_a_file_leads_to_its_page(wiki, folder, link, title, stored):
    for name in ("ops/Deploy", "web/Deploy", "ops/On call", "ops/Backup (old)", "ops/a_b"):
        folder.put(f"{name}.md", "")
    folder.put("setup.md", "---\ntitle: Set up\naliases: [Install]\n---\n")
    folder.put("odd.md", "---\ntitle: '[C] #1'\n---\n")
    code = "\n`[[setup]]`\n```\n[[setup]]\n```\n"
    folder.put("Home.md", link + code)
    folder.run(Import)
    home = wiki.get("eng/Home")
    assert [one.page for one in home.links] == [f"eng/{title}"]
    assert home.body == (stored or link) + code
    assert set(folder.run(Import).values()) == set(folder.run(Export).values()) == {"unchanged"}


def test_links_that_lead_nowhere_are_reported(wiki, folder):
    wiki.new("There")
    others = "[[There]] [[#Top]] [[ops/Elsewhere]] ![[a.png]] [b](b.pdf) [c](https://x.org/c.md)"
    folder.put("a.md", f"[[Gone]] [x](sub/lost.md) [[Gone]] {others}")
    assert notes(folder) == {"a.md": "no page for: Gone, sub/lost.md"}
