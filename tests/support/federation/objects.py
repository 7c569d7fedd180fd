"""Manifests for the tests of the federation."""

from kcore.contracts.federation import EXPORTS, POLICIES
from tests.support.testing.objects import obj

WEB = {'apiVersion': 'apps/v1', 'kind': 'Deployment', 'name': 'web'}


def on(*names):
    return {'clusterNames': [*names]}


def weighted(**weights):
    rules = [{'targetCluster': on(name), 'weight': weight} for name, weight in weights.items()]
    return {'replicaScheduling': {'weightPreference': {'staticWeightList': rules}}}


def policy(*selectors, name='web', kind='PropagationPolicy', **spec):
    return obj(kind, name, POLICIES.api_version, spec={'resourceSelectors': [*selectors] or [WEB], **spec})


def export(name='web'):
    return obj('ServiceExport', name, EXPORTS.api_version)


def service(name='web', **spec):
    return obj('Service', name, spec={'selector': {'app': 'web'}, 'ports': [{'name': 'http', 'port': 80}], **spec})
