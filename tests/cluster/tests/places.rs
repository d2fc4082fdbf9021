//! What keeps a place in a topic notices added partitions, and a topic that was made again.
