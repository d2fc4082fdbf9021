//! The authorized operations of a resource: what the caller may do with it, as a set of bits.

use super::Broker;
use dlog_node_runtime::auth::Operation::{
    Alter, AlterConfigs, Create, Delete, Describe, DescribeConfigs, IdempotentWrite, Read, Write,
};
use dlog_node_runtime::auth::{Operation, Permission};

/// Kafka's operation for requests between brokers. No grant names it, so only admins have it.
const CLUSTER_ACTION: i32 = 9;

pub fn on_topic(broker: &Broker, name: &str) -> i32 {
    let operations = [Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs];
    bits(broker, &operations, Permission::topic(Describe, name))
}

pub fn on_group(broker: &Broker, name: &str) -> i32 {
    bits(
        broker,
        &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
        Permission::group(Describe, name),
    )
}

/// As in Kafka, a caller that may not describe the cluster learns nothing.
pub fn on_cluster(broker: &Broker) -> i32 {
    if !allows(broker, Permission::VIEWER) {
        return 0;
    }
    let operations = [Create, Alter, Describe, DescribeConfigs, AlterConfigs, IdempotentWrite];
    bits(broker, &operations, Permission::VIEWER)
        | (i32::from(allows(broker, Permission::ADMIN)) << CLUSTER_ACTION)
}

/// The operations have Kafka's numbers, and each number is the place of its bit.
fn bits(broker: &Broker, operations: &[Operation], on: Permission<'_>) -> i32 {
    let allowed = operations
        .iter()
        .filter(|operation| allows(broker, Permission { operation: **operation, ..on }));
    allowed.map(|operation| 1 << *operation as i32).sum()
}

/// Unlike [`Broker::may`], this records no denial.
fn allows(broker: &Broker, permission: Permission<'_>) -> bool {
    broker.context().auth().is_open() || broker.caller.has(permission)
}
