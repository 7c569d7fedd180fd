"""The start of the zygote."""

import pytest

from kcore.env import Env
from knode.node.errors import ShimError
from knode.node.linux.userns import UserIdMode
from knode.runtime.zygote import Zygote


@pytest.mark.needs('userns')
async def test_the_zygote_finds_newuidmap_on_the_agents_path_and_logs_why_it_died(tmp_path, monkeypatch, capfd):
    tool = tmp_path / 'newuidmap'
    tool.write_text('#!/bin/sh\necho "newuidmap: no range" >&2\nexit 1\n')
    tool.chmod(0o755)
    monkeypatch.setenv('PATH', str(tmp_path))
    zygote = Zygote(Env.real())
    zygote.ids = UserIdMode.RANGE
    with pytest.raises(ShimError, match='helper process for starting pods has failed'):
        await zygote.probe()
    assert 'newuidmap: no range' in capfd.readouterr().err
