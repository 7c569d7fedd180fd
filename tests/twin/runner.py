"""Plays each case on both sides at once, pairs the requests, and shrinks the first request of each new cause."""

import http.client
import secrets
import traceback
from collections import Counter
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from typing import Any

from tests.lab.rawclient import Request
from tests.lab.upstream import Side
from tests.twin import sides
from tests.twin.compare import Difference, judge
from tests.twin.report import Group, Report
from tests.twin.session import Case, CaseError, Exchange, Resources, Session
from tests.twin.shrink import shrink

SMALL = 500
"""The size in bytes up to which a request's body is not shrunk."""


class Runner:
    def __init__(self, real: Side, ours: Side, resources: Resources, *, shrinks: int) -> None:
        self.report = Report()
        self._sides = real, ours
        self._clients = real.client(), ours.client()
        self._service_cidr = sides.service_cidr(real)
        self._resources = resources
        self._shrinks = shrinks

    def run(self, cases: Iterable[Case]) -> None:
        run = secrets.token_hex(2)  # an existing cluster may have the namespaces of earlier runs
        with ThreadPoolExecutor(2) as pool:
            for number, case in enumerate(cases):
                sessions = [Session(client, self._resources, f'twin-{run}-{number}') for client in self._clients]
                errors = list(pool.map(_attempt, [case.play] * 2, sessions))
                self._compare(case, *sessions)
                errors += pool.map(_attempt, [Session.close] * 2, sessions)
                for side, error in zip(self._sides * 2, errors, strict=True):
                    side.check()
                    if error:
                        self.report.broken.append(f'{case.category}/{case.name} broke on "{side.name}": {error}')

    def _compare(self, case: Case, real: Session, ours: Session) -> None:
        """Compare the paired requests. One that only one side got follows from a difference that is counted already."""
        partners = _numbered(ours.exchanges)
        for key, there in _numbered(real.exchanges).items():
            here = partners.get(key)
            if here:
                new = self.report.add(case, there, judge(there, here, self._service_cidr))
                if there.request == here.request and _shrinkable(there.request):
                    for group in new:
                        self._shrink(group)

    def _shrink(self, group: Group) -> None:
        def differs(body: Any) -> bool:
            found = self._again(replace(group.request, body=body))
            same = [d for d in found if (d.column, d.cause) == (group.difference.column, group.difference.cause)]
            group.difference = same[0] if same else group.difference
            return bool(same)

        if self._shrinks > 0 and not group.row:
            self._shrinks -= 1
            group.request = replace(group.request, body=shrink(group.request.body, differs))

    def _again(self, request: Request) -> list[Difference]:
        there, here = (Exchange('', request, client.send(request)) for client in self._clients)
        return judge(there, here, self._service_cidr).differences


def _shrinkable(request: Request) -> bool:
    return 'dryRun' in request.query and isinstance(request.body, dict) and len(request.data or b'') > SMALL


def _numbered(exchanges: list[Exchange]) -> dict[tuple[str, int], Exchange]:
    seen: Counter[str] = Counter()
    found = {}
    for exchange in exchanges:
        seen[exchange.note] += 1
        found[exchange.note, seen[exchange.note]] = exchange
    return found


def _attempt(play: Any, session: Session) -> str:
    """The error that ended a case, if any. A lookup fails when an answer lacks what the case reads."""
    try:
        play(session)
    except (CaseError, LookupError, TypeError, AttributeError, OSError, http.client.HTTPException) as error:
        frames = traceback.extract_tb(error.__traceback__)
        return f'{error!r:.600} at line {frames[1].lineno} {session.note}'
    return ''
