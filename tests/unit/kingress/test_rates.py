"""The leaky buckets of `limit-rps` and `limit-rpm`."""

from kingress.routing.rates import ClientCounts, Rate


def test_a_client_gets_its_burst_and_then_the_rate_and_refusals_cost_nothing():
    counts = ClientCounts()
    rates = [Rate(2, 4)]
    assert [counts.admits('a', rates, 0) for _ in range(7)] == [True] * 5 + [False] * 2
    assert [counts.admits('a', rates, now) for now in (0.25, 0.5, 0.5, 1)] == [False, True, False, True]
    assert [counts.admits('a', rates, 1000) for _ in range(6)] == [True] * 5 + [False]


def test_a_request_that_one_rate_refuses_does_not_count_for_the_other():
    counts = ClientCounts()
    rates = [Rate(1, 0), Rate(1 / 60, 1)]
    assert [counts.admits('a', rates, now) for now in (0, 0, 0, 1, 2)] == [True, False, False, True, False]


def test_the_client_that_was_admitted_longest_ago_is_forgotten(monkeypatch):
    monkeypatch.setattr('kingress.routing.rates.CLIENTS_MAX', 2)
    counts = ClientCounts()
    assert [counts.admits(client, [Rate(1, 0)], 0) for client in 'abacba'] == [True, True, False, True, False, True]
