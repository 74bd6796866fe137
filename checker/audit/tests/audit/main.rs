//! The auditor on disks made with the real storage engine and the real cipher, whole and tampered
//! with. The bytes are put together here from the formats, not with the auditor's code.

mod clean;
mod elastickv;
mod evidence;
mod fixture;
mod nonces;
mod one_cause;
mod power_loss;
mod replicas;
mod rollback;
mod rotation;
mod scan;
mod tampered;
mod unknown_format;
