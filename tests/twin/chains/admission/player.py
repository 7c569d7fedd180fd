"""Plays cases on one API server, and observes the response, the reviews, the stored objects and the audit event."""

import json
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any

from kcore.meta.objects import Obj
from kubeling.cluster.pki.credentials import Leaf
from tests.lab.rawclient import Request
from tests.twin.chains.admission import aggregation, conversion, webhooks
from tests.twin.chains.admission.case import USERS, AdmissionCase
from tests.twin.chains.admission.generator import case_of
from tests.twin.chains.admission.requests import merged
from tests.twin.chains.admission.stage import AdmissionStage
from tests.twin.chains.outcomes import Outcome, by_manager
from tests.twin.chains.provider import Received, Reply
from tests.twin.chains.servers import Program, Server

BATCH = 60
"""The number of cases whose policies come into force together."""
_FRAMING = ('host', 'content-length')
_IDLE = AdmissionCase(0, '')
_ADMITTED_CONNECTION = 'does not have a host assigned'


def play(program: Program, seeds: Sequence[int]) -> Iterator[Outcome]:
    with program.server() as server:
        player = _Player(server)
        for start in range(0, len(seeds), BATCH):
            yield from player.play([*map(case_of, seeds[start : start + BATCH])])


class _Player:
    def __init__(self, server: Server) -> None:
        self._server = server
        self._case = _IDLE
        """The case whose request is under way."""
        server.provider.routes |= {
            'admit': self._admit,
            'widgets': lambda received: conversion.respond(self._case.converter, received.body),
            'apis': lambda received: aggregation.respond(self._case.aggregated, received),
        }
        self._stage = AdmissionStage(server)
        self._clients = {user: server.side.client(Leaf(user, user, ('system:masters',))) for user in USERS}

    def play(self, cases: Sequence[AdmissionCase]) -> Iterator[Outcome]:
        self._stage.set_webhooks(())
        for case in cases:
            for request in case.setup:
                self._stage.send(request)
        self._stage.set_policies([policy for case in cases for policy in case.policies])
        for case in cases:
            self._stage.set_webhooks(case.hooks)
            yield self._outcome(case)

    def _admit(self, received: Received) -> Reply:
        behaviours = {hook.settings['name']: hook.behaviour for hook in self._case.hooks}
        return webhooks.respond(behaviours.get(_hook_name(received), {}), received.body)

    def _outcome(self, case: AdmissionCase) -> Outcome:
        request = self._completed(case)
        before = self._stored(case)
        self._server.provider.take()
        self._case = case
        response = self._clients[case.user].send(request)
        self._case = _IDLE
        reviews = _reviews(case, self._server.provider.take())
        after = self._stored(case)
        seen = {
            # Validating webhooks are called at once, so their warnings come in any order.
            'response': {'code': response.code, 'body': response.body, 'warnings': sorted(response.warnings)},
            'reviews': reviews,
            'stored': {'changed': after != before, 'objects': after},
            'audit': self._server.audit_event(case.namespace),
        }
        if case.quota:
            seen['stored']['quota'] = self._stage.send(Request('GET', case.quota)).body['status']
        allowed = response.ok or _ADMITTED_CONNECTION in str(response.body)
        masked = self._server.masked(by_manager(seen), json.dumps(case.request.body))
        return Outcome(case.seed, case.text, allowed, masked)

    def _completed(self, case: AdmissionCase) -> Request:
        """The request with its audit ID. A PUT gets the rest of the object, as from a client that has read it."""
        request = replace(case.request, headers={**case.request.headers, 'Audit-ID': case.namespace})
        if request.method != 'PUT' or case.aggregated:
            return request
        path = request.path.removesuffix('/finalize')
        # A widget is read as it is stored. Otherwise we would cache its conversion, and spare the request that call.
        stored_path = path.replace(f'{conversion.GROUP}/v2', f'{conversion.GROUP}/v1')
        current = self._stage.admin.send(Request('GET', stored_path))
        obj = current.body if current.ok else {}
        if stored_path != path and obj['kind'] != 'Scale':
            obj = conversion.converted(obj, f'{conversion.GROUP}/v2')
        return replace(request, body=merged(obj, request.body))

    def _stored(self, case: AdmissionCase) -> Any:
        if not case.stored:
            return None
        try:
            listed = self._stage.admin.send(Request('GET', case.stored))
        except json.JSONDecodeError:
            return 'a list that is not JSON'
        return listed.body['items'] if listed.ok else listed.body


def _hook_name(received: Received) -> str:
    return received.target.partition('?')[0].rpartition('/')[2]


def _reviews(case: AdmissionCase, requests: Sequence[Received]) -> Obj:
    """What the provider has received for a request: each webhook's reviews by their number, and the order of calls."""
    found: Obj = {}
    order = []
    for received in requests:
        if received.target.startswith('/admit/'):
            name = _hook_name(received).partition('.')[0]
            calls = found.setdefault(name, {})
            calls[f'call{len(calls)}'] = received.body
            order.append(name if name.startswith('m') else 'v')
        elif received.target.startswith('/widgets') and case.request.method == 'GET':
            # How often a write converts is an internal matter of each server.
            found.setdefault('conversions', []).append(received.body)
        elif '/fishes' in received.target:
            headers = {name: values for name, values in received.headers.items() if name not in _FRAMING}
            path, mark, query = received.target.partition('?')
            target = path + mark + '&'.join(sorted(query.split('&')))  # Upstream sorts the parameters.
            found['forwarded'] = {'line': f'{received.method} {target}', 'body': received.body, **headers}
    return {'order': ' '.join(order), **found}
