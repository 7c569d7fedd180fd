"""Plans the variations of the samples. They need no fault, and each runs in forks of its own."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

import orjson

from kcore.meta.objects import Obj, get_path, name_of, namespace_of
from kcore.meta.patch.merge import two_way_merge_patch
from kubeling.finder.inputs import derived
from kubeling.finder.inputs.changes import Change, as_stored, changes_of
from kubeling.finder.model import MARKER, NO_POD, Action, Course, Setup, Step, Variation, group_of, short, target_of
from kubeling.finder.results import Trial

OTHER_NAMESPACE = f'{MARKER}-deleted'
_PERMANENT = ('default', 'kube-system', 'kube-public')
"""The namespaces that Kubernetes does not let anyone delete."""
_COMPANIONS = ('Secret', 'ConfigMap', 'ServiceAccount')
"""The kinds of the installed objects that a sample may need in its own namespace."""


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
) -> Planned:
    """The further steps, and then the changes of fields. `samples` are those that exist, in the order of creation."""
    planned = Planned([], [])
    changes: list[tuple[Obj, Change]] = []
    for sample in subjects:
        planned.variations.extend(_of_life(sample, samples))
        for variation in _of_pods(sample, len(samples)):
            if has_pods:
                planned.variations.append(variation)
            else:
                planned.omitted.append(variation.trial('not tried', NO_POD))
        changes += [(sample, change) for change in changes_of(as_stored(sample), _schema(sample, crds))]
    planned.variations.extend(_of_namespace(setup, samples, subjects, crds))
    left = changes_max
    for sample, change in sorted(changes, key=lambda pair: pair[1].rank):
        if change.result is not None and left:
            left -= 1
            planned.variations.append(_of_field(sample, change, samples))
            continue
        reason = change.words if change.result is None else f'beyond --changes {changes_max}'
        title = f'change {change.field}' if change.result is None else change.words
        step = f'{title} in {short(target_of(sample))}'
        planned.omitted.append(Trial(None, step, 'no fault', 'not tried', detail=reason, field=_field(sample, change)))
    return planned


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
    creation = Step('create the samples', tuple(derived.creation(obj).actions[0] for obj in objects))
    step = Step(title, (Action('delete', f'namespace/{OTHER_NAMESPACE}'),))
    yield Variation('deletion', title, Course(0, (step,), (creation,)))
