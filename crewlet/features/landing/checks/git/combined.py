"""Combines the changes of several branches into one diff, such as those of a goal's parts.

A plain diff from the first commit to the last would also show what others merged in between. So it
is built file by file. If one branch changes a file from A to B and another from B to C, the diff
shows A to C. If someone else has changed the file in between, the two changes stay separate.
"""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from itertools import permutations

from crewlet.agents.workspaces.repository import Repository
from crewlet.features.landing.checks.git.diff import Diff, diff_of
from crewlet.features.landing.checks.git.listing import Entry, tree_with

type Span = tuple[str, str]
"""The commits before and after a change."""


async def combined(repository: Repository, spans: Iterable[Span], *, binary: bool) -> list[Diff]:
    """Return the diffs that together show all changes of the spans. Raises GitFailed and OSError.

    A diff can show a file only once. So the first diff has each file's first change, the second has
    the second change of the files that have one, and so on.
    """
    by_path = defaultdict[str, list[tuple[Entry, Entry]]](list)
    for start, end in spans:
        output = await repository.git(
            "diff-tree", "-r", "-z", "--ignore-submodules=none", start, end
        )
        # Each file has two fields: ":OLD_MODE NEW_MODE OLD_BLOB NEW_BLOB STATUS", and its path.
        fields = output.split("\0")
        for facts, path in zip(fields[::2], fields[1::2], strict=False):
            old_mode, new_mode, old, new, _ = facts.removeprefix(":").split()
            by_path[path].append((Entry(old_mode, "blob", old), Entry(new_mode, "blob", new)))
    # Layer N becomes the Nth diff. It maps a path to the file's entries before and after.
    layers = defaultdict[int, dict[str, tuple[Entry, Entry]]](dict)
    for path, changes in by_path.items():
        for index, change in enumerate(joined(changes)):
            layers[index][path] = change
    diffs = []
    for layer in layers.values():
        # git compares trees, so each side gets a tree with only these files.
        before = await tree_with(repository, ((path, one[0]) for path, one in layer.items()))
        after = await tree_with(repository, ((path, one[1]) for path, one in layer.items()))
        diffs.append(await diff_of(repository, before, after, binary=binary))
    return diffs


def joined[T](changes: Sequence[tuple[T, T]]) -> list[tuple[T, T]]:
    """Join changes (old, new) that continue each other: (A, B) and (B, C) become (A, C).

    Duplicates are left out, and so is a change that ends as it began.
    """
    left = list(changes)
    while pair := _continued(left):
        first, second = pair
        left[first] = (left[first][0], left[second][1])
        del left[second]
    return [(old, new) for old, new in dict.fromkeys(left) if old != new]


def _continued[T](changes: Sequence[tuple[T, T]]) -> tuple[int, int] | None:
    """Return the indexes of two changes of which the second begins where the first ends."""
    pairs = permutations(range(len(changes)), 2)
    return next(((a, b) for a, b in pairs if changes[a][1] == changes[b][0]), None)
