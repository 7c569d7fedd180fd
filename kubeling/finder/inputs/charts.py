"""Renders a Helm chart with the user's `helm`."""

from __future__ import annotations

import os
import shutil
import subprocess
from pathlib import Path

from kclient.blocking.manifests import Manifest, parse
from kcore.features.gates import DEFAULT
from kcore.meta.objects import annotations_of
from kubeling.finder.options import Options
from kubeling.testing.errors import UsageError

RELEASE = 'test'


def is_chart(path: Path) -> bool:
    return (path / 'Chart.yaml').is_file() or (path.suffix == '.tgz' and path.is_file())


def render(path: Path, options: Options) -> list[Manifest]:
    """The objects that an installation with the default values creates. Raises CommandError and UsageError."""
    helm = shutil.which('helm')
    advice = f'pass the output of `helm template --include-crds {path}`'
    if not helm:
        raise UsageError(f'{path} is a Helm chart; put helm on the PATH, or {advice}')
    command = [
        *(helm, 'template', RELEASE, str(path.absolute()), '--include-crds'),
        *('--namespace', options.namespace or 'default'),
        *('--kube-version', options.kubernetes or DEFAULT.release),
        *('--kubeconfig', os.devnull),
    ]
    done = subprocess.run(command, capture_output=True, check=False)  # noqa: S603
    if done.returncode:
        error = done.stderr.decode(errors='replace').strip()
        raise UsageError(f'helm cannot render {path}: {error}\nIf the chart needs values, {advice} with them.')
    return list(filter(_is_installed, parse(done.stdout, str(path / 'Chart.yaml'))))


def _is_installed(manifest: Manifest) -> bool:
    """Whether `helm install` creates an object. `helm template` also prints the hooks of tests and of deletions."""
    hooks = annotations_of(manifest.obj).get('helm.sh/hook')
    return hooks is None or 'install' in hooks
