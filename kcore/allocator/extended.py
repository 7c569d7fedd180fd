"""Extended resources that devices provide: the class of each, and the claim that stands for a pod's requests.

Source: KEP-5004; pkg/scheduler/framework/plugins/dynamicresources/extendeddynamicresources.go.
"""

from collections.abc import Iterable, Mapping

from kcore.meta import quantity
from kcore.meta.devices import CLASS_PREFIX, EXTENDED_CLAIM
from kcore.meta.objects import Obj, get_path, meta, name_of, namespace_of, spec_of, uid_of

UNNAMED = '<extended-resources>'
"""The name that messages use for a claim for extended resources before the claim is created."""


def classes_by_resource(classes: Iterable[Obj]) -> dict[str, str]:
    """The class behind each extended resource. Of several, the newest counts, and then the first by name."""
    ordered = sorted(sorted(classes, key=name_of, reverse=True), key=lambda one: meta(one).get('creationTimestamp', ''))
    named = {resource: name_of(one) for one in ordered if (resource := spec_of(one).get('extendedResourceName'))}
    return named | {CLASS_PREFIX + name_of(one): name_of(one) for one in ordered}


def claim_for(pod: Obj, classes: Mapping[str, str]) -> tuple[Obj, list[Obj]]:
    """A new claim for the resources in `classes`, and the `requestMappings` that give its devices to the containers."""
    requests: list[Obj] = []
    mappings: list[Obj] = []
    for resource in sorted(classes):
        counts, users = _requests(spec_of(pod), resource)
        exactly = {'deviceClassName': classes[resource], 'allocationMode': 'ExactCount'}
        requests += ({'name': name, 'exactly': {**exactly, 'count': count}} for name, count in counts.items())
        mappings += ({'containerName': user, 'resourceName': resource, 'requestName': name} for user, name in users)
    owner = {'apiVersion': 'v1', 'kind': 'Pod', 'name': name_of(pod), 'uid': uid_of(pod), 'controller': True}
    metadata = {
        'namespace': namespace_of(pod),
        'name': UNNAMED,
        'generateName': f'{name_of(pod)}-extended-resources-',
        'annotations': {EXTENDED_CLAIM: 'true'},
        'ownerReferences': [owner],
    }
    requests.sort(key=lambda request: request['name'])
    return {'metadata': metadata, 'spec': {'devices': {'requests': requests}}}, mappings


def _requests(spec: Obj, resource: str) -> tuple[dict[str, int], list[tuple[str, str]]]:
    """The count of each request for one resource, and the pairs of a container and a request that it uses.

    An init container borrows the devices of containers that start after it. One request covers what any of them lacks.
    """
    inits = spec.get('initContainers') or []
    lasting: list[tuple[int, str, str, int]] = []
    brief: list[tuple[int, str, str, int]] = []
    for i, container in enumerate([*inits, *(spec.get('containers') or ())]):
        asked = get_path(container, 'resources.requests') or {}
        count = quantity.value(asked.get(resource, 0))
        if count:
            ends = i < len(inits) and container.get('restartPolicy') != 'Always'
            name = f'container-{i}-request-{sorted(asked).index(resource)}'
            (brief if ends else lasting).append((i, container['name'], name, count))
    counts = {name: count for _, _, name, count in lasting}
    users = [(container, name) for _, container, name, _ in lasting]
    lacking = {name: count - sum(n for j, _, _, n in lasting if j > i) for i, _, name, count in brief}
    extra = max(lacking, key=lacking.__getitem__, default='')
    for i, container, _, count in brief:
        left = count
        for j, _, name, lent in lasting:
            if j > i and left > 0:
                users.append((container, name))
                left -= lent
        if left > 0:
            users.append((container, extra))
            counts[extra] = lacking[extra]
    return counts, users
