//! The ids of failure domains.

use mosaik_proto::ids::UniqueId;

/// Returns the id of a name. Two spellings must not pass for two domains that fail separately.
pub(super) fn id(name: &str) -> Option<UniqueId> {
    let name = name.trim().to_lowercase();
    (!name.is_empty()).then(|| name.as_str().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn case_and_white_space_are_ignored_and_an_empty_name_is_no_domain() {
        assert_eq!(id(" EU-West-1a\r\n"), id("eu-west-1a"));
        assert_ne!(id("eu-west-1a"), id("eu-west-1b"));
        assert_eq!([id(""), id(" \n")], [None; 2]);
    }
}
