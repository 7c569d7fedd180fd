"""Settings from flags and environment, and one clear line for each mistake."""

import pickle
from copy import deepcopy
from pathlib import Path

import pytest

from kcore import settings


class Example(settings.Config):
    """An example process."""

    env_prefix = 'EXAMPLE_'

    id: int = settings.Field(gt=0, description='Number of this member.')
    listen: settings.Address = settings.Field('127.0.0.1:0', description='')
    data_dir: Path = settings.Field(Path('data'), description='')
    peers: dict[int, str] = settings.Field({}, description='')
    servers: tuple[str, ...] = settings.Field((), description='')
    fast: bool = settings.Field(False, description='')


def load(*argv):
    return Example.load(argv, prog='example')


def test_flags_become_typed_fields() -> None:
    config = load('--id', '2', '--peers', '1=a:1,2=b:2', '--servers', 'x, y', '--fast', '--data-dir', '/d')
    assert (config.id, config.peers, config.servers, config.fast) == (2, {1: 'a:1', 2: 'b:2'}, ('x', 'y'), True)
    assert config.data_dir == Path('/d')


def test_the_environment_supplies_settings_and_a_flag_overrides_it(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv('EXAMPLE_ID', '7')
    assert load().id == 7
    assert load('--id', '8').id == 8


@pytest.mark.parametrize(
    ('argv', 'line'),
    [
        (('--id', '0'), 'example: --id: must be more than 0'),
        (('--id', '1', '--listen', 'nowhere'), 'example: --listen: must be HOST:PORT, for example 127.0.0.1:6443'),
        ((), 'example: --id: is required'),
    ],
)
def test_a_mistake_is_one_line_that_names_the_flag(
    argv: tuple[str, ...], line: str, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit) as exit_:
        load(*argv)
    assert exit_.value.code == 2
    assert capsys.readouterr().err.strip() == line


def test_an_unknown_flag_is_refused(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        load('--id', '1', '--nonsense', '3')
    assert '--nonsense' in capsys.readouterr().err


def test_settings_are_frozen() -> None:
    with pytest.raises(AttributeError, match='frozen'):
        Example(id=1).id = 2


def test_settings_can_be_compared_shown_pickled_and_dumped():
    config = load('--id=1', '--data-dir=/d')
    assert pickle.loads(pickle.dumps(config)) == deepcopy(config) == config != load('--id=2', '--data-dir=/d')
    assert "(log_level='info', id=1, listen='127.0.0.1:0'," in repr(config)
    assert config.model_dump(mode='json', include={'data_dir', 'servers'}) == {'data_dir': '/d', 'servers': []}
    assert config.model_dump_json(exclude_unset=True) == '{"id":1,"data_dir":"/d"}'
    assert config.model_dump(exclude={'id'}, exclude_defaults=True, by_alias=True) == {'data_dir': Path('/d')}
    assert config.model_dump_json(include={'id'}, indent=1) == '{\n "id": 1\n}'
    assert config.model_copy(deep=True).peers is not config.peers


def test_a_default_map_is_not_shared():
    config = Example(id=1)
    for peers in (Example(id=1).peers, Example.model_construct().peers, config.model_dump()['peers']):
        peers[1] = 'changed'
    assert config.peers == Example(id=1).peers == {}


@pytest.mark.parametrize(('servers', 'peers'), [('[::1]:1,b', '1=x'), ('["[::1]:1", "b"]', '{"1": "x"}')])
def test_variables_take_lists_as_flags_do_and_as_json(monkeypatch, servers, peers):
    monkeypatch.setenv('EXAMPLE_SERVERS', servers)
    monkeypatch.setenv('EXAMPLE_PEERS', peers)
    found = load('--id', '1')
    assert (found.servers, found.peers) == (('[::1]:1', 'b'), {1: 'x'})


@pytest.mark.parametrize(('flag', 'value'), [('--fast=true', True), ('--fast=T', True), ('--fast=0', False)])
def test_a_switch_takes_a_value_as_in_go(flag: str, value: bool) -> None:
    assert load('--id=1', '--no-fast' if value else '--fast', flag).fast is value


def test_a_repeated_list_keeps_all_its_items() -> None:
    assert load('--id=1', '--servers=a,b', '--servers', '["c,d"]').servers == ('a', 'b', 'c,d')


def test_a_variable_counts_as_given_in_any_case_and_so_does_a_change_in_a_copy(monkeypatch):
    monkeypatch.setenv('example_Fast', 'true')
    config = load('--id=1')
    copy = config.model_copy(update={'servers': ('a',)})
    assert (config.servers, config.model_fields_set) == ((), {'id', 'fast'})
    assert (copy.servers, copy.model_fields_set) == (('a',), {'id', 'fast', 'servers'})
