"""The error for a setting that cannot be used. It has no imports, because short commands read settings too."""


class BadSetting(Exception):
    """Something that a person configured cannot be used; the text names it and is enough, without a traceback."""
