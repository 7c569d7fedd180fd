"""Webhooks and policies from files. They also apply to the API's own webhooks and policies, and can protect them.

`--admission-control-config-file` names a directory for each plugin. Source: apiserver pkg/admission/plugin/manifest,
pkg/admission/plugin/{policy,webhook}/manifest.
"""

import asyncio
import re
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, NoReturn

import structlog

from kapi.admission.matching import CONFIGURATION_GROUP, STATIC_SUFFIX
from kapi.errors import ApiError
from kcore import goyaml, presence, yamlplace
from kcore.bad_setting import BadSetting
from kcore.env import Env
from kcore.features.gates import Gates
from kcore.meta.objects import Obj, get_path, name_of, spec_of

log = structlog.get_logger('kapi.admission')
FLAG = '--admission-control-config-file'
KINDS = {
    'MutatingAdmissionWebhook': ('MutatingWebhookConfiguration',),
    'ValidatingAdmissionWebhook': ('ValidatingWebhookConfiguration',),
    'MutatingAdmissionPolicy': ('MutatingAdmissionPolicy', 'MutatingAdmissionPolicyBinding'),
    'ValidatingAdmissionPolicy': ('ValidatingAdmissionPolicy', 'ValidatingAdmissionPolicyBinding'),
}
"""The kinds that each plugin reads from its directory."""
RELOAD_S = 5.0
_BAD = (OSError, ApiError, *goyaml.ERRORS)
_FIELD = re.compile(r'(?:unknown field "|struct field \w*\.)([^" ]+)')
"""The path of the field in an error of the API's decoder."""

Prepare = Callable[[Obj], Obj]
"""A function that defaults and validates a manifest as the API does. It raises ApiError."""


class AdmissionManifests:
    def __init__(self, directories: dict[str, Path], env: Env, gates: Gates, prepare: Prepare) -> None:
        """Load the directory of each plugin. Raises BadSetting."""
        self._disk = env.disk
        self._prepare = prepare
        self._read: dict[str, dict[Path, bytes]] = {}
        self.objects: dict[str, dict[str, Obj]] = {}
        """The objects by kind and name, in the order of names. Only the kinds of configured plugins are keys."""
        self._directories = directories
        try:
            if self._directories and not gates.is_enabled('ManifestBasedAdmissionControlConfig'):
                raise ValueError('staticManifestsDir needs the feature gate ManifestBasedAdmissionControlConfig')
            for plugin in self._directories:
                self._load(plugin)
        except _BAD as e:
            raise BadSetting(f'{FLAG}: {e}') from None

    async def run(self) -> NoReturn:
        while True:
            await asyncio.sleep(RELOAD_S)
            self.reload()

    def reload(self) -> None:
        """Take over changed files. A directory with an error keeps its earlier objects."""
        for plugin in self._directories:
            try:
                self._load(plugin)
            except _BAD as e:
                log.warning('admission manifests were not reloaded', plugin=plugin, err=str(e))

    def _load(self, plugin: str) -> None:
        directory = self._directories[plugin]
        if not self._disk.exists(directory):
            raise ValueError(f'{plugin}: there is no directory {directory}')
        paths = sorted(directory / name for name in self._disk.listdir(directory))
        manifests = [path for path in paths if path.suffix.lower() in {'.yaml', '.yml', '.json'}]
        files = {path: self._disk.read(path) for path in manifests if presence.is_file(path)}
        if files == self._read.get(plugin):
            return
        self._read[plugin] = files  # also if they are invalid, so that the error is logged once
        found: dict[str, dict[str, Obj]] = {kind: {} for kind in KINDS[plugin]}
        for path, text in files.items():
            self._add_file(found, path, text)
        for name, binding in found.get(f'{plugin}Binding', {}).items():
            policy = spec_of(binding)['policyName']
            if policy not in found[plugin]:
                raise ValueError(f'binding "{name}" names the policy "{policy}", which is not in {directory}')
        self.objects |= {kind: dict(sorted(objects.items())) for kind, objects in found.items()}

    def _add_file(self, found: dict[str, dict[str, Obj]], path: Path, text: bytes) -> None:
        """Add the objects of a file. Raises ValueError, which names the line of the field, or else of its document."""
        try:
            documents = goyaml.load_all_strictly(text)
        except goyaml.ERRORS as e:
            raise ValueError(goyaml.complaint(e, path)) from None
        for index, document in enumerate(documents):
            try:
                for manifest in _items([document]):
                    self._add(found, manifest)
            except _BAD as e:
                field = _FIELD.search(str(e))
                raise ValueError(f'{path}{yamlplace.place(text, field[1] if field else "", index)}: {e}') from None

    def _add(self, found: dict[str, dict[str, Obj]], manifest: Obj) -> None:
        if manifest.get('apiVersion') != f'{CONFIGURATION_GROUP}/v1' or str(manifest.get('kind')) not in found:
            raise ValueError(f'this directory may hold only {" and ".join(found)} of {CONFIGURATION_GROUP}/v1')
        obj = self._prepare(manifest)
        name = name_of(obj)
        spec = spec_of(obj)
        if not name.endswith(STATIC_SUFFIX):
            raise ValueError(f'the name "{name}" must end with "{STATIC_SUFFIX}"')
        if name in found[obj['kind']]:
            raise ValueError(f'the name "{name}" is used twice')
        if 'paramKind' in spec or 'paramRef' in spec:
            raise ValueError(f'"{name}" is in a file, so it cannot have parameters')
        if any(get_path(hook, 'clientConfig.service') for hook in obj.get('webhooks') or ()):
            raise ValueError(f'"{name}" is in a file, so its webhooks need a url instead of a service')
        found[obj['kind']][name] = obj


def _items(documents: list[Any]) -> Iterator[Obj]:
    """The objects in YAML documents, with lists taken apart."""
    for document in documents:
        match document:
            case {'kind': str(kind), 'items': list(items)} if kind.endswith('List'):
                typed = {'apiVersion': document.get('apiVersion'), 'kind': kind.removesuffix('List')}
                yield from (typed | item for item in _items(items))
            case dict():
                yield document
            case _ if document is not None:
                raise ValueError('a manifest must be an object')
