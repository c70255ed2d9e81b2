//! The `Env` through which RocksDB reads and writes the files of an encrypted store. `encrypted_env.cc` is its other half.

use std::ffi::c_void;
use std::sync::Arc;

use librocksdb_sys::rocksdb_env_t;

use crate::encryption::{FileCipher, HEADER_LEN, Keyring};

#[repr(C)]
struct Callbacks {
    header_len: usize,
    new_header: unsafe extern "C" fn(*const c_void, *mut u8),
    open_cipher: unsafe extern "C" fn(*const c_void, *const u8) -> *mut c_void,
    apply: unsafe extern "C" fn(*const c_void, u64, *mut u8, usize),
    drop_cipher: unsafe extern "C" fn(*mut c_void),
    drop_keyring: unsafe extern "C" fn(*const c_void),
}

static CALLBACKS: Callbacks =
    Callbacks { header_len: HEADER_LEN, new_header, open_cipher, apply, drop_cipher, drop_keyring };

unsafe extern "C" {
    fn cairn_encrypted_env(callbacks: *const Callbacks, keyring: *const c_void) -> *mut rocksdb_env_t;
}

/// Makes RocksDB encrypt the files that it opens with `options`, if there is a keyring.
pub(super) fn with_encryption(mut options: rocksdb::Options, keyring: Option<Arc<Keyring>>) -> rocksdb::Options {
    if let Some(keyring) = keyring {
        // SAFETY: the callbacks are static, and the function takes over the reference to the keyring.
        let raw = unsafe { cairn_encrypted_env(&raw const CALLBACKS, Arc::into_raw(keyring).cast()) };
        // SAFETY: `raw` is a new `rocksdb_env_t` that has no other owner.
        options.set_env(&unsafe { rocksdb::Env::from_raw(raw) });
    }
    options
}

unsafe extern "C" fn new_header(keyring: *const c_void, header: *mut u8) {
    // SAFETY: the provider owns a reference to the keyring, and has checked the length of the header.
    unsafe { header.cast::<[u8; HEADER_LEN]>().write((*keyring.cast::<Keyring>()).new_file().0) }
}

/// Returns null if the header is not valid.
unsafe extern "C" fn open_cipher(keyring: *const c_void, header: *const u8) -> *mut c_void {
    // SAFETY: as in `new_header`.
    let (keyring, header) = unsafe { (&*keyring.cast::<Keyring>(), std::slice::from_raw_parts(header, HEADER_LEN)) };
    keyring.open_file(header).map_or(std::ptr::null_mut(), |cipher| Box::into_raw(Box::new(cipher)).cast())
}

unsafe extern "C" fn apply(cipher: *const c_void, offset: u64, data: *mut u8, len: usize) {
    // SAFETY: the stream owns a result of `open_cipher`. The data is not empty, and only the calling thread uses it.
    unsafe { (*cipher.cast::<FileCipher>()).apply(offset, std::slice::from_raw_parts_mut(data, len)) }
}

unsafe extern "C" fn drop_cipher(cipher: *mut c_void) {
    // SAFETY: a stream returns its result of `open_cipher` once.
    drop(unsafe { Box::from_raw(cipher.cast::<FileCipher>()) });
}

unsafe extern "C" fn drop_keyring(keyring: *const c_void) {
    // SAFETY: the provider returns the reference of `with_encryption` once.
    drop(unsafe { Arc::from_raw(keyring.cast::<Keyring>()) });
}
