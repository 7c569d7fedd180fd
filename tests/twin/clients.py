"""Connects the twin's modes to a cluster."""

import asyncio
import contextlib
from collections.abc import Iterator
from pathlib import Path

from kclient.api import Client, expect_success
from kclient.errors import ClientError
from kclient.kubeconfig import load
from kcore.env import Env
from kcore.meta.gvk import NODES
from tests.lab.genuine import require_real_cluster
from tests.lab.upstream import SetupError


def connect(kubeconfig: Path) -> Client:
    """A client for the cluster of a kubeconfig, to be used in `async with`."""
    env = Env.real()
    return Client(load(kubeconfig, env), env, user_agent='twin')


@contextlib.contextmanager
def cluster_errors(kubeconfig: Path) -> Iterator[None]:
    """Turn the first error of a cluster into a SetupError that names its kubeconfig."""
    try:
        yield
    except* (ClientError, SetupError) as errors:
        raise SetupError(f'the cluster of {kubeconfig}: {errors.exceptions[0]}') from errors


def real_version(kubeconfig: Path, *, with_nodes: bool = True) -> str:
    """The version of a running cluster, such as `1.34.3`. Raises SetupError if it is Kubeling or cannot be reached.

    Without `with_nodes`, only its API server has to be real.
    """

    async def ask() -> str:
        async with connect(kubeconfig) as client:
            async with await client.request('GET', '/version') as response:
                if not response.ok:
                    await expect_success(response)  # raises the server's error
                version = await response.json()
            require_real_cluster(version, (await client.list(NODES)).items if with_nodes else ())
        return str(version['gitVersion']).removeprefix('v')

    with cluster_errors(kubeconfig):
        return asyncio.run(ask())
