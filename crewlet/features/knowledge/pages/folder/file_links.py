"""Makes the links between the files of an import lead to their pages.

A page's links name titles. A link that names a file in another way is therefore rewritten in the
page's text, where it survives later edits. The files stay as they are.
"""

import posixpath
import re
from collections import defaultdict
from collections.abc import Collection
from typing import Final
from urllib.parse import quote, unquote

from msgspec.structs import replace

from crewlet.features.knowledge.pages import markup, names
from crewlet.features.knowledge.pages.folder import page_file
from crewlet.features.knowledge.pages.folder.file_names import INDEX_STEMS, SUFFIXES
from crewlet.features.knowledge.pages.folder.scan import Local

_LABEL: Final = r"(?:[^\[\]\n]|\[[^\[\]\n]{0,100}+\]){0,500}+"
_TARGET: Final = r"<[^<>\n]{1,500}+>|(?:[^\s()\\]|\\.|\([^\s()]{0,100}+\)){1,500}+"
_TITLE: Final = r"""(?: ++(?:"[^"]{0,200}+"|'[^']{0,200}+'|\([^()]{0,200}+\)))?"""
_LINK: Final = re.compile(
    r"``[^`]++``|`[^`]++`"
    r"|\[\[(?P<name>[^\[\]\n|]{1,300}+)(?:\|(?P<shown>[^\[\]\n]{0,300}+))?\]\]"
    rf"|(?<![!\\])\[(?P<label>{_LABEL})\]"
    rf"(?:\( *+(?P<target>{_TARGET}){_TITLE} *+\)|\[(?P<reference>[^\[\]\n]{{0,200}}+)\]|(?!:))"
)
"""A link in any form: `[[name|shown]]`, `[label](target)`, `[label][reference]` or `[label]`.

Inline code matches too, without a group, so that links inside it are left alone.
"""

_DEFINITION: Final = re.compile(rf"^ {{0,3}}\[([^\[\]\n^]{{1,200}}+)\]: *+({_TARGET})", re.M)
"""The definition of a reference, `[reference]: target`."""

_URL: Final = re.compile(r"[A-Za-z][\w+.-]*:|//")
_OTHER_FILE: Final = re.compile(r"\.(?!md$|markdown$)[a-z][a-z0-9]{1,5}$|\.3gp$", re.I)
"""The suffix of a file that is not Markdown, such as an image. A link to it is not dead."""


class FileLinks:
    """Rewrites the links in the `files` of one import.

    `titles` has the canonical titles of the pages that the space has already, and `spaces` the keys
    of the company's spaces.
    """

    def __init__(
        self, files: list[Local], titles: Collection[str], spaces: Collection[str]
    ) -> None:
        self._spaces = spaces
        self._titles = {*titles, *(names.canonical(file.title) for file in files)}
        self._by_path: dict[str, Local] = {}
        self._by_end: dict[str, list[Local]] = defaultdict(list)
        self._by_alias: dict[str, Local] = {}
        for file in files:
            for path in {_path_key(file.path), _path_key(file.base_path)}:
                self._by_path.setdefault(path, file)
                parts = path.split("/")
                for start in range(len(parts)):
                    self._by_end["/".join(parts[start:])].append(file)
            for alias in page_file.aliases(file.body or ""):
                self._by_alias.setdefault(names.canonical(alias), file)

    def linked(self, file: Local) -> Local:
        """Return the file with its links rewritten. Its `dead_links` are those to no page."""
        if not file.body or "[" not in file.body:
            return file
        defined = {names.canonical(key): to for key, to in _DEFINITION.findall(file.body)[::-1]}
        dead: dict[str, None] = {}
        body = "\n".join(
            line if is_code else _LINK.sub(lambda link: self._link(link, file, defined, dead), line)
            for line, is_code in markup.lines(file.body)
        )
        if len(body.encode()) > names.MAX_BODY_BYTES:
            return replace(file, notes=(*file.notes, "too large to have its links rewritten"))
        return replace(file, body=body, dead_links=tuple(dead))

    def _link(
        self, link: re.Match[str], file: Local, defined: dict[str, str], dead: dict[str, None]
    ) -> str:
        """Return the text that replaces one link in `file`.

        `defined` maps the file's references to their targets. A link to no page is added to `dead`.
        """
        if is_wiki := link["name"] is not None:
            target = link["name"].removesuffix("\\").strip()
            label = link["shown"] or target
        else:
            label = link["label"] or ""
            target = link["target"] or defined.get(names.canonical(link["reference"] or label), "")
            target = re.sub(r"\\([\W_])", r"\1", target.removeprefix("<").removesuffix(">"))
        name, _, section = target.partition("#")
        if not name or (not is_wiki and _URL.match(name)):
            return link[0]
        name = name if is_wiki else unquote(name.partition("?")[0])
        found = self._find(name, file, is_wiki=is_wiki)
        # The text of an exported file is its page's, whose links name titles already.
        if found is not None and page_file.ID not in file.fields:
            in_table = link.string.lstrip().startswith("|") or "\\|" in link[0]
            for text in (link[0], *_link_spellings(found.title, section, label, in_table=in_table)):
                if self._link_targets(text) == [("", names.canonical(found.title))]:
                    return text
        resolves = any(
            space or title in self._titles for space, title in self._link_targets(link[0])
        )
        if not resolves and (found is not None or not _OTHER_FILE.search(name)):
            dead[name] = None
        return link[0]

    def _link_targets(self, text: str) -> list[tuple[str, str]]:
        """Return the space and canonical title of each link that a page would find in `text`."""
        return [(link.space, link.canonical) for link in markup.links(text, self._spaces)]

    def _find(self, name: str, source: Local, *, is_wiki: bool) -> Local | None:
        """Return the imported file that the link `name` in `source` means, or None.

        Look beside `source`, then in the top folder, and then, as Obsidian does, in any folder and
        among the files' aliases.
        """
        here = posixpath.dirname(source.path)
        key = _path_key(name)
        found = self._by_path.get(_path_key(posixpath.join(here, name))) or self._by_path.get(key)
        if (found is None and key not in INDEX_STEMS) or (is_wiki and found and found.body is None):
            ends = self._by_end.get(key, ())
            found = min(ends, key=lambda one: (one.body is None, one.path.count("/")), default=None)
        if found is None and is_wiki and names.canonical(name) not in self._titles:
            return self._by_alias.get(names.canonical(name))
        return found


def _path_key(path: str) -> str:
    """Return the form in which paths are compared: canonical, and without a Markdown suffix."""
    stem, suffix = posixpath.splitext(path := posixpath.normpath(path).strip("/"))
    return names.canonical(stem if suffix.lower() in SUFFIXES else path)


def _link_spellings(title: str, section: str, label: str, *, in_table: bool) -> tuple[str, str]:
    """Return a wiki link and a Markdown link to a title.

    The second is needed for a title that contains brackets, a bar or a hash.
    """
    bar = "\\|" if in_table else "|"
    anchor = f"#{section}" if section else ""
    as_file = f"[{label}]({quote(title, safe='')}.md{quote(anchor, safe='#%')})"
    return f"[[{title}{anchor}{bar}{label}]]", as_file
