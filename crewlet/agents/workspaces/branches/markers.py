"""Finds the markers of a conflict that a change adds."""

import re
from typing import Final

from crewlet.agents.workspaces.branch import files_in
from crewlet.agents.workspaces.tree import Tree

SIZE: Final = "7"
"""The length of a marker, unless the file has git's attribute `conflict-marker-size`."""


async def added_markers(tree: Tree, start: str, end: str) -> list[str]:
    """Return the files to which the change from `start` to `end` adds conflict markers.

    A line of `=` does not count, because it also underlines headings.
    """
    compare = ("diff-tree", "-r", "--find-renames", "--text", start, end)
    touching = ("-z", "--name-status", "--diff-filter=d", "-G^(<{7,}|>{7,})[[:space:]]")
    found = []
    for names in files_in(await tree.git(*compare, *touching)):
        attribute = await tree.git("check-attr", "conflict-marker-size", "--", names[-1])
        size = word if (word := attribute.split()[-1]).isdecimal() else SIZE
        patch = await tree.git("--literal-pathspecs", *compare, "--unified=0", "--", *names)
        lines = re.findall(r"(?m)^([-+])(<+|>+) ", patch)
        diff_signs = [sign for sign, marker in lines if str(len(marker)) == size]
        if diff_signs.count("+") > diff_signs.count("-"):
            found.append(names[-1])
    return found
