"""Sends the same requests to Apache Kafka and to dlog, and compares the decoded answers. See README.md."""
