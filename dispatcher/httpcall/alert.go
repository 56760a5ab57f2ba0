package httpcall

import (
	"crypto/tls"
	"errors"
	"net"
	"slices"
)

// certificateError describes a handshake that the server aborted because of the client certificate.
func certificateError(c *Client) error {
	if c.Certificate == nil {
		return errors.New("TLS handshake: the server requires a client certificate; set tls.cert and tls.key")
	}
	return errors.New("TLS handshake: the server rejected the client certificate in tls.cert")
}

// certificateAlerts are the alerts of RFC 8446, 6.2, that are about the certificate of
// the peer alone.
var certificateAlerts = []tls.AlertError{
	42,  // bad_certificate
	43,  // unsupported_certificate
	44,  // certificate_revoked
	45,  // certificate_expired
	46,  // certificate_unknown
	48,  // unknown_ca
	116, // certificate_required
}

// refusesCertificate reports whether a server has aborted the handshake over the
// certificate that it wanted of its client. With TLS 1.3 the client's part of the
// handshake is over before the server has judged that, so the request may be on its way
// already. The server reads no request before the handshake is over, and cannot ask for
// a certificate later: this side does not offer post_handshake_auth (RFC 8446, 4.2.6).
// The alert is authentic, since it comes under the keys of the handshake.
func refusesCertificate(err error) bool {
	var unanswered silent
	var remote *net.OpError
	if !errors.As(err, &unanswered) || !errors.As(err, &remote) || remote.Op != "remote error" || remote.Err == nil {
		return false
	}
	return slices.ContainsFunc(certificateAlerts, func(a tls.AlertError) bool { return a.Error() == remote.Err.Error() })
}
