"""Builds XML and HTML as trees, so that no text can become markup."""

from xml.etree.ElementTree import Element, SubElement

from kubeling.finder.report.printable import printable


def add(parent: Element, tag: str, text: str = '', **attributes: str) -> Element:
    """Append an element. An attribute's name may end in `_`, as in `class_`."""
    child = SubElement(parent, tag, {name.rstrip('_'): printable(value) for name, value in attributes.items()})
    child.text = printable(text)
    return child
