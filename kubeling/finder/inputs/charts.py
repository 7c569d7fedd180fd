"""Finds the objects that `helm install` leaves, by rendering a chart with the user's `helm` against a test cluster."""

import re
import shutil
import subprocess
from collections.abc import Sequence
from contextlib import closing, suppress
from pathlib import Path
from typing import NamedTuple

from kclient.blocking.discovery import discover
from kclient.blocking.http import Http
from kclient.blocking.manifests import Manifest, parse
from kclient.errors import ApiError
from kclient.kubeconfig import load
from kcore.env import Env
from kcore.features.gates import DEFAULT
from kcore.meta.objects import annotations_of
from kubeling.finder.options import SearchOptions
from kubeling.testing import Cluster, SyncCluster, UsageError

RELEASE = 'test'
"""The name of the release of a single chart."""
RELEASE_CHARS_MAX = 50
"""Helm allows 53, which leaves room for a number."""
CHART_FILE = 'Chart.yaml'
_CRD = 'CustomResourceDefinition'
_HOOK = 'helm.sh/hook'


class _HelmFailed(Exception):
    """Helm has ended with an error. The message is its output."""


class _Release(NamedTuple):
    path: Path
    name: str


def is_chart(path: Path) -> bool:
    return (path / CHART_FILE).is_file() or (path.suffix == '.tgz' and path.is_file())


def is_rendered(manifest: Manifest) -> bool:
    return Path(manifest.source).name == CHART_FILE


def below(folder: Path) -> list[Path]:
    """The charts in a folder, without their subcharts."""
    found = {file.parent for file in folder.rglob(CHART_FILE)}
    return sorted(chart for chart in found if found.isdisjoint(chart.parents))


def is_helm_3() -> bool:
    """Whether the user's Helm is one that creates objects. Helm 4 uses server-side apply, which refuses more."""
    with suppress(_HelmFailed):  # the rendering reports a broken Helm
        return _helm('version', '--short').startswith(b'v3.')
    return False


def render_all(sources: Sequence[Manifest | Path], options: SearchOptions, remarks: list[str]) -> list[Manifest]:
    """Replace each chart by its objects, with the default values. Raises CommandError and UsageError.

    A chart is rendered as if the CRDs of all other sources were installed, since it may ask `.Capabilities` for them.
    """
    paths = [source for source in sources if isinstance(source, Path)]
    releases = _releases(paths)
    crds = _crds([source for source in sources if isinstance(source, Manifest)])
    alone: dict[Path, dict[str, Manifest]] = {}
    if crds or len(paths) > 1:
        for path in paths:
            with suppress(UsageError):  # the chart may insist on those CRDs. Any other error comes again below
                alone[path] = _crds(_render(releases[path], [], options, []))
                crds |= alone[path]
    found = []
    for source in sources:
        if isinstance(source, Path):
            # Helm refuses to install a chart's own CRD if that exists already.
            others = [crd for name, crd in crds.items() if name not in alone.get(source, ())]
            found += _render(releases[source], others, options, remarks)
        else:
            found.append(source)
    return found


def installed(manifests: Sequence[Manifest], remarks: list[str]) -> list[Manifest]:
    """The manifests without the hooks that `helm install` does not leave. A file from `helm template` has them too."""
    created = list(filter(_is_created, manifests))
    hooks = [m.name for m in created if m.obj['kind'] in {'Job', 'Pod'} and _HOOK in annotations_of(m.obj)]
    remarks += [f"The chart's hook {name} ran no program. If it creates objects, add them with -f." for name in hooks]
    return list(filter(_stays, created))


def _releases(paths: Sequence[Path]) -> dict[Path, _Release]:
    """A release for each chart. Several are named after their folders, since their objects' names must differ."""
    charts = dict.fromkeys(path.resolve() for path in paths)
    names: dict[Path, str] = {}
    for number, chart in enumerate(charts, 1):
        words = re.findall(r'[a-z0-9]+', chart.name.removesuffix('.tgz').lower()[:RELEASE_CHARS_MAX])
        name = '-'.join(words) if words and len(charts) > 1 else RELEASE
        names[chart] = f'{name}-{number}' if name in names.values() else name
    return {path: _Release(path, names[path.resolve()]) for path in paths}


def _crds(manifests: Sequence[Manifest]) -> dict[str, Manifest]:
    return {manifest.name: manifest for manifest in manifests if manifest.obj['kind'] == _CRD}


def _render(release: _Release, crds: Sequence[Manifest], options: SearchOptions, remarks: list[str]) -> list[Manifest]:
    path = release.path
    advice = f'pass the output of `helm template --include-crds {path}`'
    if not shutil.which('helm'):
        raise UsageError(f'{path} is a Helm chart; put helm on the PATH, or {advice}')
    try:
        with Cluster(nodes=0, controllers=[], kubernetes=options.kubernetes) as cluster:
            for crd in crds:
                with suppress(ApiError, UsageError):  # the installation reports a broken one by name
                    cluster.apply(crd.obj)
            return _render_against(cluster, release, options, remarks)
    except _HelmFailed as e:
        if 'library charts are not installable' in str(e):
            remarks.append(f'Left out {path}, which is a library chart.')
            return []
        remedy = f'If the chart needs values, {advice} with them.'
        if 'missing in charts/' in str(e):
            remedy = f'Run `helm dependency build {path}` first.'
        raise UsageError(f'helm cannot render {path}: {e}\n{remedy}') from None


def _render_against(
    cluster: SyncCluster, release: _Release, options: SearchOptions, remarks: list[str]
) -> list[Manifest]:
    """Let Helm ask a cluster for its kinds. By itself it assumes every version that Kubernetes has ever had."""
    path = release.path
    namespace = options.namespace or 'default'
    flags = ['--namespace', namespace, '--kubeconfig', str(cluster.kubeconfig)]
    offline = [*flags, '--kube-version', options.kubernetes or DEFAULT.release, '--api-versions', _served(cluster)]
    online = [*flags, '--validate', '--disable-openapi-validation']
    if is_helm_3() and b'--dry-run=server' in _helm('template', '--help'):
        online.append('--dry-run=server')  # `lookup` finds nothing without it. Helm has it since 3.13
    # `helm install` creates the objects of the folder crds/ before it renders the templates.
    try:
        rendered = _template(release, [*offline, '--include-crds'])
        first = rendered[: len(rendered) - len(_template(release, offline))]
    except _HelmFailed:  # a template may need what `lookup` finds
        rendered = None
        # This is the second choice, because it includes disabled subcharts.
        first = list(parse(_helm('show', 'crds', str(path.absolute())), str(path / CHART_FILE)))
    try:
        cluster.apply({'apiVersion': 'v1', 'kind': 'Namespace', 'metadata': {'name': namespace}})
        cluster.apply(*(manifest.obj for manifest in first), namespace=namespace)
        return first + _template(release, online)
    except (_HelmFailed, ApiError, UsageError) as e:
        if rendered is None:
            raise _HelmFailed(str(e)) from None
        # The chart may need the kinds of cert-manager, which the search does provide.
        cause = str(e).rpartition('Error: ')[2].partition('\n')[0]
        remarks.append(f'{path} was rendered without a cluster, because an empty one refuses it: {cause}')
        return rendered


def _served(cluster: SyncCluster) -> str:
    """A cluster's versions and kinds, as a value of `--api-versions`."""
    with closing(Http(load([cluster.kubeconfig], Env.real()), ())) as http:
        resources = [known.resource for known in discover(http).known]
    return ','.join(f'{one.api_version},{one.api_version}/{one.kind}' for one in resources)


def _template(release: _Release, flags: Sequence[str]) -> list[Manifest]:
    text = _helm('template', release.name, str(release.path.absolute()), *flags)
    return list(parse(text, str(release.path / CHART_FILE)))


def _helm(*arguments: str) -> bytes:
    command = ['helm', *arguments]
    done = subprocess.run(command, capture_output=True, check=False)  # noqa: S603
    if done.returncode:
        raise _HelmFailed(done.stderr.decode(errors='replace').strip())
    return done.stdout


def _is_created(manifest: Manifest) -> bool:
    """Whether `helm install` creates an object. `helm template` also prints the hooks of tests and of deletions."""
    hooks = annotations_of(manifest.obj).get(_HOOK)
    return hooks is None or 'install' in hooks


def _stays(manifest: Manifest) -> bool:
    """Whether an object outlasts the installation. Helm deletes the hooks that ask for it, but never a definition."""
    annotations = annotations_of(manifest.obj)
    is_passing = _HOOK in annotations and 'hook-succeeded' in annotations.get('helm.sh/hook-delete-policy', '')
    return not is_passing or manifest.obj['kind'] == _CRD
