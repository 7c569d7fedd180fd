"""Builds the image store from the node's settings."""

from __future__ import annotations

import os
from pathlib import Path

from kcore.env import Env
from knode.images.registry.hosts import Hosts
from knode.images.registry.images import ImageSettings, RegistryImages
from knode.images.store import ImageStore
from knode.network.netns.node import NodeNetwork
from knode.node.config import NodeConfig
from knode.node.machine import architecture


def open_images(config: NodeConfig, env: Env, network: NodeNetwork | None = None) -> ImageStore:
    shared = config.layer_store
    hosts = Hosts.of(config.registry_mirrors, config.insecure_registries)
    docker_config = Path(os.environ.get('DOCKER_CONFIG') or os.path.expanduser('~/.docker'))
    hosted = None
    remote = None
    if config.registry_agent:
        from knode.images.registry.sharing import RemoteRegistry  # noqa: PLC0415 — few clusters have a registry

        remote = RemoteRegistry(config.registry_agent, config.registry_port, config.kubeconfig)
    elif config.registry_port:
        from knode.images.registry.hosted import Hosted  # noqa: PLC0415 — few clusters have a registry

        hosted = Hosted(env.disk, shared, config.registry_port)
    registry = RegistryImages(
        env, ImageSettings(shared, config.name, architecture(), hosts, docker_config, network, hosted, remote)
    )
    at_once = 1 if config.serialize_image_pulls else config.max_parallel_image_pulls
    return ImageStore(
        env, config.data_dir / 'images', registry=registry, sources=config.image_sources, at_once=at_once, shared=shared
    )
