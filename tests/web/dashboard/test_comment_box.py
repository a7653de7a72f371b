"""Attachments, mentions, Stop and input methods in Chromium, with a checkout and a real node."""

import queue
from base64 import b64encode

import pytest

from tests.agents.workspaces.conftest import origin, sh  # noqa: F401 - a fixture
from tests.doubles import Answer, Vendor
from tests.features.supervision.board.test_attachments import PICTURE
from tests.web.dashboard import site
from tests.web.dashboard.test_thread import asked, looks
from tests.web.dashboard.test_work_pages import button, shows
from tests.web.dashboard.work_company import read

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(600)]

COMPANY = """
name: Lumen
project: LUM
artifacts: true
artifact_tools: none
models:
  main: {{openai: m, base_url: {url}/v1, context_tokens: 100000}}
handler: {{agent: {{models: [main]}}}}
roles:
  - {{name: Ada, kind: human}}
  - {{name: Writer, workspace: {{repo: "{repo}"}}}}
"""

GIVE = """(box, [how, name, type, data]) => {
  const files = new DataTransfer();
  files.items.add(new File([Uint8Array.from(atob(data), (c) => c.charCodeAt(0))], name, { type }));
  const options = { bubbles: true, cancelable: true, clipboardData: files, dataTransfer: files };
  box.dispatchEvent(new (how === "paste" ? ClipboardEvent : DragEvent)(how, options));
}"""
CONFIRM_WORD = """(box) => box.dispatchEvent(
  new KeyboardEvent("keydown", { key: "Enter", keyCode: 229, bubbles: true, cancelable: true }))"""


@pytest.fixture
def company(browser, origin):  # noqa: F811
    answers = queue.Queue()
    vendor = Vendor(lambda asked: answers.get(timeout=300))
    with vendor.serving(), site.running(COMPANY.format(url=vendor.url, repo=origin)) as running:
        yield running, vendor, answers


def has(box, text):
    check = "([box, text]) => box.value.includes(text) && box.checkValidity()"
    box.page.wait_for_function(check, arg=[box.element_handle(), text])


def test_a_person_attaches_mentions_stops_and_hires(open_tab, company, axe):
    running, vendor, answers = company
    tab = open_tab(running)
    main = tab.go("/work")
    tab.page.keyboard.press("c")
    tab.page.get_by_label("Title").fill("Fix the layout")
    box = tab.page.get_by_label("Description")
    box.evaluate(GIVE, ["paste", "shot.png", "image/png", b64encode(PICTURE).decode()])
    has(box, "![shot.png](#/artifacts/")
    button(tab.page, "File it").click()
    tab.page.wait_for_function("() => document.querySelector('img.attached')?.naturalWidth > 0")
    asked(vendor, 1)

    box = main.get_by_label("New comment")
    box.press_sequentially("@nobody @wri")
    box.press("Tab")
    assert box.input_value() == "@nobody @writer "
    box.evaluate(GIVE, ["drop", "log.txt", "text/plain", b64encode(b"Error 4711").decode()])
    has(box, "[log.txt]")
    chosen = {"name": "more.txt", "mimeType": "text/plain", "buffer": b"Error 815"}
    main.locator("input[type=file]").set_input_files(chosen)
    has(box, "[more.txt]")
    button(main, "Comment").click()
    shows(tab.page, "no agent or person is called @nobody")
    run = ("workspace_run", {"command": "echo half > half.txt"})
    answers.put(Answer(calls=[run, ("work_get", {"key": "LUM-1"})]))
    assert all(text in asked(vendor, 2) for text in ("Error 4711", "Error 815"))
    assert b64encode(PICTURE).decode() in str(vendor.seen[1].body)

    button(main, "Stop").click()
    shows(main, "stopped Writer")
    answers.put("All done.")
    button(main, "Retry").wait_for()
    assert read(running, "work.show", key="LUM-1")["comment_count"] == 1
    (checkout,) = running.call("workspace.ls")
    assert sh(checkout["path"], "git log -1 --format=%s -- half.txt") == "Keep unfinished work"
    box.press_sequentially("@")
    looks(tab, "thread-attachments", axe)

    box = tab.go("/chat").locator("textarea")
    box.fill("日本")
    assert box.evaluate(CONFIRM_WORD), "the page took the key"

    button(tab.go("/team"), "Hire").click()
    tab.page.get_by_label("Name", exact=True).fill("Editor")
    button(tab.page, "Preview").click()
    button(tab.page, "Apply").click()
    shows(tab.page, "Hired")
    assert running.call("company.show")[0]["seats"][-1]["own_repo"]
