"""Makes the titles of imported files unique.

If `api/setup.md` and `web/setup.md` are both titled "Setup", the second becomes "Setup (web)".
"""

from collections.abc import Iterator
from itertools import count

from msgspec.structs import replace

from crewlet.features.knowledge.pages import names
from crewlet.features.knowledge.pages.folder.page_file import ID
from crewlet.features.knowledge.pages.folder.scan import Local
from crewlet.features.knowledge.pages.folder.state import State


def with_unique_titles(files: list[Local], state: State) -> list[Local]:
    """Return the files, with folders or a number added to each title that another file has.

    A file keeps the title of its last import, so that a new file renames no page. Otherwise the
    plain title goes to a file that was exported from a page, and then to the one nearest to the
    top.
    """
    last_titles = {page.base_path: page.title for page in state.pages.values()}
    ordered = sorted(files, key=lambda one: (ID not in one.fields, one.base_path.count("/")))
    titles: dict[str, str] = {}
    taken: set[str] = set()

    def give(file: Local, title: str) -> bool:
        """Give the file this title if it has none and the title is free.

        Return whether it has one.
        """
        if file.base_path not in titles and names.canonical(title) not in taken:
            titles[file.base_path] = title
            taken.add(names.canonical(title))
        return file.base_path in titles

    for file in ordered:
        if (title := last_titles.get(file.base_path)) and _is_form_of(file, title):
            give(file, title)
    for file in ordered:
        give(file, file.title)
    for file in ordered:
        # `any` stops at the first title that is free.
        any(give(file, _with_suffix(file.title, suffix)) for suffix in _suffixes(file, count(2)))
    return [_retitled(file, titles[file.base_path]) for file in files]


def _suffixes(file: Local, numbers: Iterator[int]) -> Iterator[str]:
    """Yield what may be added to the file's title: ever more of its folders, and then `numbers`.

    Folders are joined by commas, because a slash in a link can name a space.
    """
    folders = [one for one in file.base_path.split("/")[:-1] if one.isprintable()]
    for start in reversed(range(len(folders))):
        yield ", ".join(folders[start:])[-names.MAX_TITLE_CHARS // 2 :]
    yield from map(str, numbers)


def _with_suffix(title: str, suffix: str) -> str:
    return f"{title[: names.MAX_TITLE_CHARS - len(suffix) - 3]} ({suffix})"


def _is_form_of(file: Local, title: str) -> bool:
    """Whether `title` is the file's own title, or that title with an addition from `_suffixes`."""
    number = title.rpartition("(")[2].removesuffix(")")
    parts = _suffixes(file, iter([int(number)] if number.isdecimal() else []))
    added = ID not in file.fields and any(
        title == _with_suffix(file.title, suffix) for suffix in parts
    )
    return title == file.title or added


def _retitled(file: Local, title: str) -> Local:
    if title == file.title:
        return file
    note = f"titled {title!r}: {file.title!r} is taken"
    return replace(file, title=title, retitled=True, notes=(*file.notes, note))
