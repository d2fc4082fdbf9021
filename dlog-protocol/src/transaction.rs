//! Converts between a transactional producer's identity and its message.

use crate::v1;
use dlog_core::transaction::ProducerEpoch;
use dlog_core::{ErrorCode, ErrorDetail, Stage};

impl TryFrom<v1::TransactionProducer> for ProducerEpoch {
    type Error = ErrorDetail;

    fn try_from(message: v1::TransactionProducer) -> Result<ProducerEpoch, ErrorDetail> {
        i32::try_from(message.epoch).ok().and_then(|epoch| ProducerEpoch::checked(message.id, epoch)).ok_or_else(|| {
            let text = "`producer` needs an id from 0 and an epoch from 0 to 32767, as Init or End \
                        returned them";
            ErrorDetail::rejected(ErrorCode::InvalidArgument, Stage::Service, text)
        })
    }
}

impl From<ProducerEpoch> for v1::TransactionProducer {
    fn from(producer: ProducerEpoch) -> v1::TransactionProducer {
        v1::TransactionProducer { id: producer.id.0, epoch: producer.epoch.unsigned_abs().into() }
    }
}
