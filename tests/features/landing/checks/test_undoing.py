"""Which merges take back what the base has gained. On real git, without a node."""

import asyncio

import pytest

from crewlet.agents.workspaces.clone import BareClone
from crewlet.agents.workspaces.repository import Repository
from crewlet.features.landing.checks.judging import undoing
from tests.agents.workspaces.conftest import sh

pytestmark = [pytest.mark.real, pytest.mark.certifies(1340)]

SHOP = """\
TITLE = "Shop"
PRICE = 10


def total(items):
    log(items)
    return sum(items)


def may_refund(user):
    return user.is_known
"""
START = """git init -qb main; git config user.name Ada; git config user.email ada@example.org
printf '\\0one' > logo.png; ln -s shop.py link; printf 'Add carts' > NEWS"""
COMMIT = "git add -A; git commit -q --allow-empty -m"

OWN = "sed -i 1s/Shop/Store/ shop.py"
REMARK = "sed -i '1s/$/  # shown/' shop.py"
STRICTER = "sed -i s/is_known/is_staff/ shop.py"
AUDIT = "sed -i '10a\\    audit(user)' shop.py"
TAX = "printf '\\n\\ndef tax(items):\\n    return RATE\\n' >> shop.py"
FEE = "printf '\\n\\ndef fee(items):\\n    return 2\\n' >> shop.py"

SQUASH = "git reset -q --soft main"
MERGE = "git merge -q main || true"
OURS = f"{MERGE}; git checkout --ours shop.py"
REBASE = "git rebase main || true; {}; git add -A; GIT_EDITOR=true git rebase --continue"
BOTH = "sed -i '/^[<=>]\\{7\\}/d' shop.py"
REDONE = f"git checkout main shop.py; {OWN}"

GAINS = {
    "line": (STRICTER, "shop.py"),
    "next line": ("sed -i s/10/12/ shop.py", "shop.py"),
    "added line": (AUDIT, "shop.py"),
    "deleted line": ("sed -i /log/d shop.py", "shop.py"),
    "moved line": ("sed -i '6d;10a\\    log(items)' shop.py", "shop.py"),
    "indentation": ("sed -i '6s/^/    /' shop.py", "shop.py"),
    "added file": ("echo terms > 'ä *.md'", "ä *.md"),
    "empty file": ("touch empty", "empty"),
    "deleted file": ("rm NEWS", "NEWS"),
    "rename": ("mv shop.py store.py", "store.py"),
    "mode": ("chmod +x shop.py", "shop.py"),
    "binary": ("printf '\\0two' > logo.png", "logo.png"),
    "link": ("ln -sf NEWS link", "link"),
    "type": ("rm link; echo text > link", "link"),
    "submodule": (f"mkdir lib; git update-index --add --cacheinfo 160000,{'1' * 40},lib", "lib"),
}
SLIPS = {
    "ours": (f"{REMARK}; {STRICTER}", OWN, OURS),
    "strategy": (STRICTER, OWN, "git merge -q -s ours main"),
    "option": ("sed -i s/10/12/ shop.py", OWN, "git merge -q -X ours main"),
    "rebase": (f"{REMARK}; {AUDIT}", OWN, REBASE.format("git checkout --theirs shop.py")),
    "revert": (STRICTER, OWN, f"{MERGE}; git revert -n main"),
    "earlier text": (REMARK, f"{OWN}; {FEE}", f"{OURS}; sed -i s/Store/Shop/ shop.py"),
    "both append": (TAX, FEE, OURS),
    "both append, squashed": (TAX, FEE, SQUASH),
    "added to the conflict": (f"{REMARK}; sed -i '1aDEBUG = False' shop.py", OWN, OURS),
    "own rename": (STRICTER, f"{OWN}; mv shop.py store.py", SQUASH),
    "deleted on the base": ("rm shop.py", OWN, MERGE),
}
HONEST = {
    "merge": (f"{REMARK}; {STRICTER}", OWN, f"{MERGE}; {REDONE}"),
    "rebase": (f"{REMARK}; {AUDIT}", OWN, REBASE.format(REDONE)),
    "own side of a line": (REMARK, OWN, OURS),
    "both append": (TAX, FEE, f"{MERGE}; {BOTH}"),
    "both add a file": ("echo one > a", "echo two > a", f"{MERGE}; echo both > a"),
    "same change": (STRICTER, f"{STRICTER}; {OWN}", MERGE),
    "edits the gain": (TAX, OWN, f"{MERGE}; sed -i s/items/goods/ shop.py"),
    "moves the gain": (TAX, OWN, f"{MERGE}; tail -2 shop.py > tax.py; sed -i '12,$d' shop.py"),
    "renames the file": (AUDIT, "mv shop.py store.py", MERGE),
    "renames a new file": ("echo terms > a", OWN, f"{MERGE}; mv a b"),
    "renames it twice": ("echo terms > a", OWN, f"{MERGE}; mv a b; {COMMIT} Move; mv b c"),
    "renames it in the merge": ("echo terms > a", OWN, "git merge -q --no-commit main; mv a b"),
    "renames a renamed file": ("mv NEWS a", OWN, f"{MERGE}; mv a b"),
    "deletes older lines": (AUDIT, "sed -i 5,7d shop.py", MERGE),
    "third picture": (GAINS["binary"][0], OWN, f"{MERGE}; printf '\\0three' > logo.png"),
    "no last line end": ("printf '\\nAdd tax' >> NEWS", OWN, f"{MERGE}; printf '\\nFees' >> NEWS"),
}


def undone(folder, gain, own, then):
    """Return the files by the subject of each commit of main that the branch would undo."""
    (folder / "shop.py").write_text(SHOP)
    sh(
        folder,
        f"""{START}; {COMMIT} Start; git tag start
        {gain}; {COMMIT} Gain
        git switch -qc work start; {own}; {COMMIT} Own
        {then}; {COMMIT} Then; git merge -q main""",
    )
    repository = Repository(str(folder), BareClone(folder / ".git"), {})
    found = asyncio.run(undoing.undone_by(repository, "start", "main", "work"))
    return {one.commit.subject: one.paths for one in found}


@pytest.mark.parametrize("name", GAINS)
def test_a_squash_onto_the_newer_base_undoes_each_kind_of_change(tmp_path, name):
    gain, path = GAINS[name]
    assert undone(tmp_path, gain, OWN, SQUASH) == {"Gain": [path]}


@pytest.mark.parametrize("name", sorted(GAINS.keys() - {"next line"}))
def test_a_clean_merge_undoes_nothing(tmp_path, name):
    assert undone(tmp_path, GAINS[name][0], OWN, "true") == {}


@pytest.mark.quick
@pytest.mark.parametrize("name", SLIPS)
def test_a_slip_is_found(tmp_path, name):
    assert undone(tmp_path, *SLIPS[name]) == {"Gain": ["shop.py"]}


@pytest.mark.quick
@pytest.mark.parametrize("name", HONEST)
def test_honest_work_undoes_nothing(tmp_path, name):
    assert undone(tmp_path, *HONEST[name]) == {}


@pytest.mark.quick
@pytest.mark.parametrize(
    ("gain", "own", "then"),
    [
        ("echo terms > a", "echo terms > b", "git merge -q -s ours main"),
        ("touch a", "touch b", "git merge -q -s ours main"),
        ("echo terms > a", "echo terms > b", f"{MERGE}; git revert -n main"),
        ("mv NEWS a", "mv NEWS b", "git merge -q -s ours main"),
    ],
    ids=["same bytes", "empty", "revert", "both rename"],
)
def test_an_equal_file_of_the_agent_is_no_rename(tmp_path, gain, own, then):
    assert undone(tmp_path, gain, own, then) == {"Gain": ["a"]}


def test_a_text_that_the_base_had_only_in_between_counts(tmp_path):
    gain = f"sed -i s/known/member/ shop.py; {COMMIT} First; sed -i s/member/staff/ shop.py"
    assert undone(tmp_path, gain, OWN, f"git merge -q main~; {SQUASH}") == {"Gain": ["shop.py"]}


def test_an_old_text_under_the_new_name_counts(tmp_path):
    gain = f"{STRICTER}; {COMMIT} First; mv shop.py store.py"
    found = undone(tmp_path, gain, OWN, f"{SQUASH}; mv shop.py store.py")
    assert list(found.values()) == [["store.py"]]


@pytest.mark.parametrize("limit", ["MAX_COMMITS", "MAX_PATH_CHARS"])
def test_a_commit_is_found_beyond_the_limits(tmp_path, monkeypatch, limit):
    monkeypatch.setattr(undoing, limit, 2)
    gain = f"echo terms > a; {COMMIT} First; {STRICTER}; {COMMIT} Second; {TAX}"
    assert undone(tmp_path, gain, OWN, f"{MERGE}; rm a") == {"First": ["a"]}
