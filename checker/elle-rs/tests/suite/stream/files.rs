//! Tests of real-world files: byte order marks, other encodings, compression, pasted text and truncation.

use std::io::Write;
use std::path::Path;

use elle_rs::certificate::Certificate;
use elle_rs::history::stream::{Format, Reader};
use elle_rs::history::{Event, Phase, PhaseEvent, file};

use super::{reader, to_edn, to_json};

const EDN: &str = "{:process 3, :type :invoke, :f :write, :value \"größer 😀\"}\n\
                   {:process 3, :type :ok, :f :write, :value \"größer 😀\"}\n";
const JSON: &str =
    "{\"process\": 3, \"type\": \"ok\", \"f\": \"write\", \"value\": \"größer 😀\"}\n";
const LINES: &str = "3\t:invoke\t:cas\t[17 18]\n3\t:ok\t:cas\t[17 18]\n";

fn utf16(text: &str, as_bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    let units = "\u{feff}".encode_utf16().chain(text.encode_utf16());
    units.flat_map(as_bytes).collect()
}

#[test]
fn reads_utf8_with_bom_and_utf16() {
    let formats = [
        (EDN, Format::Edn),
        (JSON, Format::Json),
        (LINES, Format::Porcupine),
    ];
    for (text, format) in formats {
        let plain = to_edn(reader(text, Some(format)).unwrap()).unwrap();
        assert!(!plain.0.is_empty() && plain.1.is_none());
        let marked = [b"\xef\xbb\xbf", text.as_bytes()].concat();
        let files = [
            marked,
            utf16(text, u16::to_le_bytes),
            utf16(text, u16::to_be_bytes),
        ];
        for file in files {
            for format in [None, Some(format)] {
                assert_eq!(to_edn(reader(&file, format).unwrap()).unwrap(), plain);
            }
        }
        let utf32 = "\u{feff}".chars().chain(text.chars());
        let utf32 = Vec::from_iter(utf32.flat_map(|c| (c as u32).to_le_bytes()));
        for file in [&utf32[..], &utf16(text, u16::to_le_bytes)[2..]] {
            let error = reader(file, None).err().unwrap().to_string();
            assert!(error.contains("convert it to UTF-8"), "{error}");
        }
    }
    // Repeat the text so that surrogate pairs straddle the decoder's buffer boundaries. Then truncate it in the middle
    // of a character.
    let long = EDN.repeat(5_000);
    let file = utf16(&long, u16::to_le_bytes);
    let (edn, torn) = to_edn(reader(&file, None).unwrap()).unwrap();
    assert_eq!((edn.lines().count(), torn), (10_000, None));
    assert!(to_edn(reader(&file[..file.len() - 1], None).unwrap()).is_err());
    let unpaired = [&file[..40], &[0, 0xdc], &file[40..]].concat();
    assert!(reader(unpaired, None).is_err());

    let certificate = Certificate {
        format: 1,
        ..Certificate::default()
    };
    for text in [
        format!("\u{feff}{}", certificate.text()).into_bytes(),
        utf16(&certificate.text(), u16::to_le_bytes),
    ] {
        assert_eq!(
            Certificate::parse(&text, Path::new("c")).unwrap(),
            certificate
        );
    }
}

#[test]
fn rejects_archives_and_names_the_format() {
    let mut tar = vec![0; 512];
    tar[..7].copy_from_slice(b"history");
    tar[257..262].copy_from_slice(b"ustar");
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(&tar).unwrap();
    for (bytes, name) in [
        (b"PK\x03\x04\x14\0\0\0\x08\0".to_vec(), "a zip archive"),
        (b"\xfd7zXZ\0\0\x04".to_vec(), "xz-compressed"),
        (b"BZh91AY&SY".to_vec(), "bzip2-compressed"),
        (tar, "a tar archive"),
        (gzip.finish().unwrap(), "a tar archive"),
    ] {
        let error = reader(bytes, None).err().unwrap().to_string();
        assert!(
            error.contains(name) && error.contains("extract it first"),
            "{error}"
        );
    }
}

#[test]
fn missing_final_newline_may_mean_truncation() {
    let log = |last: &str| {
        let text = format!("8\t:invoke\t:write\t40\n{last}");
        to_edn(reader(text, None).unwrap()).unwrap()
    };
    for last in [
        "8\t:ok\t:write\t40",
        "8 :ok :write -4",
        "8\t:ok\t:read\t:a",
        "8\t:ok\t:write",
    ] {
        let (edn, torn) = log(last);
        assert_eq!(edn.lines().count(), 1, "{last}");
        assert!(
            torn.unwrap()
                .contains("the last line (2) has no trailing newline"),
            "{last}"
        );
    }
    for last in [
        "8",
        "8\t",
        "8\t:",
        "8\t:o",
        "8\t:ok\t:txn\t[[:r 1 [2]",
        "8\t:ok\t:read\t\"a",
    ] {
        let (edn, torn) = log(last);
        assert_eq!(edn.lines().count(), 1, "{last}");
        assert!(
            torn.is_some_and(|torn| torn.contains("is truncated")),
            "{last}"
        );
    }
    for last in [
        "8\t:ok\t:read\t[40 2]",
        "8\t:ok\t:read\tnil",
        "8 :info :write 4 :net",
        " \t",
    ] {
        assert_eq!(log(last).1, None, "{last}");
    }
    // Logs also contain lines that are not operations.
    let run = "INFO [2031-01-02 03:04:05,678] jepsen worker 0 - jepsen.util 0\t:ok\t:read\t5\n";
    for (last, torn) in [
        ("Everything looks good! ヽ(‘ー`)ノ", false),
        (
            "INFO [2031-01-02 03:04:06,001] main - jepsen.core Done",
            false,
        ),
        (
            "INFO [2031-01-02 03:04:06,001] jepsen worker 1 - jepsen.ut",
            true,
        ),
        (
            "INFO [2031-01-02 03:04:06,001] jepsen worker 1 - jepsen.util 1",
            true,
        ),
        ("INFO [2031-01-02", true),
    ] {
        let text = format!("{run}{last}");
        assert_eq!(
            to_edn(reader(text, None).unwrap()).unwrap().1.is_some(),
            torn,
            "{last}"
        );
    }
}

#[test]
fn history_txt_of_every_workload() {
    let text = "# a title\n0 :invoke :txn [[:append 7 1] [:r 8 nil]]\n\
                0    :ok   :txn   [[:append 7 1] [:r 8 [2 3]]]   \n\
                1\t:ok\t:read\t{0 12, 1 -2}\tan error: \"of words\n\
                :nemesis\t:info\t:start\t{:n1 #{\"n2\"}}\n\
                1\t:ok\t:read\t#{4 5}\n\
                2\t:ok\t:read\t(6 7.0)\n\
                2\t:fail\t:cas\t[4 5]\n";
    let expected = "{:index 0, :type :invoke, :process 0, :f :txn, :value [[:append 7 1] [:r 8 nil]]}\n\
                    {:index 1, :type :ok, :process 0, :f :txn, :value [[:append 7 1] [:r 8 [2 3]]]}\n\
                    {:index 2, :type :ok, :process 1, :f :read, :value {0 12, 1 -2}, \
                    :error \"an error: \\\"of words\"}\n\
                    {:index 3, :type :info, :process :nemesis, :f :start, :value {:n1 #{\"n2\"}}}\n\
                    {:index 4, :type :ok, :process 1, :f :read, :value #{4 5}}\n\
                    {:index 5, :type :ok, :process 2, :f :read, :value [6 7]}\n\
                    {:index 6, :type :fail, :process 2, :f :cas, :value [4 5]}\n";
    let logs = [
        "",
        "INFO [2031-01-02 03:04:05,678] jepsen worker 0 - jepsen.util ",
        "2031-01-02 03:04:05,678{GMT}\tINFO\t[jepsen worker 0] jepsen.util: ",
    ];
    for log in logs {
        let text: String = text.lines().map(|line| format!("{log}{line}\n")).collect();
        let read = to_edn(reader(text, None).unwrap()).unwrap();
        assert_eq!(read, (expected.to_owned(), None), "{log}");
    }
}

#[test]
fn integral_decimals_are_read_as_integers() {
    let text = r#"{"process": 2.0, "type": "ok", "f": "read", "key": 1e1, "value": [50.0, -0.0, 1.5, 12e-1, 1.20e1, 1e30], "index": "4", "time": " 7.0 "}"#;
    let expected = "{\"index\":4,\"time\":7,\"type\":\"ok\",\"process\":2,\"f\":\"read\",\"key\":10,\
                    \"value\":[50,0,1.5,12e-1,12,1e30]}\n";
    assert_eq!(to_json(reader(text, None).unwrap()), expected);
    let edn = "{:process 2, :type :ok, :value [3.0M 4M 6N +5.0 2/1 7e0 1e 1.x]}";
    let (edn, _) = to_edn(reader(edn, None).unwrap()).unwrap();
    assert!(edn.contains(":value [3 4 6 5 2/1 7 1e 1.x]"), "{edn}");
}

/// Both readers accept compressed keyquake histories, and a truncated one loads as torn.
#[test]
fn reads_compressed_keyquake_histories() {
    let mut writer = file::Writer::new(Vec::new()).unwrap();
    let event = |index| {
        Event::Phase(PhaseEvent {
            index,
            time_ns: index * 5,
            phase: Phase::Main,
        })
    };
    for index in 0..6_000 {
        writer.append(&event(index)).unwrap();
        writer.flush().unwrap();
    }
    let bytes = writer.finish().unwrap();
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(&bytes).unwrap();
    let gzip = gzip.finish().unwrap();
    let zstd = zstd::bulk::compress(&bytes, 1).unwrap();
    let dir = tempfile::tempdir().unwrap();
    for packed in [gzip, zstd] {
        let path = dir.path().join("history.kqh.packed");
        std::fs::write(&path, &packed).unwrap();
        let (events, torn) = file::load(&path).unwrap();
        assert_eq!((events.len(), torn), (6_000, None));
        assert_eq!(events[5_999], event(5_999));
        assert!(Reader::open(&path, None).is_ok());
        std::fs::write(&path, &packed[..packed.len() * 3 / 4]).unwrap();
        let (events, torn) = file::load(&path).unwrap();
        assert!(
            (1..6_000).contains(&events.len()) && torn.is_some(),
            "{} events",
            events.len()
        );
    }
}
