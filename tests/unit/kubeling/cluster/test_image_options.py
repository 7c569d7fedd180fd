"""The values that the image options of a cluster take."""

import click
import pytest

from kctl.verbs.lib.settings import settings_options
from kubeling.cluster.settings.declaration import Command

COMMAND = click.command('up')(settings_options(Command.UP)(lambda given: None))


def insecure_registries(*values):
    return COMMAND.make_context('up', [f'--insecure-registry={value}' for value in values]).params[
        'insecure_registries'
    ]


def test_an_insecure_registry_is_a_host_or_a_network():
    values = ('r.test:5000', '10.96.0.1/12', 'fd00::/8')
    assert insecure_registries(*values) == values
    assert insecure_registries('') == ()
    assert insecure_registries() is None


@pytest.mark.parametrize('value', ['10.0.0.0/33', 'r.test/8', 'fd00::1'])
def test_another_value_is_refused(value):
    with pytest.raises(click.BadParameter, match='CIDR'):
        insecure_registries(value)
