"""Finds the objects that `helm install` leaves, by rendering a chart with the user's `helm` against a test cluster."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path

from kclient.blocking.discovery import discover
from kclient.blocking.http import Http
from kclient.blocking.manifests import Manifest, parse
from kclient.errors import ApiError
from kclient.kubeconfig import load
from kcore.env import Env
from kcore.features.gates import DEFAULT
from kcore.meta.objects import annotations_of
from kubeling.finder.options import Options
from kubeling.testing import Cluster, SyncCluster, UsageError

RELEASE = 'test'
CHART_FILE = 'Chart.yaml'
_CRD = 'CustomResourceDefinition'
_HOOK = 'helm.sh/hook'


class _HelmFailed(Exception):
    """Helm has ended with an error. The message is its output."""


def is_chart(path: Path) -> bool:
    return (path / CHART_FILE).is_file() or (path.suffix == '.tgz' and path.is_file())


def is_rendered(manifest: Manifest) -> bool:
    return Path(manifest.source).name == CHART_FILE


def below(folder: Path) -> list[Path]:
    """The charts in a folder, without their subcharts."""
    found = {file.parent for file in folder.rglob(CHART_FILE)}
    return sorted(chart for chart in found if found.isdisjoint(chart.parents))


def render(path: Path, options: Options, remarks: list[str]) -> list[Manifest]:
    """The objects that an installation with the default values leaves. Raises CommandError and UsageError."""
    advice = f'pass the output of `helm template --include-crds {path}`'
    if not shutil.which('helm'):
        raise UsageError(f'{path} is a Helm chart; put helm on the PATH, or {advice}')
    try:
        rendered = _render_in_a_cluster(path, options, remarks)
    except _HelmFailed as e:
        remedy = f'If the chart needs values, {advice} with them.'
        if 'missing in charts/' in str(e):
            remedy = f'Run `helm dependency build {path}` first.'
        raise UsageError(f'helm cannot render {path}: {e}\n{remedy}') from None
    created = list(filter(_is_created, rendered))
    hooks = [m.name for m in created if m.obj['kind'] in {'Job', 'Pod'} and _HOOK in annotations_of(m.obj)]
    remarks += [f"The chart's hook {name} ran no program. If it creates objects, add them with -f." for name in hooks]
    return list(filter(_stays, created))


def _render_in_a_cluster(path: Path, options: Options, remarks: list[str]) -> list[Manifest]:
    """Let Helm ask a cluster for its kinds. By itself it assumes every version that Kubernetes has ever had."""
    with Cluster(nodes=0, controllers=[], kubernetes=options.kubernetes) as cluster:
        flags = ['--namespace', options.namespace or 'default', '--kubeconfig', str(cluster.kubeconfig)]
        offline = [*flags, '--kube-version', options.kubernetes or DEFAULT.release, '--api-versions', _served(cluster)]
        rendered = _template(path, [*offline, '--include-crds'])
        templated = {manifest.name for manifest in _template(path, offline) if manifest.obj['kind'] == _CRD}
        # `helm install` creates the definitions of the folder crds/ before it renders the templates.
        first = [manifest for manifest in rendered if manifest.obj['kind'] == _CRD and manifest.name not in templated]
        try:
            for manifest in first:
                cluster.apply(manifest.obj)
            return first + _template(path, [*flags, '--validate', '--disable-openapi-validation'])
        except (_HelmFailed, ApiError) as e:
            # The chart may need the kinds of other manifests or of cert-manager, which the search does provide.
            cause = str(e).rpartition('Error: ')[2].partition('\n')[0]
            remarks.append(f'{path} was rendered without a cluster, because an empty one refuses it: {cause}')
            return rendered


def _served(cluster: SyncCluster) -> str:
    """A cluster's versions and kinds, as a value of `--api-versions`."""
    with closing(Http(load([cluster.kubeconfig], Env.real()), ())) as http:
        resources = [known.resource for known in discover(http).known]
    return ','.join(f'{one.api_version},{one.api_version}/{one.kind}' for one in resources)


def _template(path: Path, flags: Sequence[str]) -> list[Manifest]:
    command = ['helm', 'template', RELEASE, str(path.absolute()), *flags]
    done = subprocess.run(command, capture_output=True, check=False)  # noqa: S603
    if done.returncode:
        raise _HelmFailed(done.stderr.decode(errors='replace').strip())
    return list(parse(done.stdout, str(path / CHART_FILE)))


def _is_created(manifest: Manifest) -> bool:
    """Whether `helm install` creates an object. `helm template` also prints the hooks of tests and of deletions."""
    hooks = annotations_of(manifest.obj).get(_HOOK)
    return hooks is None or 'install' in hooks


def _stays(manifest: Manifest) -> bool:
    """Whether an object outlasts the installation. Helm deletes the hooks that ask for it, but never a definition."""
    annotations = annotations_of(manifest.obj)
    is_passing = _HOOK in annotations and 'hook-succeeded' in annotations.get('helm.sh/hook-delete-policy', '')
    return not is_passing or manifest.obj['kind'] == _CRD
