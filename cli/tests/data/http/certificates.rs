//! Certificates for 127.0.0.1, which `openssl` generates.

use std::{fs, process::Command};

use mosaik_testkit::CommandOutput;

use crate::host::Host;

/// The options of a server that uses the certificate named `tls`.
pub(super) const TLS: &str = "--tls-cert tls.crt --tls-key tls.key";
pub(super) const P256: &str =
    "-algorithm EC -pkeyopt ec_paramgen_curve:P-256 -pkeyopt ec_param_enc:named_curve";
pub(super) const SERVER: &str = "subjectAltName=IP:127.0.0.1";
pub(super) const AUTHORITY: &str = "basicConstraints=critical,CA:TRUE";

impl Host {
    /// Returns a host with the authority `ca`, whose certificate is `ca.pem`, and the certificate `tls`.
    pub(super) fn with_certificate() -> Self {
        let host = Self::new();
        host.request_certificate("ca", P256, AUTHORITY);
        host.openssl("x509 -req -in request -extfile extensions -signkey ca.key -out ca.crt");
        host.0.write("ca.pem", host.text("ca.crt"));
        host.issue("tls", P256, SERVER, "ca");
        host
    }

    /// Writes `NAME.key` and `NAME.crt`.
    pub(super) fn issue(&self, name: &str, algorithm: &str, extensions: &str, issuer: &str) {
        self.request_certificate(name, algorithm, extensions);
        let signer = format!("-CA {issuer}.crt -CAkey {issuer}.key -CAcreateserial");
        self.openssl(&format!(
            "x509 -req -in request -extfile extensions {signer} -out {name}.crt"
        ));
    }

    pub(super) fn openssl(&self, words: &str) {
        let mut openssl = Command::new("openssl");
        CommandOutput::of(openssl.args(words.split(' ')).current_dir(self.0.path())).success();
    }

    /// Returns a `curl` that trusts the authority, and ignores the user's settings.
    pub(super) fn curl(&self) -> Command {
        let mut curl = Command::new("curl");
        curl.args(["-q", "-sSN", "--cacert", "ca.pem"]).env("no_proxy", "*");
        curl.current_dir(self.0.path());
        curl
    }

    pub(super) fn text(&self, file: &str) -> String {
        fs::read_to_string(self.0.join(file)).expect("a text file")
    }

    /// Replaces a file by renaming.
    pub(super) fn replace(&self, file: &str, text: &str) {
        self.0.write("replacement", text);
        fs::rename(self.0.join("replacement"), self.0.join(file)).expect("one directory");
    }

    fn request_certificate(&self, name: &str, algorithm: &str, extensions: &str) {
        self.0.write("extensions", extensions);
        self.openssl(&format!("genpkey {algorithm} -out {name}.key"));
        self.openssl(&format!("req -new -key {name}.key -subj /CN={name} -out request"));
    }
}
