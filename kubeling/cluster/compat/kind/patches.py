"""Merges `kubeadmConfigPatches` into the documents of a node. Source: kind, pkg/internal/patch.

Differs: kind skips a patch for another version of kubeadm's API. Here it applies, since the release may be another too.
"""

from collections.abc import Iterator
from typing import Any

from kcore import goyaml
from kcore.meta.objects import Obj, get_path
from kcore.meta.patch.errors import PatchError
from kcore.meta.patch.jsonpatch import json_patch
from kcore.meta.patch.merge import merge_patch
from kubeling.cluster.compat.flags import Flags
from kubeling.cluster.compat.kind.config import Patched
from kubeling.cluster.compat.nearest import Warn
from kubeling.cluster.errors import ClusterError

SOURCE = 'kubeadmConfigPatches'
CLUSTER = 'ClusterConfiguration'
INIT = 'InitConfiguration'
JOIN = 'JoinConfiguration'
KUBELET = 'KubeletConfiguration'
ARGUMENTS = ('extraArgs', 'kubeletExtraArgs')
_OWN_FLAGS = ('node-labels', 'feature-gates', 'runtime-config')
"""The flags that kind makes from fields of its configuration."""
_ADDED_UP = (*ARGUMENTS, 'certSANs')
"""The fields to which kind adds the entries of a merge patch. So a null does not remove them."""
_EMPTY: dict[str, Obj] = {
    CLUSTER: {
        'apiServer': {'certSANs': [], 'extraArgs': {}},
        'controllerManager': {'extraArgs': {}},
        'scheduler': {'extraArgs': {}},
        'networking': {},
    },
    INIT: {'nodeRegistration': {'kubeletExtraArgs': {}}},
    JOIN: {'nodeRegistration': {'kubeletExtraArgs': {}}},
    KUBELET: {'evictionHard': {}},
}
"""The maps and lists of kind's own documents, to which a JSON patch may add."""


class Fields:
    """The fields of a document by their paths. Each is taken out when it is used, so the ignored ones remain."""

    def __init__(self, kind: str, document: Obj) -> None:
        self.kind = kind
        self._left = dict(leaves(document))

    def text(self, path: str) -> str:
        return as_text(self._left.pop(path, ''))

    def items(self, path: str, item_type: type) -> list[Any] | None:
        """A list, or None if it is not set. Raises ClusterError."""
        found = self._left.pop(path, None)
        if found is None or (isinstance(found, list) and all(isinstance(item, item_type) for item in found)):
            return found
        raise ClusterError(f'{self.place(path)} must be a list of {"maps" if item_type is dict else "texts"}.')

    def below(self, path: str) -> dict[str, Any]:
        """The entries of a map."""
        found = [key for key in self._left if key.startswith(f'{path}.')]
        return {key.removeprefix(f'{path}.'): self._left.pop(key) for key in found}

    def flags(self, path: str) -> Flags:
        """The flags in a map of arguments."""
        flags = Flags(())
        for name, value in self.below(path).items():
            flags.left[name] = [as_text(one) for one in (value if isinstance(value, list) else [value])]
        return flags

    def place(self, path: str) -> str:
        return f'{SOURCE}: {path} of {self.kind}'

    def warn_of_rest(self, warn: Warn, why: str = 'Kubeling has no such setting') -> None:
        for path, value in self._left.items():
            if value != []:
                warn(f'{self.place(path)} is ignored: {why}')


def as_text(value: object) -> str:
    return str(value).lower() if isinstance(value, bool) else str(value)


def leaves(tree: Obj) -> Iterator[tuple[str, Any]]:
    """The values of nested maps, by their paths with dots."""
    for key, value in tree.items():
        if isinstance(value, dict):
            yield from ((f'{key}.{path}', leaf) for path, leaf in leaves(value))
        elif value is not None:
            yield str(key), value


def merged(*levels: Patched, warn: Warn) -> dict[str, Obj]:
    """The documents by their kinds, with the patches of each level in turn. Raises ClusterError."""
    documents = dict(_EMPTY)
    for level in levels:
        for patch in (patch for text in level.kubeadm_config_patches for patch in load(text, SOURCE, dict, warn)):
            kind = str(patch.get('kind', 'a patch without a kind'))
            content = {key: value for key, value in patch.items() if key not in ('apiVersion', 'kind', 'metadata')}
            documents[kind] = _with_merge_patch(documents.get(kind, {}), _with_maps(_without_null_lists(content)), warn)
        for entry in level.kubeadm_json_patches:
            document = with_json_patch(documents.get(entry.kind, {}), entry.patch, f'{SOURCE}JSON6902', warn)
            documents[entry.kind] = _with_maps(document)
    return documents


def _without_null_lists(patch: Obj) -> Obj:
    return {
        key: _without_null_lists(value) if isinstance(value, dict) else value
        for key, value in patch.items()
        if value is not None or key not in _ADDED_UP
    }


def _with_merge_patch(document: Obj, patch: Obj, warn: Warn) -> Obj:
    """Apply a merge patch. As in kind, `certSANs` add up, while any other list is replaced."""
    for path, value in leaves(patch):
        if path.rpartition('.')[0].endswith(ARGUMENTS) and isinstance(value, list) and len(value) > 1:
            warn(f'{SOURCE}: {path} is repeated; all its values apply here, but only the last in kind')
    earlier, added = (get_path(tree, 'apiServer.certSANs') for tree in (document, patch))
    if isinstance(earlier, list) and isinstance(added, list):
        names = [*earlier, *(name for name in added if name not in earlier)]
        patch = {**patch, 'apiServer': {**patch['apiServer'], 'certSANs': names}}
    patched: Obj = merge_patch(document, patch)
    return patched


def load(text: str, source: str, shape: type, warn: Warn) -> list[Any]:
    """The YAML documents of a patch. As in kind, the last of repeated keys counts. Raises ClusterError."""
    documents = goyaml.load_all_leniently(text, lambda e: warn(f'{goyaml.complaint(e, source)}. The last one counts.'))
    try:
        found = [document for document in documents if document is not None]
    except goyaml.ERRORS as e:
        raise ClusterError(f'{goyaml.complaint(e, source)}.') from None
    if not all(isinstance(document, shape) for document in found):
        raise ClusterError(f'{source}: each patch must be a {"map" if shape is dict else "list"}.')
    return found


def with_json_patch(document: Obj, text: str, source: str, warn: Warn) -> Obj:
    """Apply a JSON patch to a document that lacks kind's own values. Raises ClusterError."""
    for operation in (operation for patch in load(text, source, list, warn) for operation in patch):
        if not isinstance(operation, dict):
            raise ClusterError(f'{source}: each operation must be a map.')
        try:
            document = json_patch(document, [_for_maps(operation)])
        except PatchError:
            warn(f'{source}: {operation.get("op")} of {operation.get("path")} is ignored: there is no such field')
    return document


def _for_maps(operation: Obj) -> Obj:
    """An operation as it must be for a document whose arguments are maps, and that has no defaults to replace."""
    parent, _, last = str(operation.get('path')).rpartition('/')
    if operation.get('op') not in ('add', 'replace'):
        return operation
    if parent.endswith(ARGUMENTS) and _is_argument(operation.get('value')):
        argument = operation['value']
        return {'op': 'add', 'path': f'{parent}/{argument["name"]}', 'value': argument.get('value', '')}
    return operation if last.isdecimal() else operation | {'op': 'add'}


def _is_argument(item: object) -> bool:
    return isinstance(item, dict) and 'name' in item


def _with_maps(tree: Obj) -> Obj:
    """A document with maps of arguments. kubeadm's v1beta4 has lists, in which a name may be repeated."""
    found: Obj = {}
    for key, value in tree.items():
        if key in ARGUMENTS and isinstance(value, list) and all(map(_is_argument, value)):
            found[key] = {}
            for item in value:
                name = str(item['name'])
                is_removed = item.get('value') is None
                found[key][name] = None if is_removed else [*(found[key].get(name) or ()), item['value']]
        else:
            found[key] = _with_maps(value) if isinstance(value, dict) else value
        if key in ARGUMENTS and isinstance(found[key], dict):
            # The documents lack kind's own flags, so a null could not remove one. An empty value has that effect.
            found[key] |= {name: '' for name in _OWN_FLAGS if found[key].get(name, '') is None}
    return found
