# Deliberate differences of generated cases. `row` has the first words of a row in docs/reference/divergences.md,
# and `text` is a regular expression for the report of the case.
[]
