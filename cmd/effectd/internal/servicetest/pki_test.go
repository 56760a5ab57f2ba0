//go:build system || soak

package servicetest

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"testing"
	"time"
)

// An identity is a certificate and its private key.
type identity struct {
	certPEM, keyPEM string
	cert            *x509.Certificate
	key             *ecdsa.PrivateKey
}

// A pki holds a private certificate authority, a server certificate for 127.0.0.1 and a client
// certificate.
type pki struct{ ca, server, client identity }

func newPKI(t *testing.T) pki {
	ca := issueCertificate(t, nil, x509.Certificate{Subject: pkix.Name{CommonName: "authority"}, IsCA: true,
		BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign})
	return pki{
		ca: ca,
		server: issueCertificate(t, &ca, x509.Certificate{Subject: pkix.Name{CommonName: "server"},
			IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}),
		client: issueCertificate(t, &ca, x509.Certificate{Subject: pkix.Name{CommonName: "client", Organization: []string{"system:masters"}},
			ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}),
	}
}

// issueCertificate signs a certificate. If issuer is nil, the certificate is self-signed.
func issueCertificate(t *testing.T, issuer *identity, template x509.Certificate) identity {
	return certifyKey(t, must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))(t), issuer, template)
}

func certifyKey(t *testing.T, key *ecdsa.PrivateKey, issuer *identity, template x509.Certificate) identity {
	template.NotBefore, template.NotAfter = time.Now().Add(-time.Hour), cmp.Or(template.NotAfter, time.Now().Add(24*time.Hour))
	if issuer == nil {
		issuer = &identity{cert: &template, key: key}
	}
	der := must(x509.CreateCertificate(rand.Reader, &template, issuer.cert, &key.PublicKey, issuer.key))(t)
	return identity{
		certPEM: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})),
		keyPEM:  string(pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: must(x509.MarshalECPrivateKey(key))(t)})),
		cert:    must(x509.ParseCertificate(der))(t),
		key:     key,
	}
}

// writeServerFiles writes ca.pem, server.pem and server.key into dir.
func (p pki) writeServerFiles(t *testing.T, dir string) {
	writeFile(t, dir, "ca.pem", p.ca.certPEM)
	writeFile(t, dir, "server.pem", p.server.certPEM)
	writeFile(t, dir, "server.key", p.server.keyPEM)
}

func (p pki) serverConfig() *tls.Config {
	return &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{p.server.cert.Raw}, PrivateKey: p.server.key}}}
}

// clientConfig returns a TLS configuration that trusts the CA and has no client certificate.
func (p pki) clientConfig() *tls.Config {
	roots := x509.NewCertPool()
	roots.AddCert(p.ca.cert)
	return &tls.Config{RootCAs: roots}
}
