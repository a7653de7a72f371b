"""Turns a server's answer into a `ToolResult`. It loads the `mcp` package. No I/O."""

import base64
import json
from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import Any

from mcp import types

from crewlet.agents.calls.masks import masked_lines
from crewlet.agents.tools.images import MAX_IMAGES, image_of
from crewlet.agents.tools.limits import MAX_RESULT_CHARS, cut
from crewlet.common.redaction import redacted
from crewlet.turns.contract.tool import Image, ToolResult

_Contents = types.TextResourceContents | types.BlobResourceContents


def result_of(result: types.CallToolResult) -> ToolResult:
    """Convert a tool's result. Structured content is added as JSON unless the text has it."""
    parts = _ResultBuilder()
    texts = [parts.block(block) for block in result.content]
    data = result.structured_content
    own = [block.text for block in result.content if isinstance(block, types.TextContent)]
    if data is not None and not _holds(own, data):
        texts.append(json.dumps(data, ensure_ascii=False, separators=(",", ":")))
    return parts.result(texts, failed=result.is_error)


def resource_of(result: types.ReadResourceResult) -> ToolResult:
    parts = _ResultBuilder()
    named = len(result.contents) > 1
    return parts.result(parts.contents(each, named=named) for each in result.contents)


def index_of(resources: Sequence[types.Resource | types.ResourceTemplate], more: str) -> ToolResult:
    """List resources and templates. `more` is the cursor of the next page, or empty."""
    lines = [
        _described(each.uri if isinstance(each, types.Resource) else each.uri_template, each)
        for each in resources
    ]
    lines += [f"[there are more: call again with cursor={json.dumps(more)}]"] if more else []
    return _ResultBuilder().result(lines or ["The server lists no resources."])


class _ResultBuilder:
    """Collects the images of one result, and gives each block its text."""

    def __init__(self) -> None:
        self._images: list[Image] = []

    def result(self, texts: Iterable[str], *, failed: bool = False) -> ToolResult:
        blocks = [text for text in texts if text]
        whole = "\n".join(blocks)
        hidden = redacted(whole)
        masked = frozenset[str]() if hidden == whole else masked_lines(blocks)
        text = cut(hidden, MAX_RESULT_CHARS)
        return ToolResult(text, failed=failed, images=tuple(self._images), masked=masked)

    def block(self, block: types.ContentBlock) -> str:
        match block:
            case types.TextContent():
                return block.text
            case types.ImageContent():
                return self._binary(block.data, block.mime_type, "image")
            case types.EmbeddedResource():
                return self.contents(block.resource, named=False)
            case types.ResourceLink():
                return f"[link to {_described(block.uri, block)}]"
        return f"[{block.type} content ({block.mime_type}) was left out]"

    def contents(self, contents: _Contents, *, named: bool) -> str:
        if isinstance(contents, types.TextResourceContents):
            text = contents.text
        else:
            text = self._binary(contents.blob, contents.mime_type or "", contents.uri)
        return f"[{contents.uri}]\n{text}" if named else text

    def _binary(self, encoded: str, media_type: str, name: str) -> str:
        """Return the text that stands for base64 content, and collect it if it is an image.

        Content that is really text is returned as such. Anything else becomes a note that it was
        left out.
        """
        try:
            data = base64.b64decode("".join(encoded.rpartition(",")[2].split()) + "==")
        except ValueError:
            return f"[{name} was left out: it is not base64]"
        size = f"{max(1, round(len(data) / 1000))} KB"
        try:
            image = image_of(data)
        except ValueError as error:
            with suppress(UnicodeError):  # such as SVG or CSV
                if (text := data.decode()) and "\0" not in text:
                    return text
            return f"[{name} ({media_type or 'binary'}, {size}) was left out: {error}]"
        if len(self._images) == MAX_IMAGES:
            return f"[{name} was left out: a result may have {MAX_IMAGES} images]"
        self._images.append(image)
        return f"[image {len(self._images)}: {image.media_type}, {size}]"


def _described(uri: str, about: types.Resource | types.ResourceTemplate) -> str:
    size = getattr(about, "size", None)
    facts = (about.mime_type, size is not None and f"{size} bytes", about.description)
    more = "; ".join(fact for fact in facts if fact)
    return f"{about.title or about.name}: {uri}" + (f" ({more})" if more else "")


def _holds(texts: Sequence[str], data: Any) -> bool:
    """Whether the texts already contain the structured content `data`, in one of the usual forms.

    SDKs wrap a plain value as `{"result": VALUE}`, so the wrapped value counts too.
    """
    if not texts:
        return False
    wraps = isinstance(data, dict) and len(data) == 1
    values = [_decoded(text) for text in texts]
    forms = [*texts, *values, texts, values, [{"type": "text", "text": text} for text in texts]]
    if data in forms or (wraps and next(iter(data.values())) in forms):
        return True
    written = json.dumps(data, ensure_ascii=False)
    return isinstance(data, dict) and "".join(written.split()) in "".join("".join(texts).split())


def _decoded(text: str) -> Any:
    try:
        return json.loads(text)
    except ValueError, RecursionError:
        return text
