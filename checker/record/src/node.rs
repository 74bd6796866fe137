//! Node names.

/// Returns the position of a node by its name: 0 for `n1`.
pub fn node_position(node: &str) -> Option<u16> {
    let number: u16 = node.strip_prefix('n')?.parse().ok()?;
    number.checked_sub(1)
}
