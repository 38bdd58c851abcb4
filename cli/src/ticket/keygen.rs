//! `mosaik ticket keygen`: generates a key for signing JWT tickets.

use std::{error::Error, fs::OpenOptions, io::Write as _, path::PathBuf, process::ExitCode};

use clap::{Args, ValueEnum};
use mosaik_tickets::{EdDsaSigningKey, Es256SigningKey, Es384SigningKey, Hs256, Hs384, Hs512};

#[derive(Args)]
pub(crate) struct Arguments {
    /// The file to create for the private key, readable only by its owner
    #[arg(value_parser = crate::input::path())]
    file: PathBuf,
    /// The signature algorithm
    #[arg(long, value_enum, default_value_t = Algorithm::EdDsa, ignore_case = true)]
    alg: Algorithm,
}

#[derive(Clone, Copy, ValueEnum)]
enum Algorithm {
    #[value(name = "EdDSA", alias = "Ed25519")]
    EdDsa,
    #[value(name = "ES256")]
    Es256,
    #[value(name = "ES384")]
    Es384,
    #[value(name = "HS256")]
    Hs256,
    #[value(name = "HS384")]
    Hs384,
    #[value(name = "HS512")]
    Hs512,
}

/// Writes the private key to the file and the public key to standard output.
pub(super) fn run(arguments: &Arguments) -> Result<ExitCode, Box<dyn Error>> {
    let (secret, public) = match arguments.alg {
        Algorithm::EdDsa => {
            let key = EdDsaSigningKey::random();
            (key.to_string(), Some(key.verifying_key().to_pem()))
        }
        Algorithm::Es256 => {
            let key = Es256SigningKey::random();
            (key.to_string(), Some(key.verifying_key().to_pem()))
        }
        Algorithm::Es384 => {
            let key = Es384SigningKey::random();
            (key.to_string(), Some(key.verifying_key().to_pem()))
        }
        Algorithm::Hs256 => (format!("{}\n", Hs256::random()), None),
        Algorithm::Hs384 => (format!("{}\n", Hs384::random()), None),
        Algorithm::Hs512 => (format!("{}\n", Hs512::random()), None),
    };
    let mut options = OpenOptions::new();
    options.write(true).create_new(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    let written = options.open(&arguments.file).and_then(|mut file| {
        file.write_all(secret.as_bytes())?;
        mosaik_os::internal::Fsync::file(&file)
    });
    written.map_err(|error| format!("{}: {error}", arguments.file.display()))?;
    match public {
        Some(public) => outln!("{}", public.trim_end()),
        None => {
            errln!(
                "This is a shared secret: any node that verifies tickets with it can also issue them."
            )
        }
    }
    Ok(ExitCode::SUCCESS)
}
