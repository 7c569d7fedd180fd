"""`--kubernetes-version`, `--feature-gates` and `--runtime-config` of the commands that start a cluster.

The store has the cluster's choice, and the API server copies it to a file of the data directory. The options reach the
server as a request beside that file, which is fulfilled once. A flag would come back with each restart of the server,
and undo a later change.

Upstream's programs take flags. Their choice is a part of the settings: see `kubeling.cluster.upstream.options`.
"""

from dataclasses import asdict
from functools import partial

from kcore.bad_setting import BadSetting
from kcore.env import Env
from kcore.features.choice import INHERITED_RELEASE, ReleaseChoice, RequestedChoice, load, request_file
from kcore.features.gates import parse_setting
from kcore.statefile import write_state
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.layout import Layout


def known(layout: Layout, env: Env) -> ReleaseChoice | None:
    """The Kubernetes release and gates that the cluster served last.

    None if no API server of this Kubeling has run on these data.
    """
    settings = layout.settings
    if settings.is_upstream:
        return ReleaseChoice(settings.upstream_version, settings.upstream_gates, settings.upstream_apis)
    return load(env.disk, layout.release_file, ReleaseChoice)


def checked(layout: Layout, requested: RequestedChoice, env: Env, *, new: bool) -> ReleaseChoice | None:
    """Check a requested change of release, gates or APIs, and return its result; None if only the store can tell.

    Raises ClusterError.
    """
    if layout.settings.is_upstream:
        return known(layout, env)
    try:
        if new:
            choice = ReleaseChoice.of(requested)
        elif (before := known(layout, env)) or requested.release:
            choice = (before or INHERITED_RELEASE).after(requested)
        else:
            for setting in requested.feature_gates or ():
                parse_setting(setting)
            return None
    except BadSetting as e:
        raise ClusterError(f'{e}.') from None
    if requested and choice.runtime_config:
        from kubeling.cluster.forks import in_a_fork  # noqa: PLC0415

        in_a_fork(partial(_check_apis, choice))  # a supervisor's forks would inherit all kinds
    return choice


def _check_apis(choice: ReleaseChoice) -> None:
    from kapi.release.apis import served_kinds  # noqa: PLC0415

    try:
        served_kinds(choice)
    except BadSetting as e:
        raise ClusterError(f'{e}.') from None


def leave(layout: Layout, requested: RequestedChoice, env: Env, *, new: bool) -> None:
    """Leave the request for the next API servers, or withdraw that of a failed start. Raises ClusterError."""
    if layout.settings.is_upstream:
        return
    choice = checked(layout, requested, env, new=new)
    file = layout.release_file
    env.disk.mkdir(file.parent)
    if new and choice is not None:
        write_state(env.disk, file, asdict(choice), sync=False)
    if requested:
        write_state(env.disk, request_file(file), asdict(requested), sync=False)
    else:
        env.disk.remove(request_file(file))


def require_served(layout: Layout, requested: RequestedChoice, env: Env) -> None:
    """Raise ClusterError if the request would change a running cluster."""
    served = known(layout, env) or INHERITED_RELEASE
    if requested and checked(layout, requested, env, new=False) != served:
        raise ClusterError(
            f'the cluster in {layout.data} already runs {served}; `kctl upgrade` with these options changes that.'
        )


def forget(layout: Layout, env: Env) -> None:
    """Forget what the cluster served, because its store has been replaced."""
    env.disk.remove(layout.release_file)
    env.disk.remove(request_file(layout.release_file))
