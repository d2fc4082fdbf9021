//! One client does not stop the others, or take the memory of a node.
