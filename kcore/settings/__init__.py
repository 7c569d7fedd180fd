"""The settings of a process: one frozen object, read from flags and environment, with each mistake in one line.

A process's settings are a subclass of `Config`. Its fields become `--kebab-case` flags, and their descriptions the
help. A flag overrides an environment variable (`<PREFIX>_FIELD`), which overrides the default.
"""

from kcore.settings.addresses import Address, IpAddress, Networks, is_address
from kcore.settings.flags import explain
from kcore.settings.model import Config, Field, Setting, relation

__all__ = ['Address', 'Config', 'Field', 'IpAddress', 'Networks', 'Setting', 'explain', 'is_address', 'relation']
