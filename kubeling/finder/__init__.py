"""Finds the bugs of an operator, by comparing runs that have one fault with undisturbed runs."""
