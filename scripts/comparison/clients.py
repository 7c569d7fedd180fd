"""Connects the twin's modes to a cluster."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from pathlib import Path

from kclient.api import Client
from kclient.errors import ClientError
from kclient.kubeconfig import load
from kcore.env import Env
from scripts.lab.upstream import SetupError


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
