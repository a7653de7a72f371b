"""Every part of a server's answer reaches the caller, or the caller is told."""

import base64
import json
import struct

import pytest
from mcp import types

from crewlet.agents.processes.stderr import LineSplitter
from crewlet.agents.tools import fields
from crewlet.agents.tools.results import result_of

ITEMS = {"items": ["kettle", "toaster"]}


def text(value):
    return {"type": "text", "text": value}


def png(width=2, height=2):
    return b"\x89PNG\r\n\x1a\n\0\0\0\rIHDR" + struct.pack(">II", width, height) + b"\xff"


def jpeg(width, height):
    return b"\xff\xd8\xff\xe0\0\x04..\xff\xc0\0\x11\x08" + struct.pack(">HH", height, width)


def image(data, kind="image/png"):
    return {"type": "image", "data": base64.b64encode(data).decode(), "mimeType": kind}


def blob(data, kind):
    encoded = base64.b64encode(data).decode()
    return {"type": "resource", "resource": {"uri": "x://a", "blob": encoded, "mimeType": kind}}


def read(*content, **more):
    return result_of(types.CallToolResult.model_validate({"content": list(content), **more}))


@pytest.mark.certifies(318)
@pytest.mark.parametrize("content", [[text("2 items")], [text("")], [], [image(png())]])
def test_structured_content_follows_a_text_that_lacks_it(content):
    last = read(*content, structuredContent=ITEMS).text.splitlines()[-1]
    assert json.loads(last) == ITEMS


@pytest.mark.parametrize(
    ("texts", "data"),
    [
        ([json.dumps(ITEMS, indent=2)], ITEMS),
        ([f"Found:\n{json.dumps(ITEMS, indent=2)}"], ITEMS),
        (["done"], {"result": "done"}),
        (["7"], {"result": 7}),
        (["a", "b"], {"result": ["a", "b"]}),
        (['{"a": 1}', '{"a": 2}'], {"result": [{"a": 1}, {"a": 2}]}),
    ],
)
def test_structured_content_is_not_repeated(texts, data):
    assert read(*map(text, texts), structuredContent=data).text == "\n".join(texts)


def test_images_get_their_true_type_and_a_line_in_the_text():
    result = read(text("a"), image(jpeg(9, 9)), blob(png(), "application/octet-stream"))
    assert result.text == "a\n[image 1: image/jpeg, 1 KB]\n[image 2: image/png, 1 KB]"
    assert base64.b64decode(result.images[1].data) == png()


@pytest.mark.parametrize(
    ("block", "told"),
    [
        (image(png(800, 9000)), "a side has 9000 pixels"),
        (image(jpeg(9000, 10)), "a side has 9000 pixels"),
        (image(b"BM\0\0", "image/bmp"), "(image/bmp, 1 KB) was left out"),
        (image(b"<svg/>", "image/svg+xml"), "<svg/>"),
        ({**image(b""), "data": "a"}, "it is not base64"),
        ({**image(b"x", "audio/wav"), "type": "audio"}, "audio content (audio/wav) was left out"),
        (blob(b"a,b\n1,2", "text/csv"), "a,b\n1,2"),
        (blob(b"%PDF\xff", "application/pdf"), "x://a (application/pdf, 1 KB) was left out"),
        ({"type": "resource_link", "name": "n", "uri": "x://a", "description": "d"}, "x://a (d)"),
    ],
)
def test_what_is_no_image_for_a_model_becomes_text(block, told):
    result = read(block)
    assert told in result.text and result.images == ()


def test_a_fifth_image_is_left_out_with_a_note():
    result = read(*[image(png())] * 5)
    assert len(result.images) == 4 and result.text.endswith("a result may have 4 images]")


@pytest.mark.certifies(318)
def test_unused_fields_are_derived_from_the_protocols_types():
    for kind, names in fields.USED.items():
        assert set(names.split()) <= set(kind.model_fields)
    unused = set(fields.all_unused())
    assert {
        "Tool.icons",
        "Tool.outputSchema",
        "AudioContent.data",
        "capabilities.prompts",
    } <= unused
    assert not {"CallToolResult.structuredContent", "ListToolsResult.ttlMs"} & unused
    sent = {"content": [{**text("a"), "annotations": {"priority": 1}}], "_meta": {"a": 1}}
    found = fields.unused_in(types.CallToolResult.model_validate(sent))
    assert found == {"TextContent.annotations", "CallToolResult._meta"} and found <= unused


@pytest.mark.parametrize(
    "stderr",
    [
        "  | ExceptionGroup: x\n  +-+---- 1 ----\n    | KeyError: 'a'\n    +------------------\n",
        "╭─ Traceback ─╮\n│ KeyError: 'a' │\n╰─────────────╯\n",
        "KeyError: 'a'\n=========\n",
        "KeyError: 'a'\n   ~~~^^^\n",
    ],
)
def test_a_frame_is_not_taken_for_the_error(stderr):
    lines = LineSplitter(lambda line: None)
    lines.feed(stderr.encode())
    assert lines.summary() == "KeyError: 'a'"
