"""Signing in: OpenID Connect with a strict double of a provider, and a trusted proxy."""

import asyncio
import base64
import hashlib
from urllib.parse import parse_qsl

import httpx2
import pytest
from joserfc import jwt
from joserfc.jwk import ECKey, KeySet, OctKey

from crewlet.company.node_file import check_node_settings, load_node_settings
from crewlet.web.api import oidc
from tests.features.people.identity.people import COMPANY, WITHOUT_IAM, code, iam, stall
from tests.node.operated import on_nodes
from tests.web.api.served import BASE, OWN, client

ISSUER, SECRET = "https://id.test", "a-secret-of-32-characters-abcdef"
ENV = {"SECRET": SECRET}
OIDC = (
    f"url: '{BASE}', oidc: {{issuer: '{ISSUER}', client_id: crewlet, client_secret: '${{SECRET}}'}}"
)
PROXY = "proxy: {header: X-Forwarded-Email, secret: '${SECRET}'}"
JOIN = "join: {domain: example.com}"
KEY = ECKey.generate_key(auto_kid=True)
ADA = {"sub": "1", "email": "ada@example.com", "email_verified": True}


@pytest.fixture
def configure(tmp_path):
    def configure(*nodes, keys):
        (path := tmp_path / "node.yaml").write_text(f"dashboard: {{{keys}}}")
        for node in nodes:
            node.node.api.port.settings = load_node_settings(path, ENV).dashboard

    return configure


class Provider:
    """Refuses a token request without the client's secret, the verifier or the redirect URI."""

    def __init__(self, monkeypatch):
        self.codes, self.key, self.userinfo, self.down = {}, KEY, {}, False
        transport = httpx2.MockTransport(self.answer)
        monkeypatch.setattr(oidc.network.Route, "transport", lambda *_: transport)

    def answer(self, request):
        if self.down:
            raise httpx2.ConnectError("refused")
        if request.url.path == "/token":
            return self.token(request, dict(parse_qsl(request.content.decode())))
        names = ("authorization_endpoint", "token_endpoint", "jwks_uri", "userinfo_endpoint")
        about = {name: f"{ISSUER}/{name.partition('_')[0]}" for name in names}
        pages = {"/jwks": KeySet([KEY]).as_dict(private=False), "/userinfo": self.userinfo}
        return httpx2.Response(200, json=pages.get(request.url.path, {"issuer": ISSUER, **about}))

    def token(self, request, form):
        asked, claims = self.codes.pop(form["code"])
        digest = hashlib.sha256(form["code_verifier"].encode()).digest()
        assert base64.urlsafe_b64encode(digest).rstrip(b"=").decode() == asked["code_challenge"]
        assert form["redirect_uri"] == asked["redirect_uri"] == f"{BASE}/auth/callback"
        login = base64.b64decode(request.headers["authorization"].removeprefix("Basic "))
        assert login.decode() == f"crewlet:{SECRET}"
        header = {"alg": "HS256" if isinstance(self.key, OctKey) else "ES256", "kid": KEY.kid}
        signed = jwt.encode(header, claims, self.key)
        body = {"access_token": "a", "token_type": "Bearer", "id_token": signed}
        return httpx2.Response(200, json=body)

    async def begin(self, node, http, claims, **query):
        """Return the callback's address, after the person has logged in at the provider."""
        asked = httpx2.URL((await http.get("/auth/login", params=query)).headers["location"]).params
        now = int(node.node.parts.clock.now().timestamp())
        usual = {"iss": ISSUER, "aud": "crewlet", "iat": now, "exp": now + 3600}
        self.codes[asked["state"]] = (asked, {**usual, "nonce": asked["nonce"], **claims})
        return f"/auth/callback?state={asked['state']}&code={asked['state']}"

    async def sign_in(self, node, claims):
        """Return the person of the new session, or the code of the refusal."""
        http = client(node)
        answer = await http.get(await self.begin(node, http, claims))
        session = await http.get("/session")
        assert (session.status_code == 200) == (answer.status_code == 200)
        return session.json().get("person") or answer.json()["error"]


@pytest.mark.certifies(764)
@pytest.mark.quick
def test_the_callback_works_once_on_any_node_for_the_browser_that_began(monkeypatch, configure):
    provider = Provider(monkeypatch)

    async def test(one, two):
        configure(one, two, keys=OIDC)
        first, second = client(one), client(two)
        assert (await first.get("/session")).json()["sign_in"] == f"{BASE}/auth/login"
        callback = await provider.begin(one, first, ADA, to="#/work/ENG-1")
        assert code(await second.get(callback)) == (401, "unauthorized")
        second.cookies = first.cookies
        assert f'url={BASE}/#/work/ENG-1"' in (await second.get(callback)).text
        assert (await second.get("/session")).json()["seat"] == "ada"
        assert code(await first.get(callback)) == (401, "unauthorized")
        late = await provider.begin(one, first, ADA)
        await asyncio.sleep(601)
        assert code(await first.get(late)) == (401, "unauthorized")
        elsewhere = await provider.begin(one, first, ADA, to="//other.test")
        assert "other.test" not in (await first.get(elsewhere)).text
        denied = (await provider.begin(one, first, ADA)).replace("code=", "error=<b>")
        page = await first.get(denied, headers={"accept": "text/html"})
        assert (page.status_code, "&lt;b&gt;" in page.text) == (401, True)
        callback, provider.down = await provider.begin(one, first, ADA), True
        assert code(await first.get(callback)) == (502, "provider")
        await one.one("apply", text=WITHOUT_IAM)
        assert code(await first.get("/auth/login")) == (404, "domain_off")

    on_nodes(test, "n1", "n2", company=COMPANY)


@pytest.mark.certifies(764)
@pytest.mark.quick
def test_a_wrong_token_or_an_unknown_account_gets_no_session(monkeypatch, configure):
    provider = Provider(monkeypatch)

    async def test(node):
        configure(node, keys=OIDC)
        for wrong in ({"nonce": "x"}, {"nonce": None}, {"iss": "x"}, {"aud": "x"}, {"exp": 1}):
            assert await provider.sign_in(node, {**ADA, **wrong}) == "unauthorized", wrong
        for sub in ("", "x" * 256, "a\nb"):
            assert await provider.sign_in(node, {**ADA, "sub": sub}) == "unauthorized"
        for provider.key in (ECKey.generate_key(), OctKey.import_key(SECRET)):
            assert await provider.sign_in(node, ADA) == "unauthorized"
        provider.key = KEY
        for wrong in ({"email_verified": False}, {"email_verified": "false"}, {"email": "x@y.z"}):
            assert await provider.sign_in(node, {**ADA, **wrong}) == "unknown_person", wrong
        provider.userinfo = ADA
        assert await provider.sign_in(node, {"sub": "2"}) == "unauthorized"
        assert await provider.sign_in(node, {"sub": "1"}) == "ada"
        assert await provider.sign_in(node, {**ADA, "email": "new@y.z"}) == "ada"
        assert await provider.sign_in(node, {**ADA, "sub": "2"}) == "unknown_person"
        await iam(node, "set", login="ada", unlink=True)
        entra = {"sub": "3", "email": ADA["email"]}
        for wrong in ({}, {"xms_edov": "0"}, {"xms_edov": True, "email_verified": False}):
            assert await provider.sign_in(node, {**entra, **wrong}) == "unknown_person", wrong
        for verified in (True, "1"):
            assert await provider.sign_in(node, {**entra, "xms_edov": verified}) == "ada"
            await iam(node, "set", login="ada", unlink=True)
        assert await provider.sign_in(node, {**ADA, "sub": "2"}) == "ada"
        await iam(node, "set", login="ada", disabled=True)
        assert await provider.sign_in(node, {**ADA, "sub": "2"}) == "unknown_person"

    on_nodes(test, company=COMPANY)


def test_join_covers_exactly_one_domain_and_takes_no_other_persons_place(monkeypatch, configure):
    provider = Provider(monkeypatch)

    async def test(node):
        configure(node, keys=f"{OIDC}, {JOIN}")
        await iam(node, "add", login="kim", role="admin", email="kim@other.test")
        for email, person in (
            ("Kim@Example.com", "kim-2"),
            ("dev@example.com", "dev.user"),
            ("\N{KELVIN SIGN}im@other.test", "unknown_person"),
            ("x@sub.example.com", "unknown_person"),
            ("x@notexample.com", "unknown_person"),
            ("x@y@example.com", "unknown_person"),
            ("kim@example.com", "unknown_person"),
        ):
            assert (
                await provider.sign_in(node, {**ADA, "sub": ascii(email), "email": email}) == person
            )
        joined = await iam(node, "show", login="kim-2")
        assert (joined["role"], joined["seat"]) == ("viewer", "")

    on_nodes(test, company=COMPANY)


@pytest.mark.certifies(2656)
def test_removing_a_disabled_person_does_not_let_them_join_again(monkeypatch, configure):
    provider = Provider(monkeypatch)
    kim = {**ADA, "sub": "7", "email": "kim@example.com"}

    async def test(node):
        configure(node, keys=f"{OIDC}, {JOIN}")
        assert await provider.sign_in(node, kim) == "kim"
        await iam(node, "set", login="kim", disabled=True)
        await iam(node, "rm", login="kim")
        for other in ({}, {"sub": "8"}, {"email": "kim.lee@example.com"}):
            assert await provider.sign_in(node, kim | other) == "unknown_person"

        await iam(node, "add", login="kim", role="viewer", email=kim["email"])
        assert await provider.sign_in(node, kim) == "kim"
        await iam(node, "rm", login="kim")
        assert await provider.sign_in(node, kim) == "kim", "an active person lost no right"

    on_nodes(test, company=COMPANY)


@pytest.mark.certifies(764)
@pytest.mark.quick
def test_a_proxy_is_believed_only_with_its_secret(monkeypatch, configure):
    ada, proof = ("x-forwarded-email", "ada@example.com"), ("x-crewlet-proxy-secret", SECRET)
    pause = {"url": "/acts/seat.pause", "json": {"handle": "dev"}}

    async def test(node):
        configure(node, keys=f"{PROXY}, {JOIN}")
        http = client(node)
        for headers in (
            [ada],
            [proof],
            [ada, (proof[0], "x")],
            [ada, ada, proof],
            [ada, proof] * 2,
        ):
            assert code(await http.get("/seats", headers=headers)) == (401, "unauthorized")
        assert code(await http.post(**pause, headers=[ada, proof])) == (403, "bad_origin")
        assert (await http.post(**pause, headers=[ada, proof, *OWN.items()])).status_code == 200
        assert (await node.recorded("operator_acted"))[-1].value("person", str, "") == "ada"
        joined = await http.get("/session", headers=[(ada[0], "lee@example.com"), proof])
        assert (joined.json()["person"], joined.json()["role"]) == ("lee", "viewer")
        await iam(node, "set", login="lee", disabled=True)
        for email in ("lee@example.com", "x@y.z", ""):
            answer = await http.get("/seats", headers=[(ada[0], email), proof])
            assert code(answer) == (403, "unknown_person")
        stall(monkeypatch, node)
        await asyncio.sleep(5)
        assert code(await http.get("/seats", headers=[ada, proof])) == (503, "stalled")

    on_nodes(test, company=COMPANY)


@pytest.mark.parametrize(
    ("keys", "words"),
    [
        (OIDC.partition(", ")[2], "needs `dashboard.url`"),
        (OIDC.replace("https:", "http:"), "must be an https URL"),
        (OIDC.replace("${SECRET}", "plain"), "environment"),
        (PROXY.replace("SECRET", "SHORT"), "needs 16 characters"),
        (PROXY.replace("X-Forwarded-Email", "a b"), "name of a header"),
        (JOIN, "needs `oidc` or `proxy`"),
        (f"{PROXY}, join: {{domain: '@example.com'}}", "what follows the @"),
        (f"{PROXY}, join: {{domain: example.com, role: admin}}", "viewer"),
    ],
)
def test_the_node_file_refuses_an_unsafe_sign_in(tmp_path, keys, words):
    (path := tmp_path / "node.yaml").write_text(f"dashboard: {{{keys}}}")
    (problem,) = check_node_settings(path, {**ENV, "SHORT": "short"})
    assert words in problem.message
