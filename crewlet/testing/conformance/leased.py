"""The cases for leased mailboxes: a seat's own mailbox, attached with an epoch above 0.

The table begins with the cases of `broker_cases` that also hold under a lease. Left out are those
that attach no seat's mailbox, and those that describe a consumer: competing readers, the ack
window, the broker's own delivery limit, reclaim, sweep, and due retries before new messages.
"""

from collections.abc import Iterable
from typing import Final

from crewlet.testing.conformance import (
    dead_letters,
    deliveries,
    holds,
    leased_order,
    leased_owners,
    lifecycle,
    mailboxes,
    peeks,
    takeovers,
)
from crewlet.testing.conformance.harness import Case, Harness, LeasedHarness, Run

_REUSED: Final[tuple[Run, ...]] = (
    mailboxes.ensure_reports_creation_and_keeps_mail,
    mailboxes.a_publish_to_a_seat_without_a_mailbox_is_refused,
    mailboxes.a_mailbox_that_nobody_is_attached_to_keeps_its_mail,
    mailboxes.attaching_to_no_mailbox_is_refused,
    mailboxes.list_tells_waiting_from_in_flight,
    mailboxes.an_oversized_publish_is_refused_and_leaves_nothing,
    mailboxes.a_repeated_message_id_is_stored_once,
    mailboxes.a_message_id_is_forgotten_after_the_window,
    deliveries.a_fetch_waits_for_the_first_message,
    deliveries.a_fetch_with_nothing_to_bring_is_empty_in_time,
    deliveries.a_fetch_takes_what_is_there_at_once_and_no_more_than_asked,
    deliveries.nothing_is_pushed_ahead_of_a_fetch,
    deliveries.done_takes_the_message_out,
    deliveries.a_partial_settle_leaves_the_rest_held,
    deliveries.settling_nothing_is_nothing,
    deliveries.a_retry_goes_behind_waiting_mail_and_comes_back_on_time,
    deliveries.a_retry_that_waits_is_in_flight,
    deliveries.retries_come_back_in_the_order_they_are_due,
    deliveries.a_hand_back_is_confirmed_at_the_head,
    deliveries.a_deferral_is_ahead_of_waiting_mail_and_a_failure_behind,
    deliveries.the_count_rises_by_one_and_outlives_the_client,
    deliveries.mail_and_counts_outlive_the_broker,
    holds.a_recalled_fetch_ends_at_once_and_strands_nothing,
    holds.a_recall_without_a_fetch_is_nothing,
    holds.a_recall_that_races_mail_returns_what_was_sent,
    holds.a_cancelled_fetch_strands_nothing,
    holds.a_release_ends_the_fetch_and_keeps_the_mail,
    holds.a_release_that_races_mail_hands_it_back_in_order,
    holds.a_released_holder_may_still_settle,
    takeovers.an_abandoned_fetch_ends_empty_and_swallows_nothing,
    dead_letters.a_dead_letter_keeps_body_reason_and_count,
    dead_letters.given_up_twice_it_is_stored_once,
    dead_letters.letters_of_two_groups_are_two,
    dead_letters.the_largest_message_fits_into_a_dead_letter,
    dead_letters.letters_are_listed_shown_and_dropped,
    dead_letters.a_letter_outlives_the_client_that_stored_it,
    dead_letters.the_stream_of_events_shows_no_poison,
    peeks.a_look_shows_the_oldest_and_hands_out_nothing,
    peeks.a_look_tells_what_was_handed_out_from_what_was_not,
    peeks.there_may_be_nothing_to_look_at,
    lifecycle.a_stopped_client_is_not_live_for_every_verb,
    lifecycle.a_client_that_was_never_started_is_not_live,
    lifecycle.the_same_verbs_work_on_a_live_client,
    lifecycle.stopping_ends_a_fetch_at_once,
    lifecycle.starting_and_stopping_twice_is_once,
)


def leased_table(broker_cases: Iterable[Case]) -> tuple[Case, ...]:
    """Names begin with `leased_`, so that both tables can run in one parametrized test."""
    by_function = {case.run: case for case in broker_cases}
    reused = (by_function[run] for run in _REUSED)
    return tuple(map(_leased, (*reused, *leased_order.CASES, *leased_owners.CASES)))


def _leased(case: Case) -> Case:
    async def run(harness: Harness) -> None:
        await case.run(LeasedHarness(harness))

    return Case(f"leased_{case.name}", case.lines, run, case.needs)
