//! Reads the committed rows of a bbolt database, which is a copy-on-write B+ tree in a single file.

use std::collections::BTreeSet;
use std::hash::Hasher;

use fnv::FnvHasher;

use super::bytes::{Cursor, Read};

const MAGIC: u32 = 0xed0c_daed;
const VERSION: u32 = 2;
const PAGE_HEADER_BYTES: usize = 16;
const ELEMENT_BYTES: usize = 16;
/// The size of a meta page's fields, up to their checksum.
const META_BYTES: usize = 56;
/// The page flags.
const BRANCH: u16 = 0x01;
const LEAF: u16 = 0x02;
/// bbolt uses the page size of the host that created the file.
const PAGE_SIZES: [usize; 3] = [4 << 10, 16 << 10, 64 << 10];
/// The highest transaction ID in a new file.
const INITIAL_TRANSACTION: u64 = 1;

type Rows<'a> = Vec<(&'a [u8], &'a [u8])>;

struct Meta {
    page_bytes: usize,
    root: u64,
    transaction: u64,
}

/// Returns the keys and values of a top-level bucket in key order. A bucket that does not exist is empty.
pub(super) fn bucket<'a>(file: &'a [u8], name: &str) -> Read<Rows<'a>> {
    // Commits alternate between the first two pages, so one is intact even if the other is torn.
    let offsets = [0].into_iter().chain(PAGE_SIZES);
    let metas = offsets.filter_map(|offset| {
        let meta = Meta::parse(file.get(offset..)?).ok()?;
        (offset == 0 || offset == meta.page_bytes).then_some(meta)
    });
    let meta = match metas.max_by_key(|meta| meta.transaction) {
        Some(meta) if meta.transaction > INITIAL_TRANSACTION => meta,
        None if file.iter().any(|byte| *byte != 0) => {
            return Err("it has no valid bbolt meta page".to_owned());
        }
        // The file was still being created.
        _ => return Ok(Vec::new()),
    };
    let buckets = meta.rows(file, meta.page(file, meta.root)?)?;
    let Some((_, header)) = buckets.iter().find(|(key, _)| *key == name.as_bytes()) else {
        return Ok(Vec::new());
    };
    let mut header = Cursor::new(header);
    let (root, _sequence) = (header.u64_little()?, header.u64_little()?);
    match root {
        // The only page of a small bucket follows its header.
        0 => meta.rows(file, header.rest()),
        _ => meta.rows(file, meta.page(file, root)?),
    }
}

impl Meta {
    fn parse(page: &[u8]) -> Read<Meta> {
        let mut page = Cursor::new(page);
        page.take(PAGE_HEADER_BYTES)?;
        let bytes = page.take(META_BYTES)?;
        let mut fields = Cursor::new(bytes);
        if (
            fields.u32_little()?,
            fields.u32_little()?,
            page.u64_little()?,
        ) != (MAGIC, VERSION, fnv1a(bytes))
        {
            return Err("invalid meta page".to_owned());
        }
        let (page_bytes, _flags) = (fields.u32_little()? as usize, fields.u32_little()?);
        let root = fields.u64_little()?;
        // Skip the root's sequence, the freelist's page and the number of pages.
        fields.take(24)?;
        Ok(Meta {
            page_bytes,
            root,
            transaction: fields.u64_little()?,
        })
    }

    /// Returns the file from the start of a page on, because large values overflow into the following pages.
    fn page<'a>(&self, file: &'a [u8], id: u64) -> Read<&'a [u8]> {
        let offset = usize::try_from(id)
            .ok()
            .and_then(|id| id.checked_mul(self.page_bytes));
        offset
            .and_then(|offset| file.get(offset..))
            .filter(|page| page.starts_with(&id.to_le_bytes()))
            .ok_or_else(|| format!("page {id} is missing"))
    }

    fn rows<'a>(&self, file: &'a [u8], root: &'a [u8]) -> Read<Rows<'a>> {
        let (mut rows, mut pending, mut visited) = (Vec::new(), vec![root], BTreeSet::new());
        while let Some(page) = pending.pop() {
            let mut elements = Cursor::new(page);
            let (id, flags) = (elements.u64_little()?, elements.u16_little()?);
            let (count, _overflow) = (elements.u16_little()?, elements.u32_little()?);
            if !visited.insert(id) || ![BRANCH, LEAF].contains(&flags) {
                return Err(format!("page {id} does not belong in the tree"));
            }
            for _ in 0..count {
                // An element locates its key relative to itself.
                let mut data = Cursor::new(elements.rest());
                let mut element = Cursor::new(elements.take(ELEMENT_BYTES)?);
                if flags == BRANCH {
                    element.take(8)?;
                    pending.push(self.page(file, element.u64_little()?)?);
                } else {
                    element.take(4)?;
                    data.take(element.u32_little()? as usize)?;
                    let key = data.take(element.u32_little()? as usize)?;
                    rows.push((key, data.take(element.u32_little()? as usize)?));
                }
            }
        }
        rows.sort_unstable_by_key(|(key, _)| *key);
        Ok(rows)
    }
}

fn fnv1a(bytes: &[u8]) -> u64 {
    let mut hasher = FnvHasher::default();
    hasher.write(bytes);
    hasher.finish()
}
