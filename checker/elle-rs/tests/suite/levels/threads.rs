//! Checks that the output is identical across runs and thread counts.

use elle_rs::levels::Level;
use elle_rs::transactions::{Model, Options, check_with};
use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;

use super::certificates::registers;
use super::lists::{edn, generate};
use crate::common::transactions::{Store, reader};

#[test]
fn output_is_independent_of_thread_count() {
    let mut rng = ChaCha8Rng::seed_from_u64(21);
    let mut certified = 0;
    for _ in 0..8 {
        let lists = edn(&generate(&mut rng, Store::Careless, 300));
        let snapshots = edn(&generate(&mut rng, Store::Snapshot, 300));
        let careless = registers(&mut rng, Store::Careless, 60, 10);
        let serial = registers(&mut rng, Store::Strict, 60, 0);
        for (text, model) in [
            (&lists, Model::ListAppend),
            (&snapshots, Model::ListAppend),
            (&careless, Model::RwRegister),
            (&serial, Model::RwRegister),
        ] {
            for level in [
                Level::StrictSerializable,
                Level::SnapshotIsolation,
                Level::ReadCommitted,
            ] {
                let on = |threads: usize| {
                    let pool = rayon::ThreadPoolBuilder::new().num_threads(threads);
                    pool.build().unwrap().install(|| {
                        let report = check_with(reader(text), &Options::new(model, level)).unwrap();
                        let certificate = report.certificate.as_ref().map(|c| c.text());
                        (format!("{report:?}"), certificate)
                    })
                };
                let alone = on(1);
                certified += u32::from(alone.1.is_some());
                for threads in [1, 2, 7] {
                    assert_eq!(on(threads), alone, "{threads} threads");
                }
            }
        }
    }
    assert!(certified > 50, "{certified}");
}
