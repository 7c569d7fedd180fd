"""`kctl federation`: the definitions of its kinds, and the steps of a join."""
