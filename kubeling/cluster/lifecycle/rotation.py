"""Exchange the cluster's keys and certificates while it runs: `kctl cluster rotate`.

Every process reads its files anew by itself (`kcore/network/tls.py`, `kclient/transport.py`, `kapi/authn/keys.py`,
`kapi/storage/encryption.py`), so this
only writes files, in an order that makes each certificate trusted before it is used.
"""

from collections.abc import Iterator

from kclient.blocking.errors import Unreachable
from kclient.blocking.http import http_for_command
from kclient.blocking.jointokens import CLUSTER_INFO_PATH, publish_cluster_info, token_secrets
from kclient.errors import ApiError
from kclient.kubeconfig import load
from kcore.env import Env
from kubeling.cluster.directory import supervisors
from kubeling.cluster.directory.lock import exclusive_lock
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.supervisor.upkeep import local_plan


def rotate(layout: Layout, env: Env, *, authorities: bool, forget_old: bool) -> Iterator[str]:
    """Rotate the keys and certificates, and yield sentences about what was done."""
    with exclusive_lock(layout, env):
        if supervisors.of(layout, env):  # kube-apiserver reads most keys only at its start
            layout.settings.require_own_control_plane('a rotation while the cluster runs')
        plan = local_plan(layout, env)
        if authorities or not forget_old:
            plan.rotate(authorities=authorities)
            yield 'Every component has a new key and certificate; service account tokens and Secrets have new keys.'
        if authorities:
            yield 'The CAs are new; certificates and kubeconfigs from the old CAs stay valid until `--forget-old`.'
        if forget_old:
            plan.forget_old()
            yield 'Earlier CA certificates and token keys are no longer trusted.'
    if authorities or forget_old:
        yield from _tell_nodes(layout, env)


def _tell_nodes(layout: Layout, env: Env) -> Iterator[str]:
    """Publish the new authority in cluster-info, where nodes that joined by a token learn of it."""
    http = http_for_command(load([layout.kubeconfig], env), 'kctl')
    try:
        http.get(f'{CLUSTER_INFO_PATH}/cluster-info')
        publish_cluster_info(http, token_secrets(http))
        yield 'Nodes that joined by a token follow within 10 minutes.'
    except Unreachable:
        yield 'The cluster does not run; after its start, `kctl token create` tells joined nodes of the new CA.'
    except ApiError as e:
        if e.code != 404:
            raise
    finally:
        http.close()
