"""The help of `python -m kstore`, and its messages for wrong usage."""

from typing import Any

import pytest

from kcore import log
from kstore.ops.cli import _compare, _operation, main
from kstore.ops.output import UsageError


@pytest.fixture(autouse=True)
def _log_stays_as_it_is(monkeypatch: pytest.MonkeyPatch) -> None:
    """`main` would log to this test's standard error for the rest of the run, long after it was closed."""
    monkeypatch.setattr(log, 'setup', lambda *_, **__: None)


@pytest.mark.parametrize(
    ('argv', 'text'),
    [
        (
            ['put', 'k', '1', '--lease', '99999999999999999999'],
            "argument --lease: '99999999999999999999': wants a number",
        ),
        (['recover', '--data-dir', 'd', '--id', '0', '--listen', '127.0.0.1:1'], "argument --id: '0': wants a member"),
        (['recover', '--data-dir', 'd', '--id', '1', '--listen', ''], "argument --listen: '': wants HOST:PORT"),
        (['status', '--endpoints', '127..1:1'], "argument --endpoints: '127..1:1': wants HOST:PORT"),
        (['get', 'k', '--rev', '-3'], "argument --rev: '-3': wants a number from 0"),
        (['get', 'k', '--limit', 'x'], "argument --limit: 'x': wants a whole number"),
        (['get', 'k', '--timeout', '0'], "argument --timeout: '0': wants seconds"),
        (['get', 'k', '--endpoints', '127.0.0.1:99999'], 'wants HOST:PORT,HOST:PORT'),
        (['get', 'k', '--endpoints', 'somewhere'], 'wants HOST:PORT,HOST:PORT'),
        (['get', 'k', 'z', '--prefix'], '--prefix and the end of a range'),
        (['get', 'k', '--tls-cert', 'c.pem'], '--tls-cert, --tls-key and --tls-ca go together'),
        (['lease', 'grant'], 'lease grant wants a TTL in seconds'),
        (['lease', 'revoke'], 'lease revoke wants a lease id'),
        (['txn'], 'txn wants --then or --else'),
        (['members', 'add', '4'], 'members add wants ID HOST:PORT'),
        (['snapshot'], 'the following arguments are required: ACTION'),
        (['snapshot', 'restore', 'f', '--data-dir', 'd', '--members', '0'], "argument --members: '0': wants ID,ID,ID"),
        (['frobnicate'], "invalid choice: 'frobnicate'"),
    ],
)
def test_wrong_usage_names_the_argument_and_exits_with_code_two(
    argv: list[str], text: str, capsys: pytest.CaptureFixture[str]
):
    try:
        code: Any = main(argv)
    except SystemExit as e:
        code = e.code
    assert code == 2
    assert text in capsys.readouterr().err


def test_every_verb_explains_itself_and_help_lists_them(capsys: pytest.CaptureFixture[str]):
    with pytest.raises(SystemExit):
        main(['help'])
    listed = capsys.readouterr().out
    for verb in (
        'status',
        'members',
        'get',
        'put',
        'del',
        'watch',
        'txn',
        'lease',
        'compact',
        'defrag',
        'snapshot',
        'move-leader',
        'alarm',
        'recover',
        'usage',
        'hash',
    ):
        assert f'    {verb}' in listed
        with pytest.raises(SystemExit) as done:
            main([verb, '--help'])
        assert done.value.code == 0


def test_malformed_transactions_name_what_is_wrong():
    with pytest.raises(UsageError, match='--if /a size = 1'):
        _compare(['/a', 'size', '=', '1'])
    with pytest.raises(UsageError, match='put KEY VALUE'):
        _operation(['put', '/a'])
