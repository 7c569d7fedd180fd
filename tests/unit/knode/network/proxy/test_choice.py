"""Tests of the choice of a backend: at random, and by session affinity."""

from collections import Counter
from itertools import pairwise
from random import Random

from knode.network.proxy import choice
from knode.network.proxy.choice import Choice
from knode.network.proxy.model import Backend

BACKENDS = tuple(Backend(f'127.64.1.{n}', 8080, 'n1') for n in range(2, 8))
CLIENTS = tuple(f'127.64.9.{n}' for n in range(2, 200))


def test_without_affinity_each_backend_is_as_likely_whichever_came_before():
    picks = Choice()
    rng = Random(1)
    pairs = Counter(pairwise(picks.pick(BACKENDS[:2], 'c', 0, 0.0, rng) for _ in range(1001)))
    assert len(pairs) == 4
    assert min(pairs.values()) > 200


def test_a_client_keeps_its_backend_while_it_is_never_silent_too_long_and_the_backend_stays():
    picks = Choice()
    rng = Random(1)
    usual = Choice().pick(BACKENDS, 'c', 10, 0.0, rng)
    home = next(backend for backend in BACKENDS if backend != usual)
    picks.pick([home], 'c', 10, 0.0, rng)
    assert {picks.pick(BACKENDS, 'c', 10, 9.9 * n, rng) for n in range(20)} == {home}
    picks.forget()
    assert picks.pick(BACKENDS, 'c', 10, 0.0, rng) == usual
    assert picks.pick([home], 'c', 10, 0.0, rng) == home


def test_a_client_whose_affinity_has_expired_gets_any_backend_and_perhaps_the_same():
    picks = Choice()
    rng = Random(1)
    got = [picks.pick(BACKENDS[:2], 'c', 15, 15.0 * n, rng) for n in range(30)]
    assert len({*pairwise(got)}) == 4


def test_proxies_without_affinity_state_agree_on_backends_and_move_only_the_clients_of_a_lost_one():
    def homes(backends, seed):
        return {client: Choice().pick(backends, client, 10, 0.0, Random(seed)) for client in CLIENTS}

    before = homes(BACKENDS, 1)
    assert before == homes(BACKENDS, 2)
    assert {*before.values()} == {*BACKENDS}
    after = homes(BACKENDS[1:], 3)
    assert all(after[client] == home for client, home in before.items() if home != BACKENDS[0])


def test_the_client_seen_longest_ago_is_forgotten_first(monkeypatch):
    monkeypatch.setattr(choice, 'CLIENTS_MAX', 2)
    picks = Choice()
    for client in ('a', 'b', 'a', 'c'):
        picks.pick(BACKENDS, client, 10, 0.0, Random(1))
    assert [*picks._clients] == ['a', 'c']
