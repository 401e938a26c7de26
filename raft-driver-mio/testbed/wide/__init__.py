"""The wide table: every feature, timed beside the fastest peer."""
