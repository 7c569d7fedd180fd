"""Prepares an API server for the cases, and puts their webhooks and policies into force.

Upstream learns of those through informers. So after each change, a last webhook or policy gets a new mark, and dry
runs are repeated until they show it. An informer keeps the order, so all earlier changes are in force too.
"""

import base64
import itertools
from collections.abc import Callable, Sequence

from kcore.env import Env
from kcore.meta.objects import Obj
from kubeling.cluster.pki.certificates import Authority
from kubeling.cluster.pki.credentials import Leaf
from tests.lab.rawclient import Answer, Request
from tests.lab.upstream import SetupError
from tests.lab.waiting import until_sync
from tests.twin.cases._objects import named, thing, things
from tests.twin.chains.admission import aggregation, conversion, plugins, policies, webhooks
from tests.twin.chains.admission.case import USERS, Hook
from tests.twin.chains.admission.kinds import SAMPLES, collection_of, creation
from tests.twin.chains.admission.matching import NAME_LABEL
from tests.twin.chains.provider import SERVICE, Received, Reply
from tests.twin.chains.servers import Server

MUTATING_POLICY_VERSIONS = {'1.33': 'v1alpha1', '1.34': 'v1beta1', '1.35': 'v1beta1'}
"""The version in which upstream serves mutating policies before they are stable. We serve only v1."""
WAIT_S = 30.0
_IN_DEFAULT = {'namespaceSelector': {'matchLabels': {NAME_LABEL: 'default'}}}
_CREATES = {'apiGroups': ['*'], 'apiVersions': ['*'], 'operations': ['CREATE']}


class AdmissionStage:
    """A started API server with the objects that all cases share."""

    def __init__(self, server: Server) -> None:
        self._server = server
        self._ca_bundle = base64.b64encode(server.side.authority.certificate_pem).decode()
        self._marks = (f'mark-{number:06}' for number in itertools.count())
        self._webhooks: list[str] = []
        self._policies: list[str] = []
        """The paths of the objects that are in force."""
        versions = MUTATING_POLICY_VERSIONS if server.program.real else {}
        self._mutating_api = f'{policies.GROUP}/{versions.get(server.program.release, "v1")}'
        server.provider.routes['mark'] = _warn_of_path
        server.provider.routes['settings'] = lambda received: conversion.respond('correct', received.body)
        self._start()
        self.admin = server.side.client()
        self._create_shared()

    def _start(self) -> None:
        proxy_ca = Authority(self._server.side.folder, Env.real(), name='proxy-ca', common_name='proxies')
        certificate, key = proxy_ca.ensure(Leaf('proxy', 'proxy'))
        self._server.start(
            '--feature-gates=MutatingAdmissionPolicy=true',
            f'--runtime-config={self._mutating_api}=true',
            f'--proxy-client-cert-file={certificate}',
            f'--proxy-client-key-file={key}',
            # Upstream's cache converts in the background, so one case's faulty converter would break later cases.
            '--watch-cache=false',
            audit_rules=[{'level': level, 'users': [user]} for user, level in USERS.items()],
        )

    def _create_shared(self) -> None:
        spec = {'type': 'ExternalName', 'externalName': '127.0.0.1'}
        self.send(creation(named('v1', 'Service', SERVICE['name'], spec=spec), SERVICE['namespace']))
        definitions = (
            things(),
            conversion.definition('Widget', self._client_config('widgets'), 'v1'),
            conversion.definition('Setting', self._client_config('settings'), 'v1beta1'),
        )
        remote = aggregation.api_service(self._server.provider.server_port, self._ca_bundle)
        for obj in (*definitions, *plugins.CLASSES, remote):
            self.send(creation(obj))
        self._repeat(Request('GET', aggregation.ROOT))
        for obj in (thing(), SAMPLES['widgets'].object):
            self._repeat(Request('GET', collection_of(obj)))
        for parameters, _, _ in policies.PARAMETERS:
            self._repeat(creation(parameters, 'default'))

    def send(self, request: Request) -> Answer:
        """Send a request as the administrator. Raises SetupError if it is refused."""
        response = self.admin.send(request)
        if not response.ok:
            raise SetupError(f'the side "{self._server.side.name}" refused {request}: {response.body}')
        return response

    def set_webhooks(self, hooks: Sequence[Hook]) -> None:
        """Put these webhooks into force, and no others."""
        mark = next(self._marks)
        settings = {'sideEffects': 'None', 'admissionReviewVersions': ['v1'], **_IN_DEFAULT}
        settings |= {'rules': [_CREATES | {'resources': ['configmaps']}], 'objectSelector': {'matchLabels': {mark: ''}}}
        self._delete(self._webhooks)
        self._webhooks = []
        for kind in ('Mutating', 'Validating'):
            entries: dict[str, list[Obj]] = {}
            for hook in hooks:
                if hook.is_mutating == (kind == 'Mutating'):
                    client_config = self._client_config(f'admit/{hook.settings["name"]}')
                    entries.setdefault(hook.configuration, []).append(hook.settings | {'clientConfig': client_config})
            # It comes last, also because audit annotations count the webhooks.
            last = settings | {'name': 'mark.twin.example', 'clientConfig': self._client_config(f'mark/{kind}')}
            entries.setdefault(max(entries, default='first'), []).append(last)
            for name in sorted(entries):
                configuration = named(f'{policies.GROUP}/v1', f'{kind}WebhookConfiguration', name)
                self._webhooks.append(self._create(configuration | {'webhooks': entries[name]}))
        probe = _dry_run(named('v1', 'ConfigMap', 'a', {'labels': {mark: ''}}))
        self._repeat(probe, lambda response: len(response.warnings) == 2)

    def set_policies(self, objects: Sequence[Obj]) -> None:
        """Put these policies and bindings into force, and no others. Upstream needs up to a second."""
        earlier = self._policies
        mark = next(self._marks)
        last = [obj for number in range(len(policies.PARAMETERS)) for obj in _marking_policies(mark, number)]
        self._policies = [*map(self._create, (*objects, *last))]
        # Only now: upstream stops the informer of a kind of parameters with its last policy, and cannot restart it.
        self._delete(earlier)
        # Upstream can mutate a custom kind only after it has polled its schema.
        for obj in (thing(), SAMPLES['widgets'].object | {'metadata': {'name': 'a'}}):
            self._wait_for_marks(obj, mark, len(last) // 2)

    def _client_config(self, path: str) -> Obj:
        return {'url': f'{self._server.provider.url}/{path}', 'caBundle': self._ca_bundle}

    def _create(self, obj: Obj) -> str:
        """Create an object, and return its path."""
        if obj['kind'].startswith('MutatingAdmissionPolicy'):
            obj = obj | {'apiVersion': self._mutating_api}
        self.send(creation(obj))
        return f'{collection_of(obj)}/{obj["metadata"]["name"]}'

    def _delete(self, paths: Sequence[str]) -> None:
        for path in paths:
            self.send(Request('DELETE', path))

    def _wait_for_marks(self, obj: Obj, mark: str, count: int) -> None:
        def is_marked(response: Answer) -> bool:
            texts = [*response.warnings, *response.body['metadata'].get('labels', ())]
            return sum(mark in text for text in texts) == count

        self._repeat(_dry_run(obj), is_marked)

    def _repeat(self, request: Request, holds: Callable[[Answer], bool] = bool) -> None:
        until_sync(
            lambda: self.admin.send(request),
            lambda response: response.ok and holds(response),
            what=f'{request.path} of the side "{self._server.side.name}"',
            within_s=WAIT_S,
            failure=SetupError,
        )


def _dry_run(obj: Obj) -> Request:
    return Request('POST', collection_of(obj, 'default'), obj, {'dryRun': 'All'})


def _warn_of_path(received: Received) -> Reply:
    return webhooks.respond({'response': {'warnings': [received.target]}}, received.body)


def _marking_policies(mark: str, number: int) -> list[Obj]:
    """A policy that warns with the mark, and one that adds it as a label. Both need one of the kinds of parameters."""
    name = f'{mark}{number}'
    parameters, api_version, _ = policies.PARAMETERS[number]
    policy = {
        'matchConstraints': {'resourceRules': [_CREATES | {'resources': ['things', 'widgets']}], **_IN_DEFAULT},
        'paramKind': {'apiVersion': api_version, 'kind': parameters['kind']},
    }
    binding = {'paramRef': {'name': 'params', 'parameterNotFoundAction': 'Deny'}}
    label = policies.applied(f"Object{{metadata: Object.metadata{{labels: {{'{name}': ''}}}}}}")
    validating = policy | {'validations': [{'expression': 'false'}]}
    return [
        *policies.bound('Validating', name, validating, binding | {'validationActions': ['Warn']}),
        *policies.bound('Mutating', name, policy | {'mutations': [label], 'reinvocationPolicy': 'Never'}, binding),
    ]
