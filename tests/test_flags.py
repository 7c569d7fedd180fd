"""docs/flags.md describes every flag of the components."""

from __future__ import annotations

from kctl.local.components import ENTRIES
from scripts import flags


def test_the_flags_page_is_current() -> None:
    assert flags.PAGE.read_text() == flags.page(), f'run `{flags.COMMAND}`'


def test_every_flag_has_a_description() -> None:
    fields = [field for entry in ENTRIES.values() for field in entry.load()[1].model_fields.items()]
    assert [name for name, field in fields if not field.description] == []
