"""A drop-in replacement for `prefect.concurrency.v1`: tag-based limits for task runs."""
