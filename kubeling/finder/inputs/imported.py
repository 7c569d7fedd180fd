"""Reads the apply and delete steps of kuttl and chainsaw tests.

Their assertions and scripts are left out, because they usually need the real application.
"""

import os
import re
from collections.abc import Iterator, Sequence
from pathlib import Path

from kclient.blocking import manifests
from kclient.blocking.errors import CommandError
from kcore.meta.objects import Obj, get_path, labels_of, namespace_of
from kubeling import files
from kubeling.finder.inputs.bindings import Bindings, NotEvaluated, evaluated, extended
from kubeling.finder.inputs.manifests import read_documents
from kubeling.finder.model import Action, Step, group_of, short, target_of
from kubeling.testing.clock import seconds
from kubeling.testing.errors import UsageError
from kubeling.testing.objects import read_source
from kubeling.text import gotemplate

CHAINSAW_GROUP = 'chainsaw.kyverno.io'
CHAINSAW_FILES = ('chainsaw-test.yaml', 'chainsaw-test.yml')
_KUTTL_GROUPS = ('kuttl.dev', 'kudo.dev')
_KUTTL_FILE = re.compile(r'(\d+)-[^-.][^.]*((\.gotmpl)?\.yaml)?')
_KUTTL_CHECK = re.compile(r'(\d+-)?(assert|errors)([-.]|$)', re.IGNORECASE)
"""The names of the files with assertions. Source of both patterns: kuttl's internal/file/name.go."""


def title_of(actions: Sequence[Action]) -> str:
    first = actions[0]
    if first.verb == 'wait':
        return f'wait {first.body:g}s'
    verb = 'apply' if first.verb == 'merge' else first.verb
    more = f' and {len(actions) - 1} more' if len(actions) > 1 else ''
    return f'{verb} {short(first.target)}{more}'


def objects_in(folder: Path, name: str) -> list[Obj]:
    return [manifest.obj for manifest in read_source(str(folder / name))]


def kuttl_steps(folder: Path, namespace: str, remarks: list[str]) -> list[Step]:
    """One step for each number with which files or folders begin. As in kuttl, its deletions come first."""
    numbered: dict[int, list[Action]] = {}
    for entry in sorted(folder.iterdir()):
        match = _KUTTL_FILE.fullmatch(entry.name)
        if not match:
            if entry.name[0].isdigit():
                remarks.append(f'Left out {entry}, as kuttl does: its name is not NUMBER-NAME.yaml.')
            continue
        for file in sorted(entry.iterdir()) if entry.is_dir() else [entry]:
            if not _KUTTL_CHECK.match(file.name):
                numbered.setdefault(int(match[1]), []).extend(_kuttl_actions(file, namespace, remarks))
    steps = []
    for number, actions in sorted(numbered.items()):
        actions.sort(key=lambda action: action.verb != 'delete')
        if actions:
            steps.append(Step(f'{number:02}: {title_of(actions)}', tuple(actions)))
    return steps


def _kuttl_objects(file: Path, namespace: str) -> list[Obj]:
    if not file.name.endswith('.gotmpl.yaml'):
        return objects_in(file.parent, file.name) if read_documents(file) else []
    template = files.read_argument_text(file)
    try:
        text = gotemplate.render(template, {'Namespace': namespace, 'Vars': {}})
    except CommandError as e:
        raise UsageError(f'{file}: {e}; a template has .Namespace here, but no .Vars and no sprig functions') from None
    return [manifest.obj for manifest in manifests.parse(text.encode(), str(file))]


def _kuttl_actions(file: Path, namespace: str, remarks: list[str]) -> Iterator[Action]:
    for obj in _kuttl_objects(file, namespace):
        if group_of(obj) not in _KUTTL_GROUPS:
            yield _merge(obj)
            continue
        yield from (_delete(_referred(reference)) for reference in obj.get('delete') or ())
        for name in obj.get('apply') or ():
            yield from map(_merge, objects_in(file.parent, _expanded(name)))
        if obj.get('commands'):
            remarks.append(f'Left out the commands of {file}.')


def _expanded(path: str) -> str:
    """A path with the values of its environment variables. As in kuttl, an unset one is empty, and `$$` is `$`."""
    values = {**os.environ, '$': '$'}
    return re.sub(r'\$(?:\{(\w+)\}|(\w+|\$))', lambda found: values.get(found[1] or found[2], ''), path)


def chainsaw_steps(test: Obj, file: Path, namespace: str, remarks: list[str]) -> list[Step]:
    """The steps of a chainsaw test. An assertion within a step ends one of ours, because the test waits there."""
    steps = []
    of_test = extended({'namespace': namespace}, test['spec'].get('bindings'))
    has_templates = test['spec'].get('template', True)
    for number, step in enumerate(test['spec']['steps'], 1):
        name = step.get('name') or f'step {number}'
        folder = file.parent
        operations = step.get('try') or ()
        bindings = extended(of_test, step.get('bindings'))
        if 'use' in step:
            template = folder / step['use']['template']
            folder = template.parent
            used = read_documents(template)[0]['spec']
            operations = used['try']
            bindings = extended(extended(bindings, used.get('bindings')), get_path(step, 'use.with.bindings'))
        parts: list[list[Action]] = [[]]
        for operation in operations:
            if operation.keys() & {'assert', 'error', 'wait'}:
                parts.append([])
            if operation.keys() & {'script', 'command'}:
                remarks.append(f'Left out a command of {name} in {file}.')
            try:
                parts[-1] += _chainsaw_actions(operation, folder, bindings, has_templates=has_templates)
            except NotEvaluated as e:
                raise UsageError(f'{file}: {name}: {e} is not evaluated; write its value instead') from None
            bindings = _without_outputs(bindings, operation)
        steps += [Step(f'{name}: {title_of(part)}', tuple(part)) for part in parts if part]
    return steps


def _without_outputs(bindings: Bindings, operation: Obj) -> Bindings:
    """The bindings after an operation. Its outputs replace those of the same names, with values that are unknown."""
    actions = [given for given in operation.values() if isinstance(given, dict)]
    outputs = {output['name'] for given in actions for output in given.get('outputs') or ()}
    return {name: value for name, value in bindings.items() if name not in outputs}


def _chainsaw_actions(operation: Obj, folder: Path, of_step: Bindings, *, has_templates: bool) -> Iterator[Action]:
    for verb, given in operation.items():
        if verb == 'sleep':
            yield Action('wait', body=seconds(given['duration']))
        if verb not in {'apply', 'create', 'patch', 'update', 'delete'} or given.get('dryRun') or given.get('expect'):
            continue  # an operation with expectations is mostly meant to be refused
        bindings = extended(of_step, given.get('bindings'))
        if 'file' in given:
            objects = objects_in(folder, evaluated(given['file'], bindings))
        else:
            objects = [_referred(given['ref']) if verb == 'delete' else given['resource']]
        if given.get('template', has_templates):
            objects = evaluated(objects, bindings)
        yield from map(_delete if verb == 'delete' else _merge, objects)


def _referred(reference: Obj) -> Obj:
    return {'apiVersion': reference['apiVersion'], 'kind': reference['kind'], 'metadata': reference}


def _merge(obj: Obj) -> Action:
    metadata = {key: value for key, value in obj['metadata'].items() if key != 'namespace'}
    return Action('merge', target_of(obj), namespace_of(obj), obj | {'metadata': metadata})


def _delete(obj: Obj) -> Action:
    target = target_of(obj)
    selector = '' if '/' in target else ','.join(f'{key}={value}' for key, value in labels_of(obj).items())
    return Action('delete', target, namespace_of(obj), selector=selector)
