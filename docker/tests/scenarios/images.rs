//! Tests of looking up, building and caching images.

use std::fs;

use keyquake_cluster::Ending;
use keyquake_docker::{DockerError, Engine, ImageSource, ImageSources, Images};

use crate::stage::{Fixture, block_on, own};

/// Builds a minimal static binary that exits with this code.
fn exits_with(code: u8) -> Vec<u8> {
    let (machine, code): (u16, Vec<u8>) = match std::env::consts::ARCH {
        // mov edi, CODE; mov eax, 60; syscall
        "x86_64" => {
            let rest = *b"\x00\x00\x00\xb8\x3c\x00\x00\x00\x0f\x05";
            (62, [&[0xbf, code], &rest[..]].concat())
        }
        // mov x0, #CODE; mov x8, #93; svc #0
        "aarch64" => {
            let load = 0xd280_0000 | u32::from(code) << 5;
            let rest = *b"\xa8\x0b\x80\xd2\x01\x00\x00\xd4";
            (183, [&load.to_le_bytes(), &rest[..]].concat())
        }
        other => panic!("no test binary for {other}"),
    };
    const BASE: u64 = 0x40_0000;
    let size = 64 + 56 + code.len() as u64;
    let mut elf = b"\x7fELF\x02\x01\x01".to_vec();
    elf.resize(16, 0);
    elf.extend([2u16.to_le_bytes(), machine.to_le_bytes()].concat());
    elf.extend(1u32.to_le_bytes());
    elf.extend([BASE + 64 + 56, 64, 0].map(u64::to_le_bytes).concat());
    elf.extend(0u32.to_le_bytes());
    elf.extend([64u16, 56, 1, 0, 0, 0].map(u16::to_le_bytes).concat());
    elf.extend([1u32, 5].map(u32::to_le_bytes).concat());
    let segment = [0, BASE, BASE, size, size, 0x1000];
    elf.extend(segment.map(u64::to_le_bytes).concat());
    elf.extend(code);
    elf
}

pub fn by_name() {
    block_on(async {
        let engine = Engine::find().await.unwrap();
        let images = Images::prepare(&engine, &own()).await.unwrap();
        let name = images.of("one").unwrap().name.clone();
        let wanted = ImageSources {
            by_release: [("ONE".to_owned(), ImageSource::Named(name.clone()))].into(),
            ..ImageSources::default()
        };
        let fixture = Fixture::with(1, "idle", &wanted).await;
        fixture.start(0).await;
        assert!(
            fixture
                .log(0)
                .contains(&format!("in image {name} (sha256:"))
        );
        fixture.end().await;
    });
}

pub fn from_binary() {
    block_on(async {
        let dir = tempfile::tempdir().unwrap();
        let binary = |code: u8| {
            let path = dir.path().join(format!("exits-with-{code}"));
            fs::write(&path, exits_with(code)).unwrap();
            ImageSource::Program(path)
        };
        let wanted = ImageSources {
            by_release: [("eight".to_owned(), binary(8))].into(),
            other: Some(binary(7)),
            ..ImageSources::default()
        };
        let engine = Engine::find().await.unwrap();
        let images = Images::prepare(&engine, &wanted).await.unwrap();
        let fixture = Fixture::with(1, "idle", &wanted).await;
        fixture.cluster.start(0).await.unwrap();
        let exit_status = fixture.cluster.wait_exit(0).await.unwrap();
        assert_eq!(exit_status, Ending::Code(7));
        // Release `eight` has a different binary, so it gets a separate image.
        let mut spec = fixture.cluster.spec(0).await.unwrap();
        spec.release = "eight".into();
        fixture.cluster.restart(0, spec).await.unwrap();
        let exit_status = fixture.cluster.wait_exit(0).await.unwrap();
        assert_eq!(exit_status, Ending::Code(8));
        fixture.end().await;
        for release in ["any", "eight"] {
            images.of(release).unwrap().forget(&engine).await.unwrap();
        }
    });
}

pub fn wrong() {
    block_on(async {
        let engine = Engine::find().await.unwrap();
        let prepare = async |other: ImageSource| {
            let wanted = ImageSources {
                other: Some(other),
                ..ImageSources::default()
            };
            Images::prepare(&engine, &wanted).await.err().unwrap()
        };
        let name = "keyquake.invalid/there-is-none:of-this-name";
        let error = prepare(ImageSource::Named(name.into())).await;
        assert!(matches!(&error, DockerError::NoImage(missing) if missing == name));
        assert!(error.to_string().contains("docker pull"), "{error}");
        let error = prepare(ImageSource::Program("/etc/passwd".into())).await;
        assert!(error.to_string().contains("not an ELF file"), "{error}");
        let none = Images::prepare(&engine, &ImageSources::default())
            .await
            .unwrap();
        let error = none.of("6a").unwrap_err().to_string();
        assert!(error.contains("--image 6a=NAME"), "{error}");
    });
}

pub fn once() {
    block_on(async {
        let engine = Engine::find().await.unwrap();
        let first = Images::prepare(&engine, &own()).await.unwrap();
        let again = Images::prepare(&engine, &own()).await.unwrap();
        for release in ["one", "two"] {
            let (first, again) = (first.of(release).unwrap(), again.of(release).unwrap());
            assert_eq!(first, again);
            assert!(first.id.starts_with("sha256:"), "{}", first.id);
        }
        let ids = ["one", "two"].map(|release| first.of(release).unwrap().id.clone());
        assert_ne!(ids[0], ids[1], "each release must have its own image");
    });
}
