"""Text that people write and read: durations, templates and explanations. This package is internal."""
