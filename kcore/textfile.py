"""The text of a file that a user has saved. It is UTF-8, or it is refused: no encoding is guessed."""

ADVICE = 'save it as UTF-8'


class NotUtf8(ValueError):
    """A file is in another encoding, or is no text."""

    def __init__(self, source: object, position: int) -> None:
        super().__init__(f'{source} is not UTF-8 text at byte {position}; {ADVICE}')


def decode(data: bytes, source: object, errors: str = 'strict') -> str:
    """The text without a byte order mark. Raises NotUtf8, which names the source but quotes none of its content.

    A NUL byte is refused whatever `errors` is, because UTF-16 has one in each ASCII character.
    """
    try:
        text = data.decode(errors=errors)
    except UnicodeDecodeError as e:
        raise NotUtf8(source, e.start) from None
    if '\0' in text:
        raise NotUtf8(source, data.index(0))
    return text.removeprefix('\ufeff')
