"""The dashboard in Chromium behind nginx, with the settings that the guide prints."""

import contextlib
import re
import shutil
import socket
import subprocess
from urllib.parse import quote

import pytest

from tests.docs.pages import section
from tests.end_to_end.harness import until
from tests.web.dashboard import site
from tests.web.dashboard.browser import Tab, chromium, chromium_path
from tests.web.dashboard.test_work_pages import button, link, shows, titled
from tests.web.dashboard.work_company import COMPANY, read

GUIDE = section("guide/identity.md", "The dashboard behind a proxy")

NGINX = """
daemon off; master_process off; pid nginx.pid; error_log stderr;
events {{}}
http {{
  access_log off;
  client_body_temp_path body; proxy_temp_path proxy;
  fastcgi_temp_path fastcgi; uwsgi_temp_path uwsgi; scgi_temp_path scgi;
  server {{ listen 127.0.0.1:{port}; {location} }}
}}
"""


def free_port():
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return probe.getsockname()[1]


def listens(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@pytest.fixture(scope="module")
def rig():
    """A browser, a node, the proxy's port, and the guide's `location` block for that node."""
    if not shutil.which("nginx") or chromium_path() is None:
        pytest.skip("it needs nginx and chromium on PATH")
    inner, outer = free_port(), free_port()
    (location,) = re.findall(r"```nginx\n(.*?)```", GUIDE, re.DOTALL)
    node = f"dashboard: {{port: {inner}, url: 'http://localhost:{outer}/crewlet'}}"
    with site.running(COMPANY, node) as running, chromium() as browser:
        yield browser, running, outer, location.replace("18400", str(inner))


@contextlib.contextmanager
def behind_nginx(rig, folder, location):
    browser, running, port, _ = rig
    (folder / "nginx.conf").write_text(NGINX.format(port=port, location=location))
    with subprocess.Popen(["nginx", "-p", folder, "-c", "nginx.conf", "-e", "stderr"]) as nginx:
        try:
            until(lambda: listens(port), why="nginx listens")
            url = running.link()
            assert url.startswith(f"http://localhost:{port}/crewlet/#code=")
            with contextlib.closing(Tab(browser, url)) as tab:
                tab.context.set_default_timeout(60_000)
                yield tab
        finally:
            nginx.terminate()


def test_below_a_path_and_with_the_proxys_own_bearer_token(rig, tmp_path):
    _, running, _, location = rig
    own = 'proxy_set_header Authorization "Bearer of-the-proxy";\n  proxy_pass'
    with behind_nginx(rig, tmp_path, location.replace("proxy_pass", own)) as tab:
        urls = []
        tab.page.on("request", lambda request: urls.append(request.url))
        main = tab.go("/overview")
        running.call("send", handle="dev", text="Hello", conversation="a@b")
        shows(main.locator(".live-list"), "turn ended")
        shows(tab.go(f"/conversations/{quote('chat:a@b', safe='')}"), "Hello")
        link(tab.go("/pages?space=eng"), "New page").click()
        main.get_by_label("Title").fill("Long")
        main.get_by_label("Text", exact=True).fill("A part of a long text. " * 1000)
        button(main, "Save").click()
        titled(tab, "Long")
        assert read(running, "page.show", page="eng/Long")["version"] == 1
        assert [url for url in urls if not url.startswith(tab.base)] == []
        tab.check()


def test_without_the_upgrade_header_the_page_names_it_and_still_works(rig, tmp_path):
    bare = re.sub(r"proxy_(set_header|http_version) .*", "", rig[3])
    with behind_nginx(rig, tmp_path, bare) as tab:
        shows(tab.page.get_by_role("alert"), "Upgrade")
        shows(tab.page, "Nothing waits for you")
        tab.page.goto(f"{tab.base}#/overview")
        shows(tab.page, "This page needs the WebSocket")
