"""Rules and certificates change while clients keep sending."""

import asyncio
import ssl
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from kcore.contracts.ingress import INGRESSES
from tests.lab.waiting import until_sync
from tests.support.kingress.lab import Lab, ask, connect, rules


@contextmanager
def load(*clients):
    """Calls each client in a loop. Yields the results of each; an exception fails the test."""
    over = threading.Event()
    results = [[] for _ in clients]

    def repeat(client, found: list) -> None:
        while not over.is_set():
            found.append(client(len(found)))

    with ThreadPoolExecutor(len(clients)) as threads:
        running = [threads.submit(repeat, *one) for one in zip(clients, results, strict=True)]
        try:
            until_sync(lambda: all(results))
            yield results
        finally:
            over.set()
            for one in running:
                one.result()


def test_a_certificate_is_exchanged_under_load(lab: Lab):
    def handshake(_: int) -> bytes:
        with connect(tls='x.test') as sock:
            assert ask(sock).outcome == 'a'
            return ssl.DER_cert_to_PEM_cert(sock.getpeercert(True)).encode()

    issued = [lab.certificate('x', 'x.test')]
    lab.ingress('/ a', tls=[{'hosts': ['x.test'], 'secretName': 'x'}])
    with connect(tls='x.test') as kept, load(handshake, lambda _: ask(kept).outcome) as (shown, answers):
        for _ in range(5):
            issued.append(lab.certificate('x', 'x.test'))
            until_sync(lambda: shown[-1] == issued[-1])
    assert shown == sorted(shown, key=issued.index)
    assert set(answers) == {'a'}


def test_500_rules_change_at_once_without_a_wrong_answer_or_a_lost_connection(lab: Lab):
    def spec(n: int, service: str) -> dict:
        return {'rules': rules(*(f'host-{n}/{path} {service}' for path in range(10)))}

    async def change() -> None:
        patch = lab.admin.patch
        await asyncio.gather(*(patch(INGRESSES, f'i{n}', {'spec': spec(n, 'b')}, 'default') for n in range(50)))

    for n in range(50):
        lab.put(INGRESSES, f'i{n}', spec(n, 'a'))
    lab.ingress('/ c')
    urls = [f'host-{n}/{path}' for path in range(10) for n in range(50)]
    with connect() as kept, load(lambda n: ask(kept, urls[n % 500]).outcome) as (answers,):
        lab.call(change())
        until_sync(lambda: answers[-500:] == ['b'] * 500)
    assert set(answers) == {'a', 'b'}
    assert all(answers[n::50] == sorted(answers[n::50]) for n in range(50)), 'a host went back to its old backend'
