//! Regression tests for cases found by random histories.

use elle_rs::levels::Level;
use elle_rs::transactions::{Model, Options, check_with};
use elle_rs::verify::verify;

use crate::common::transactions::reader;

/// A transaction reads an intermediate value after another transaction has overwritten the key. Every data dependency
/// in the resulting cycle must still name its key.
#[test]
fn cycle_through_intermediate_write_is_explained() {
    let text = "\
{:type :invoke, :process 0, :f :txn, :value [[:r 1 nil][:w 1 1][:w 1 2]]}
{:type :ok, :process 0, :f :txn, :value [[:r 1 nil][:w 1 1][:w 1 2]]}
{:type :invoke, :process 0, :f :txn, :value [[:w 1 4]]}
{:type :ok, :process 0, :f :txn, :value [[:w 1 4]]}
{:type :invoke, :process 0, :f :txn, :value [[:r 1 nil]]}
{:type :ok, :process 0, :f :txn, :value [[:r 1 1]]}
";
    for level in [
        Level::StrictSerializable,
        Level::StrongSessionSerializable,
        Level::StrongSnapshotIsolation,
        Level::StrongSessionSnapshotIsolation,
    ] {
        let report = check_with(reader(text), &Options::new(Model::RwRegister, level)).unwrap();
        let certificate = report.certificate.unwrap();
        assert_eq!(certificate.verdict, "violated");
        verify(&certificate, reader(text)).unwrap();
        for hop in certificate.cycle.iter().flatten() {
            let in_data = ["ww", "wr", "rw"].contains(&hop.kind.as_str());
            assert_eq!(hop.key.is_some(), in_data, "{level}: {hop:?}");
        }
    }
}
