//! The validity period of a certificate, which the TLS verifier checks but does not expose.

use std::time::{SystemTime, UNIX_EPOCH};

use x509_cert::Certificate;
use x509_cert::der::Decode;

/// `notBefore` and `notAfter`; `None` if the bytes are not a DER certificate.
pub(super) fn validity(certificate: &[u8]) -> Option<(SystemTime, SystemTime)> {
    let certificate = Certificate::from_der(certificate).ok()?;
    let period = certificate.tbs_certificate().validity();
    Some((
        UNIX_EPOCH + period.not_before.to_unix_duration(),
        UNIX_EPOCH + period.not_after.to_unix_duration(),
    ))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn both_time_encodings_are_read_and_truncated_certificates_are_rejected() {
        let mut params = rcgen::CertificateParams::default();
        // UTCTime before 2050, GeneralizedTime from then on.
        params.not_before = rcgen::date_time_ymd(2024, 3, 1);
        params.not_after = rcgen::date_time_ymd(2050, 3, 1);
        let whole = rcgen::KeyPair::generate()
            .and_then(|key| params.self_signed(&key))
            .expect("a certificate");
        let at = |seconds| UNIX_EPOCH + Duration::from_secs(seconds);
        assert_eq!(validity(whole.der()), Some((at(1_709_251_200), at(2_529_705_600))));
        for length in 0..whole.der().len() {
            assert_eq!(validity(&whole.der()[..length]), None, "{length} bytes");
        }
    }
}
