"""Artifacts and shared tables in Chromium, on listeners that the test starts."""

import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from tests.web.dashboard import site

pytestmark = [pytest.mark.long, pytest.mark.certifies(235), pytest.mark.timeout(300)]

PAGE = """<!doctype html><link rel="stylesheet" href="a.css"><p id="said">waiting</p>
<script type="module" src="a.js"></script>"""

SCRIPT = """
const said = { own: await (await fetch("data.txt")).text(), origin: self.origin };
const ended = (tag, name, url, more = {}) => new Promise((done) => document.body.append(
  Object.assign(document.createElement(tag), { [name]: url, onload: done, onerror: done }, more)));
for (const url of TARGETS) {
  await fetch(url, { credentials: "include", mode: "no-cors" }).catch(() => {});
  await fetch(url, { method: "POST", mode: "no-cors", body: "x" }).catch(() => {});
  await ended("img", "src", url);
  await ended("script", "src", url);
  await ended("link", "href", url, { rel: "stylesheet" });
  await ended("iframe", "src", url);
  navigator.sendBeacon(url, "x");
  await new Promise((done) => { new WebSocket(url.replace("http", "ws")).onerror = done; });
  const form = Object.assign(document.createElement("form"), { action: url });
  document.body.append(form);
  form.submit();
  window.open(url);
  try { top.location = url; } catch { said.top = "refused"; }
}
try { said.cookie = document.cookie; } catch { said.cookie = "refused"; }
document.getElementById("said").textContent = Object.values(said).join(" ");
"""


@pytest.fixture(scope="module")
def node(browser):
    with site.running(f"{site.QUIET}project: ENG\nartifacts: true\n") as running:
        yield running


@pytest.fixture
def second_server():
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            server.paths.append(self.path)
            self.send_response(204)
            self.end_headers()

        do_POST = do_GET

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.paths, server.url = [], f"http://127.0.0.1:{server.server_port}"
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


def publish(node, files, **more):
    given = [{"path": path, "text": text} for path, text in files.items()]
    return node.call("state.write", verb="artifact.publish", args={"files": given, **more})[0]


def test_a_page_runs_its_scripts_and_reaches_no_other_server(node, open_tab, second_server):
    tab, answered = open_tab(node), []
    tab.context.on("response", lambda one: "probe" in one.url and answered.append(one.url))
    targets = [f"{tab.base}seats?probe", f"{second_server.url}/probe"]
    script = SCRIPT.replace("TARGETS", str(targets))
    files = {"index.html": PAGE, "a.js": script, "a.css": "p {color: red}", "data.txt": "own"}
    id = publish(node, files)["id"]
    link = node.text("artifact", "share", id).strip()
    for address in (f"{tab.base}#/artifacts/{id}", link):
        tab.page.goto(address)
        said = tab.page.frame_locator("iframe").first.locator("#said")
        said.filter(has_text="own null refused refused").wait_for()
        assert said.evaluate("p => getComputedStyle(p).color") == "rgb(255, 0, 0)"
        with tab.page.expect_console_message(
            lambda one: "/probe-away" in one.text or "frame-src" in one.text
        ):
            said.evaluate("(p, url) => { location = url }", f"{second_server.url}/probe-away")
        assert tab.page.url == address
    with tab.page.expect_download() as download:
        tab.page.get_by_role("link", name="Download").click()
    assert download.value.path().read_text() == PAGE
    # The control shows that a request of this browser would have been seen.
    tab.page.evaluate("url => { location = url }", f"{second_server.url}/control")
    site.until(lambda: second_server.paths, 20)
    assert (second_server.paths, answered) == (["/control"], [])


def test_a_second_import_adds_no_row(node):
    node.text("data", "import", "twice", "-", typed="ID,Name\n1,a\n2.0,b\n2.1,c\n")
    node.text("data", "import", "twice", "-", typed="ID,Name\n1.0,x\n2.0,y\n")
    (found,) = node.call("state.read", verb="data.get", args={"store": "twice"})
    assert [row["values"] for row in found["rows"]] == [{"Name": name} for name in "xyc"]


def test_a_person_finds_an_artifact_in_its_item_adds_a_version_and_shares_it(node, open_tab, axe):
    key = node.cli("work", "new", "Report on March")["key"]
    files = {"README.md": "# March\n\nSales **rose**.", "sales.csv": "a,b\n1,2\n"}
    publish(node, files, title="March report", item=key)
    tab = open_tab(node)
    page = tab.page
    tab.go(f"/work/{key}").locator(".thread").get_by_role("link", name="March report").wait_for()
    tab.shot("item-artifacts")
    page.locator(".thread").get_by_role("link", name="March report").click()
    page.locator("main strong", has_text="rose").wait_for()
    tab.shot("artifact")
    assert tab.violations(axe) == []
    page.get_by_role("button", name="New version").click()
    file = {"name": "index.html", "mimeType": "text/html", "buffer": "<h1>Märzé".encode()}
    page.get_by_label("Files", exact=True).set_input_files(file)
    page.get_by_role("button", name="Publish", exact=True).click()
    page.frame_locator("iframe").get_by_text("Märzé").wait_for()
    page.get_by_role("button", name="Share").click()
    page.get_by_role("button", name="Make link").click()
    link = page.get_by_label("Link", exact=True).input_value()
    page.get_by_role("button", name="Close").click()
    assert page.request.get(link).status == 200
    tab.shot("artifact-framed")
    page.get_by_role("button", name="End all").click()
    page.get_by_text("The links no longer work").wait_for()
    assert page.request.get(link).status == 404
    tab.go("/artifacts").get_by_role("link", name="March report").wait_for()
    tab.shot("artifacts")
    assert tab.violations(axe) == []


def test_a_person_filters_orders_and_changes_a_table(node, open_tab, axe):
    sheet = "name,score,due,won\nAcme,3,2027-01-05,true\n<b class=planted>,9,,false\nZed,5,,\n"
    node.text("data", "import", "leads", "-", typed=sheet)
    tab = open_tab(node)
    page = tab.page
    tab.go("/data").get_by_role("link", name="leads").click()
    page.get_by_role("button", name="Edit row 1").click()
    page.get_by_label("score", exact=True).fill("7")
    page.get_by_role("button", name="Save").click()
    page.get_by_role("cell", name="7", exact=True).wait_for()
    tab.shot("store")
    assert tab.violations(axe) == []
    page.get_by_role("link", name="score").click()
    page.get_by_label("Filter", exact=True).fill("score>=5; name~e")
    page.get_by_text("3 of 3 rows").wait_for()
    assert page.locator("tbody [data-label=score]").all_inner_texts() == ["5", "7", "9"]
    first = node.cli("data", "get", "leads")[0]["values"]
    assert first == {"name": "Acme", "score": 7, "due": "2027-01-05", "won": True}
