"""A node reads hosts.toml and the names of local registries at each pull."""

import pytest

from kcore.env import Env
from knode.images.settings import open_images
from knode.node.config import NodeConfig
from knode.node.errors import ImageError

HOSTS = """
server = "last.test"
[host."http://store:5000/v2/cache"]
[host."https://uploads.test"]
capabilities = ["push"]
"""


def test_files_that_appear_later_come_before_the_flags_and_a_broken_one_is_named(tmp_path):
    config = NodeConfig(
        name='n',
        kubeconfig=tmp_path,
        data_dir=tmp_path,
        registry_names=tmp_path,
        registry_mirrors={'a.test': 'flag.test'},
    )
    hosts = open_images(config, Env.real()).registry.place.hosts

    def urls() -> list[str]:
        return [str(endpoint.url) for endpoint in hosts.endpoints('a.test')]

    before = urls()
    assert before == ['https://flag.test', 'https://a.test']
    file = tmp_path / 'certs.d/_default/hosts.toml'
    file.parent.mkdir(parents=True)
    file.write_text(HOSTS)
    (tmp_path / 'store').write_text('127.130.0.1')
    assert urls() == ['http://127.130.0.1:5000/cache', 'https://last.test', *before]
    file.write_text('[')
    with pytest.raises(ImageError, match='_default/hosts'):
        urls()
