"""The parts of `measure_growth.py`. An axis fills a cluster with some number of one thing, and then uses it."""
