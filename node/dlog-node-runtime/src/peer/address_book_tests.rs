//! Tests of the address book: which address is used, and which are searched.

use super::*;

const BOOT: Boot = Boot { number: 1, random: 1 };
const N2: NodeId = NodeId(2);
const N3: NodeId = NodeId(3);

/// The book of node 1, with the catalogue's addresses of nodes 2 and 3.
fn book() -> AddressBook {
    let book = AddressBook::new(NodeId(1), BOOT, "a:1");
    book.set_registered(N2, "b:1");
    book.set_registered(N3, "c:1");
    book
}

#[test]
fn a_hint_is_used_only_once_the_node_has_answered_there() {
    let book = book();
    assert!(book.hint(N2, "stale:1") && book.hint(N2, "new:1") && book.hint(N2, "b:1"));
    assert_eq!(book.get(N2).as_deref(), Some("b:1"));
    assert_eq!(book.candidates(N2), ["b:1", "new:1", "stale:1"]);

    let connected = book.connect(N2, BOOT, "new:1");
    book.set_registered(N2, "b:1");
    book.hint(N2, "false:1");
    assert_eq!(
        book.get(N2).as_deref(),
        Some("new:1"),
        "neither the catalogue nor a hint leads away"
    );
    assert_eq!(book.connections(), [(NodeId(1), "a:1".to_string()), (N2, "new:1".to_string())]);

    drop(connected);
    assert_eq!(book.connection(N2), None);
    assert_eq!(book.candidates(N2), ["new:1", "b:1", "false:1"]);
}

#[test]
fn no_call_goes_to_an_address_that_another_node_has_taken() {
    let book = book();
    drop(book.connect(N2, BOOT, "b:1"));
    book.hint(N2, "a:1");
    let connected = book.connect(N3, BOOT, "b:1");
    assert_eq!((book.get(N2), book.candidates(N2)), (None, Vec::new()));
    drop(connected);
    assert_eq!(book.candidates(N2), ["b:1"], "it may come back once the other has gone");
}

#[test]
fn hints_are_bounded() {
    let book = book();
    assert!(!book.hint(N2, "") && !book.hint(N2, &"x".repeat(ADDRESS_BYTES_MAX + 1)));
    assert!((0..100).all(|port| book.hint(N2, &format!("x:{port}"))));
    assert_eq!(book.candidates(N2).len(), 1 + HINTS_MAX);
    let further = (4..).take_while(|node| book.hint(NodeId(*node), "x:1")).count();
    assert_eq!(further, NODES_MAX - 3, "no more than a cluster may have");
}
