"""The generated reference describes every flag, command, option and gate."""

import click

from kcore.features.table import GATES
from kctl.main import cli
from kctl.manual import commands
from kubeling.cluster.settings.components import ENTRY_POINTS
from tests.support.manual.pages import DOCS, text_of


def test_every_flag_has_a_description() -> None:
    fields = [field for entry in ENTRY_POINTS.values() for field in entry.load()[1].model_fields.items()]
    assert [name for name, field in fields if not field.description] == []


def test_every_option_of_a_command_has_a_description() -> None:
    every = commands.commands(click.Context(cli, info_name='kctl'))
    assert [(c.command_path, o.name) for c in every for o in commands.options(c).values() if not o.help] == []


def test_the_page_of_commands_has_a_section_for_each() -> None:
    page = text_of(DOCS / 'reference/kctl.md')
    every = commands.commands(click.Context(cli, info_name='kctl'))
    assert [ctx.command_path for ctx in every if f'# {ctx.command_path}\n' not in page] == []
    assert page.count('| `--as TEXT` |') == 1


def test_the_page_of_gates_names_each() -> None:
    page = text_of(DOCS / 'reference/gates.md')
    assert [name for name in GATES if name not in page] == []
