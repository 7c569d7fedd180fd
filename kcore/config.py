"""The released base class for the settings of a user's program, which is a model of pydantic-settings.

Our own processes use `kcore.settings`, which reads the same flags and is much quicker to import.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Annotated, Any, ClassVar, Self

from pydantic import AfterValidator, Field, ValidationInfo, field_validator
from pydantic_settings import BaseSettings, SettingsConfigDict

from kcore.ip import split_address
from kcore.log import Level
from kcore.settings import addresses, explain, flags

__all__ = ['Address', 'Config', 'IpAddress', 'explain', 'split_address']

Address = Annotated[str, AfterValidator(addresses.check_address)]
IpAddress = Annotated[str, AfterValidator(addresses.check_ip)]


class Config(BaseSettings):
    model_config = SettingsConfigDict(
        frozen=True, extra='forbid', nested_model_default_partial_update=False, enable_decoding=False
    )

    latency_critical: ClassVar[bool] = False
    """Whether the component's process asks the kernel for prompt scheduling."""

    log_level: Level = Field('info', description='Lowest level that is logged.')

    @field_validator('*', mode='before')
    @classmethod
    def _from_text(cls, value: Any, info: ValidationInfo) -> Any:
        return flags.from_text(cls.model_fields[info.field_name or ''].annotation, value)

    @classmethod
    def load(cls, argv: Sequence[str] | None = None, *, prog: str) -> Self:
        """Read flags; on a mistake print one line that names the flag and exit with code 2."""
        return flags.load(cls, cls.model_fields, argv, prog)
