"""Wrong flags and files are explained in our words, never in pydantic's."""

import re

import pytest
from pydantic import ValidationError

from kapi.config import ApiConfig
from kcontrol.config import ControlConfig
from kcontrol.scheduler.config.file import Configuration
from kcore.mistakes import describe, mistakes
from kcore.settings import explain
from kingress.config import IngressConfig
from knode.fleet.config import FleetConfig
from knode.node.config import NodeConfig
from knode.node.devices.declared import Group
from kstore.config import StoreConfig
from kstore.standalone.flags import EtcdFlags
from kubeling.cluster.compat.kind.config import Config as KindConfig

FLAGS = [ApiConfig, ControlConfig, IngressConfig, FleetConfig, NodeConfig, StoreConfig, EtcdFlags]
FILES = [Configuration, Group, KindConfig]
WRONG = ['', 'x y', '-1', '0.5', '9' * 30, 'nan', 'x' * 300, 'a=b', '[[]]', '{"a": []}']
FOREIGN = re.compile(r'should|Input|Tuple|instance of|Value error|function-|\[key\]|: is not valid$|literal for|unpack')


@pytest.mark.parametrize('model', FLAGS + FILES)
def test_no_wrong_value_of_any_field_shows_the_words_of_the_validator(model):
    values = WRONG if model in FLAGS else [*WRONG, None, [], [[]], [{'a': 1}], {'a': []}, {1: 1}]
    texts = set()
    for value in values:
        with pytest.raises(ValidationError) as raised:
            model.model_validate(
                {getattr(field, 'alias', None) or name: value for name, field in model.model_fields.items()}
            )
        texts.update(map(str, mistakes(raised.value)))
    assert sorted(filter(FOREIGN.search, texts)) == []


@pytest.mark.parametrize(
    ('flags', 'line'),
    [
        ({'listen_client_urls': 'unix://localhost:2379'}, '--listen-client-urls: value 1: '),
        ({'listen_client_urls': ''}, '--listen-client-urls: must not be empty'),
        ({'snapshot_count': 'many'}, '--snapshot-count: must be a whole number'),
        ({'initial_cluster_state': 'old'}, "--initial-cluster-state: must be 'new' or 'existing'"),
    ],
)
def test_a_wrong_flag_gets_one_line(flags, line):
    with pytest.raises(ValidationError) as raised:
        EtcdFlags.model_validate(flags)
    [explained] = explain(raised.value)
    assert explained.startswith(line)


def test_a_value_that_may_have_several_types_names_them_all():
    with pytest.raises(ValidationError) as raised:
        Group.model_validate({'name': 'gpu', 'attributes': {'model': []}})
    assert describe(raised.value).startswith('attributes.model: must be true or false, or must be a whole number')
