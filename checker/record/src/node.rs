//! Node names.

/// Returns the zero-based index of the node with this name, such as 0 for `n1`.
pub fn node_position(node: &str) -> Option<u16> {
    let number: u16 = node.strip_prefix('n')?.parse().ok()?;
    number.checked_sub(1)
}
