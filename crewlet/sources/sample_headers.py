"""Sign a test delivery as its vendor does."""

import hmac

from crewlet.sources.generic.rule import Rule
from crewlet.sources.samples import Sample
from crewlet.sources.signatures import standard_signature


def headers(
    vendor: str, sample: Sample, body: bytes, secret: bytes, rule: Rule | None = None
) -> dict[str, str]:
    """Return the headers that name the event and prove the secret. Values are Latin-1."""
    proof = _generic(rule, body, secret) if rule else _built_in(vendor, sample, body, secret)
    return {"Content-Type": "application/json", "User-Agent": "crewlet-webhook-test", **proof}


def _built_in(vendor: str, sample: Sample, body: bytes, secret: bytes) -> dict[str, str]:
    now = str(int(sample.at.timestamp()))
    digest = _hex(secret, body)
    first = secret.split(b",")[0].strip()  # Slack and Mattermost list several in `secret`
    match vendor:
        case "github":
            named = {"X-GitHub-Event": sample.event.partition(".")[0]}
            return named | {
                "X-GitHub-Delivery": sample.id,
                "X-Hub-Signature-256": f"sha256={digest}",
            }
        case "gitea":
            named = {"X-Gitea-Event": sample.event.partition(".")[0]}
            return named | {"X-Gitea-Delivery": sample.id, "X-Gitea-Signature": digest}
        case "gitlab":
            if signature := standard_signature(f"{sample.id}.{now}.".encode() + body, secret):
                signed = {"webhook-timestamp": now, "webhook-signature": signature}
                return signed | {"webhook-id": sample.id}
            return {"Idempotency-Key": sample.id, "X-Gitlab-Token": secret.decode("latin-1")}
        case "jira" | "confluence":
            key = "X-Atlassian-Webhook-Identifier" if vendor == "jira" else "X-Request-Id"
            return {key: sample.id, "X-Hub-Signature": f"sha256={digest}"}
        case "plane":
            return {"X-Plane-Delivery": sample.id, "X-Plane-Signature": digest}
        case "slack":
            signature = "v0=" + _hex(first, f"v0:{now}:".encode() + body)
            return {"X-Slack-Request-Timestamp": now, "X-Slack-Signature": signature}
    return {"Authorization": f"Token {first.decode('latin-1')}"}  # Mattermost


def _generic(rule: Rule, body: bytes, secret: bytes) -> dict[str, str]:
    if rule.verify == "token":
        return {rule.header: rule.prefix + secret.decode("latin-1")}
    return {rule.header: rule.prefix + _hex(secret, body, rule.algorithm)}


def _hex(secret: bytes, content: bytes, algorithm: str = "sha256") -> str:
    return hmac.new(secret, content, algorithm).hexdigest()
