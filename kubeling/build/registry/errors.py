"""The registry's refusals. Source of the codes and the body: opencontainers/distribution-spec, "Error Codes"."""

import orjson


class Refusal(Exception):
    """An error response of the image registry."""

    def __init__(self, status: int, code: str, message: str) -> None:
        super().__init__(message)
        self.status = status
        self.code = code

    @property
    def body(self) -> bytes:
        message = str(self).encode(errors='replace').decode()  # it may quote any bytes of a request
        return orjson.dumps({'errors': [{'code': self.code, 'message': message}]})
