"""What ordinary projects need of the sandbox. They connect only to this file's own listeners."""

# ruff: noqa: F401 - a fixture
import socket
import socketserver
import sys
import threading
from contextlib import ExitStack

import pytest

from tests.agents.workspaces.conftest import needs_bwrap, sh
from tests.agents.workspaces.test_closed_sandbox import Turns, no_proxy_of_the_machine
from tests.agents.workspaces.test_model_seat import Seat
from tests.agents.workspaces.test_reported_work import run

pytestmark = [pytest.mark.real, needs_bwrap]

CLIENT = """
import socket, sys
for host, port in zip(sys.argv[1::2], sys.argv[2::2]):
    try:
        with socket.create_connection((host, port)) as peer:
            greeting = peer.recv(3)
            peer.sendall(b"you")
            peer.shutdown(socket.SHUT_WR)
            print((greeting + peer.makefile("rb").read()).decode() or "closed")
    except OSError:
        print("closed")
"""


class Greeter(socketserver.StreamRequestHandler):
    """It speaks first, as MySQL does."""

    def handle(self):
        self.wfile.write(b"hi-")
        self.wfile.write(self.rfile.read())


@pytest.fixture
def greeter():
    def start(host="127.0.0.1", port=0):
        server = stack.enter_context(socketserver.TCPServer((host, port), Greeter))
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        stack.callback(server.shutdown)
        return server.server_address[1]

    with ExitStack() as stack:
        yield start


def python(folder, code, words="", **keys):
    (folder / "code.py").write_text(code)
    return Turns(folder, f"{sys.executable} -S {folder}/code.py {words}", read=["code.py"], **keys)


@pytest.mark.certifies(3200)
@pytest.mark.parametrize(
    ("entry", "host", "names"),
    [
        pytest.param("127.0.0.1", "127.0.0.1", "127.0.0.1 localhost", marks=pytest.mark.quick),
        ("localhost", "127.0.0.1", "127.0.0.1 localhost"),
        ("127.0.0.0/8", "127.0.0.1", "127.0.0.1"),
        ("127.0.0.2", "127.0.0.2", "127.0.0.2"),
    ],
)
def test_a_plain_client_reaches_a_listed_port_and_no_other(tmp_path, greeter, entry, host, names):
    listed, other = greeter(host), greeter(host)
    greeter("127.0.0.3", listed)
    words = "".join(f"{name} {listed} " for name in names.split())
    words += f"{host} {other} 127.0.0.3 {listed}"
    said = python(tmp_path, CLIENT, words, network=[f"{entry}:{listed}"]).said
    assert said.split() == ["hi-you"] * len(names.split()) + ["closed", "closed"]


@pytest.mark.certifies(3200)
def test_a_plain_client_reaches_a_listed_name_if_its_address_is_allowed(
    tmp_path, greeter, monkeypatch
):
    allowed, private = greeter("127.0.0.2"), greeter("127.0.0.2")
    real = socket.getaddrinfo
    monkeypatch.setattr(
        socket, "getaddrinfo", lambda host, *a: real(host.replace("db.test", "127.0.0.2"), *a)
    )
    network = [f"db.test:{allowed}", f"127.0.0.2:{allowed}", f"db.test:{private}"]
    turns = python(tmp_path, CLIENT, f"db.test {allowed} db.test {private}", network=network)
    assert turns.said.split("\n")[0] == "hi-you" and turns.said.endswith("closed")
    assert turns.said.count("hi-") == 1 and "not public" in turns.refused[0]


def test_the_nodes_proxy_is_not_asked_for_its_own_loopback(tmp_path, greeter, monkeypatch):
    port = greeter()
    monkeypatch.setenv("all_proxy", f"socks5://127.0.0.1:{greeter()}")
    said = python(tmp_path, CLIENT, f"localhost {port}", network=[f"localhost:{port}"]).said
    assert said == "hi-you"


@pytest.mark.certifies(3200)
def test_a_refused_connection_is_explained(tmp_path, origin, greeter):
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        down, unlisted = unused.getsockname()[1], greeter()
        calls = [run(f"cat < /dev/tcp/127.0.0.1/{port}") for port in (down, unlisted)]
        first, second = Seat(tmp_path, *calls, network=[f"localhost:{down}"]).work()
    assert "cannot reach localhost" in first and "workspace.network" not in first
    assert f'add "localhost:{unlisted}" to `workspace.network`' in second


OWN_SERVER = """
import http.server, socket, threading, urllib.request as web
class Path(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.path.encode() + self.rfile.read(int(self.headers["content-length"]))
        self.wfile.write(b"HTTP/1.0 200 OK\\r\\n\\r\\n" + body)
server = http.server.HTTPServer(("0.0.0.0", 0), Path)
threading.Thread(target=server.serve_forever, daemon=True).start()
port, own = server.server_port, socket.gethostname()
for host in ("0.0.0.0", "localhost", "127.0.0.7", own):
    print(web.urlopen(f"http://{host}:{port}/a?b", b"=c").read().decode())
proxy = web.getproxies()["https"].removeprefix("http://")
tunnel = http.client.HTTPConnection(proxy)
tunnel.set_tunnel(own, port)
for client in (tunnel, http.client.HTTPConnection(own, port)):
    client.request("POST", "/a?b", b"=c")
    print(client.getresponse().read().decode())
"""


@pytest.mark.certifies(3201)
def test_a_command_reaches_its_own_server_under_each_name(tmp_path):
    turns = python(tmp_path, OWN_SERVER, network=[])
    assert (turns.said.split(), turns.refused) == (["/a?b=c"] * 6, [])


FORKS = """
import mmap, os, sys, time
size = 40 * 2**20
data = mmap.mmap(-1, size, flags=mmap.MAP_SHARED if sys.argv[1] == "mapped" else mmap.MAP_PRIVATE)
for at in range(0, size, 4096):
    data[at] = 1
for _ in range(6):
    if not os.fork():
        for at in range(0, size, 4096):
            if sys.argv[1] == "copied":
                data[at] = 2
            assert data[at]
        time.sleep(60 if sys.argv[1] == "copied" else 0.5)
        os._exit(0)
for _ in range(6):
    os.wait()
print("lived")
"""


@pytest.mark.certifies(3202)
@pytest.mark.parametrize(("how", "code"), [("inherited", 0), ("mapped", 0), ("copied", 137)])
def test_memory_that_forks_share_counts_once(tmp_path, origin, how, code):
    (tmp_path / "forks.py").write_text(FORKS)
    call = run(f"{sys.executable} -S {tmp_path}/forks.py {how}")
    (said,) = Seat(tmp_path, call, memory_mb=150, read=["forks.py"]).work()
    assert said.endswith(f"[exit code {code}]")


@pytest.mark.certifies(3203)
@pytest.mark.parametrize("read", ["~/fixtures", "~/"])
@pytest.mark.parametrize("keys", [{}, {"repo": "origin.git"}], ids=["alone", "in a checkout"])
def test_a_command_has_a_home_of_its_own_with_what_read_lists(
    tmp_path, origin, monkeypatch, keys, read
):
    sh(tmp_path, "mkdir -p home/fixtures home/.cache home/.rustup; echo row > home/fixtures/a")
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "home/.config"))
    monkeypatch.delenv("RUSTUP_HOME", raising=False)
    script = "mkdir -p ~/.cache/x ~/.config/x $XDG_CONFIG_HOME $npm_config_cache; mkdir ~/new"
    script += "; cat ~/fixtures/a; touch ~/fixtures/b 2>&-; test -d $RUSTUP_HOME/. && echo tools"
    answers = Turns(tmp_path, script, tasks=2, read=[read], **keys).answers
    assert answers == ["row\ntools"] * 2
    assert sh(tmp_path / "home", "find * .cache").split() == ["fixtures", "fixtures/a", ".cache"]


@pytest.mark.certifies(3203)
def test_javas_line_about_the_nodes_options_is_left_out(tmp_path, origin):
    java = 'echo "Picked up JAVA_TOOL_OPTIONS: $JAVA_TOOL_OPTIONS" >&2; echo result'
    assert Seat(tmp_path, run(java)).work() == ["result\n[exit code 0]"]
