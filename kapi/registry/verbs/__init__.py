"""The registry's writes, one module for each verb. `steps` has what they share."""
