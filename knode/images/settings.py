"""Builds the image store from the node's settings."""

from functools import partial
from pathlib import Path

from kcore.env import Env
from knode.images.registry.dockerconfig import user_directory
from knode.images.registry.hostfiles import FOLDER, NodeHosts
from knode.images.registry.hosts import Hosts
from knode.images.registry.images import ImageSettings, RegistryImages
from knode.images.store import ImageStore
from knode.network.netns.node import NodeNetwork
from knode.node.config import NodeConfig
from knode.node.machine import architecture
from knode.node.registry_names import address_of


def open_images(config: NodeConfig, env: Env, network: NodeNetwork | None = None) -> ImageStore:
    shared = config.layer_store
    given = Hosts.of(config.registry_mirrors, config.insecure_registries)
    hosts = NodeHosts(
        given.mirrors,
        given.insecure,
        given.networks,
        disk=env.disk,
        folder=config.data_dir / FOLDER,
        address_of=partial(address_of, env.disk, config.registry_names),
    )
    docker_config = user_directory() if config.user_logins else None
    hosted = None
    remote = None
    if config.registry_agent:
        from knode.images.registry.sharing import RemoteRegistry  # noqa: PLC0415 — few clusters have a registry

        remote = RemoteRegistry(config.registry_agent, config.registry_port, config.kubeconfig)
    elif config.registry_port:
        from knode.images.registry.hosted import Hosted  # noqa: PLC0415 — few clusters have a registry

        hosted = Hosted(env.disk, shared, config.registry_port)
    registry = RegistryImages(
        env,
        ImageSettings(
            shared,
            config.name,
            architecture(),
            hosts,
            docker_config,
            network,
            hosted,
            remote,
            config.registry_login_file,
            Path(config.pull_cache) if config.pull_cache else None,
        ),
    )
    at_once = 1 if config.serialize_image_pulls else config.max_parallel_image_pulls
    return ImageStore(
        env,
        config.data_dir / 'images',
        registry=registry,
        sources=config.image_sources,
        at_once=at_once,
        shared=shared,
        refuses_stand_ins=config.refuse_stand_ins,
    )
