"""Reads a scenario: a file in our own format, or a kuttl or chainsaw test."""

from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import orjson
from pydantic import BaseModel, Field, ValidationError

from kclient.blocking import manifests
from kcore import goyaml
from kcore.meta.objects import namespace_of
from kcore.mistakes import describe
from kubeling import files
from kubeling.finder.inputs import imported
from kubeling.finder.inputs.manifests import read_documents
from kubeling.finder.model import NODES, Action, Assertion, Scripts, Step, target_of
from kubeling.testing.clock import seconds
from kubeling.testing.errors import UsageError, as_usage

_STEP_KEYS = frozenset({'steps', 'apply', 'patch', 'with', 'delete', 'wait', 'expect'})


@dataclass(frozen=True, slots=True)
class Scenario:
    """What a scenario says. If it has no steps, they are derived from the samples."""

    steps: tuple[Step, ...] = ()
    pods: Scripts = field(default_factory=dict)
    nodes: int = NODES
    remarks: tuple[str, ...] = ()


class _StepEntry(BaseModel, extra='forbid'):
    name: str = ''
    namespace: str = ''
    apply: str | dict[str, Any] = ''
    patch: str = ''
    body: dict[str, Any] | list[Any] | None = Field(None, alias='with')
    delete: str = ''
    wait: str | float = ''
    expect: dict[str, str | list[str]] = {}


class _ScenarioFile(BaseModel, extra='forbid'):
    nodes: int = NODES
    pods: list[dict[str, str | bool | int | float]] = []
    steps: list[_StepEntry] = []


def read_scenario(path: Path, namespace: str = 'default') -> Scenario:
    """Read a file, or the folder of one kuttl or chainsaw test, which is to run in `namespace`. Raises UsageError."""
    path = next((path / name for name in imported.CHAINSAW_FILES if (path / name).is_file()), path)
    with as_usage():
        if path.is_dir():
            return _imported(path, [], namespace)
        documents = read_documents(path)
        if not documents or not isinstance(documents[0], dict):
            raise UsageError(f'{path}: a mapping with `steps` is expected')
        if str(documents[0].get('apiVersion')).startswith(imported.CHAINSAW_GROUP):
            return _imported(path, documents, namespace)
        if len(documents) > 1 or 'kind' in documents[0]:
            raise UsageError(f'{path}: one mapping with `steps` is expected; for a kuttl test, pass its folder')
        return _own(path)


def _imported(path: Path, chainsaw_tests: list[Any], namespace: str) -> Scenario:
    remarks: list[str] = []
    try:
        if chainsaw_tests:
            steps = [
                step for test in chainsaw_tests for step in imported.chainsaw_steps(test, path, namespace, remarks)
            ]
        else:
            steps = imported.kuttl_steps(path, namespace, remarks)
    except KeyError as e:
        raise UsageError(f'{path}: the field {e} is missing') from None
    except (TypeError, AttributeError) as e:
        raise UsageError(f'{path}: a field has the wrong type: {e}') from None
    if not steps:
        raise UsageError(f'{path} has no step that applies or deletes an object; pass one kuttl or chainsaw test')
    return Scenario(tuple(steps), remarks=tuple(remarks))


def _own(path: Path) -> Scenario:
    try:
        text = files.read_argument_file(path, goyaml.SETTINGS_BYTES_MAX)
        document = goyaml.load_settings(text)  # it refuses a repeated key
    except goyaml.ERRORS as e:
        raise UsageError(goyaml.complaint(e, path)) from None
    _refuse_misplaced(document.get('pods'), f'{path}: `pods`')
    try:
        file = _ScenarioFile.model_validate(document)
    except ValidationError as e:
        raise UsageError(f'{path}: {describe(e)}') from None
    pods = {
        str(entry.get('image', '*')): {key: str(value) for key, value in entry.items() if key != 'image'}
        for entry in file.pods
    }
    if len(pods) < len(file.pods):
        raise UsageError(f'{path}: `pods` has two entries for one image; join them')
    return Scenario(tuple(_step(entry, path, number) for number, entry in enumerate(file.steps, 1)), pods, file.nodes)


def _refuse_misplaced(content: object, where: str) -> None:
    """Refuse a part of a step that wrong indentation has put into other content, where nothing would heed it."""
    for item in content if isinstance(content, list) else [content]:
        misplaced = sorted(_STEP_KEYS & item.keys()) if isinstance(item, dict) else []
        if misplaced:
            raise UsageError(f'{where} contains `{misplaced[0]}`, which belongs to the steps; check its indentation')


def _step(entry: _StepEntry, path: Path, number: int) -> Step:
    where = f'{path}: step {number}'
    for key, content in (('apply', entry.apply), ('with', entry.body), ('expect', entry.expect)):
        _refuse_misplaced(content, f'{where}: `{key}`')
    if len([verb for verb in (entry.apply, entry.patch, entry.delete, entry.wait) if verb]) != 1:
        raise UsageError(f'{where} needs exactly one of apply, patch, delete and wait')
    if bool(entry.patch) != (entry.body is not None):
        raise UsageError(f'{where}: `patch` and `with` belong together')
    actions = _actions(entry, path.parent, where)
    if not actions:
        raise UsageError(f'{where} has no objects')
    assertions = tuple(
        Assertion(target, condition, entry.namespace)
        for target, conditions in entry.expect.items()
        for condition in ([conditions] if isinstance(conditions, str) else conditions)
    )
    return Step(entry.name or f'{number}: {imported.title_of(actions)}', tuple(actions), assertions)


def _actions(entry: _StepEntry, folder: Path, where: str) -> list[Action]:
    if entry.wait:
        return [Action('wait', body=seconds(entry.wait))]
    if entry.patch:
        return [Action('patch', entry.patch, entry.namespace, entry.body)]
    if entry.delete:
        return [Action('delete', entry.delete, entry.namespace)]
    if isinstance(entry.apply, str):
        objects = imported.objects_in(folder, entry.apply)
    else:
        objects = [manifest.obj for manifest in manifests.parse(orjson.dumps(entry.apply), where)]
    return [Action('apply', target_of(obj), namespace_of(obj) or entry.namespace, obj) for obj in objects]
