"""Every file of settings is read by the same rules."""

from pathlib import Path

import pytest

from kapi.audit.audit import Policy
from kcontrol.scheduler.config.file import read_policy
from kcore.bad_setting import BadSetting
from kcore.env import Env
from knode.node.devices import declared
from kstore.standalone import sources
from kubeling.cluster.compat.kind import config
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings import configfile
from kubeling.cluster.settings.layout import CONFIG_FILE

ENV = Env.real()
READERS = {
    'kubeling.yaml': lambda file: configfile.export(file.parent, ENV),
    'kind': lambda file: config.parse(file.read_bytes(), str(file), pytest.fail),
    'audit': lambda file: Policy.load(file, ENV),
    'scheduler': lambda file: read_policy(file, ENV),
    'devices': lambda file: declared.load_device_groups([str(file)], ENV),
    'etcd': lambda file: sources.collect([f'--config-file={file}'], {}, ENV.disk),
}


@pytest.mark.parametrize('reader', READERS)
@pytest.mark.parametrize(
    ('text', 'said'),
    [
        ('name: a\nrules: []\nname: b\n', ':3:1: key "name" is repeated; line 1 has it too'),
        ('name: &a [*a]\n', ":1:11: anchor 'a' value contains itself"),
        ('name: ' + '[' * 1000 + ']' * 1000, 'nested too deeply'),
    ],
    ids=['repeated', 'endless', 'deep'],
)
def test_a_file_of_settings_is_refused_with_its_name_and_line(tmp_path: Path, reader, text, said):
    file = tmp_path / CONFIG_FILE
    file.write_text(text)
    with pytest.raises((ClusterError, BadSetting, sources.BadFlags)) as refusal:
        READERS[reader](file)
    assert f'{file}:' in str(refusal.value)
    assert said in str(refusal.value)
