"""The start of a process of the ingress proxy."""

from unittest.mock import Mock

import pytest

from kclient.errors import ConfigError
from kcore.env import Env
from kingress import app
from kingress.config import IngressConfig


@pytest.mark.parametrize('supervised', [True, False])
async def test_only_the_proxy_of_a_manager_asks_to_be_resumed_at_its_parents_end(tmp_path, monkeypatch, supervised):
    monkeypatch.setattr(app, 'resume_when_orphaned', asked := Mock())
    with pytest.raises(ConfigError):
        await app.run(
            IngressConfig(kubeconfig=tmp_path / 'missing', identity='m-1', supervised=supervised), Env.real(), Mock()
        )
    assert asked.called == supervised
