"""Makes JSON look as Go writes it, for the places in which others compare the bytes."""

_TEXT_ESCAPES = [(character, f'\\u{ord(character):04x}') for character in '<>&\u2028\u2029']
_BYTE_ESCAPES = [(character.encode(), escape.encode()) for character, escape in _TEXT_ESCAPES]


def with_go_escapes[Json: (str, bytes)](json: Json) -> Json:
    """JSON with the characters escaped that Go escapes for HTML."""
    for character, escape in _BYTE_ESCAPES if isinstance(json, bytes) else _TEXT_ESCAPES:
        json = json.replace(character, escape)
    return json
