"""Plays the seeds of `twin access`. A seed draws a server's configuration, its objects, and CASES requests."""

import contextlib
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path

from tests.lab.upstream import SetupError
from tests.lab.waiting import until_sync
from tests.twin.chains.access import logins, nodes, roles, settings
from tests.twin.chains.access.case import ADMIN, CORE, SPACE, WHO_AM_I, Bearer, Case, UidOf, as_user, named
from tests.twin.chains.access.listed import LISTED
from tests.twin.chains.access.session import Session
from tests.twin.chains.dice import Dice
from tests.twin.chains.outcomes import Outcome
from tests.twin.chains.servers import Program
from tests.twin.chains.suite import Suite

CASES: dict[Callable[[Dice], Case], int] = {
    logins.certificate: 60,
    logins.front_proxy: 40,
    logins.anonymous: 15,
    logins.plain_token: 45,
    logins.account_token: 60,
    logins.id_token: 80,
    logins.webhook_token: 60,
    roles.request: 110,
    roles.review: 75,
    roles.rules_review: 5,
    roles.impersonation: 50,
    roles.escalation: 50,
    roles.with_opinions: 90,
    nodes.review: 90,
    nodes.read: 50,
    nodes.write: 120,
}
"""How many cases each function draws for a seed: 1,000 in all, since the start of a real server takes seconds."""


def play(program: Program, seeds: Sequence[int]) -> Iterator[Outcome]:
    for seed in seeds:
        dice = Dice(seed)
        structured = seed % 2 == 1
        with program.server() as server, contextlib.closing(Session(server)) as session:
            flags = settings.draw(dice, server, session.material, structured=structured)
            server.start(*flags, without=['authorization-mode'])
            _create_objects(session, dice)
            _wait_until_known(session, settings.ISSUERS if structured else settings.ISSUERS[:1])
            cases = [draw(dice) for draw, count in CASES.items() for _ in range(count)]
            yield from session.observe(seed, cases, 'with files' if structured else 'with flags')


def _create_objects(session: Session, dice: Dice) -> None:
    namespace = '/api/v1/namespaces', named(SPACE)
    drawn = [*roles.objects(dice), *logins.objects(dice), *nodes.objects(dice)]
    for path, obj in (namespace, *drawn, *logins.legacy_secrets()):
        answer = session.send(Case('POST', path, obj, certificate=ADMIN))
        if not answer.ok:
            raise SetupError(f'POST {path} failed: {answer.body}')
        meta = answer.body['metadata']
        session.material.uids[UidOf(path.rpartition('/')[2], meta['name'])] = meta['uid']


def _wait_until_known(session: Session, issuers: Sequence[str]) -> None:
    """Wait until upstream has fetched its issuers' keys, and its informers have the last binding and the last pod."""
    probes = [
        as_user('ada', ['trusted'], 'GET', CORE),
        as_user('system:node:n1', ['system:nodes'], 'GET', f'{CORE}/pods/mirror'),
        *(Case('POST', WHO_AM_I, {}, [('Authorization', Bearer(logins.good_id_token(name)))]) for name in issuers),
    ]
    for probe in probes:
        until_sync(partial(session.send, probe), lambda answer: answer.ok, what=str(probe), failure=SetupError)


SUITE = Suite('access', play, LISTED, Path(__file__).with_name('answers.json.xz'))
main = SUITE.main
