"""Starts real nodes for the scripts in the testbed and in .ci, and cleans up after them."""
