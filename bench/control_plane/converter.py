"""A kind with two versions, and its conversion webhook."""

import contextlib
from collections.abc import Iterator

from bench.control_plane import objects
from bench.control_plane.injector import serving
from bench.control_plane.planes import Plane, wait_for
from kcore.meta.gvk import CRDS
from tests.twin.chains.admission import conversion

NAME = f'replicas.{objects.GROUP}'


@contextlib.contextmanager
def converting(plane: Plane) -> Iterator[None]:
    """Define the kind, and delete it with its objects afterwards."""
    spec = objects.definition()['spec']
    spec['names'] = {'plural': 'replicas', 'kind': 'Replica'}
    spec['versions'].append(spec['versions'][0] | {'name': 'v2', 'storage': False})
    with serving(lambda received: conversion.respond('correct', received.body)) as client_config:
        webhook = {'clientConfig': client_config, 'conversionReviewVersions': ['v1']}
        spec['conversion'] = {'strategy': 'Webhook', 'webhook': webhook}
        plane.ask('POST', CRDS.path(), {'metadata': {'name': NAME}, 'spec': spec})
        wait_for('the definition', lambda: plane.has(objects.CONVERTED.path('default').decode()))
        yield
        plane.ask('DELETE', CRDS.path(name=NAME))
        wait_for('the deletion of the definition', lambda: not plane.has(CRDS.path(name=NAME)))
