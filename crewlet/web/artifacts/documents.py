"""The HTML that the listener writes itself: the page of a share, and rendered Markdown."""

from html import escape
from typing import Final
from urllib.parse import quote

from crewlet.features.artifacts.files.results import ArtifactDetail

_SHOWN: Final = ("text/", "image/", "audio/", "video/", "application/json")

_STYLE: Final = """
:root { color-scheme: light dark; font: 16px/1.55 system-ui, sans-serif }
body { margin: 0; background: Canvas; color: CanvasText }
article { max-width: 46rem; margin: 0 auto; padding: 1rem }
img { max-width: 100% } pre { overflow: auto } table { border-collapse: collapse }
td, th { border: 1px solid GrayText; padding: .25rem .6rem }
.share { display: flex; flex-direction: column; height: 100vh }
header { display: flex; flex-wrap: wrap; gap: .25rem 1rem; align-items: baseline;
  padding: .6rem 1rem; border-bottom: 1px solid GrayText; overflow-wrap: anywhere }
h1.title { font-size: 1rem; margin: 0 auto 0 0 }
iframe { flex: 1; width: 100%; border: 0; background: white }
"""


def _document(title: str, body: str) -> str:
    return (
        '<!doctype html><html lang="en"><meta charset="utf-8">'
        '<meta name="viewport" content="width=device-width">'
        f"<title>{escape(title)}</title><style>{_STYLE}</style>{body}</html>"
    )


def is_shown(kind: str) -> bool:
    """Whether a browser shows this type in a sandboxed frame. It does not show a PDF there."""
    return kind.startswith(_SHOWN)


def share_page(artifact: ArtifactDetail, files_url: str, chosen: str) -> str:
    """Return the page that frames the file `chosen`, or the entry file if that is unknown."""
    types = {file.path: file.type for file in artifact.files}
    path = chosen if chosen in types else artifact.entry
    address = escape(f"{files_url}{quote(path)}")
    links = "".join(f'<li><a href="?file={quote(one)}">{escape(one)}</a></li>' for one in types)
    file_menu = f"<details><summary>{len(types)} files</summary><ul>{links}</ul></details>"
    view = f'<iframe sandbox="allow-scripts" title="{escape(path)}" src="{address}"></iframe>'
    if not is_shown(types[path]):
        view = f'<article><p>Download <a href="{address}">{escape(path)}</a> to open it.</article>'
    return _document(
        artifact.title,
        f'<body class="share"><header><h1 class="title">{escape(artifact.title)}</h1>'
        f"<span>Version {artifact.version}, {artifact.at:%Y-%m-%d}</span>"
        f'{file_menu * (len(types) > 1)}<a href="{address}">Download</a></header>{view}',
    )


def markdown_page(path: str, text: str) -> str:
    from markdown_it import MarkdownIt

    parser = MarkdownIt("commonmark", {"html": False}).enable(["table", "strikethrough"])
    return _document(path, f"<article>{parser.render(text)}</article>")
