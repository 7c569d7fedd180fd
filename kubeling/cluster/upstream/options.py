"""Completes the settings of a cluster with upstream's control plane, and refuses those that it cannot have."""

from functools import partial
from pathlib import Path
from urllib.parse import parse_qsl, urlencode, urlsplit

from kcore.bad_setting import BadSetting
from kcore.env import Env
from kcore.features.gates import DEFAULT, minor_of
from kcore.features.table import NEWEST, OLDEST_RELEASE, RELEASES
from kcore.folders import user_folder
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.forks import in_a_fork
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.model import ClusterSettings
from kubeling.cluster.settings.overrides import Overrides, override
from kubeling.cluster.upstream import programs


def completed(layout: Layout, given: Overrides, env: Env) -> Layout:
    """The layout with its programs, which are pulled if this machine lacks them. Raises ClusterError."""
    _refuse_misfits(layout)
    settings = layout.settings
    requested = given.release
    chosen = override(managers=1, storage=_etcd_url(settings.storage))
    if requested.feature_gates is not None:
        chosen |= override(upstream_gates=requested.feature_gates)
    if requested.runtime_config is not None:
        chosen |= override(upstream_apis=requested.runtime_config)
    asked = (requested.release or '').strip().removeprefix('v')
    if asked:
        _check_move(settings.upstream_version, asked)
    folder = Path(given.values.control_plane_dir or _find_or_pull(asked, settings, env))
    version = programs.version_in(folder)
    if not _is_of(version, asked):
        raise ClusterError(f'Kubernetes {asked} is asked for, but the programs in {folder} are {version}.')
    _check_move(settings.upstream_version, version)
    return layout.changed(chosen | override(control_plane_dir=str(folder), upstream_version=version))


def _refuse_misfits(layout: Layout) -> None:
    settings = layout.settings
    settings.require_linux_for_upstream()
    features = {
        '`kctl cluster server`': layout.in_terminals,
        '--api-processes': settings.shared_api_port,
        '--backup-schedule': settings.backup_schedule,
        '--pod-network loopback': not settings.is_private,  # upstream refuses endpoints in 127.0.0.0/8
        '--simulated-nodes': settings.simulated_nodes,
        '--single-process': settings.single_process,
    }
    for feature in filter(features.get, features):
        settings.require_own_control_plane(feature)


def _etcd_url(storage: str) -> str:
    """The URL of `--storage`, which says what kube-apiserver will do with that etcd."""
    if not storage:
        return ''
    url = urlsplit(storage)
    query = dict(parse_qsl(url.query))
    if 'user' in query:
        raise ClusterError('--storage: kube-apiserver cannot log in to etcd with a password; give cert and key.')
    if query.get('compact') != 'always':  # unlike our server, it would not ask whether others use that etcd
        query['compact'] = 'never'
    return url._replace(query=urlencode(query, safe='/')).geturl()


def _is_of(version: str, release: str) -> bool:
    """Whether a version is the one that `1.34.3` or `1.34` names. An empty text names all."""
    return not release or f'{version}.'.startswith(f'{release}.')


def _check_move(before: str, after: str) -> None:
    """Refuse a version that the agents do not know, or to which upstream's skew policy forbids the cluster to move."""
    try:
        minor = minor_of(after)
    except BadSetting:
        raise ClusterError(
            f"Kubeling's nodes work with Kubernetes 1.{OLDEST_RELEASE} to 1.{NEWEST}, not {after}."
        ) from None
    if before and minor - minor_of(before) not in {0, 1}:
        raise ClusterError(f'the cluster is at {before} and can only move up by one minor release, not to {after}.')


def _find_or_pull(asked: str, settings: ClusterSettings, env: Env) -> Path:
    """The directory of the programs: that of the last start, one of the PATH, or the user's cache."""
    release = asked or settings.upstream_version.rpartition('.')[0]
    earlier = [Path(settings.control_plane_dir)] if settings.control_plane_dir else []
    for folder in filter(programs.is_complete, [*earlier, *programs.on_path()]):
        if _is_of(programs.version_in(folder), release):
            return folder
    version = asked or settings.upstream_version or DEFAULT.release
    if version.count('.') == 1:
        version = RELEASES[minor_of(version)]
    folder = user_folder('XDG_CACHE_HOME', '.cache') / 'control-plane' / version
    if not programs.is_complete(folder):
        try:
            in_a_fork(partial(_pull, version, folder, settings, env))  # or each component would inherit the builder
        except ClusterError as e:
            raise ClusterError(
                f'the PATH has no control plane of Kubernetes {release or version}, and {e}. Put kube-apiserver, '
                "kube-controller-manager and kube-scheduler on the PATH, as from conda-forge's package "
                'kubernetes-server, or name their directory with --control-plane-dir; see `kctl help upstream`.'
            ) from e
    return folder


def _pull(version: str, folder: Path, settings: ClusterSettings, env: Env) -> None:
    if 'registry' not in settings.image_sources:
        raise ClusterError('--image-sources allows no pull')
    from kubeling.cluster.upstream.download import download  # noqa: PLC0415 — only in the fork

    download(version, folder, settings, env)
