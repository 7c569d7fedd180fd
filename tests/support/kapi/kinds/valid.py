"""A valid object of each kind, from the tables in `tests/golden/validation`."""

import yaml

from kapi.kinds import GOVERNING, KINDS
from tests.support.paths import TESTS

TABLES = TESTS / 'golden' / 'validation'
VALID = yaml.load((TABLES / 'valid.yaml').read_text(), yaml.CSafeLoader)
STORED = {kind.resource.plural: kind for kind in (*KINDS, *GOVERNING) if kind.alias is None}


def valid_name(plural, usual):
    """The name of a resource's valid object if its kind prescribes one, or else `usual`."""
    return VALID[plural].get('metadata', {}).get('name', usual)
