"""Plans the variations of the samples. They need no fault, and each runs in forks of its own."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import zip_longest
from typing import NamedTuple

import orjson

from kcore.meta.objects import Obj, get_path, name_of, namespace_of
from kcore.meta.patch.merge import two_way_merge_patch
from kubeling.finder.inputs import derived
from kubeling.finder.inputs.changes import Change, as_stored, changes_of
from kubeling.finder.inputs.values import DATA
from kubeling.finder.judging.names import without_hashes
from kubeling.finder.judging.records import Key
from kubeling.finder.model import MARKER, NO_POD, Action, Course, Setup, Step, Variation, group_of, short, target_of
from kubeling.finder.results import Trial

OTHER_NAMESPACE = f'{MARKER}-deleted'
_PERMANENT = ('default', 'kube-system', 'kube-public')
"""The namespaces that Kubernetes does not let anyone delete."""
_COMPANIONS = ('Secret', 'ConfigMap', 'ServiceAccount')
"""The kinds of the installed objects that a sample may need in its own namespace."""
_LIKELIEST_FIRST = ('name', 'stranger', 'deletion', 'pod', 'secret')
_STRANGERS: dict[str, Obj] = {
    'secrets': {'kind': 'Secret', 'data': {MARKER: DATA}},
    'configmaps': {'kind': 'ConfigMap', 'data': {MARKER: DATA}},
    'persistentvolumeclaims': {
        'kind': 'PersistentVolumeClaim',
        'spec': {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '1Gi'}}},
    },
    'namespaces': {'kind': 'Namespace'},
}
"""The content of a stranger's object, for each resource whose deletion loses data."""


class Planned(NamedTuple):
    """The plan of the variations."""

    variations: list[Variation]
    omitted: list[Trial]
    """The fields and steps that get no variation, each with the reason."""


def needed_samples(samples: Sequence[Obj], subjects: Sequence[Obj]) -> list[Obj]:
    """The samples that exist while the subjects are varied. A further one of their kinds does only if it is named."""
    kinds = {sample['kind'] for sample in subjects}
    text = orjson.dumps(list(subjects)).decode()
    return [sample for sample in samples if sample['kind'] not in kinds or f'"{name_of(sample)}"' in text]


def plan_variations(
    setup: Setup,
    samples: Sequence[Obj],
    subjects: Sequence[Obj],
    crds: Sequence[Obj],
    *,
    changes_max: int,
    has_pods: bool,
    children: Mapping[str, Sequence[Key]],
) -> Planned:
    """The changes of fields and the further steps, in turns, so that a short search has the likeliest of both.

    samples:   those that exist, in the order of creation.
    children:  for the kind of each subject, the objects that the operator has created for it.
    """
    steps: list[Variation] = []
    omitted: list[Trial] = []
    changes: list[tuple[Obj, Change]] = []
    for sample in subjects:
        steps += _of_life(sample, samples)
        steps += _of_children(sample, samples, children.get(sample['kind'], ()))
        for variation in _of_pods(sample, len(samples)):
            if has_pods:
                steps.append(variation)
            else:
                omitted.append(variation.trial('not tried', NO_POD))
        changes += [(sample, change) for change in changes_of(as_stored(sample), _schema(sample, crds))]
    steps += _of_namespace(setup, samples, subjects, crds)
    steps.sort(key=lambda variation: _LIKELIEST_FIRST.index(variation.kind))
    fields: list[Variation] = []
    for sample, change in sorted(changes, key=lambda pair: pair[1].rank):
        if change.result is not None and len(fields) < changes_max:
            fields.append(_of_field(sample, change, samples))
            continue
        reason = change.words if change.result is None else f'beyond --changes {changes_max}'
        title = f'change {change.field}' if change.result is None else change.words
        step = f'{title} in {short(target_of(sample))}'
        omitted.append(Trial(None, step, 'no fault', 'not tried', detail=reason, field=_field(sample, change)))
    if any(obj.get('webhooks') == [] for obj in setup.installation.objects):
        # The webhooks that were left out may refuse a removal, or fill the section in again.
        fields = [replace(field, is_guess=True) if field.is_removal else field for field in fields]
    return Planned([one for pair in zip_longest(fields, steps) for one in pair if one], omitted)


def _definition(sample: Obj, crds: Sequence[Obj]) -> Mapping[str, Obj]:
    specs = (crd['spec'] for crd in crds)
    return next((s for s in specs if (s['group'], s['names']['kind']) == (group_of(sample), sample['kind'])), {})


def _schema(sample: Obj, crds: Sequence[Obj]) -> Obj:
    for version in get_path(_definition(sample, crds), 'versions') or ():
        if sample['apiVersion'].endswith(f'/{version["name"]}'):
            return get_path(version, 'schema.openAPIV3Schema') or {}
    return {}


def _field(sample: Obj, change: Change) -> str:
    return f'{sample["kind"].lower()}.{change.field}'


def _of_field(sample: Obj, change: Change, samples: Sequence[Obj]) -> Variation:
    target = target_of(sample)
    title = f'{change.words} in {short(target)}'
    original = as_stored(sample)
    there = Action('patch', target, namespace_of(sample), two_way_merge_patch(original, change.result))
    undoing = two_way_merge_patch(change.result, original)
    for key, value in undoing.get('metadata', {}).items():
        if value is None:  # the operator's own labels and annotations must stay
            undoing['metadata'][key] = dict.fromkeys(change.result['metadata'][key])
    back = Action('patch', target, namespace_of(sample), undoing)
    position = samples.index(sample)
    return Variation(
        'field',
        title,
        Course(len(samples), (Step(title, (there,)), Step('undo that', (back,)))),
        Course(position, tuple(map(derived.creation, (change.result, *samples[position + 1 :])))),
        _field(sample, change),
        change.is_guess,
        change.is_removal,
    )


def _of_life(sample: Obj, samples: Sequence[Obj]) -> Iterator[Variation]:
    target = target_of(sample)
    position = samples.index(sample)
    title = f'create {short(target)} with the longest name that is accepted'
    step = Step(title, (Action('create-longest', target, namespace_of(sample), sample),))
    users = derived.users_of(sample, samples)  # they would not find it under its new name
    others = tuple(derived.creation(other) for other in samples[position + 1 :] if other not in users)
    yield Variation('name', title, Course(position, (step,), others))
    title = f'delete {short(target)} in the foreground'
    *of_users, own = derived.deletion(sample, samples).actions
    step = Step(title, (*of_users, replace(own, verb='delete-foreground')))
    yield Variation('deletion', title, Course(len(samples), (step,)))


def _of_children(sample: Obj, samples: Sequence[Obj], children: Sequence[Key]) -> Iterator[Variation]:
    """Let a stranger's object have a child's name, and delete a Secret if the default steps delete no other child."""
    name = short(target_of(sample))
    position = samples.index(sample)
    creation = _creation_of_all(samples[position:])
    # Only a name that the user has chosen can meet a stranger's. A fixed one is reserved for the operator.
    chosen = [key for key in children if name_of(sample) in key.name or derived.names(sample, key.name)]
    predictable = [key for key in chosen if '*' not in without_hashes(key.name.replace(name_of(sample), 'x'))]
    for resource, content in _STRANGERS.items():
        for key in [key for key in predictable if key.resource == resource][:1]:
            metadata = {'name': key.name} | ({'namespace': key.namespace} if key.namespace else {})
            stranger = derived.creation({'apiVersion': 'v1', 'metadata': metadata, **content})
            steps = stranger, creation, derived.deletion(sample, samples)
            title = f"create and delete {name} beside a stranger's {key}"
            yield Variation('stranger', title, Course(position, steps))
    if not any(key.resource in derived.CHILDREN for key in children):
        for key in [key for key in children if key.resource == 'secrets'][:1]:
            step = Step(f'delete {key} of {name}', (Action('delete', str(key), key.namespace),))
            yield Variation('secret', step.title, Course(len(samples), (step,)))


def _of_pods(sample: Obj, start: int) -> Iterator[Variation]:
    deletion = derived.pod_deletion(sample)
    yield Variation('pod', deletion.title, Course(start, (deletion,)))
    title = f'make a pod of {short(target_of(sample))} unready for a while'
    steps = (Step(title, (Action('set-ready', body=ready, owner=name_of(sample)),)) for ready in (False, True))
    yield Variation('pod', title, Course(start, tuple(steps)))


def _of_namespace(
    setup: Setup, samples: Sequence[Obj], subjects: Sequence[Obj], crds: Sequence[Obj]
) -> Iterator[Variation]:
    """Delete the samples' namespace. If it must stay, they are first created in another."""
    namespaced = (sample for sample in subjects if get_path(_definition(sample, crds), 'scope') != 'Cluster')
    sample = next(namespaced, None)
    if sample is None:
        return
    title = f'delete the namespace of {short(target_of(sample))}'
    home = setup.installation.namespace
    namespace = namespace_of(sample) or setup.namespace
    if namespace not in {*_PERMANENT, home}:
        step = Step(title, (Action('delete', f'namespace/{namespace}'),))
        yield Variation('deletion', title, Course(len(samples), (step,)))
        return

    def moved(obj: Obj) -> Obj:
        return obj | {'metadata': obj['metadata'] | {'namespace': OTHER_NAMESPACE}}

    installed = [obj for obj in setup.installation.objects if (namespace_of(obj) or home) == namespace]
    objects = [moved(obj) for obj in installed if obj['kind'] in _COMPANIONS]
    objects += [moved(obj) if (namespace_of(obj) or setup.namespace) == namespace else obj for obj in samples]
    step = Step(title, (Action('delete', f'namespace/{OTHER_NAMESPACE}'),))
    yield Variation('deletion', title, Course(0, (step,), (_creation_of_all(objects),)))


def _creation_of_all(objects: Sequence[Obj]) -> Step:
    return Step('create the samples', tuple(derived.creation(obj).actions[0] for obj in objects))
