"""Reads and checks `answers`, `tokens` and `api_urls`."""

from __future__ import annotations

from collections.abc import Iterator

from crewlet.company.answers import (
    ACCOUNTS,
    API_URLS,
    PUBLIC_URLS,
    TOKENS,
    Posting,
)
from crewlet.company.model import Seat
from crewlet.company.problems import Report
from crewlet.company.read_integrations import url_fault
from crewlet.company.reader import SectionValues
from crewlet.company.seats import Directory
from crewlet.company.secret import Secret


def read_posting(record: SectionValues, directory: Directory) -> Posting:
    """Read the keys, and report each token, account and URL that a post would lack."""
    seats, tokens, report = set(), {}, directory.report
    for role, answers in _roles(record, "record"):
        seat = directory.by_record.get(id(role))
        if seat is None:
            continue
        if not seat.is_agent:
            if role.has("tokens"):
                report.add(*role.at("tokens"), "a human has no tokens: this seat posts nothing")
            continue
        if (section := role.record("tokens")) is not None:
            tokens[seat.handle] = _tokens(section, seat, record, report)
        if answers == "post":
            seats.add(seat.handle)
            _check_tokens(role, seat, record, report)
    return Posting(seats=frozenset(seats), tokens=tokens, urls=_urls(record, report))


def _roles(record: SectionValues, inherited: str) -> Iterator[tuple[SectionValues, str]]:
    answers = record.line("answers") or inherited
    for role in record.records("roles"):
        yield role, role.line("answers") or answers
    for unit in record.records("units"):
        yield from _roles(unit, answers)


def _url_section(company: SectionValues, vendor: str) -> tuple[SectionValues, str] | None:
    """The section and the key that give a vendor's URL."""
    if (urls := company.record("api_urls")) is not None and urls.has(vendor):
        return urls, vendor
    integrations = company.record("integrations")
    own = integrations.record(vendor) if integrations is not None else None
    return (own, "url") if own is not None and own.has("url") else None


def _urls(company: SectionValues, report: Report) -> dict[str, str]:
    urls = {}
    for vendor in ACCOUNTS:
        if (found := _url_section(company, vendor)) is not None:
            section, key = found
            urls[vendor] = url = section.line(key).rstrip("/")
            if url and key == vendor and (fault := url_fault(url, API_URLS[vendor].example)):
                report.add(*section.at(key), f"the value {fault}")
    return urls


def _tokens(
    section: SectionValues, seat: Seat, company: SectionValues, report: Report
) -> dict[str, Secret]:
    tokens = {}
    for vendor in filter(section.has, ACCOUNTS):
        account = ACCOUNTS[vendor][0]
        if not seat.account(account) and not report.skipped:
            problem = f"{seat.handle} would be woken by its own posts"
            report.add(*section.at(vendor), f"{problem}; name its account in `contact.{account}`")
        if vendor not in PUBLIC_URLS and _url_section(company, vendor) is None:
            example = f"`api_urls: {{{vendor}: {API_URLS[vendor].example}}}`"
            report.add(*section.at(vendor), f"the token has no server; write {example} at the top")
        if (token := section.secret(vendor)) is not None:
            tokens[vendor] = Secret(token.reveal().strip())
    return tokens


def _check_tokens(role: SectionValues, seat: Seat, company: SectionValues, report: Report) -> None:
    """A posting seat needs a token for each vendor whose events can wake it."""
    integrations, tokens = company.record("integrations"), role.record("tokens")
    routed = {
        route.line("event").partition("/")[0]
        for route in company.records("routes")
        if route.line("to") in (seat.handle, seat.name)
    }
    for vendor, accounts in ACCOUNTS.items():
        if integrations is None or not integrations.has(vendor) or (tokens and tokens.has(vendor)):
            continue
        if vendor in routed or any(map(seat.account, accounts)):
            report.add(
                *role.at("tokens"),
                f"{seat.handle} posts its answers and has no {vendor} token; write "
                f'`tokens: {{{vendor}: "{TOKENS[vendor].example}"}}`, or `answers: record`',
            )
