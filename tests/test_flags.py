"""docs/flags.md describes every flag of the components, and docs/kctl.md every command and option."""

from __future__ import annotations

import click

from kctl.local.components import ENTRIES
from kctl.main import cli
from scripts import flags
from scripts.generators import commands


def test_the_flags_page_is_current() -> None:
    assert flags.PAGE.read_text() == flags.page(), f'run `{flags.COMMAND}`'


def test_every_flag_has_a_description() -> None:
    fields = [field for entry in ENTRIES.values() for field in entry.load()[1].model_fields.items()]
    assert [name for name, field in fields if not field.description] == []


def test_the_page_of_commands_is_current() -> None:
    assert commands.PAGE.read_text() == commands.page(), f'run `{flags.COMMAND}`'


def test_every_option_of_a_command_has_a_description() -> None:
    every = commands.commands(click.Context(cli, info_name='kctl'))
    assert [(c.command_path, o.name) for c in every for o in commands.options(c).values() if not o.help] == []
