//! A glob import of mosaik leaves common names to the program.

mod program {
    pub(super) mod internal {
        pub(crate) const NAME: &str = "ours";
    }
}

#[test]
fn the_root_has_no_module_internal() {
    use mosaik::*;
    use program::*;
    assert_eq!(Tag::from(internal::NAME), id!("ours"));
}

#[test]
#[allow(unused_imports, reason = "the imports only must not conflict")]
fn the_modules_of_the_driver_have_no_module_internal() {
    use mosaik::{
        declare::*, discovery::*, driver::*, embed::*, functions::*, groups::*, network::*,
        primitives::*, streams::*, tickets::*,
    };
    use program::*;
    assert_eq!(internal::NAME, "ours");
}

/// `mosaik::*` includes `prelude`, but a module that the program defines beside it takes precedence.
mod with_its_own_prelude {
    mod prelude {
        pub(super) const NAME: &str = "ours";
    }
    use mosaik::*;
    use prelude::*;

    #[test]
    fn a_program_keeps_its_own_prelude() {
        assert_eq!(Tag::from(NAME), id!("ours"));
    }
}
