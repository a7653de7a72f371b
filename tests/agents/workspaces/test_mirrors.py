"""A package mirror that is set in the user's home works in the sandbox, without its password."""

import asyncio
import hashlib
import json
import shutil
import ssl
import threading
import zipfile
from base64 import b64encode
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer

import pytest
import uvloop

from benchmarks.task_projects import HOST
from crewlet.agents.gateway.mirror import login_for
from crewlet.agents.workspaces.sandbox.mirrors import (
    FILE_VARIABLES,
    VARIABLES,
    Mirror,
    UserMirrors,
    files_with_passwords,
)
from crewlet.company.proposals import propose
from crewlet.company.secret import Secret
from tests.agents.workspaces.conftest import needs_bwrap, sh
from tests.agents.workspaces.test_model_seat import Seat
from tests.agents.workspaces.test_reported_work import run

PASSWORD = "sesame-0123456789"
PAIR = b64encode(f"ada:{PASSWORD}".encode()).decode()
LOGIN = f"Basic {PAIR}"
PIP = "python3 -m pip download -q --disable-pip-version-check --retries 0 tiny && ls *.whl"
WHEEL = "tiny-1-py3-none-any.whl"


@pytest.fixture
def home(tmp_path, monkeypatch):
    for name in (*VARIABLES, *FILE_VARIABLES, "XDG_CONFIG_HOME"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    monkeypatch.setenv("no_proxy", "*")
    return tmp_path / "home"


def write(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


class Packages(SimpleHTTPRequestHandler):
    def send_head(self):
        if self.headers["authorization"] == self.server.login:
            return super().send_head()
        return self.send_error(401)

    def do_PUT(self):
        self.send_error(409 if self.headers["authorization"] else 401)


def fill(folder, url):
    """The package `tiny`, for Python, npm and Go."""
    package = {"name": "tiny", "version": "1.0.0"}
    write(folder, {"package/package.json": json.dumps(package)})
    sh(folder, "mkdir npm; tar czf npm/tiny.tgz package")
    digest = hashlib.sha1((folder / "npm/tiny.tgz").read_bytes()).hexdigest()
    package["dist"] = {"tarball": f"{url}/npm/tiny.tgz", "shasum": digest}
    listed = {"name": "tiny", "dist-tags": {"latest": "1.0.0"}, "versions": {"1.0.0": package}}
    files = {"npm/tiny": json.dumps(listed)}
    files["py/simple/tiny/index.html"] = f'<a href="../../{WHEEL}">{WHEEL}</a>'
    files["go/a.test/tiny/@v/v1.0.0.info"] = '{"Version": "v1.0.0"}'
    files["go/a.test/tiny/@v/v1.0.0.mod"] = "module a.test/tiny\n"
    write(folder, files | {"private": "text"})
    with zipfile.ZipFile(folder / "py" / WHEEL, "w") as wheel:
        wheel.writestr("tiny-1.dist-info/METADATA", "Metadata-Version: 2.1\nName: tiny\nVersion: 1")
        wheel.writestr("tiny-1.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true")
        wheel.writestr("tiny-1.dist-info/RECORD", "")


@pytest.fixture
def mirror(request, tmp_path, home, monkeypatch):
    """Serves a mirror, names it in the user's home, and gives its URL."""
    scheme, host, login = getattr(request, "param", ("https", HOST, LOGIN))
    with ThreadingHTTPServer((host, 0), partial(Packages, directory=tmp_path / "site")) as server:
        server.login = login
        if scheme == "https":
            sh(
                tmp_path,
                "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes"
                f" -subj /CN=a -addext subjectAltName=IP:{host} -keyout key.pem -out ca.pem",
            )
            tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            tls.load_cert_chain(tmp_path / "ca.pem", tmp_path / "key.pem")
            server.socket = tls.wrap_socket(server.socket, server_side=True)
            for name in ("PIP_CERT", "REQUESTS_CA_BUNDLE"):
                monkeypatch.setenv(name, str(tmp_path / "ca.pem"))
        address = f"{host}:{server.server_port}"
        url = f"{scheme}://{address}"
        own = f"{scheme}://ada:{PASSWORD}@{address}" if login else url
        fill(tmp_path / "site", url)
        files = {
            ".config/pip/pip.conf": f"[global]\nindex-url = {own}/py/simple",
            ".config/uv/uv.toml": f"[[index]]\nurl = '{own}/py/simple'\ndefault = true",
            ".config/go/env": f"GOPROXY={own}/go",
            ".npmrc": f"registry={url}/npm/\n//{address}/npm/:_auth={PAIR if login else ''}",
        }
        write(home, files)
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        yield url
        server.shutdown()


def output_of(tmp_path, script, **keys):
    (result,) = Seat(tmp_path, run(script), **({"network": ["mirrors"]} | keys)).work()
    return result


@needs_bwrap
@pytest.mark.real
@pytest.mark.parametrize(
    "mirror",
    [
        ("https", HOST, LOGIN),
        ("https", HOST, None),
        ("http", HOST, LOGIN),
        ("http", "127.0.0.1", None),
    ],
    ids=["with a password", "without one", "without TLS", "on this machine"],
    indirect=True,
)
@pytest.mark.certifies(1023)
def test_pip_downloads_from_the_mirror(tmp_path, origin, mirror):
    assert output_of(tmp_path, PIP, read=[]).endswith(f"{WHEEL}\n[exit code 0]")


INSTALLS = {
    "npm": ("npm init -y; npm i tiny && npm ci --cache c && cat *lock*", "{}/npm/tiny.tgz"),
    "pnpm": ("pnpm add tiny && cat *lock*", "tiny@1.0.0"),
    "yarn": ("yarn add tiny && cat *lock*", "{}/npm/tiny.tgz"),
    "uv": ("uv init --bare --name a; uv add tiny && cat uv.lock", f"{{}}/py/{WHEEL}"),
}


@needs_bwrap
@pytest.mark.real
@pytest.mark.parametrize("tool", INSTALLS)
def test_other_tools_install_and_lock_the_mirrors_own_url(tmp_path, origin, mirror, tool):
    if not shutil.which(tool):
        pytest.skip(f"{tool} is not installed")
    script, locked = INSTALLS[tool]
    output = output_of(tmp_path, f"export npm_config_fetch_retries=0; {script}", read=[])
    assert output.endswith("[exit code 0]"), output
    assert locked.format(mirror) in output


@needs_bwrap
@pytest.mark.real
@pytest.mark.skipif(not shutil.which("go"), reason="Go is missing")
@pytest.mark.parametrize("mirror", [("https", "127.0.0.1", LOGIN)], indirect=True)
def test_go_reads_from_the_mirror(tmp_path, origin, mirror):
    output = output_of(tmp_path, "GOSUMDB=off go list -m a.test/tiny@v1.0.0", read=[])
    assert output == "a.test/tiny v1.0.0\n[exit code 0]"


@needs_bwrap
@pytest.mark.real
@pytest.mark.parametrize("keys", [{"read": []}, {"read": ["~"]}, {}])
@pytest.mark.certifies(1023)
def test_the_password_stays_out_of_the_sandbox(tmp_path, origin, mirror, home, keys):
    everything = f"env; find ~ {home} -type f | xargs cat"
    script = f"({everything}) 2>&1 | grep -c -e {PASSWORD[:6]} -e {PAIR[:8]}"
    assert output_of(tmp_path, script, **keys).startswith("0\n")


@needs_bwrap
@pytest.mark.real
@pytest.mark.certifies(1023)
def test_the_password_neither_publishes_nor_opens_other_paths(
    tmp_path, origin, mirror, monkeypatch
):
    # As in `crewlet up`. That loop has its own TLS.
    monkeypatch.setattr(asyncio, "run", partial(asyncio.run, loop_factory=uvloop.new_event_loop))
    requests = (f"{mirror}/npm/tiny", f"-X PUT {mirror}/npm/tiny", f"{mirror}/private")
    script = ";".join(f"curl -so /dev/null -w '%{{http_code}} ' {one}" for one in requests)
    assert output_of(tmp_path, script).startswith("200 401 401")


@needs_bwrap
@pytest.mark.real
@pytest.mark.certifies(1023)
def test_a_file_without_the_entry_does_not_reach_the_mirror(tmp_path, origin, mirror):
    script = f"curl -s -w '%{{http_connect}}' {mirror}/npm/tiny; echo $PIP_INDEX_URL"
    assert output_of(tmp_path, script, network=["open"]).startswith("403\n")


@pytest.mark.parametrize(
    ("line", "login"),
    [
        *((f"GET /a/{path}", LOGIN) for path in ("simple/b/", "files/b.whl?c", "@b%2fc", "b/-/b")),
        *((f"GET /a/{path}", "") for path in ("../b", "%2e%2e/b", "%252e%252e/b", "..;/b")),
        *((line, "") for line in ("GET /ab", "GET /a/-/npm/v1/tokens", "POST /a/b", "DELETE /a/b")),
    ],
)
@pytest.mark.certifies(1023)
def test_only_a_download_gets_the_password(line, login):
    assert login_for(*line.split(), [Mirror("https://m.test/a/simple/", Secret(LOGIN))]) == login


@pytest.mark.parametrize(
    ("files", "login"),
    [
        ({".npmrc": '@a:registry = "URL" ; ours\r\n//m.test/:_authToken=${NPM}'}, "Bearer t"),
        ({".npmrc": "registry=URL\n//m.test/other/:_authToken=t"}, None),
        ({".pip/pip.conf": "\ufeff[install]\nextra_index_url =\n https://pypi.org/\n URL"}, None),
        ({".config/uv/uv.toml": "index-url = 'URL'", ".pip/pip.conf": "no section"}, None),
        (
            {
                ".config/go/env": "GOPROXY=URL,direct",
                ".netrc": f"machine m.test login ada password {PASSWORD}",
            },
            LOGIN,
        ),
    ],
)
def test_the_usual_forms_of_the_settings_are_read(home, monkeypatch, files, login):
    monkeypatch.setenv("NPM", "t")
    write(home, {name: text.replace("URL", "https://m.test/a") for name, text in files.items()})
    assert UserMirrors().mirrors == [Mirror("https://m.test/a", login and Secret(login))]


PIP_FILE = "[global]\nindex-url = URL"


@pytest.mark.certifies(3204)
@pytest.mark.parametrize(
    ("variable", "value", "name", "text"),
    [
        ("PIP_CONFIG_FILE", "own", "own", PIP_FILE),
        ("XDG_CONFIG_DIRS", "xdg", "xdg/pip/pip.conf", PIP_FILE),
        ("UV_CONFIG_FILE", "own", "own", "index-url = 'URL'"),
        ("NPM_CONFIG_USERCONFIG", "own", "own", "registry=URL"),
        ("npm_config_userconfig", "own", "own", "registry=URL"),
        ("NPM_CONFIG_GLOBALCONFIG", "own", "own", "registry=URL"),
        ("NPM_CONFIG_PREFIX", "node", "node/etc/npmrc", "registry=URL"),
        ("XDG_CONFIG_HOME", "xdg", "xdg/pnpm/rc", "registry=URL"),
        ("GOENV", "own", "own", "GOPROXY=URL"),
    ],
)
def test_a_variable_names_the_file_of_settings(home, monkeypatch, variable, value, name, text):
    write(home, {name: text.replace("URL", f"https://ada:{PASSWORD}@m.test/a")})
    monkeypatch.setenv(variable, str(home / value))
    assert UserMirrors().mirrors == [Mirror("https://m.test/a", Secret(LOGIN))]
    assert home / name in files_with_passwords()


@pytest.mark.parametrize("variable", ["PIP_CONFIG_FILE", "NPM_CONFIG_USERCONFIG"])
def test_the_named_file_replaces_the_one_in_the_home(home, monkeypatch, variable):
    usual = {".pip/pip.conf": PIP_FILE} if "PIP" in variable else {".npmrc": "registry=URL"}
    write(home, {name: text.replace("URL", "https://m.test/a") for name, text in usual.items()})
    monkeypatch.setenv(variable, "/dev/null")
    assert UserMirrors().mirrors == []


@pytest.mark.certifies(3204)
@pytest.mark.parametrize(
    ("name", "text"),
    [
        (".npmrc", "@a:registry=URL\n#registry=https://old.test"),
        (".yarnrc", 'registry "URL"'),
        (".yarnrc.yml", "npmRegistryServer: 'URL'"),
        ("requirements.txt", "-i https://pypi.org/simple\n--extra-index-url URL"),
        (
            "pyproject.toml",
            '[a]\nurl = "https://a.test"\n[[tool.uv.index]]\nname = "a"\nurl = "URL"',
        ),
        (".cargo/config.toml", '[source.a]\nregistry = "sparse+URL"'),
        ("pom.xml", "<url>https://a.test</url><repositories><repository><url>URL</url>"),
    ],
)
def test_a_mirror_in_the_repository_is_proposed_and_not_opened(name, text):
    proposal = propose({"go.mod": "", name: text.replace("URL", "https://a:b@m.test:8443/a")})
    assert [(one.file, one.entry) for one in proposal.mirrors] == [(name, "m.test:8443")]
    assert "m.test:8443" not in proposal.hosts


@pytest.mark.parametrize("password", ["a,sesame", "a|sesame", "a@sesame", "1/sesame", "#sesame"])
def test_no_part_of_an_unusual_password_is_passed_on(home, monkeypatch, password):
    monkeypatch.setenv("PIP_INDEX_URL", f"https://ada:{password}@m.test/simple")
    assert UserMirrors().variables == {"PIP_INDEX_URL": "https://m.test/simple"}
