package httpcall

import (
	"crypto/tls"
	"errors"
	"net"
	"slices"
)

// newClientCertificateError returns the error for a handshake that the server aborted because of
// the client certificate.
func newClientCertificateError(c *Client) error {
	if c.Certificate == nil {
		return errors.New("TLS handshake: the server requires a client certificate; set tls.cert and tls.key")
	}
	return errors.New("TLS handshake: the server rejected the client certificate in tls.cert")
}

// certificateAlerts lists the TLS alerts that can only indicate a problem with the peer's
// certificate (RFC 8446, section 6.2).
var certificateAlerts = []tls.AlertError{
	42,  // bad_certificate
	43,  // unsupported_certificate
	44,  // certificate_revoked
	45,  // certificate_expired
	46,  // certificate_unknown
	48,  // unknown_ca
	116, // certificate_required
}

// isCertificateRejection reports whether the server aborted the handshake because of the client
// certificate.
//
// In TLS 1.3, the client finishes its side of the handshake before the server verifies the
// certificate, so the request may already be in flight. The server cannot have processed it: it
// reads no request before the handshake completes, and it cannot request a certificate later
// because this client does not offer post_handshake_auth (RFC 8446, section 4.2.6). The alert is
// authentic, because the handshake keys protect it.
func isCertificateRejection(err error) bool {
	var unanswered noResponseError
	var remote *net.OpError
	if !errors.As(err, &unanswered) || !errors.As(err, &remote) || remote.Op != "remote error" || remote.Err == nil {
		return false
	}
	return slices.ContainsFunc(certificateAlerts, func(a tls.AlertError) bool { return a.Error() == remote.Err.Error() })
}
