"""The generic registry: the declaration of a Kind, and the behaviour that all kinds share."""
