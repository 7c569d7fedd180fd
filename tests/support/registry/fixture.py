"""The registry that all tests of one process share, with images made when they are first asked for."""

import json
from collections.abc import Iterator, Mapping

import pytest

from knode.images.reference import parse_reference
from tests.support.registry.recipes import RECIPES
from tests.support.registry.server import RegistryServer


class LocalRegistry(RegistryServer):
    def image(self, name: str, tag: str = 'latest') -> str:
        """The reference of a test image, such as `127.0.0.1:PORT/nginx:latest`. `recipes.py` lists them."""
        if (name, tag) not in self.content.manifests:
            layers, config = RECIPES[name]()
            image = self.content.image(name, '', layers, config=config, packing='zstd')
            self.content.index(name, tag, {'linux/amd64': image})
        return f'{self.address}/{name}:{tag}'

    def as_mirror(self, recipes: Mapping[str, str]) -> dict[str, str]:
        """Serve public names (reference → recipe). Returns the environment of a cluster that asks only this registry.

        It is the proxy, too, and refuses to be one: a name that it lacks does not lead to the public registry.
        """
        references = {parse_reference(name): recipe for name, recipe in recipes.items()}
        for reference, recipe in references.items():
            layers, config = RECIPES[recipe]()
            self.content.image(reference.name.partition('/')[2], reference.tag, layers, config=config, packing='zstd')
        url = f'http://{self.address}'
        mirrors = json.dumps({reference.host: url for reference in references})
        return {'KUBELING_IMAGE_SOURCES': 'registry', 'KNODE_REGISTRY_MIRRORS': mirrors, 'HTTPS_PROXY': url}


@pytest.fixture(scope='session')
def registry() -> Iterator[LocalRegistry]:
    with LocalRegistry() as served:
        yield served
