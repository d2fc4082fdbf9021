"""The scenarios, one module for each family of requests. Every module here is run."""
