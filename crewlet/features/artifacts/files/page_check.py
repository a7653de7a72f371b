"""Warns of what will not work in a published web page. It searches the text, and runs nothing.

The dashboard shows such a page in a sandboxed frame, without network, storage, dialogs or forms.
"""

import posixpath
import re
from collections.abc import Collection, Iterator
from html import unescape
from typing import Final
from urllib.parse import unquote

CHECKED: Final = (".html", ".htm", ".js", ".mjs", ".css")
MAX_WARNINGS: Final = 10

_COMMENT: Final = re.compile(r"<!--.*?(?:-->|\Z)", re.S)
_SCRIPT: Final = re.compile(r"(<script\b[^<>]*>)(.*?)(?:</script|\Z)", re.I | re.S)
_HANDLER: Final = re.compile(r"""\son[a-z]{1,30}=("[^"]*"|'[^']*')""")
"""An event handler in an attribute, such as `onclick="..."`. The group is its code."""

_TAG: Final = re.compile(
    r"<(?:script|img|iframe|source|video|audio|link(?=[^<>]*stylesheet))\b[^<>]*>", re.I
)
"""A tag that makes the browser load a file."""

_SOURCE: Final = re.compile(r"""\s(?:src|href)\s*=\s*("[^"]*"|'[^']*'|[^\s>]+)""", re.I)
_ABSOLUTE_ADDRESS: Final = r"""((?:https?:|wss?:)?/[^\s"'`()]{1,500})"""
"""An address that is not relative: a URL, or a path that begins with a slash."""

_ADDRESS_IN_CODE: Final = re.compile(
    rf"""(?:fetch\(|import\(?|from|WebSocket\() ?["'`]{_ABSOLUTE_ADDRESS}"""
)
_ADDRESS_IN_STYLE: Final = re.compile(rf"""(?:url\(|@import )["']?{_ABSOLUTE_ADDRESS}""")

_SUBMIT: Final = re.compile(
    r"""(?i:\bonsubmit\s?[=:]|<form\b[^<>]*\saction=)|(?:Listener|\.on)\(\s?["']submit["']"""
)
"""Signs that a page submits a form, which the frame does not allow."""

_BLOCKED_FEATURES: Final = {
    re.compile(r"(localStorage|sessionStorage|indexedDB|document\.cookie)\b"): (
        "which throws an error in the frame; keep the state in variables, or catch the error"
    ),
    re.compile(r"(?<![\w.])(?:window\.)?(alert|confirm|prompt|window\.open)\("): (
        "which does nothing in the frame; show the content in the page"
    ),
}
"""Browser features that the frame blocks, each with the end of its warning."""


def problems(path: str, data: bytes, files: Collection[str]) -> list[str]:
    """Return warnings about the file `path`. `files` has all paths of the artifact."""
    found = dict.fromkeys(_problems(path, data.decode(errors="replace"), files))
    return [f"{path} {one}" for one in found if one][:MAX_WARNINGS]


def _problems(path: str, text: str, files: Collection[str]) -> Iterator[str]:
    """Yield each warning without the file's name. The same one may come several times."""
    code = text
    markup = ""
    if not path.lower().endswith("js"):
        text = _COMMENT.sub("", text)
        markup = _SCRIPT.sub(r"\1", text)
        code = "\n".join([*(body for _, body in _SCRIPT.findall(text)), *_HANDLER.findall(markup)])
    for pattern, why in _BLOCKED_FEATURES.items():
        yield from (f"uses {name}, {why}" for name in pattern.findall(code))
    if _SUBMIT.search(text):
        yield "has a form, which is never submitted in the frame; handle a button's click instead"
    sources = filter(None, map(_SOURCE.search, _TAG.findall(markup)))
    loaded = [unescape(one[1].strip("\"' ")) for one in sources]
    for address in (*loaded, *_ADDRESS_IN_CODE.findall(code), *_ADDRESS_IN_STYLE.findall(markup)):
        if why := _why_not_loaded(address, path, files):
            yield f"loads {address[:100]}, {why}"


def _why_not_loaded(address: str, page: str, files: Collection[str]) -> str:
    """Say why `page` cannot load this address, or return '' if it can."""
    if re.match(r"(?i)(https?:|wss?:)?//", address):
        return "but a page cannot reach the network; publish that file with it"
    if address.startswith("/"):
        return "but only relative paths work; begin it with ./ (in Vite, set base: './')"
    name = unquote(re.split(r"[?#]", address)[0])
    target = posixpath.normpath(posixpath.join(posixpath.dirname(page), name))
    is_file = name and ":" not in name and not name.endswith("/")
    return "which is not among the published files" if is_file and target not in files else ""
