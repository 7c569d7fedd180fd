"""Sorts a project's manifests into the operator's installation and its samples."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from kclient.blocking.errors import CommandError
from kclient.blocking.manifests import MANIFEST_SUFFIXES, Manifest
from kcore import goyaml, presence
from kcore.meta.objects import Obj, get_path, name_of, namespace_of
from kubeling import files
from kubeling.finder.inputs import certificates, charts, templates, unserved
from kubeling.finder.model import Installation, group_of, short, target_of
from kubeling.finder.options import SearchOptions
from kubeling.testing.errors import UsageError, as_usage
from kubeling.testing.objects import KUSTOMIZATIONS, read_source

SAMPLE_FOLDERS = ('samples', 'examples')
WORKLOADS = ('Deployment', 'StatefulSet')
ADD_ONS = ('cert-manager.io', 'monitoring.coreos.com')
"""The groups of other projects that installations commonly use."""
_PLACEHOLDER = re.compile(r'://|[$<{ ]|^[A-Z_]*(:|$)')
"""Matches an image that a release script fills in, such as `ko://example.com/cmd`, `${IMG}` or `REPLACE_IMAGE`."""


@dataclass(frozen=True, slots=True)
class Project:
    """What the manifests contain."""

    installation: Installation
    samples: tuple[Obj, ...]
    namespace: str
    """The namespace of samples that name none."""
    remarks: tuple[str, ...]
    has_own_samples: bool
    """False if the samples are objects that a chart installs, because the user gave no others."""
    manifests: tuple[Manifest, ...]
    """The objects with the names of their files."""


def read_project(options: SearchOptions) -> Project:
    """Read the manifests of a search. Raises UsageError."""
    remarks: list[str] = []
    with as_usage():
        sources = [one for source in options.manifests for one in _read(Path(source), remarks)]
        found = _distinct(charts.installed(charts.render_all(sources, options, remarks), remarks), remarks)
    own_samples = _samples([manifest for manifest in found if not charts.is_rendered(manifest)], found)
    samples = own_samples or _samples(found, found)
    others = [manifest for manifest in found if manifest.obj not in samples]
    workload = _workload([m.obj for m in others if not _lies_with_samples(m)], options.deployment)
    objects = [manifest.obj for manifest in others]
    home = namespace_of(workload or {}) or options.namespace or _bound_namespace(objects, workload)
    namespace = options.namespace or _sample_namespace(objects, workload, home)
    for manifest in filter(_lies_with_samples, others):
        manifest.obj['metadata'].setdefault('namespace', namespace)
    for container in containers_of(workload):
        if _PLACEHOLDER.search(container.get('image') or ''):
            container['image'] = 'operator'  # the command takes its place, but its pod needs a valid name
    if workload is None:
        remarks.append("The manifests have no Deployment, so the operator ran with an administrator's permissions.")
    else:
        remarks += unserved.leave_out(objects, workload)
        remarks += certificates.add_missing(objects, workload, home)
    of_charts = tuple(manifest.obj for manifest in others if charts.is_rendered(manifest))
    installation = Installation(tuple(objects), home, workload, of_charts if of_charts and charts.is_helm_3() else ())
    return Project(installation, tuple(samples), namespace, tuple(remarks), bool(own_samples), tuple(found))


def read_documents(path: Path) -> list[Any]:
    """The YAML documents of a file, which need not be objects. Raises CommandError and UsageError."""
    try:
        return [document for document in goyaml.load_all(files.read_argument_file(path)) if document is not None]
    except goyaml.ERRORS as e:
        raise UsageError(templates.with_advice(goyaml.complaint(e, path), path)) from None


def containers_of(workload: Obj | None) -> list[Obj]:
    return get_path(workload or {}, 'spec.template.spec.containers') or []


def _read(path: Path, remarks: list[str]) -> Iterator[Manifest | Path]:
    """The manifests in a file or a folder, and the paths of its charts."""
    if charts.is_chart(path):
        yield path
        return
    if not presence.is_dir(path):
        yield from read_source(str(path))
        return
    roots = [] if path.name in SAMPLE_FOLDERS else _kustomize_roots(path)
    for root in roots:
        yield from read_source(str(root))
    plain = [path / name for name in SAMPLE_FOLDERS] if roots else [path]
    # Beside kustomizations, a chart is a second way to install the same operator.
    inner_charts = charts.below(path)
    if not roots:
        yield from inner_charts
    for file in sorted(file for folder in plain for file in folder.rglob('*')):
        if any(map(file.is_relative_to, inner_charts)):
            continue
        if file.suffix in MANIFEST_SUFFIXES and file.name not in KUSTOMIZATIONS and presence.is_file(file):
            read_documents(file)  # broken YAML is an error, while a file of another purpose is not
            try:
                yield from read_source(str(file))
            except CommandError as e:
                remarks.append(f'Left out {e}.')


def _kustomize_roots(path: Path) -> list[Path]:
    """The kustomizations to build: the folder's own, kubebuilder's `default`, or those that no other one uses."""
    found = {file.parent: file for name in KUSTOMIZATIONS for file in path.rglob(name)}
    for chart in charts.below(path):
        found = {folder: file for folder, file in found.items() if not folder.is_relative_to(chart)}
    for folder in (path, path / 'default'):
        if folder in found:
            return [folder]
    users: dict[Path, list[Path]] = {}
    for folder, file in sorted(found.items()):
        for part in _parts(file):
            users.setdefault((folder / part).resolve(), []).append(folder)
    roots = sorted(folder for folder in found if folder.resolve() not in users and folder.name not in SAMPLE_FOLDERS)
    for folders in users.values():
        overlays = [str(folder) for folder in folders if folder in roots]
        if len(overlays) > 1:
            raise UsageError(f'{path} has several overlays; pass one of {", ".join(overlays)}, and the samples')
    return roots


def _parts(kustomization: Path) -> Iterator[str]:
    for document in read_documents(kustomization):
        for key in ('resources', 'bases', 'components') if isinstance(document, dict) else ():
            yield from map(str, document.get(key) or ())


def _distinct(found: Sequence[Manifest], remarks: list[str]) -> list[Manifest]:
    """The last manifest of each object. Projects often have a bundle beside its parts."""
    last: dict[tuple[str, ...], Manifest] = {}
    replaced: dict[tuple[str, str], list[str]] = {}
    for manifest in found:
        obj = manifest.obj
        key = group_of(obj), obj['kind'], namespace_of(obj), manifest.name
        if key in last and last[key].obj != obj:
            replaced.setdefault((last[key].source, manifest.source), []).append(short(target_of(obj)))
        last[key] = manifest
    for (earlier, later), names in replaced.items():
        remarks.append(f'{later} replaces {", ".join(names)} of {earlier}.')
    return list(last.values())


def _lies_with_samples(manifest: Manifest) -> bool:
    return Path(manifest.source).parent.name in SAMPLE_FOLDERS


def _samples(candidates: Sequence[Manifest], found: Sequence[Manifest]) -> list[Obj]:
    """The candidates of the project's own kinds. An operator may also install its CRDs itself, or have none."""
    objects = [manifest.obj for manifest in candidates]
    crds = [manifest.obj for manifest in found if manifest.obj['kind'] == 'CustomResourceDefinition']
    defined = [(get_path(crd, 'spec.group'), get_path(crd, 'spec.names.kind')) for crd in crds]
    return (
        [obj for obj in objects if (group_of(obj), obj['kind']) in defined]
        or [obj for obj in objects if '.' in group_of(obj) and not group_of(obj).endswith(('.k8s.io', *ADD_ONS))]
        or [manifest.obj for manifest in candidates if _lies_with_samples(manifest)]
        or _named_as_samples(found)
    )


def _named_as_samples(found: Sequence[Manifest]) -> list[Obj]:
    """The objects of files such as example-secret.yaml, unless the file is part of an installation."""
    named = [m for m in found if any(word in Path(m.source).name for word in ('sample', 'example'))]
    installing = {m.source for m in named if m.obj['kind'] in {'ServiceAccount', 'RoleBinding', 'ClusterRoleBinding'}}
    if not any(m.obj['kind'] in WORKLOADS for m in found if m not in named):
        # As in sample-controller.yaml, the only Deployment is that of the operator.
        installing |= {m.source for m in named if m.obj['kind'] in WORKLOADS}
    return [manifest.obj for manifest in named if manifest.source not in installing]


def _workload(objects: Sequence[Obj], wanted: str) -> Obj | None:
    workloads = {name_of(obj): obj for obj in objects if obj['kind'] in WORKLOADS}
    names = ', '.join(workloads) or 'none'
    if wanted:
        if wanted not in workloads:
            raise UsageError(f'the manifests have no Deployment {wanted!r}; they have {names}')
        return workloads[wanted]
    likely = [name for name in workloads if name.endswith(('operator', 'manager', 'controller'))] or list(workloads)
    if len(likely) > 1:
        raise UsageError(f"the manifests have several Deployments; name the operator's with --deployment: {names}")
    return workloads[likely[0]] if likely else None


def _bound_namespace(objects: Sequence[Obj], workload: Obj | None) -> str:
    """The namespace in which the role bindings expect the operator's account."""
    account = get_path(workload or {}, 'spec.template.spec.serviceAccountName')
    subjects = (subject for obj in objects for subject in obj.get('subjects') or ())
    return next((s['namespace'] for s in subjects if s.get('name') == account and s.get('namespace')), 'default')


def _sample_namespace(objects: Sequence[Obj], workload: Obj | None, home: str) -> str:
    """The namespace that the operator watches; `default` if it has rights everywhere and names none."""
    for container in containers_of(workload):
        for variable in container.get('env') or ():
            if variable.get('name') in {'WATCH_NAMESPACE', 'WATCH_NAMESPACES'}:
                return str(variable.get('value') or home).partition(',')[0]
    kinds = {obj['kind'] for obj in objects}
    return 'default' if {'Namespace', 'ClusterRoleBinding'} <= kinds else home
