"""Pods and ReplicaSets for the tests of the controllers' plans."""

import pytest


@pytest.fixture
def pod(ago):
    def make(name: str, *, ready_for: float | None = 100, age: float = 200, **over) -> dict:
        conditions = []
        if ready_for is not None:
            conditions = [{'type': 'Ready', 'status': 'True', 'lastTransitionTime': ago(ready_for)}]
        status = {
            'phase': over.get('phase', 'Running'),
            'podIP': over.get('ip', '127.64.0.9'),
            'conditions': conditions,
        }
        if over.get('restarts'):
            status['containerStatuses'] = [{'restartCount': over['restarts']}]
        meta = {'name': name, 'namespace': 'default', 'uid': f'uid-{name}', 'creationTimestamp': ago(age)}
        meta |= {'labels': over.get('labels', {'app': 'web'}), 'annotations': over.get('annotations', {})}
        if over.get('deleting'):
            meta['deletionTimestamp'] = ago(1)
        container = {'name': 'c', 'ports': [{'name': 'http', 'containerPort': 80}]}
        return {
            'metadata': meta,
            'spec': {'nodeName': over.get('node', 'n1'), 'containers': [container]},
            'status': status,
        }

    return make


def rs(count: int, **spec) -> dict:
    template = {'metadata': {'labels': {'app': 'web'}}, 'spec': {'containers': []}}
    return {
        'metadata': {'name': 'web', 'namespace': 'default', 'uid': 'rs', 'generation': 2},
        'spec': {'replicas': count, 'selector': {'matchLabels': {'app': 'web'}}, 'template': template, **spec},
    }


def names(objects) -> list[str]:
    return [o['metadata']['name'] for o in objects]
