//! Tests the `libtdx_attest` bindings against a small mock library, compiled from C.
#![cfg(unix)]

use std::{fs, process::Command};

use mosaik_tee::{
    tdx::{ProviderError, QuoteProvider},
    tdx_attest::{
        self, Library, TDX_ATTEST_ERROR_INVALID_PARAMETER, TDX_ATTEST_SUCCESS, tdx_report_t,
        tdx_uuid_t,
    },
};

const SOURCE: &str = r#"
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
typedef struct { uint8_t d[16]; } uuid;
static int given;
int tdx_att_get_quote(const uint8_t *data, const uuid *keys, uint32_t count, uuid *key,
                      uint8_t **quote, uint32_t *size, uint32_t flags) {
    if (data == NULL || flags != 0) return 2;
    if (data[0] == 9) return 9;
    if (given != 0) return 1; /* the last quote was not given back */
    *quote = malloc(64 + count);
    memcpy(*quote, data, 64);
    for (uint32_t at = 0; at < count; at++) (*quote)[64 + at] = keys[at].d[0];
    *size = 64 + count;
    if (key) memset(key->d, 7, 16);
    given = 1;
    return 0;
}
int tdx_att_free_quote(uint8_t *quote) { free(quote); given = 0; return 0; }
int tdx_att_get_report(const uint8_t *data, uint8_t *report) {
    memset(report, 0, 1024);
    memcpy(report, data, 64);
    return 0;
}
int tdx_att_extend(const uint8_t *event) { return event[0] == 1 ? 0 : 6; }
int tdx_att_get_supported_att_key_ids(uuid *keys, uint32_t *count) {
    if (keys) memset(keys, 5, 16 * 2);
    *count = 2;
    return 0;
}
"#;

fn library() -> Library {
    let folder = mosaik_testkit::TempDir::new();
    let (source, file) = (folder.join("fake.c"), folder.join("libtdx_attest.so.1"));
    fs::write(&source, SOURCE).expect("a file");
    let built =
        Command::new("cc").args(["-shared", "-fPIC", "-o"]).arg(&file).arg(&source).status();
    assert!(built.expect("a C compiler").success());
    Library::open(&file).expect("the functions are there")
}

#[test]
fn all_functions_are_called_as_the_header_says() {
    let library = library();
    assert_eq!(library.quote(&[3; 64]).expect("a quote"), [3; 64]);
    assert_eq!(library.quote(&[4; 64]).expect("the first quote was freed"), [4; 64]);
    assert!(matches!(library.quote(&[9; 64]), Err(ProviderError::Busy)));

    let keys = [tdx_uuid_t { d: [1; 16] }, tdx_uuid_t { d: [2; 16] }];
    let mut key = tdx_uuid_t::default();
    let data = tdx_attest::tdx_report_data_t { d: [0; 64] };
    let (result, quote) = library.tdx_att_get_quote(Some(&data), Some(&keys), Some(&mut key), 0);
    assert_eq!((result, key.d), (TDX_ATTEST_SUCCESS, [7; 16]));
    assert_eq!(&quote.expect("a quote")[64..], [1, 2]);
    assert_eq!(
        library.tdx_att_get_quote(None, None, None, 0).0,
        TDX_ATTEST_ERROR_INVALID_PARAMETER
    );

    let mut report = tdx_report_t { d: [1; 1024] };
    assert_eq!(library.tdx_att_get_report(Some(&data), &mut report), TDX_ATTEST_SUCCESS);
    assert_eq!(report.d, [0; 1024]);
    let (result, keys) = library.tdx_att_get_supported_att_key_ids();
    assert_eq!((result, keys), (TDX_ATTEST_SUCCESS, Some(vec![tdx_uuid_t { d: [5; 16] }; 2])));
    let mut event = [0; 68];
    event[0] = 1;
    assert_eq!(library.tdx_att_extend(&event), TDX_ATTEST_SUCCESS);
    event[64] = 1;
    assert_eq!(
        library.tdx_att_extend(&event),
        TDX_ATTEST_ERROR_INVALID_PARAMETER,
        "the input is truncated"
    );
}

#[test]
fn a_library_that_is_missing_is_an_error() {
    let missing = Library::open("/nowhere/libtdx_attest.so.1");
    assert!(matches!(missing, Err(ProviderError::Unavailable(_))));
}
