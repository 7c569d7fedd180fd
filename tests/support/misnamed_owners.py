"""Dependents whose references have their owner's uid, and a mistake in its name or type."""

from tests.support.kcontrol.memory_api import reference

MISTAKES = {
    'name': {'name': 'other'},
    'kind': {'kind': 'StatefulSet'},
    'unserved': {'apiVersion': 'example.com/v1', 'kind': 'Unserved'},
}
LABEL = 'example.com/dependent'
_PENDING = {'containers': [{'name': 'c', 'image': 'pause'}], 'schedulerName': 'none'}


def dependents(owner, mistakes):
    """A Secret, a ConfigMap and a pod for each mistake, with its name."""
    return [
        {
            'apiVersion': 'v1',
            'kind': kind,
            'metadata': {'name': name, 'labels': {LABEL: ''}, 'ownerReferences': [reference(owner, **mistake)]},
            **content,
        }
        for name, mistake in mistakes.items()
        for kind, content in (('Secret', {}), ('ConfigMap', {}), ('Pod', {'spec': _PENDING}))
    ]


def count(objects, owner):
    """How many of those dependents among the objects misname the owner, and how many name it rightly."""
    found = [o['metadata']['ownerReferences'] for o in objects if LABEL in o['metadata'].get('labels', ())]
    right = found.count([reference(owner)])
    return len(found) - right, right
